//! What a store has besides a chosen state: newer data, and files that cannot be read. Pure.
//!
//! **Invariants:**
//! - A new cluster does not start from a state a second time while the store has what was written since, unless a user confirms that.
//! - A file that cannot be read prevents a choice only if it could have changed it.

use quorate_report::backup::manifest::Parent;

use crate::catalog::{Catalog, Unread};
use crate::choose::{Choice, REVISION_BUMP, Refusal, Request, Target};
use crate::timeline::{SECOND, Timeline};

/// The other timelines of the cluster that gets the data: those newer than the chosen one, or all if the choice is of another cluster.
/// The newest is last.
pub fn later_timelines<'a>(catalog: &'a Catalog, request: &Request, choice: &Choice) -> Vec<&'a Timeline> {
    let chosen = catalog.holder(&choice.file).map(|(timeline, _)| timeline).filter(|one| request.is_for(one));
    let is_later = |other: &&Timeline| {
        chosen.is_none_or(|chosen| other.id != chosen.id && other.last_seen() > chosen.last_seen())
    };
    let own = catalog.timelines.iter().filter(|one| request.is_for(one) && !one.backups.is_empty());
    own.filter(is_later).collect()
}

/// The timeline whose data a new cluster would lose, if an earlier cluster has started from this choice, or may have. The request
/// confirms the loss by naming that timeline's ID in `for_cluster_id`; the confirmation ends when there is a newer timeline.
pub fn used_before<'a>(catalog: &'a Catalog, request: &Request, choice: &Choice) -> Option<&'a Timeline> {
    let own = catalog.holder(&choice.file).filter(|(timeline, _)| request.is_for(timeline));
    // The last state of a cluster ID may have moved on since it was used.
    let is_fixed = match request.target {
        Target::Time(_) | Target::Revision(_) => true,
        Target::Backup => request.file.is_some(),
        Target::Latest | Target::Newest => false,
    };
    let is_other_state = |parent: &Parent| {
        own.is_some_and(|(chosen, backup)| {
            let is_known = catalog.timelines.iter().any(|one| one.id == parent.cluster_id);
            let revision = if is_fixed { choice.revision.or(backup.revision()) } else { None };
            is_known && (parent.cluster_id != chosen.id || revision.is_some_and(|own| own != parent.revision))
        })
    };
    let may_descend = |later: &&Timeline| {
        later.parent().map_or(later.highest() >= REVISION_BUMP, |parent| !is_other_state(parent))
    };
    let later = later_timelines(catalog, request, choice);
    let is_confirmed = |newest: &Timeline| {
        request.for_cluster_id.as_ref().is_some_and(|id| id.eq_ignore_ascii_case(&newest.id))
    };
    later.last().copied().filter(|newest| later.iter().any(may_descend) && !is_confirmed(newest))
}

/// The position in `catalog.unread` of a file that could have changed the result.
pub(crate) fn decisive_unread(
    catalog: &Catalog,
    request: &Request,
    result: &Result<Choice, Refusal>,
) -> Option<usize> {
    let choice = match result {
        Ok(choice) => choice,
        Err(Refusal::Empty | Refusal::NotKept(_) | Refusal::AfterEnd { .. }) => {
            return catalog.unread.len().checked_sub(1);
        }
        Err(_) => return None,
    };
    let (chosen, base) = catalog.holder(&choice.file)?;
    // Only the manifests of an earlier timeline show whether this one has begun empty by accident.
    let may_be_empty = request.is_open() && chosen.highest() < REVISION_BUMP;
    let is_decisive = |unread: &Unread| {
        let Some(timeline) = catalog.timeline(&unread.timeline).filter(|one| one.cluster == chosen.cluster)
        else {
            return false;
        };
        if request.file.is_some() && request.target == Target::Backup {
            // A named file needs no permission to read others. Newer manifests only say how far the revision is raised.
            return unread.time > base.made && !unread.error.is_denied();
        }
        let is_unknown = timeline.backups.iter().all(|backup| backup.manifest.is_none());
        unread.time >= base.made || (may_be_empty && is_unknown)
    };
    catalog.unread.iter().rposition(is_decisive)
}

/// Another cluster of the same name that has written to the store since this timeline's last backup but one, or since its first.
pub(crate) fn second_writer<'a>(catalog: &'a Catalog, own: &Timeline) -> Option<&'a Timeline> {
    let since = own.backups.iter().rev().nth(1).map(|backup| backup.made).max(own.began())?;
    let writes = |other: &&Timeline| {
        other.cluster == own.cluster && other.id != own.id && other.last_seen() - SECOND >= since
    };
    catalog.timelines.iter().rfind(writes)
}
