//! The names of a cluster's snapshots in a folder or bucket, and which of them go.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorate_etcd::ClusterId;

/// Ends the name of a snapshot.
pub const END: &str = ".db";
/// Stands before that if no other member has compared the snapshot, and if it stays when older ones are deleted.
const UNPROVEN: &str = ".unproven";
const LASTING: &str = ".lasting";
/// The time in a name.
const TIME: &str = "%Y%m%dT%H%M%SZ";
/// So many of them are kept, apart from the others.
const KEPT: usize = 2;

/// The snapshots of one cluster. By their names they are in the order of time.
#[derive(Clone, Debug)]
pub struct Series {
    /// With this the names begin.
    begin: String,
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
}

impl Series {
    /// The cluster ID keeps clusters of the same name apart, and an old one from the one that was made anew.
    pub fn new(name: &str, cluster: ClusterId) -> Self {
        Self { begin: format!("{name}-{cluster}") }
    }

    /// With this the names of its files begin.
    pub fn begin(&self) -> &str {
        &self.begin
    }

    /// The name for a snapshot of now.
    pub fn next(&self, now: Timestamp, proven: bool, lasting: bool) -> String {
        let (unproven, lasting) = (if proven { "" } else { UNPROVEN }, if lasting { LASTING } else { "" });
        format!("{}-{}{lasting}{unproven}{END}", self.begin, now.strftime(TIME))
    }

    /// Those of these names that go if the newest `keep` proven snapshots stay, and `new` does in any case.
    pub fn outdated(
        &self,
        names: impl IntoIterator<Item = String>,
        keep: u16,
        new: Option<&str>,
    ) -> Vec<String> {
        let (mut proven, mut unproven) = (Vec::new(), Vec::new());
        for name in names {
            match parse(&name).filter(|parsed| parsed.cluster == self.begin) {
                Some(Name { lasting: true, .. }) | None => {}
                Some(Name { proven: true, .. }) => proven.push(name),
                Some(Name { proven: false, .. }) => unproven.push(name),
            }
        }
        let mut old = Vec::new();
        for (mut names, keep) in [(proven, usize::from(keep)), (unproven, KEPT)] {
            names.sort_unstable_by(|one, other| other.cmp(one));
            old.extend(names.into_iter().skip(keep).filter(|name| Some(name.as_str()) != new));
        }
        old
    }
}

/// The clusters of these snapshots, the newest first: a restore in place gives a cluster another ID. `None` if they are of
/// different clusters: their names differ, or both have made snapshots at the same time.
pub fn successors<'a>(names: impl Iterator<Item = &'a str>) -> Option<Vec<&'a str>> {
    let mut times: BTreeMap<&str, (&str, &str)> = BTreeMap::new();
    for Name { cluster, time, .. } in names.filter_map(parse) {
        let (first, last) = times.entry(cluster).or_insert((time, time));
        (*first, *last) = ((*first).min(time), (*last).max(time));
    }
    let called: BTreeSet<&str> =
        times.keys().filter_map(|cluster| Some(cluster.rsplit_once('-')?.0)).collect();
    let mut all: Vec<_> = times.into_iter().collect();
    all.sort_unstable_by_key(|(_, (first, _))| std::cmp::Reverse(*first));
    let are_apart =
        all.windows(2).all(|pair| matches!(pair, [(_, (first, _)), (_, (_, last))] if last <= first));
    (called.len() <= 1 && are_apart).then(|| all.into_iter().map(|(cluster, _)| cluster).collect())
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
    let name = name.strip_suffix(END)?;
    let (rest, proven) = name.strip_suffix(UNPROVEN).map_or((name, true), |rest| (rest, false));
    let (rest, lasting) = rest.strip_suffix(LASTING).map_or((rest, false), |rest| (rest, true));
    let (cluster, time) = rest.rsplit_once('-')?;
    let fits = |(at, one): (usize, char)| match at {
        8 => one == 'T',
        15 => one == 'Z',
        _ => one.is_ascii_digit(),
    };
    (time.len() == 16 && time.char_indices().all(fits)).then_some(Name { cluster, time, proven, lasting })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_was_restored_in_place_follows_the_former_one() {
        let all = |names: &[&'static str]| successors(names.iter().copied());
        let old = "main-7-20261224T100000Z.db";
        assert_eq!(all(&[old, "main-9-20261224T110000Z.db"]), Some(vec!["main-9", "main-7"]));
        assert_eq!(all(&[old, "shop-9-20261224T110000Z.db"]), None);
        assert_eq!(
            all(&[old, "main-9-20261224T090000Z.db", "main-9-20261224T110000Z.db"]),
            None,
            "both run at the same time"
        );
        assert_eq!(all(&["main.db"]), Some(Vec::new()));
    }

    #[test]
    fn only_the_newest_of_its_own_names_stay() {
        let (main, other) = (Series::new("main", ClusterId(7)), Series::new("main", ClusterId(8)));
        let at = |second: i64| Timestamp::from_second(1_790_000_000 + second).unwrap();
        let made: Vec<String> = (0..4).map(|second| main.next(at(second), true, false)).collect();
        assert_eq!(made[0], "main-7-20260921T141320Z.db");
        let unproven: Vec<String> = (4..7).map(|second| main.next(at(second), false, false)).collect();
        assert_eq!(unproven[0], "main-7-20260921T141324Z.unproven.db");
        let lasting = main.next(at(0), false, true);
        assert_eq!(lasting, "main-7-20260921T141320Z.lasting.unproven.db");
        let strange =
            [other.next(at(0), true, false), "main.db".to_owned(), "main-7-notes.db".to_owned(), lasting];
        let all = made.iter().chain(&unproven).chain(&strange).cloned();
        // The clock was ahead when the others were made.
        let old = main.outdated(all, 2, Some(&made[0]));
        assert_eq!(old, [made[1].clone(), unproven[0].clone()]);
        let name = parse(&unproven[0]).unwrap();
        assert_eq!(name, Name { cluster: "main-7", time: "20260921T141324Z", proven: false, lasting: false });
        assert_eq!(name.made(), Some(1_790_000_004_000));
    }
}
