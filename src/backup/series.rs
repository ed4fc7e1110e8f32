//! The names of snapshots in a store: `NAME-ID-TIME[.by-SCHEDULE][.lasting][.unproven].db[.zst]`.
//!
//! Whatever decides whether a file may be deleted is in its name, so that a writer claims it in the step that creates it.

use jiff::Timestamp;
use quorate_etcd::ClusterId;

/// Ends the name of a snapshot.
pub const END: &str = ".db";
/// Stands before that if no other member has compared the snapshot, and if it stays when older ones are deleted.
const UNPROVEN: &str = ".unproven";
const LASTING: &str = ".lasting";
/// The time in a name.
const TIME: &str = "%Y%m%dT%H%M%SZ";
/// Ends the name of a snapshot that is compressed.
pub const COMPRESSED: &str = ".zst";
/// Stands before the name of the schedule that has written a file.
pub(crate) const BY: &str = ".by-";

/// The snapshots of one cluster. By their names they are in the order of time.
#[derive(Clone, Debug)]
pub struct Series {
    /// With this the names begin.
    begin: String,
    /// The schedule that writes them, as it stands in a name.
    schedule: Option<String>,
    compressed: bool,
}

/// What the name of a snapshot says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name<'a> {
    /// The cluster's name and ID.
    pub cluster: &'a str,
    /// When it was made, such as 20261224T021700Z.
    pub time: &'a str,
    /// Whether its data were compared with another member, or there was none.
    pub proven: bool,
    /// Whether it stays when older ones are deleted.
    pub lasting: bool,
    /// The schedule that has written it.
    pub schedule: Option<&'a str>,
}

impl Series {
    /// The cluster ID keeps clusters of the same name apart, and an old one from the one that was made anew.
    pub fn new(name: &str, cluster: ClusterId) -> Self {
        Self { begin: format!("{name}-{cluster}"), schedule: None, compressed: false }
    }

    /// The files of a schedule, which no other one deletes.
    #[must_use]
    pub fn of_schedule(self, schedule: Option<&str>) -> Self {
        // Dots separate the parts of a name. The name of a Kubernetes object has no underscore.
        Self { schedule: schedule.map(|name| name.replace('.', "_")), ..self }
    }

    #[must_use]
    pub fn compressed(self, compressed: bool) -> Self {
        Self { compressed, ..self }
    }

    pub fn schedule(&self) -> Option<&str> {
        self.schedule.as_deref()
    }

    /// The part of a name that says who has written the file.
    pub(crate) fn by(&self) -> String {
        self.schedule.as_ref().map(|schedule| format!("{BY}{schedule}")).unwrap_or_default()
    }

    /// With this the names of its files begin.
    pub fn begin(&self) -> &str {
        &self.begin
    }

    /// The name for a snapshot of now.
    pub fn next(&self, now: Timestamp, proven: bool, lasting: bool) -> String {
        let (unproven, lasting) = (if proven { "" } else { UNPROVEN }, if lasting { LASTING } else { "" });
        let compressed = if self.compressed { COMPRESSED } else { "" };
        format!("{}-{}{}{lasting}{unproven}{END}{compressed}", self.begin, now.strftime(TIME), self.by())
    }
}

impl Name<'_> {
    /// When it was made, in milliseconds since 1970.
    pub fn made(&self) -> Option<i64> {
        moment(self.time)
    }
}

/// A time for a name, from milliseconds since 1970.
pub fn stamp(at: i64) -> String {
    Timestamp::from_millisecond(at).unwrap_or_default().strftime(TIME).to_string()
}

/// The milliseconds since 1970 of a time in a name.
pub fn moment(time: &str) -> Option<i64> {
    let time = jiff::civil::DateTime::strptime(TIME, time).ok()?;
    Some(time.to_zoned(jiff::tz::TimeZone::UTC).ok()?.timestamp().as_millisecond())
}

/// Reads a name that [`Series::next`] has made.
pub fn parse(name: &str) -> Option<Name<'_>> {
    let name = name.strip_suffix(COMPRESSED).unwrap_or(name).strip_suffix(END)?;
    let (rest, proven) = name.strip_suffix(UNPROVEN).map_or((name, true), |rest| (rest, false));
    let (rest, lasting) = rest.strip_suffix(LASTING).map_or((rest, false), |rest| (rest, true));
    let (rest, schedule) = split_schedule(rest);
    let (cluster, time) = rest.rsplit_once('-')?;
    let fits = |(at, one): (usize, char)| match at {
        8 => one == 'T',
        15 => one == 'Z',
        _ => one.is_ascii_digit(),
    };
    (time.len() == 16 && time.char_indices().all(fits)).then_some(Name {
        cluster,
        time,
        proven,
        lasting,
        schedule,
    })
}

/// Takes the schedule off the end of a name.
pub(crate) fn split_schedule(name: &str) -> (&str, Option<&str>) {
    let found = name.rsplit_once(BY).filter(|(_, schedule)| !schedule.contains(['.', 'Z']));
    found.map_or((name, None), |(rest, schedule)| (rest, Some(schedule)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_says_who_has_written_the_file() {
        let (series, at) =
            (Series::new("a.by-b", ClusterId(7)), Timestamp::from_second(1_790_000_000).unwrap());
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
}
