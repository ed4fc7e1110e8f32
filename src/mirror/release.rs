//! Removes what a deleted mirror leaves in its target: its claim, and copies of leased keys on its holding leases. No other
//! mirror can know that a mirror was deleted, so a user starts the removal.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, Error, GetOptions, Txn, TxnOp};

use crate::client::connect::{Access, describe_error, reach};
use crate::client::target::{read_own, with_deadline};
use crate::config::{MirrorId, claims_key};
use crate::engine::machine::OwnKeys;
use crate::engine::transaction::OwnKey;
use crate::engine::transaction::TtlClass;
use crate::keyspace::{OWN_KEYS, Side};
use crate::store::checkpoint::{Checkpoint, Claim, Owner, Position, Role, Scan, claims_text, parse_claims};
use crate::switchover::leases::listing::list_holding_ids;
use crate::switchover::leases::listing::{AttachedKeys, LeaseInfo, read_lease_details};
use crate::switchover::promote::Expiry;
use crate::switchover::promote::expire_held_keys;
use crate::text::shown;

/// How often an agent renews the first holding lease.
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
/// Seconds without a renewal after which no agent is taken to run.
const ABANDONED_SECONDS: i64 = 20;
/// Limit of the keys that a message names.
const MAX_NAMED_KEYS: usize = 3;
/// Limit of the mirrors' own keys that are read. A mirror has about ten.
const MAX_OWN_KEYS: i64 = 1000;
/// Limit of attempts, since other mirrors write the same key when they start.
const MAX_ATTEMPTS: u32 = 10;

/// Why the claim was not removed, or the copies do not expire.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ReleaseError(pub String);

/// Removes the claim and returns it; `None` if there is none. The same transaction takes the ownership from an agent
/// that may still run, which would otherwise keep writing beside the next mirror of that range. The checkpoint stays,
/// so the mirror can start again.
pub async fn release(target: &Access, id: &MirrorId) -> Result<Option<Claim>, ReleaseError> {
    let failed = |error: Error| ReleaseError(describe_error(target, &error));
    let client = reach(target).await.map_err(|error| ReleaseError(error.to_string()))?;
    for _ in 0..MAX_ATTEMPTS {
        let own = with_deadline(read_own(&client, id)).await.map_err(failed)?;
        let Some(stored) = &own.claims else { return Ok(None) };
        let mut claims = parse_claims(&stored.value)
            .map_err(|problem| ReleaseError(format!("the key `claims` of the target: {problem}")))?;
        let Some(claim) = claims.remove(id.as_str()) else { return Ok(None) };
        let when = [
            compare_unchanged(claims_key(), own.claims.as_ref()),
            compare_unchanged(id.key("owner"), own.owner.as_ref()),
        ];
        let mut then = vec![TxnOp::put(claims_key(), claims_text(&claims), None)];
        if own.owner.as_ref().is_some_and(agent_may_write) {
            then.push(TxnOp::put(id.key("owner"), owner_without_agent(), None));
        }
        let transaction = Txn::new().when(when).and_then(then);
        let answer = with_deadline(client.kv_client().txn(transaction)).await.map_err(failed)?;
        if answer.succeeded() {
            return Ok(Some(claim));
        }
    }
    Err(ReleaseError("other mirrors keep changing their claims; try again".to_owned()))
}

/// Whether an agent may own the target; a promoted target stays promoted.
fn agent_may_write(owner: &OwnKey) -> bool {
    Owner::parse(&owner.value).is_ok_and(|owner| owner.role == Role::Agent)
}

fn compare_unchanged(key: Vec<u8>, stored: Option<&OwnKey>) -> Compare {
    Compare::mod_revision(key, CompareOp::Equal, stored.map_or(0, |stored| stored.modified))
}

/// A value of the key `owner` that belongs to no running agent.
fn owner_without_agent() -> Vec<u8> {
    Owner { epoch: format!("{:032x}", rand::random::<u128>()), role: Role::Agent }.text()
}

/// Lets the copies of leased keys expire after their TTLs, and returns their number. Without such keys nothing is written.
///
/// **Invariant:** (L4) no key expires before the checkpoint asks for a scan. A mirror that is created again would otherwise
/// continue its stream, and the keys would stay missing.
pub async fn expire_copies(target: &Access, id: &MirrorId) -> Result<usize, ReleaseError> {
    let retry_error =
        |why: String| ReleaseError(format!("they may not expire yet: {why}; repeat the command"));
    let failed = |error: Error| retry_error(describe_error(target, &error));
    let client = reach(target).await.map_err(|error| retry_error(error.to_string()))?;
    if find_held_copies(&client, id).await.map_err(failed)?.is_none() {
        return Ok(0);
    }
    for _ in 0..MAX_ATTEMPTS {
        let own = with_deadline(read_own(&client, id)).await.map_err(failed)?;
        let OwnKeys { owner, checkpoint: stored, .. } = &own;
        let checkpoint = stored.as_ref().map(|stored| Checkpoint::parse(&stored.value)).transpose();
        let checkpoint = checkpoint.map_err(|problem| {
            retry_error(format!(
                "the key {} is invalid ({problem}), so restore or delete it",
                shown(&id.key("checkpoint"))
            ))
        })?;
        let keyspace =
            checkpoint.as_ref().and_then(|checkpoint| own.config_of(checkpoint).ok()?.keyspace().ok());
        let spans = keyspace.map_or_default(|keyspace| keyspace.spans(Side::Target));
        let mut expected_owner = owner.as_ref().map(|owner| owner.value.clone());
        // No mirror continues from the checkpoint of a promoted target.
        if let Some(checkpoint) = checkpoint
            && owner.as_ref().is_none_or(agent_may_write)
        {
            let when = [
                compare_unchanged(id.key("owner"), owner.as_ref()),
                compare_unchanged(id.key("checkpoint"), stored.as_ref()),
            ];
            let then = [
                TxnOp::put(id.key("owner"), expected_owner.insert(owner_without_agent()).clone(), None),
                TxnOp::put(id.key("checkpoint"), with_new_scan(checkpoint).text(), None),
            ];
            let answer = with_deadline(client.kv_client().txn(Txn::new().when(when).and_then(then))).await;
            if !answer.map_err(failed)?.succeeded() {
                continue;
            }
        }
        let expiring = expire_held_keys(&client, id, &spans, &Expiry::All).await.map_err(failed)?;
        let owner = with_deadline(read_own(&client, id)).await.map_err(failed)?.owner;
        if owner.map(|owner| owner.value) != expected_owner {
            return Err(ReleaseError(format!(
                "{expiring} have begun to expire, but an agent of the mirror has started meanwhile, and its scan may have \
                 passed them; if the mirror is to continue, request a resync"
            )));
        }
        return Ok(expiring);
    }
    Err(retry_error("an agent of the mirror still writes, so stop it".to_owned()))
}

