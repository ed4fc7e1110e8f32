//! The note in which a follower records until when it has stored every change. Without it an idle etcd and a follower that has
//! stopped would look alike.

use quorate_report::backup::name::split_schedule;
use serde::{Deserialize, Serialize};

use crate::series::Series;

/// Ends the name of a note. Like a manifest it is not encrypted.
const END: &str = ".watched.json";
/// The most unwatched periods that a note has.
const MAX_REMEMBERED_PERIODS: usize = 100;

/// The content of the file, which its follower replaces. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchNote {
    /// etcd's revision at the time `until`. That revision and all before it are stored.
    pub revision: i64,
    pub until: i64,
    /// Periods in which etcd was changed while nothing watched. Those changes have a revision, but no time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unwatched: Vec<(i64, i64)>,
}

impl WatchNote {
    pub fn name(series: &Series) -> String {
        format!("{}{}{END}", series.begin(), series.by())
    }

    /// Reads the name of a note: the cluster's name and ID, and the schedule.
    pub(crate) fn parse_name(name: &str) -> Option<(&str, Option<&str>)> {
        name.strip_suffix(END).map(split_schedule)
    }

    /// Whether changes of the last unwatched period were still missing when the note was written.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.unwatched.last().is_some_and(|(from, _)| *from == self.until)
    }

    pub(crate) fn add_unwatched(&mut self, from: i64, to: i64) {
        // A follower that fails at every start must not push the other periods out.
        self.unwatched.retain(|(earlier, _)| *earlier != from);
        self.unwatched.push((from, to));
        self.unwatched.drain(..self.unwatched.len().saturating_sub(MAX_REMEMBERED_PERIODS));
    }
}
