//! Removes the claim of a deleted mirror from its target: no other mirror can know that it is deleted.

use etcd_client::{Compare, CompareOp, Error, Txn, TxnOp};

use crate::client::connect::{Access, describe_error, reach};
use crate::client::target::{read_own, within};
use crate::config::{MirrorId, claims_key};
use crate::engine::transaction::OwnKey;
use crate::store::checkpoint::{Claim, Owner, Role, claims_text, parse_claims};

/// Attempts, since other mirrors write the same key when they start.
const TRIES: u32 = 10;

/// Why the claim was not removed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ReleaseError(pub String);

/// Removes the claim and returns it; `None` if there is none. The same transaction takes the ownership from an agent
/// that may still run, which would otherwise keep writing beside the next mirror of that range. The checkpoint stays,
/// so the mirror can start again.
pub async fn release(target: &Access, id: &MirrorId) -> Result<Option<Claim>, ReleaseError> {
    let failed = |error: Error| ReleaseError(describe_error(target, &error));
    let client = reach(target).await.map_err(|error| ReleaseError(error.to_string()))?;
    for _ in 0..TRIES {
        let own = within(read_own(&client, id)).await.map_err(failed)?;
        let Some(stored) = &own.claims else { return Ok(None) };
        let mut claims = parse_claims(&stored.value)
            .map_err(|problem| ReleaseError(format!("the key `claims` of the target: {problem}")))?;
        let Some(claim) = claims.remove(id.as_str()) else { return Ok(None) };
        let unchanged = |key: Vec<u8>, stored: &Option<OwnKey>| {
            let modified = stored.as_ref().map_or(0, |stored| stored.modified);
            Compare::mod_revision(key, CompareOp::Equal, modified)
        };
        let when = [unchanged(claims_key(), &own.claims), unchanged(id.key("owner"), &own.owner)];
        let mut then = vec![TxnOp::put(claims_key(), claims_text(&claims), None)];
        if own.owner.as_ref().is_some_and(writes) {
            let no_agent = Owner { epoch: format!("{:032x}", rand::random::<u128>()), role: Role::Agent };
            then.push(TxnOp::put(id.key("owner"), no_agent.text(), None));
        }
        let transaction = Txn::new().when(when).and_then(then);
        let answer = within(client.kv_client().txn(transaction)).await.map_err(failed)?;
        if answer.succeeded() {
            return Ok(Some(claim));
        }
    }
    Err(ReleaseError("other mirrors keep changing their claims; try again".to_owned()))
}

/// Whether an agent may own the target; a promoted target stays promoted.
fn writes(owner: &OwnKey) -> bool {
    Owner::parse(&owner.value).is_ok_and(|owner| owner.role == Role::Agent)
}