/// The checkpoint at the beginning of a scan that owns no key. Clients may write here from now on, so the next agent compares
/// all keys before it writes, as a first sync does.
fn with_new_scan(checkpoint: Checkpoint) -> Checkpoint {
    let counter = checkpoint.counter + 1;
    let position = match checkpoint.position {
        Position::First(_) => Position::First(Scan::new(counter)),
        Position::Stream { .. } | Position::Resync(_) => Position::Resync(Scan::new(counter)),
    };
    // Without `checked_through` the next agent does not report the expiry as another client's writes.
    Checkpoint { counter, position, last_change: None, checked_through: 0, ..checkpoint }
}

/// A mirror's keys on its holding leases.
#[derive(Debug)]
pub struct AbandonedCopies {
    /// ID of the mirror.
    pub id: String,
    keys: usize,
    /// Whether the keys of a lease cannot be listed: they are too many, or the user may not read them.
    has_more: bool,
    named: Vec<String>,
}

impl fmt::Display for AbandonedCopies {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, keys, has_more, named } = self;
        write!(to, "No agent of the mirror {id:?} runs, so its copies of keys with a lease never expire: ")?;
        if *has_more { write!(to, "an unknown number") } else { write!(to, "{keys}") }?;
        if named.is_empty() { write!(to, ".") } else { write!(to, ", such as {}.", named.join(", ")) }
    }
}

/// The keys on the mirror's holding leases, whether an agent runs or not; `None` if there are none.
async fn find_held_copies(client: &Client, id: &MirrorId) -> Result<Option<AbandonedCopies>, Error> {
    let leases = read_lease_details(client, list_holding_ids(client, id).await?).await?;
    let keys: BTreeSet<&Vec<u8>> = leases.iter().flat_map(LeaseInfo::listed_keys).collect();
    let found = AbandonedCopies {
        id: id.as_str().to_owned(),
        keys: keys.len(),
        has_more: leases.iter().any(|lease| !matches!(lease.keys, AttachedKeys::Listed(_))),
        named: keys.into_iter().take(MAX_NAMED_KEYS).map(|key| shown(key)).collect(),
    };
    Ok((found.keys > 0 || found.has_more).then_some(found))
}

/// The copies of leased keys of all mirrors into this etcd that have no running agent.
pub async fn abandoned_copies(client: &Client) -> Result<Vec<AbandonedCopies>, Error> {
    let options = GetOptions::new().with_prefix().with_keys_only().with_limit(MAX_OWN_KEYS);
    let names = with_deadline(client.kv_client().get(OWN_KEYS, Some(options))).await?;
    let id_of = |key: &[u8]| {
        MirrorId::new(str::from_utf8(key.strip_prefix(OWN_KEYS)?.strip_suffix(b"/checkpoint")?).ok()?).ok()
    };
    let ids: Vec<MirrorId> = names.kvs().iter().filter_map(|kv| id_of(kv.key())).collect();
    let mut abandoned = Vec::new();
    for id in ids {
        let lease = with_deadline(client.lease_client().time_to_live(first_holding_lease(&id), None)).await?;
        let is_renewed = lease.ttl() > 0 && lease.granted_ttl() - lease.ttl() < ABANDONED_SECONDS;
        if !is_renewed {
            abandoned.extend(find_held_copies(client, &id).await?);
        }
    }
    Ok(abandoned)
}

fn first_holding_lease(id: &MirrorId) -> i64 {
    id.holding_leases().ids(TtlClass::SHORTEST).start
}

/// Renews the first holding lease, which shows [`abandoned_copies`] that an agent runs: a mirror of an idle source leaves no
/// other trace in its target. A renewal makes no revision.
pub async fn renew_holding_lease(id: &MirrorId, target: impl Fn() -> Access) -> ! {
    let mut connection: Option<(Access, Client)> = None;
    loop {
        tokio::time::sleep(RENEW_INTERVAL).await;
        let target = target();
        let client = match connection.take() {
            Some((known, client)) if known == target => Ok(client),
            Some(_) | None => reach(&target).await,
        };
        // The engine reports a target that does not answer.
        let Ok(client) = client else { continue };
        let renewed = with_deadline(client.lease_client().keep_alive(first_holding_lease(id))).await;
        match renewed {
            // The lease exists only once a leased key was copied.
            Ok(_) | Err(Error::LeaseKeepAliveError(_)) => connection = Some((target, client)),
            Err(error) => tracing::debug!("a holding lease was not renewed: {error}"),
        }
    }
}
