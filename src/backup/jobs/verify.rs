//! Compares a snapshot with the data of other members: a small one by etcd's own hash, a large one by reading their keys.

use std::time::{Duration, Instant};

use etcd_client::Client;
use quorate_client::key_hash::hash_keys;
use quorate_client::reached::Reached;
use quorate_client::survey::{HASH_DEADLINE, INTERACTIVE_HASH_DEADLINE as HASHING, hash, survey};
use quorate_etcd::MemberId;
use quorate_etcd::address::Address;
use quorate_etcd::flags::SMALL_DATABASE;

use super::source::{STATUS_DEADLINE, advertised_url};
use crate::contents::KeySummary;
use crate::inspect::Snapshot;
use quorate_etcd::bolt::Damage;

/// A comparison may take [`HASH_DEADLINE`] for this many bytes of the snapshot.
const BYTES_PER_DEADLINE: u64 = 2 << 30;
/// A write or a compaction at the wrong time prevents a comparison, so it is repeated.
const MAX_ATTEMPTS: u32 = 3;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What is known of a snapshot that is whole, with a message.
pub(super) enum Verification {
    /// Another member has the same data.
    Good(String),
    /// There is no other voter.
    Alone,
    /// No other member could compare the snapshot.
    Unknown(String),
    /// All others have other data.
    Bad(String),
}

/// The result of the comparison with one member.
enum MemberResult {
    /// The member has the same data, with this hash.
    Same(u32),
    /// The member has other data, with this hash.
    Other(u32),
    /// Why the comparison was not possible.
    Unclear(String),
}

/// Asks one member after the other, the leader last, until one has the same data.
pub(super) async fn verify_snapshot(
    members: &Reached,
    client: &mut Client,
    source: &str,
    snapshot: &Snapshot,
) -> Result<Verification, Damage> {
    let others = match list_other_voters(members, client, source).await {
        Some(others) if !others.is_empty() => others,
        Some(_) => return Ok(Verification::Alone),
        None => {
            return Ok(Verification::Unknown(
                "No other member can be reached to compare it with.".to_owned(),
            ));
        }
    };
    let is_large = snapshot.bytes > SMALL_DATABASE;
    let keys = if is_large { Some(snapshot.contents.summarize_keys(&snapshot.database)?) } else { None };
    let mut unclear = Vec::new();
    let method = if is_large { "hash of all keys" } else { "HashKV" };
    for attempt in 0..MAX_ATTEMPTS {
        if attempt > 0 {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        unclear.clear();
        let mut different = Vec::new();
        for OtherVoter { id, name, address } in &others {
            let begun = Instant::now();
            let result = match &keys {
                Some(keys) => compare_keys(members, *id, address, snapshot, keys).await,
                None => compare_hash(members, *id, address, snapshot).await?,
            };
            match result {
                MemberResult::Same(hash) => {
                    let mut explanation = format!("{name} has the same data ({method} {hash:08x}).");
                    if !different.is_empty() {
                        let others = different.join(", ");
                        explanation =
                            format!("{explanation} But {others}: `quorate health` compares all members.");
                    }
                    return Ok(Verification::Good(explanation));
                }
                MemberResult::Other(hash) => {
                    different.push(format!("{name} has other data ({method} {hash:08x})"));
                }
                // The member may still compute the hash and serve no client, so no further member is asked.
                MemberResult::Unclear(why) if begun.elapsed() >= HASHING => {
                    return Ok(Verification::Unknown(format!("It was not compared: {name}: {why}.")));
                }
                MemberResult::Unclear(why) => unclear.push(format!("{name}: {why}")),
            }
        }
        if unclear.is_empty() {
            return Ok(Verification::Bad(different.join(", ")));
        }
        unclear.extend(different);
    }
    Ok(Verification::Unknown(format!("It was not compared: {}.", unclear.join("; "))))
}

async fn compare_keys(
    members: &Reached,
    id: MemberId,
    address: &Address,
    snapshot: &Snapshot,
    keys: &KeySummary,
) -> MemberResult {
    let revision = snapshot.contents.revision;
    let parts = u32::try_from(snapshot.bytes.div_ceil(BYTES_PER_DEADLINE)).unwrap_or(u32::MAX);
    let deadline = HASH_DEADLINE.saturating_mul(parts);
    match hash_keys(address, &members.dialer, revision, Some(id), Some(&keys.largest), deadline).await {
        Ok(theirs) if theirs.hash == keys.hash => MemberResult::Same(theirs.hash),
        Ok(theirs) => MemberResult::Other(theirs.hash),
        Err(why) => MemberResult::Unclear(why),
    }
}

async fn compare_hash(
    members: &Reached,
    id: MemberId,
    address: &Address,
    snapshot: &Snapshot,
) -> Result<MemberResult, Damage> {
    let contents = &snapshot.contents;
    let theirs = hash(address, &members.dialer, contents.revision, Some(id), HASHING).await;
    let theirs = match theirs {
        Ok(theirs) => theirs,
        Err(why) => return Ok(MemberResult::Unclear(why)),
    };
    let ours = contents.hash(&snapshot.database, theirs.compact_revision)?;
    if ours == theirs.hash {
        return Ok(MemberResult::Same(ours));
    }
    // The snapshot may lack history that the other member still has. And of the revision of its last compaction a member may give a
    // hash that it has computed before that. A member that has never compacted reports -1, and its snapshot 0.
    let is_comparable = contents.compacted <= theirs.compact_revision.max(0)
        && theirs.compact_revision < contents.revision
        && contents.keys() > 0;
    Ok(if is_comparable {
        MemberResult::Other(theirs.hash)
    } else {
        MemberResult::Unclear("its history was compacted meanwhile".to_owned())
    })
}

/// Another voter, and how to reach it.
struct OtherVoter {
    id: MemberId,
    name: String,
    address: Address,
}

/// The other voters that can be reached, the leader last. They are found by ID, since an endpoint may be a Service with all of them
/// behind it. `None` if there are some but none can be reached, or if the source does not list them.
async fn list_other_voters(members: &Reached, client: &mut Client, source: &str) -> Option<Vec<OtherVoter>> {
    let ask = async {
        let status = client.status().await.ok()?;
        let list = client.member_list().await.ok()?;
        Some((status.header()?.member_id(), status.leader(), list))
    };
    let (own, leader, list) = tokio::time::timeout(STATUS_DEADLINE, ask).await.ok().flatten()?;
    let mut listed: Vec<_> =
        list.members().iter().filter(|member| member.id() != own && !member.is_learner()).collect();
    listed.sort_by_key(|member| member.id() == leader);
    let mut others = Vec::new();
    let has_other_voters = !listed.is_empty();
    // With fewer endpoints than members, some are Services, and the next connection may lead to another member.
    let has_endpoint_per_member = members.addresses.len() >= list.members().len();
    for member in listed {
        let id = MemberId(member.id());
        let given =
            members.reading().into_iter().find(|(name, answer)| *name != source && answer.member_id == id);
        if has_endpoint_per_member
            && let Some((name, _)) = given
            && let Some((name, address)) = members.addresses.get_key_value(name)
        {
            others.push(OtherVoter { id, name: name.clone(), address: address.clone() });
            continue;
        }
        let Some((url, address)) = advertised_url(member) else { continue };
        // A member may advertise an address that leads elsewhere from here, such as localhost.
        let found = survey([(url.clone(), address.clone())].into(), &members.dialer).await;
        if found.values().flatten().any(|answer| answer.member_id == id) {
            others.push(OtherVoter { id, name: url, address });
        }
    }
    (!has_other_voters || !others.is_empty()).then_some(others)
}
