//! The change files that lead on from a revision, and what can be missing.

use crate::change_log::Piece;

/// Why a point in time cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Missing {
    #[error("it is before the oldest backup")]
    TooEarly,
    /// The revision is above all that are kept.
    #[error("etcd never had that revision, or it is not in the store yet")]
    TooLate,
    #[error(
        "the store has only backups, without the changes between them; choose one by --revision, or leave the time out for the newest"
    )]
    NoChanges,
    #[error("changes before it are missing")]
    Gap,
    #[error("the clock jumped back, so that time occurred twice. Name a revision")]
    Twice,
}

/// The files that lead on from a revision, in order, as far as none is missing.
pub(crate) fn contiguous_files<'a>(
    after: i64,
    pieces: impl IntoIterator<Item = &'a Piece>,
) -> Vec<&'a Piece> {
    let mut sorted: Vec<&Piece> = pieces.into_iter().filter(|piece| *piece.revisions.end() > after).collect();
    sorted.sort_unstable_by_key(|piece| *piece.revisions.start());
    let mut reached = after;
    let mut chain = Vec::<&Piece>::new();
    let mut best = None::<&Piece>;
    for piece in sorted {
        // Of the files that lead on from here, take the one that goes furthest.
        if *piece.revisions.start() > reached.saturating_add(1)
            && let Some(best) = best.take()
        {
            reached = *best.revisions.end();
            chain.push(best);
        }
        if *piece.revisions.start() > reached.saturating_add(1) {
            return chain;
        }
        if *piece.revisions.end() > best.map_or(reached, |best| *best.revisions.end()) {
            best = Some(piece);
        }
    }
    chain.extend(best);
    chain
}
