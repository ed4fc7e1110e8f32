//! The names of snapshots in a store: `NAME-ID-TIME[.by-SCHEDULE][.lasting][.unproven].db[.zst]`.
//!
//! Whatever decides whether a file may be deleted is in its name, so that a writer claims it in the step that creates it. The time has
//! microseconds, so that two writers never take the same name: not every bucket can refuse to replace an object.

use jiff::Timestamp;

/// Ends the name of a snapshot.
pub const END: &str = ".db";
/// Marks a snapshot that is not verified.
pub const UNPROVEN: &str = ".unproven";
/// Marks a snapshot that stays when older ones are deleted.
pub const LASTING: &str = ".lasting";
/// The time in a name, in whole seconds.
const TIME: &str = "%Y%m%dT%H%M%SZ";
const PRECISE_TIME: &str = "%Y%m%dT%H%M%S%.6fZ";
/// Ends the name of a snapshot that is compressed.
pub const COMPRESSED: &str = ".zst";
/// Stands before the name of the schedule that has written a file.
pub const BY: &str = ".by-";

/// What the name of a snapshot says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name<'a> {
    /// The cluster's name and ID.
    pub cluster: &'a str,
    /// When the snapshot was made, such as 20261224T021700Z or 20261224T021700.123456Z.
    pub time: &'a str,
    /// Whether the snapshot is verified, as in its manifest.
    pub proven: bool,
    /// Whether the snapshot stays when older ones are deleted.
    pub lasting: bool,
    /// The schedule that has written the snapshot.
    pub schedule: Option<&'a str>,
}

impl Name<'_> {
    /// When the snapshot was made, in milliseconds since 1970, cut to the second.
    pub fn made(&self) -> Option<i64> {
        moment(&format!("{}Z", self.time.split(['.', 'Z']).next()?))
    }
}

/// Formats milliseconds since 1970 as the time in a name.
pub fn stamp(at: i64) -> String {
    Timestamp::from_millisecond(at).unwrap_or_default().strftime(TIME).to_string()
}

/// Formats a time for the name of a snapshot: with microseconds, unless there are none.
pub fn precise_stamp(at: Timestamp) -> String {
    at.strftime(if at.subsec_microsecond() == 0 { TIME } else { PRECISE_TIME }).to_string()
}

/// Parses the time in a name into milliseconds since 1970.
pub fn moment(time: &str) -> Option<i64> {
    let time = jiff::civil::DateTime::strptime(TIME, time).ok()?;
    Some(time.to_zoned(jiff::tz::TimeZone::UTC).ok()?.timestamp().as_millisecond())
}

/// Reads a snapshot's name.
pub fn parse(name: &str) -> Option<Name<'_>> {
    let name = name.strip_suffix(COMPRESSED).unwrap_or(name).strip_suffix(END)?;
    let (rest, proven) = name.strip_suffix(UNPROVEN).map_or((name, true), |rest| (rest, false));
    let (rest, lasting) = rest.strip_suffix(LASTING).map_or((rest, false), |rest| (rest, true));
    let (rest, schedule) = split_schedule(rest);
    let (cluster, time) = rest.rsplit_once('-')?;
    let form: String = time.chars().map(|one| if one.is_ascii_digit() { '0' } else { one }).collect();
    let is_time = ["00000000T000000Z", "00000000T000000.000000Z"].contains(&form.as_str());
    is_time.then_some(Name { cluster, time, proven, lasting, schedule })
}

/// Takes the schedule off the end of a name.
pub fn split_schedule(name: &str) -> (&str, Option<&str>) {
    let found = name.rsplit_once(BY).filter(|(_, schedule)| !schedule.contains(['.', 'Z']));
    found.map_or((name, None), |(rest, schedule)| (rest, Some(schedule)))
}
