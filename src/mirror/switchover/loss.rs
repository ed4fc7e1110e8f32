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

use etcd_client::{Compare, CompareOp, KeyValue, Txn, TxnOp};

use super::steps::{
    LIFTING, SwitchError, compare_unchanged, connect_to_site, new_epoch, parse_site_record, read_own_keys,
    send_transaction, switch_error, with_step_deadline,
};
use crate::client::connect::Access;
use crate::config::MirrorId;
use crate::store::checkpoint::{Opening, Owner, Refusals, Role, SiteRecord, SiteRole};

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
        ..before.clone()
    }
}

/// Makes a site active in the term of `opening`, if its record is still `seen`. No agent copies into it afterwards.
pub async fn take_over(
    site: &Access,
    id: &MirrorId,
    seen: &SiteRecord,
    opening: Opening,
) -> Result<(), SwitchError> {
    let mut changes =
        vec![TxnOp::put(id.key("opening"), opening.text(), None), TxnOp::delete(id.key("unsent"), None)];
    if seen.role == SiteRole::Follower {
        // The revision of this key later shows which keys were written after the promotion.
        let owner = Owner { epoch: new_epoch(), role: Role::Promoted };
        changes.push(TxnOp::put(id.key("owner"), owner.text(), None));
    }
    replace_site_record(site, id, seen, &taken_over(seen, opening.term), changes).await
}

/// Makes a site active in `term` after a user has approved a [realignment](crate::agent::duty::Duty::Realign), if its record is
/// still `seen`. The site is not named in `handledActive`, so a crash before the other site follows leads to a new plan.
pub(crate) async fn realign_site(
    site: &Access,
    id: &MirrorId,
    seen: Option<&SiteRecord>,
    term: u64,
) -> Result<(), SwitchError> {
    let next = SiteRecord::new(term, SiteRole::Active, String::new(), String::new());
    let mut changes = vec![
        TxnOp::put(id.key("opening"), Opening { term, above: None }.text(), None),
        TxnOp::put(id.key("owner"), Owner { epoch: new_epoch(), role: Role::Promoted }.text(), None),
        TxnOp::delete(id.key("unsent"), None),
        // The checkpoint does not say where the sites have diverged.
        TxnOp::delete(id.key("checkpoint"), None),
    ];
    if let Some(seen) = seen {
        return replace_site_record(site, id, seen, &next, changes).await;
    }
    changes.push(TxnOp::put(id.key("site"), next.text(), None));
    let is_absent = Compare::create_revision(id.key("site"), CompareOp::Equal, 0);
    send_transaction(site, Txn::new().when([is_absent]).and_then(changes))
        .await?
        .then_some(())
        .ok_or_else(changed_meanwhile_error)
}

fn changed_meanwhile_error() -> SwitchError {
    SwitchError("the site's record has changed meanwhile".to_owned())
}

/// Moves a follower to the term in which the active site went on without it. Its checkpoint stays valid.
pub(crate) async fn move_follower_to_term(
    site: &Access,
    id: &MirrorId,
    seen: &SiteRecord,
    term: u64,
) -> Result<(), SwitchError> {
    replace_site_record(site, id, seen, &SiteRecord { term, ..seen.clone() }, Vec::new()).await
}

/// Replaces the key `site`. A promotion that arrives later changes nothing.
async fn replace_site_record(
    site: &Access,
    id: &MirrorId,
    seen: &SiteRecord,
    next: &SiteRecord,
    mut changes: Vec<TxnOp>,
) -> Result<(), SwitchError> {
    let stored = with_step_deadline(async { read_own_keys(&connect_to_site(site).await?, site, id).await })
        .await?
        .site
        .ok_or_else(changed_meanwhile_error)?;
    if parse_site_record(&stored)? != *seen {
        return Err(changed_meanwhile_error());
    }
    changes.extend([TxnOp::put(id.key("site"), next.text(), None), TxnOp::delete(id.key("switch"), None)]);
    let transaction = Txn::new().when([compare_unchanged(id.key("site"), &stored)]).and_then(changes);
    send_transaction(site, transaction).await?.then_some(()).ok_or_else(changed_meanwhile_error)
}

