//! Asks for the hashes that the members have computed while they compacted.
//!
//! A compaction reads all keys and values, and each member keeps the hashes of its last ten in memory (`hashStorage` in
//! server/storage/mvcc/hash.go). For a revision above 0 and below its last compaction, `HashKV` returns such a hash or "compacted".
//! For any other revision it may scan the database, which blocks clients.
//!
//! **Invariant:** a member is asked for a hash only directly after it has refused a read at that revision as compacted.

use etcd_client::{Client, GetOptions, HashKvResponse, WatchOptions};
use quorate_etcd::hash::{CompactionHashes, Hashes, KeyHash, Participants};

use super::member::{Connected, Member, NotCompared, Record, ask_each};
use crate::connect::Dialer;
use crate::error::EtcdError;
use crate::key_pages::MAX_KEY_BYTES;

/// A kube-apiserver writes the revision of each compaction to this key, and its next compaction goes up to that write
/// (k8s.io/apiserver, pkg/storage/etcd3/compact.go).
pub(super) const KUBERNETES_KEY: &[u8] = b"compact_rev_key";

/// The revision of the last compaction, and the hashes that the voters have stored for an earlier one. `seen` is the last compaction
/// that the caller knows. Returns `None` if there was no later one; only one voter is asked for that.
pub async fn compaction_hashes(
    voters: &Participants,
    dialer: &Dialer,
    seen: Option<i64>,
) -> Result<Option<CompactionHashes>, NotCompared> {
    let voters = Connected::to(voters, dialer).await?.voters;
    let Some(first) = voters.first() else { return Ok(None) };
    let Some(last) = compaction_after(first, seen.unwrap_or_default().max(1)).await? else { return Ok(None) };
    let earlier = seen.into_iter().chain(kubernetes_compaction_before(first, last).await);
    let Some(revision) = earlier.filter(|revision| (1..last).contains(revision)).max() else {
        return Ok(Some(CompactionHashes { last, revision: 0, hashes: Hashes::new() }));
    };
    let hashes = ask_each(&voters, |voter| stored_hash(voter, revision)).await?;
    let hashes = hashes.into_iter().filter_map(|(id, hash)| Some((id, hash?))).collect();
    Ok(Some(CompactionHashes { last, revision, hashes }))
}

/// The hashes that the voters have stored for a kube-apiserver's last compaction but one. Unlike [`compaction_hashes`], this waits for no
/// watch. `None` for the etcd of another application.
pub async fn kubernetes_hashes(voters: &Participants, dialer: &Dialer) -> Option<Hashes> {
    let voters = Connected::to(voters, dialer).await.ok()?.voters;
    let first = voters.first()?;
    let record = first.record(KUBERNETES_KEY, GetOptions::new()).await.ok()??;
    let last = parse_revision(&record)?;
    // If the operator has compacted since, the kube-apiserver's last compaction has a hash, too.
    let revision = kubernetes_compaction_before(first, last).await.unwrap_or(last);
    if revision <= 0 {
        return None;
    }
    let hashes = ask_each(&voters, |voter| stored_hash(voter, revision)).await.ok()?;
    Some(hashes.into_iter().filter_map(|(id, hash)| Some((id, hash?))).collect())
}

/// The revision of the last compaction, if it is above `revision`. The metrics have it too, but in a page of over 100 kB.
pub(super) async fn compaction_after(member: &Member, revision: i64) -> Result<Option<i64>, NotCompared> {
    // A watch from a revision that still exists would make etcd read all changes since.
    if !is_compacted(member, revision).await? {
        return Ok(None);
    }
    let watch = |client: &Client| {
        let mut client = client.watch_client();
        async move {
            let mut stream =
                client.watch([0], Some(WatchOptions::new().with_start_revision(revision))).await?;
            let _created = stream.message().await?;
            stream.message().await
        }
    };
    let answer = member.ask(watch, |answer| answer.as_ref()?.header()).await?;
    Ok(answer.map(|answer| answer.compact_revision()).filter(|last| *last > revision))
}

/// Whether the member has compacted a revision. The read is linearizable, so the member has applied every compaction that another
/// one has reported.
async fn is_compacted(member: &Member, revision: i64) -> Result<bool, NotCompared> {
    match member.range(&[0], GetOptions::new().with_revision(revision).with_count_only(), MAX_KEY_BYTES).await
    {
        Ok(_) => Ok(false),
        Err(error) if error.kind == Some(EtcdError::Compacted) => Ok(true),
        Err(error) => Err(error),
    }
}

/// The revision of a kube-apiserver's compaction before the one to `last`, if this is the etcd of a Kubernetes cluster.
async fn kubernetes_compaction_before(member: &Member, last: i64) -> Option<i64> {
    let record = member.record(KUBERNETES_KEY, GetOptions::new().with_revision(last)).await.ok()??;
    parse_revision(&record)
}

/// The revision in a record of [`KUBERNETES_KEY`].
pub(super) fn parse_revision(record: &Record) -> Option<i64> {
    str::from_utf8(&record.value).ok()?.parse().ok()
}

/// The hash that a member has stored for a compaction. It has none if it has restarted since, or if the compaction before was still
/// running.
async fn stored_hash(member: &Member, revision: i64) -> Result<Option<KeyHash>, NotCompared> {
    if !is_compacted(member, revision).await? {
        return Ok(None);
    }
    let request = |client: &Client| {
        let mut client = client.maintenance_client();
        async move { client.hash_kv(revision).await }
    };
    match member.ask(request, HashKvResponse::header).await {
        Ok(answer) => Ok(Some(KeyHash { hash: answer.hash(), compact_revision: answer.compact_version() })),
        Err(error) if error.kind == Some(EtcdError::Compacted) => Ok(None),
        Err(error) => Err(error),
    }
}
