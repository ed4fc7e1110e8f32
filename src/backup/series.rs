//! Makes the names of snapshots in a store.

use jiff::Timestamp;
use quorate_etcd::ClusterId;
use quorate_report::backup::name::{BY, COMPRESSED, END, LASTING, UNPROVEN, precise_stamp};

/// The snapshots of one cluster. By their names they are in the order of time.
#[derive(Clone, Debug)]
pub struct Series {
    /// The prefix of the names: the cluster's name and ID.
    begin: String,
    /// The schedule that writes the snapshots, as it stands in a name.
    schedule: Option<String>,
    compressed: bool,
}

impl Series {
    /// The cluster ID keeps clusters of the same name apart, and an old one from the one that was made anew.
    pub fn new(name: &str, cluster: ClusterId) -> Self {
        Self { begin: format!("{name}-{cluster}"), schedule: None, compressed: false }
    }

    /// Marks the files as those of a schedule, which no other schedule deletes.
    #[must_use]
    pub fn of_schedule(self, schedule: Option<&str>) -> Self {
        // Dots separate the parts of a name. The name of a Kubernetes object has no underscore.
        Self { schedule: schedule.map(|name| name.replace('.', "_")), ..self }
    }

    #[must_use]
    pub(crate) fn compressed(self, compressed: bool) -> Self {
        Self { compressed, ..self }
    }

    pub fn schedule(&self) -> Option<&str> {
        self.schedule.as_deref()
    }

    /// The part of a name that names the schedule, `.by-SCHEDULE`; empty without a schedule.
    pub(crate) fn by(&self) -> String {
        self.schedule.as_ref().map_or_default(|schedule| format!("{BY}{schedule}"))
    }

    /// The prefix of the names of the series' files.
    pub fn begin(&self) -> &str {
        &self.begin
    }

    /// The name for a snapshot that is made now.
    pub fn next(&self, now: Timestamp, proven: bool, lasting: bool) -> String {
        let unproven = if proven { "" } else { UNPROVEN };
        let lasting = if lasting { LASTING } else { "" };
        let compressed = if self.compressed { COMPRESSED } else { "" };
        format!("{}-{}{}{lasting}{unproven}{END}{compressed}", self.begin, precise_stamp(now), self.by())
    }
}

#[cfg(test)]
mod tests {
    use quorate_report::backup::name::{Name, parse};

    use super::*;

    #[test]
    fn a_name_says_who_has_written_the_file() {
        let series = Series::new("a.by-b", ClusterId(7));
        let at = Timestamp::from_second(1_790_000_000).unwrap();
        let plain = Name {
            cluster: "a.by-b-7",
            time: "20260921T141320Z",
            proven: true,
            lasting: false,
            schedule: None,
        };
        assert_eq!(parse(&series.next(at, true, false)), Some(plain.clone()));
        let name = series.of_schedule(Some("x.unproven")).compressed(true).next(at, false, true);
        assert_eq!(name, "a.by-b-7-20260921T141320Z.by-x_unproven.lasting.unproven.db.zst");
        assert_eq!(
            parse(&name),
            Some(Name { proven: false, lasting: true, schedule: Some("x_unproven"), ..plain })
        );
    }

    #[test]
    fn snapshots_of_one_second_have_different_names_in_their_order() {
        let series = Series::new("a.by-b", ClusterId(7));
        let name = |micros: i64| {
            series.next(Timestamp::from_microsecond(1_790_000_000_000_000 + micros).unwrap(), true, false)
        };
        let names = [5, 120_000, 123_000].map(name);
        assert_eq!(names[1], "a.by-b-7-20260921T141320.120000Z.db");
        assert!(names.is_sorted_by(|one, next| one < next));
        for name in &names {
            let parsed = parse(name).unwrap();
            assert_eq!((parsed.cluster, parsed.made()), ("a.by-b-7", Some(1_790_000_000_000)));
        }
    }
}
