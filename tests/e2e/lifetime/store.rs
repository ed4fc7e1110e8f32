//! The store's volume, read by the command line from outside the cluster.

use std::path::PathBuf;
use std::process::Command;

use jiff::Timestamp;
use prost::Message as _;
use quorate_backup::contents::KeyValue;
use quorate_backup::inspect::inspect;

use super::journal::State;

pub(super) struct StoreVolume {
    pub(super) path: PathBuf,
    /// Every private key that the store has had.
    pub(super) identities: Vec<String>,
}

/// A range that `backup list` shows.
#[derive(Debug)]
pub(super) struct Shown {
    pub(super) first: i64,
    pub(super) last: i64,
    pub(super) times: Option<(Timestamp, Timestamp)>,
}

/// What `backup list` prints.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// Files and their revisions.
    pub(super) files: Vec<(String, i64)>,
    pub(super) ranges: Vec<Shown>,
    pub(super) only_by_revision: Vec<(Timestamp, Timestamp)>,
}

impl Listing {
    pub(super) fn has(&self, revision: i64) -> bool {
        self.ranges.iter().any(|range| (range.first..=range.last).contains(&revision))
            || self.files.iter().any(|(_, own)| *own == revision)
    }

    /// Whole seconds that can be restored.
    pub(super) fn times(&self) -> Vec<Timestamp> {
        let seconds = self
            .ranges
            .iter()
            .filter_map(|range| range.times)
            .flat_map(|(from, to)| from.as_second()..=to.as_second());
        let all = seconds.map(|second| Timestamp::from_second(second).unwrap());
        all.filter(|time| !self.only_by_revision.iter().any(|(from, to)| (from..=to).contains(&time)))
            .collect()
    }
}

fn period(text: &str) -> Option<(Timestamp, Timestamp)> {
    let (from, to) = text.split_once(" to ")?;
    Some((format!("{from}Z").parse().unwrap(), format!("{to}Z").parse().unwrap()))
}

impl StoreVolume {
    fn run(&self, verb: &str, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(["backup", verb]).arg(&self.path).args(arguments).env("LANG", "C.UTF-8");
        if !self.identities.is_empty() {
            command.env("AGE_IDENTITY", self.identities.join("\n"));
        }
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    pub(super) fn list(&self) -> Listing {
        let mut listing = Listing::default();
        for line in self.run("list", &[]).unwrap().lines().skip(1).map(str::trim) {
            let words: Vec<&str> = line.split_whitespace().collect();
            if let Some(times) = line.strip_prefix("only by revision from ") {
                listing.only_by_revision.extend(period(times));
            } else if let Some((revisions, times)) =
                line.strip_prefix("█ ").and_then(|range| range.split_once(" ("))
            {
                let (first, last) = revisions.split_once(" to ").unwrap_or((revisions, revisions));
                let times = period(times.trim_end_matches(')'));
                listing.ranges.push(Shown {
                    first: first.parse().unwrap(),
                    last: last.parse().unwrap(),
                    times,
                });
            } else if let Some(file) = words.last().filter(|file| file.contains(".db")) {
                // One that is being written has no manifest yet.
                listing
                    .files
                    .extend(words[2].replace(',', "").parse().map(|revision| ((*file).to_owned(), revision)));
            }
        }
        listing
    }

    /// The revision and the keys of the state that a flag names.
    pub(super) fn fetch(&self, flag: &str) -> Result<(i64, State), String> {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("fetched.db");
        self.run("fetch", &[file.to_str().unwrap(), flag])?;
        let (snapshot, mut state) = (inspect(&file).unwrap(), State::new());
        let keys = snapshot.database.bucket(b"key").unwrap().unwrap();
        keys.for_each(&mut |name, record| {
            let KeyValue { key, value, lease } = KeyValue::decode(record).unwrap();
            let [key, value] = [key, value].map(|bytes| String::from_utf8(bytes).unwrap());
            state.remove(&key);
            // A delete has a longer name, and a raised revision no key.
            if name.len() == 17 && !key.is_empty() {
                state.insert(key, (value, lease != 0));
            }
            Ok(())
        })
        .unwrap();
        Ok((snapshot.contents.revision, state))
    }

    /// A file that shows this text.
    pub(super) fn file_with(&self, text: &str) -> Option<PathBuf> {
        let has = |path: &PathBuf| {
            std::fs::read(path)
                .is_ok_and(|bytes| bytes.windows(text.len()).any(|part| part == text.as_bytes()))
        };
        std::fs::read_dir(&self.path).unwrap().map(|file| file.unwrap().path()).find(has)
    }
}
