//! The steps that one site can take without the other. Each is one transaction, which compares what its decision rested on.
//!
//! - **Invariant (P3), a site is given up once, and by a user:** `givesUp` counts only in the term that it names, and ends that
//!   term. If a `givesUp` is refused, the sites record that in the key `refused`, so that a later outage does not carry it out.
//! - **Invariant (P4), no acknowledged write is overwritten without approval:** a site that takes over clears
//!   `handledActive`, so the other one returns through a list of its changes. A site that stays active skips a term, because
//!   its follower may have been promoted unseen. A pair also lists puts that arrived after a planned promotion; deletes
//!   alone cannot be distinguished from expired leases.
//! - **Invariant (P5), a fence is lifted only if no promotion can follow:** the observer first replaces the key `unsent`, so that
//!   the attempt that closed the fence cannot send its promotion, and no other attempt can begin until the writers are back.
//!
//! The key `opening` is written with every promotion, and deleted when writers are let in. The key distinguishes the fence of a
//! former follower, which must be lifted, from that of a later switchover. A switchover deletes the key when it begins, so an agent
//! that comes too late leaves the new fence alone. A site that must return before it has opened keeps the key, which may still say
//! that the site's revision is not raised. There the key `switch` ends the opening.

use super::site::Site;
use super::steps::{LIFTING, SwitchError, new_epoch, new_owner, parse_site_record, require};
use crate::engine::transaction::{Guard, Node, Outcome, Transaction};
use crate::store::checkpoint::{Opening, Refusals, Role, SiteRecord, SiteRole};

const RECORD_CHANGED: &str = "the site's record has changed meanwhile";

/// Who has written the key `unsent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsent {
    /// An attempt to switch, which has not sent its promotion.
    Attempt,
    /// An observer, which lifts the fence.
    Lifting,
}

impl Unsent {
    pub(crate) fn of(value: &[u8]) -> Self {
        if value == LIFTING.as_bytes() { Self::Lifting } else { Self::Attempt }
    }
}

/// The record of a site that takes over in `term`.
pub fn taken_over(before: &SiteRecord, term: u64) -> SiteRecord {
    let active_since = (before.role == SiteRole::Active).then(|| before.promoted_in());
    SiteRecord {
        term,
        role: SiteRole::Active,
        handled_active: String::new(),
        active_since,
        unchecked_after: None,
        read_only: false,
        ..before.clone()
    }
}

/// Makes a site active in the term of `opening`, if its record is still `seen`. No agent copies into it afterwards.
pub async fn take_over(site: &dyn Site, seen: &SiteRecord, opening: Opening) -> Result<(), SwitchError> {
    let mut changes = vec![site.put_op("opening", opening.text()), site.delete_op("unsent")];
    if seen.role == SiteRole::Follower {
        // The revision of this key later shows which keys were written after the promotion.
        changes.push(site.put_op("owner", new_owner(Role::Promoted)));
    }
    replace_site_record(site, seen, &taken_over(seen, opening.term), changes).await
}

/// Makes a site active in `term` after a user has approved a [realignment](crate::agent::duty::Duty::Realign), if its record is
/// still `seen`. The site is not named in `handledActive`, so a crash before the other site follows leads to a new plan.
pub(crate) async fn realign_site(
    site: &dyn Site,
    seen: Option<&SiteRecord>,
    term: u64,
) -> Result<(), SwitchError> {
    let next = SiteRecord::new(term, SiteRole::Active, String::new(), String::new());
    let mut changes = vec![
        site.put_op("opening", Opening { term, above: None }.text()),
        site.put_op("owner", new_owner(Role::Promoted)),
        site.delete_op("unsent"),
        // The checkpoint does not say where the sites have diverged.
        site.delete_op("checkpoint"),
    ];
    if let Some(seen) = seen {
        return replace_site_record(site, seen, &next, changes).await;
    }
    changes.push(site.put_op("site", next.text()));
    require(site.write_if(vec![site.is_absent("site")], changes).await?, RECORD_CHANGED)
}

/// Moves a follower to the term in which the active site went on without it. Its checkpoint stays valid.
pub(crate) async fn move_follower_to_term(
    site: &dyn Site,
    seen: &SiteRecord,
    term: u64,
) -> Result<(), SwitchError> {
    replace_site_record(site, seen, &SiteRecord { term, ..seen.clone() }, Vec::new()).await
}

