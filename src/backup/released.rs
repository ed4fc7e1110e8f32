//! Items that released versions of the library exported, and that the program no longer uses. They know one timeline only.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::Path;
use std::sync::Arc;

use etcd_client::{Client, Error};
use futures::{FutureExt as _, stream};
use quorate_client::key_pages::KeyPages;
use quorate_report::backup::manifest::Window;
use quorate_report::backup::name::{Name, parse};

use crate::bolt::{Damage, Database, Pages};
use crate::change_log::Piece;
use crate::contents::{KeyValue, decode_record, for_each_record};
use crate::follow::{FollowError, Follower, Start};
use crate::inspect::Snapshot;
use crate::rebuild::{Edits, Moment, Rebuild, RebuildError};
use crate::recovery_chain::{Missing, contiguous_files};
use crate::restore::Wanted;
use crate::series::Series;
use crate::store::{Store, StoreError};
use crate::watch_note::WatchNote;

/// So many snapshots that are not proven are kept.
const KEPT: usize = 2;
/// A snapshot may have changes from so many milliseconds after the time in its name.
const SETTLED: i64 = 10_000;

/// A snapshot of which it is known what it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    /// Its file.
    pub name: String,
    pub revision: i64,
    /// When it was made, in milliseconds since 1970.
    pub made: i64,
    /// Whether its data were compared with another member, or there was none.
    pub proven: bool,
    /// Whether it stays when older ones are deleted.
    pub lasting: bool,
}

/// A snapshot, and the files that lead on from it.
pub type RecoveryChain<'a> = (&'a Base, Vec<&'a Piece>);

/// What can come back, in order.
pub fn windows(bases: &[Base], pieces: &[Piece]) -> Vec<Window> {
    let mut windows: Vec<Window> = Vec::new();
    let mut sorted: Vec<&Base> = bases.iter().collect();
    sorted.sort_unstable_by_key(|base| (base.revision, base.made));
    for base in sorted {
        if windows.last().is_some_and(|known| base.revision <= known.last) {
            continue;
        }
        let last = contiguous_files(base.revision, pieces).last().copied();
        windows.push(Window {
            first: base.revision,
            last: last.map_or(base.revision, |piece| *piece.revisions.end()),
            since: base.made,
            at: last.map_or(base.made, |piece| piece.begins.max(base.made)),
        });
    }
    windows
}

/// Whether the cluster of these snapshots existed at a moment. Then no cluster before it has that moment.
pub fn had_begun(moment: Moment, bases: &[Base]) -> bool {
    bases.iter().any(|base| match moment {
        Moment::Revision(revision) => base.revision <= revision,
        Moment::Time(time) => base.made <= time,
    })
}

/// The snapshot and the changes that lead to a moment.
pub fn recovery_chain<'a>(
    moment: Moment,
    bases: &'a [Base],
    pieces: &'a [Piece],
) -> Result<RecoveryChain<'a>, Missing> {
    let is_before = |base: &&Base| match moment {
        Moment::Revision(revision) => base.revision <= revision,
        Moment::Time(time) => base.made + SETTLED <= time,
    };
    let ends =
        bases.iter().map(|base| base.revision).chain(pieces.iter().map(|piece| *piece.revisions.end()));
    let end = ends.max().unwrap_or_default();
    let from_newest = |proven: bool| {
        let fitting = bases.iter().filter(is_before).filter(|base| base.proven || !proven);
        let base = fitting.max_by_key(|base| (base.revision, base.made)).ok_or(Missing::TooEarly)?;
        Ok((base, needed(moment, base.revision, pieces, end)?))
    };
    from_newest(true).or_else(|_: Missing| from_newest(false))
}

/// The files that lead from the revision `after` to a moment. `end` is the last revision that is kept at all.
fn needed(moment: Moment, after: i64, pieces: &[Piece], end: i64) -> Result<Vec<&Piece>, Missing> {
    let mut chain = contiguous_files(after, pieces);
    let last = match moment {
        Moment::Revision(revision) if revision == after => return Ok(Vec::new()),
        Moment::Revision(revision) if revision > end => return Err(Missing::TooLate),
        _ if pieces.is_empty() => return Err(Missing::NoChanges),
        Moment::Revision(revision) => chain.iter().position(|piece| *piece.revisions.end() >= revision),
        // The first later file shows that nothing else had happened until then.
        Moment::Time(time) => match chain.iter().position(|piece| piece.begins > time) {
            Some(later) if chain.iter().skip(later).any(|piece| piece.begins <= time) => {
                return Err(Missing::Twice);
            }
            None if chain.last().map_or(after, |piece| *piece.revisions.end()) == end => return Ok(chain),
            later => later,
        },
    };
    chain.truncate(last.ok_or(Missing::Gap)? + 1);
    Ok(chain)
}