/// Adds an attempt to the refusals of a site.
pub(crate) async fn record_refusal(
    site: &Access,
    id: &MirrorId,
    term: u64,
    attempt: u32,
) -> Result<(), SwitchError> {
    let key = id.key("refused");
    let read = with_step_deadline(async {
        connect_to_site(site).await?.get(key.clone(), None).await.map_err(switch_error(site))
    })
    .await?;
    let stored = read.kvs().first();
    let mut refusals = stored.and_then(|stored| Refusals::parse(stored.value()).ok()).unwrap_or_default();
    refusals.add(term, attempt);
    let unchanged =
        Compare::mod_revision(key.clone(), CompareOp::Equal, stored.map_or(0, KeyValue::mod_revision));
    let transaction = Txn::new().when([unchanged]).and_then([TxnOp::put(key, refusals.text(), None)]);
    send_transaction(site, transaction)
        .await?
        .then_some(())
        .ok_or_else(|| SwitchError("the key `refused` has changed meanwhile".to_owned()))
}

/// Deletes one of the mirror's own keys.
pub(crate) async fn delete_own_key(site: &Access, id: &MirrorId, name: &str) -> Result<(), SwitchError> {
    send_transaction(site, Txn::new().and_then([TxnOp::delete(id.key(name), None)])).await.map(drop)
}

/// Begins to let writers into a site that has become active. Returns `false` if the writers are in already, or if a
/// switchover or the site's return has begun since.
pub async fn begin_opening(site: &Access, id: &MirrorId) -> Result<bool, SwitchError> {
    send_transaction(
        site,
        Txn::new().when(opening_conditions(id)).and_then([TxnOp::put(id.key("unsent"), LIFTING, None)]),
    )
    .await
}

/// Keeps a site that is active in a term before `term` from opening. The site's own agent may not know that the site has been
/// replaced, and would lift the fence that its return needs.
pub async fn retire_site(site: &Access, id: &MirrorId, term: u64) -> Result<(), SwitchError> {
    let Some(stored) =
        with_step_deadline(async { read_own_keys(&connect_to_site(site).await?, site, id).await })
            .await?
            .site
    else {
        return Ok(());
    };
    let record = parse_site_record(&stored)?;
    if record.role != SiteRole::Active || record.term >= term {
        return Ok(());
    }
    let when = [opening_conditions(id), vec![compare_unchanged(id.key("site"), &stored)]].concat();
    send_transaction(site, Txn::new().when(when).and_then([TxnOp::put(id.key("switch"), new_epoch(), None)]))
        .await
        .map(drop)
}

fn opening_conditions(id: &MirrorId) -> Vec<Compare> {
    vec![
        Compare::create_revision(id.key("opening"), CompareOp::Greater, 0),
        Compare::create_revision(id.key("switch"), CompareOp::Equal, 0),
    ]
}

/// Records that writers are let into a site that has become active, so that a switchover can begin.
pub(crate) async fn end_opening(site: &Access, id: &MirrorId) -> Result<(), SwitchError> {
    let is_lifting = Compare::value(id.key("unsent"), CompareOp::Equal, LIFTING);
    let delete = |name| TxnOp::delete(id.key(name), None);
    let ended = Txn::new().when([is_lifting]).and_then(["opening", "unsent"].map(delete));
    send_transaction(site, ended.or_else([delete("opening")])).await.map(drop)
}

/// Begins to lift the fence that was written at this revision. Returns `false` if the site has another fence by now, or if the
/// fence's attempt has sent the promotion and `is_cancelled` does not say that the follower will refuse it.
pub(crate) async fn begin_lifting(
    site: &Access,
    id: &MirrorId,
    fenced_at: i64,
    is_cancelled: bool,
) -> Result<bool, SwitchError> {
    let mut when = vec![Compare::mod_revision(id.key("fence"), CompareOp::Equal, fenced_at)];
    when.extend((!is_cancelled).then(|| Compare::create_revision(id.key("unsent"), CompareOp::Greater, 0)));
    send_transaction(site, Txn::new().when(when).and_then([TxnOp::put(id.key("unsent"), LIFTING, None)]))
        .await
}