/// Replaces the key `site`. A promotion that arrives later changes nothing.
async fn replace_site_record(
    site: &dyn Site,
    seen: &SiteRecord,
    next: &SiteRecord,
    mut changes: Vec<Node>,
) -> Result<(), SwitchError> {
    let stored = site.read_own_key("site").await?.ok_or_else(|| SwitchError(RECORD_CHANGED.to_owned()))?;
    require(parse_site_record(&stored)? == *seen, RECORD_CHANGED)?;
    changes.extend([site.put_op("site", next.text()), site.delete_op("switch")]);
    require(site.write_if(vec![site.has_value("site", stored.value)], changes).await?, RECORD_CHANGED)
}

/// Adds an attempt to the refusals of a site.
pub(crate) async fn record_refusal(site: &dyn Site, term: u64, attempt: u32) -> Result<(), SwitchError> {
    let stored = site.read_own_key("refused").await?;
    let mut refusals =
        stored.as_ref().and_then(|stored| Refusals::parse(&stored.value).ok()).unwrap_or_default();
    refusals.add(term, attempt);
    let when = vec![site.is_unwritten("refused", stored.as_ref())];
    let is_recorded = site.write_if(when, vec![site.put_op("refused", refusals.text())]).await?;
    require(is_recorded, "the key `refused` has changed meanwhile")
}

/// Deletes the key `unsent`, whoever has written it.
pub(crate) async fn clear_unsent(site: &dyn Site) -> Result<(), SwitchError> {
    site.write(vec![site.delete_op("unsent")]).await?;
    Ok(())
}

/// Begins to let writers into a site that has become active. Returns `false` if the writers are in already, or if a
/// switchover or the site's return has begun since.
pub async fn begin_opening(site: &dyn Site) -> Result<bool, SwitchError> {
    write_if_exists(site, "opening", vec![site.is_absent("switch")], site.put_op("unsent", LIFTING)).await
}

/// Keeps a site that is active in a term before `term` from opening. The site's own agent may not know that the site has been
/// replaced, and would lift the fence that its return needs.
pub async fn retire_site(site: &dyn Site, term: u64) -> Result<(), SwitchError> {
    let Some(stored) = site.read_own_key("site").await? else { return Ok(()) };
    let record = parse_site_record(&stored)?;
    if record.role == SiteRole::Active && record.term < term {
        let when = vec![site.is_absent("switch"), site.has_value("site", stored.value)];
        write_if_exists(site, "opening", when, site.put_op("switch", new_epoch())).await?;
    }
    Ok(())
}

/// Records that writers are let into a site that has become active, so that a switchover can begin.
pub(crate) async fn end_opening(site: &dyn Site) -> Result<(), SwitchError> {
    let ended = Transaction {
        when: vec![site.has_value("unsent", LIFTING)],
        then: vec![site.delete_op("opening"), site.delete_op("unsent")],
        otherwise: vec![site.delete_op("opening")],
    };
    site.transact(ended).await?;
    Ok(())
}

/// Begins to lift the fence that was written at this revision. Returns `false` if the site has another fence by now, or if the
/// fence's attempt has sent the promotion and `is_cancelled` does not say that the follower will refuse it.
pub(crate) async fn begin_lifting(
    site: &dyn Site,
    fenced_at: i64,
    is_cancelled: bool,
) -> Result<bool, SwitchError> {
    let when = vec![Guard::Modified(site.id().key("fence"), fenced_at)];
    let lifting = site.put_op("unsent", LIFTING);
    if is_cancelled {
        return Ok(site.write_if(when, vec![lifting]).await?);
    }
    write_if_exists(site, "unsent", when, lifting).await
}

/// Makes a change if the key `name` exists and all conditions hold, and returns whether it did. A [`Guard`] can only say that a
/// key does not exist, so the change is in the other branch of a nested transaction.
async fn write_if_exists(
    site: &dyn Site,
    name: &str,
    when: Vec<Guard>,
    change: Node,
) -> Result<bool, SwitchError> {
    let unless_absent =
        Transaction { when: vec![site.is_absent(name)], then: Vec::new(), otherwise: vec![change] };
    let transaction = Transaction { when, then: vec![Node::Nested(unless_absent)], otherwise: Vec::new() };
    let answer = site.transact(transaction).await?;
    Ok(matches!(answer.results.first(), Some(Outcome::Nested(absent)) if !absent.succeeded))
}
