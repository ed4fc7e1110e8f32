//! Which snapshot and which changes lead to a moment, and what is missing in between.

use serde::{Deserialize, Serialize};

use crate::change_log::Piece;
use crate::rebuild::Moment;

/// A snapshot may have changes from so many milliseconds after the time in its name.
const SETTLED: i64 = 10_000;

/// A snapshot of which it is known what it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    /// Its file.
    pub name: String,
    /// etcd's revision.
    pub revision: i64,
    /// When it was made, in milliseconds since 1970.
    pub made: i64,
    /// Whether its data were compared with another member, or there was none.
    pub proven: bool,
    /// Whether it stays when older ones are deleted.
    pub lasting: bool,
}

/// Revisions without a gap, each of which can come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The first one.
    pub first: i64,
    /// The last one.
    pub last: i64,
    /// When the first one was current, in milliseconds since 1970.
    pub since: i64,
    /// A time before the last one, in milliseconds since 1970.
    pub at: i64,
}

/// Why a moment cannot come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Missing {
    /// No snapshot is old enough.
    #[error("it is before the oldest backup")]
    TooEarly,
    /// The revision is above all that are kept.
    #[error("etcd never had that revision, or it is not in the store yet")]
    TooLate,
    /// There are only snapshots.
    #[error("there are only backups, without the changes between them")]
    NoChanges,
    /// Changes before it are missing.
    #[error("changes before it are missing")]
    Gap,
    /// Later revisions have earlier times.
    #[error("the clock was set back, so that time came twice. Name a revision")]
    Twice,
}

/// A snapshot, and the files that lead on from it.
pub type RecoveryChain<'a> = (&'a Base, Vec<&'a Piece>);

/// The files that lead on from a revision, in order, as far as none is missing.
fn chain(after: i64, pieces: &[Piece]) -> Vec<&Piece> {
    let mut sorted: Vec<&Piece> = pieces.iter().filter(|piece| *piece.revisions.end() > after).collect();
    sorted.sort_unstable_by_key(|piece| *piece.revisions.start());
    let (mut known, mut found, mut best) = (after, Vec::<&Piece>::new(), None::<&Piece>);
    for piece in sorted {
        // Of those that lead on from here, the one that goes furthest.
        if *piece.revisions.start() > known + 1
            && let Some(best) = best.take()
        {
            known = *best.revisions.end();
            found.push(best);
        }
        if *piece.revisions.start() > known + 1 {
            return found;
        }
        if *piece.revisions.end() > best.map_or(known, |best| *best.revisions.end()) {
            best = Some(piece);
        }
    }
    found.extend(best);
    found
}

/// What can come back, in order.
pub fn windows(bases: &[Base], pieces: &[Piece]) -> Vec<Window> {
    let mut windows: Vec<Window> = Vec::new();
    let mut sorted: Vec<&Base> = bases.iter().collect();
    sorted.sort_unstable_by_key(|base| (base.revision, base.made));
    for base in sorted {
        if windows.last().is_some_and(|known| base.revision <= known.last) {
            continue;
        }
        let last = chain(base.revision, pieces).last().copied();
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
    let mut chain = chain(after, pieces);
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

#[cfg(test)]
mod tests {
    use quorate_etcd::ClusterId;

    use super::*;
    use crate::series::Series;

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
        let found =
            |after| chain(after, &pieces).iter().map(|piece| *piece.revisions.end()).collect::<Vec<_>>();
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
}