impl Series {
    /// Those of these names that go if the newest `keep` proven snapshots stay, and `new` does in any case.
    pub fn outdated(
        &self,
        names: impl IntoIterator<Item = String>,
        keep: u16,
        new: Option<&str>,
    ) -> Vec<String> {
        let mut proven = Vec::new();
        let mut unproven = Vec::new();
        for name in names {
            match parse(&name).filter(|parsed| parsed.cluster == self.begin()) {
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
        *first = (*first).min(time);
        *last = (*last).max(time);
    }
    let called: BTreeSet<&str> =
        times.keys().filter_map(|cluster| Some(cluster.rsplit_once('-')?.0)).collect();
    let mut all: Vec<_> = times.into_iter().collect();
    all.sort_unstable_by_key(|(_, (first, _))| std::cmp::Reverse(*first));
    let are_apart =
        all.windows(2).all(|pair| matches!(pair, [(_, (first, _)), (_, (_, last))] if last <= first));
    (called.len() <= 1 && are_apart).then(|| all.into_iter().map(|(cluster, _)| cluster).collect())
}

/// The living keys with a prefix. Of their values there is only a hash, since together they may be larger than the memory.
pub struct Keys {
    found: BTreeMap<Vec<u8>, Living>,
    hasher: RandomState,
    /// Further keys, which had a lease. Their owners are gone, so they would stay for ever.
    leased: BTreeSet<Vec<u8>>,
}

struct Living {
    record: Vec<u8>,
    value: u64,
}

impl Keys {
    /// Those in the snapshot.
    pub fn under<P: Pages>(database: &Database<P>, prefix: &[u8]) -> Result<Self, Damage> {
        let mut keys = Self { found: BTreeMap::new(), hasher: RandomState::new(), leased: BTreeSet::new() };
        for_each_record(database, |name, _, deleted, value| {
            let KeyValue { key, value, lease } = decode_record(value)?;
            // `etcdutl` leaves a record without a key when it raises the revision.
            if key.is_empty() || !key.starts_with(prefix) {
                return Ok(());
            }
            keys.found.remove(&key);
            keys.leased.remove(&key);
            if !deleted && lease == 0 {
                let value = keys.hasher.hash_one(&value);
                keys.found.insert(key, Living { record: name.to_vec(), value });
            } else if !deleted {
                keys.leased.insert(key);
            }
            Ok(())
        })?;
        Ok(keys)
    }

    /// Removes a key that had a lease. Returns whether there was one.
    pub fn take_leased(&mut self, key: &[u8]) -> bool {
        self.leased.remove(key)
    }

    /// Number of the keys that had a lease and are left.
    pub fn leased(&self) -> usize {
        self.leased.len()
    }

    /// Removes a key. Returns its record, and whether it has this value.
    pub fn take(&mut self, key: &[u8], value: &[u8]) -> Option<(Vec<u8>, bool)> {
        let Living { record, value: hash } = self.found.remove(key)?;
        Some((record, hash == self.hasher.hash_one(value)))
    }

    /// The keys that are left, and their records.
    pub fn rest(self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.found.into_iter().map(|(key, living)| (key, living.record))
    }
}

/// How the keys of a snapshot differ from those in etcd.
#[derive(Debug, Default)]
pub struct KeyDifferences {
    /// Keys that only the snapshot has.
    pub gone: Vec<Wanted>,
    /// Keys with another value.
    pub changed: Vec<Wanted>,
    /// Number of equal keys.
    pub same: usize,
    /// Keys that only etcd has.
    pub only_now: Vec<Vec<u8>>,
    /// Number of keys that had a lease in the snapshot, and are gone.
    pub leased: usize,
}

/// Compares the keys with this prefix.
pub async fn compare(
    client: &mut Client,
    prefix: &[u8],
    mut snapshot: Keys,
) -> Result<KeyDifferences, Error> {
    let mut difference = KeyDifferences::default();
    let mut pages = KeyPages::of(prefix);
    while let Some(page) = pages.next(client).await? {
        for now in page {
            match snapshot.take(now.key(), now.value()) {
                None if snapshot.take_leased(now.key()) => {}
                None => difference.only_now.push(now.key().to_vec()),
                Some((_, true)) => difference.same += 1,
                Some((record, false)) => {
                    difference.changed.push(Wanted {
                        key: now.key().to_vec(),
                        record,
                        seen: now.mod_revision(),
                    });
                }
            }
        }
    }
    difference.leased = snapshot.leased();
    difference.gone = snapshot.rest().map(|(key, record)| Wanted { key, record, seen: 0 }).collect();
    Ok(difference)
}

/// What has become of the changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rebuilt {
    /// The revision of the new snapshot.
    pub revision: i64,
    /// Whether there were later changes than the moment.
    pub passed: bool,
}

/// Writes the snapshot of a moment into an empty file. `pieces` are the files with the changes and their names, in order.
pub fn rebuild(
    base: &Snapshot,
    pieces: &[(&str, &Path)],
    moment: Moment,
    into: &mut File,
) -> Result<Rebuilt, RebuildError> {
    let read = |&(name, path): &(&str, &Path)| match std::fs::read(path) {
        Ok(bytes) => Ok((name.to_owned(), bytes)),
        Err(source) => Err(StoreError::File { what: format!("could not read {name}"), source }),
    };
    let files = || stream::iter(pieces.iter().map(read));
    let rebuilt = async {
        let rebuild = Rebuild::plan(base, moment, files()).await?;
        rebuild.write(files(), &Edits::default(), rebuild.revision, into).await?;
        Ok(Rebuilt { revision: rebuild.revision, passed: rebuild.passed })
    };
    rebuilt.now_or_never().unwrap_or_else(|| Err(io::Error::from(io::ErrorKind::WouldBlock).into()))
}

/// Keeps all changes from `start` on, until that fails. `on_progress` gets the last revision that is kept.
pub async fn follow(
    client: &Client,
    store: &Store,
    series: &Series,
    start: Start,
    on_progress: impl Fn(i64),
) -> Result<Infallible, FollowError> {
    let store = Arc::new(store.clone());
    let follower = Follower {
        client,
        series,
        store: &|| Ok(Arc::clone(&store)),
        on_progress: &|revision, _| on_progress(revision),
    };
    follower.run(start, WatchNote::default(), std::future::pending()).await
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use quorate_etcd::ClusterId;

    use super::*;

    /// Files of `main`, begun at this many seconds.
    fn pieces(of: &[(i64, i64, i64)]) -> Vec<Piece> {
        let series = Series::new("main", ClusterId(7));
        of.iter().map(|(first, last, at)| Piece::new(&series, *first..=*last, at * 1000)).collect()
    }

    fn base(revision: i64, at: i64, proven: bool) -> Base {
        Base { name: revision.to_string(), revision, made: at * 1000, proven, lasting: false }
    }

    #[test]
    fn files_lead_on_until_one_is_missing() {
        let pieces = pieces(&[(40, 50, 0), (10, 20, 0), (2, 9, 0), (15, 30, 0), (31, 31, 0), (3, 8, 0)]);
        let found = |after| {
            contiguous_files(after, &pieces).iter().map(|piece| *piece.revisions.end()).collect::<Vec<_>>()
        };
        assert_eq!(found(1), [9, 20, 30, 31]);
        assert_eq!(found(12), [20, 30, 31]);
        assert_eq!(found(17), [30, 31]);
        assert_eq!(found(31), [0; 0]);
        assert_eq!(found(45), [50]);
        let bases = [base(45, 9, true), base(1, 5, true), base(5, 6, true)];
        let windows: Vec<_> =
            windows(&bases, &pieces).iter().map(|window| (window.first, window.last)).collect();
        assert_eq!(windows, [(1, 31), (45, 50)]);
    }

    #[test]
    fn a_time_in_a_gap_is_not_guessed() {
        let pieces = pieces(&[(11, 20, 100), (21, 30, 200), (41, 50, 400)]);
        let bases = [base(10, 50, true), base(40, 300, true)];
        let at = |seconds: i64| {
            let (base, pieces) = recovery_chain(Moment::Time(seconds * 1000), &bases, &pieces)?;
            Ok((base.revision, pieces.last().map_or(0, |piece| *piece.revisions.end())))
        };
        assert_eq!(at(55), Err(Missing::TooEarly), "before the first snapshot was whole");
        assert_eq!(at(150), Ok((10, 30)), "the next file tells that it is over");
        assert_eq!(at(250), Err(Missing::Gap), "changes 31 to 40 may have been made before or after");
        assert_eq!(at(350), Ok((40, 50)));
        assert_eq!(at(900), Ok((40, 50)), "nothing came later");
        assert_eq!(recovery_chain(Moment::Time(900_000), &bases, &[]), Err(Missing::NoChanges));
        let of = |revision| {
            recovery_chain(Moment::Revision(revision), &bases, &pieces).map(|(base, _)| base.revision)
        };
        assert_eq!(
            [9, 10, 30, 35, 50, 51].map(of),
            [Err(Missing::TooEarly), Ok(10), Ok(10), Err(Missing::Gap), Ok(40), Err(Missing::TooLate)]
        );
    }

    #[test]
    fn a_time_that_came_twice_is_not_guessed() {
        let pieces = pieces(&[(11, 20, 100), (21, 30, 300), (31, 40, 200), (41, 50, 400)]);
        let bases = [base(10, 50, true)];
        let files = |moment| recovery_chain(moment, &bases, &pieces).map(|(_, pieces)| pieces.len());
        let at = |seconds: i64| files(Moment::Time(seconds * 1000));
        assert_eq!([150, 250, 350].map(at), [Ok(2), Err(Missing::Twice), Ok(4)]);
        assert_eq!(files(Moment::Revision(35)), Ok(3));
    }

    #[test]
    fn a_proven_snapshot_is_preferred_where_it_leads_to_the_moment() {
        let pieces = pieces(&[(11, 20, 100)]);
        let bases = [base(10, 50, true), base(15, 120, false), base(30, 130, false)];
        let of = |revision| {
            recovery_chain(Moment::Revision(revision), &bases, &pieces).map(|(base, _)| base.revision)
        };
        assert_eq!((of(18), of(30)), (Ok(10), Ok(30)));
    }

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
        assert_eq!(
            name,
            Name {
                cluster: "main-7",
                time: "20260921T141324Z",
                proven: false,
                lasting: false,
                schedule: None
            }
        );
        assert_eq!(name.made(), Some(1_790_000_004_000));
    }
}
