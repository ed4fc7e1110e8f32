//! Switches the sites: the follower becomes active, and the former active site follows it.
//!
//! The progress of a switchover is stored in the keys `site` of both sites, so an agent that starts after a crash continues
//! from there:
//!
//! | old active site | new active site | next steps |
//! |---|---|---|
//! | active, term t | follower, term t | Verify, Fence, Drain, Compare, Promote, from the beginning |
//! | as above, with a key `fence`, and the file no longer requests the switchover | | Abort |
//! | active, term t, with the key `fence`, and the key `unsent` of this agent's attempt | does not answer | Abort |
//! | active, term t | active, term t + 1 | let the new site's writers in, if it has a key `fence`; Reverse |
//! | follower, term t + 1 | active, term t + 1 | none: the mirror runs in the other direction |
//! | active, term t | active, later, promoted by a user | none, until the file names the new site: then Fence, List, and Reverse once a user has approved the list |
//!
//! - **Invariant (S1), one active site:** no two sites are active in the same term. Promote writes the new site's term,
//!   and compares the old value.
//! - **Invariant (S2), nothing is lost:** a site is promoted only after a comparison without differences, made after
//!   the writers of the old site were stopped. If only a user says that they are stopped, nothing was put there since.
//!   Promote compares the owner, the checkpoint and the site of that comparison: no agent has written since.
//! - **Invariant (S7), no other client's write is promoted unseen:** after the comparison of all keys, the follower's history is
//!   read up to a mark, and any other client's change of a mirrored key refuses the switchover. etcd cannot make Promote depend
//!   on "no key was deleted", so the revisions between the mark and the promotion are read afterwards, before a compaction. Unless
//!   they are free of such changes, the reverse mirror owns no key of the old site.
//! - **Invariant (S3), nothing is overwritten early:** the old site is written to only after its own key `site` says
//!   that it follows in the new term. That key is written in one transaction with the checkpoint from which the reverse
//!   mirror begins.
//! - **Invariant (S4), a switchover can be cancelled:** until Promote only copying has happened, and the permissions taken from
//!   the old site's writers are recorded there. Each attempt to switch begins by writing a unique token to the key
//!   `switch` of the new site, and Promote compares that token. Cancelling a switchover, or beginning another one, first
//!   removes the token, and only then gives the writers their permissions back: a promotion that arrives late changes
//!   nothing.
//! - **Invariant (S5), writers wait for seconds:** roles are fenced only when the follower gets new changes almost at
//!   once. Writers get their permissions back if the promotion is not sent within [`KEPT_OUT`], and before the steps
//!   begin again.
//! - **Invariant (S6), writers do not wait for an unreachable follower:** an attempt also writes its token to the key `unsent`
//!   of the old site, and deletes it just before it sends the promotion. As long as its own token is there, an agent may let
//!   the writers in if the follower does not answer. If a user has promoted that follower meanwhile, both sites take writes.
//!   Another agent that copies may not let them in: since the first agent ended, a user may have promoted the follower. The
//!   observer of a pair may, because it learns when its site is given up ([`loss`](super::loss)).
//! - **Invariant (R2), an approval covers what is done:** the reverse mirror overwrites only keys that were compared before the
//!   promotion, or that an approved plan has counted under the same configuration. Other keys stop it, as after any edit.
//!
//! The reverse mirror begins with a scan of both sites: nearly all keys are equal and are not written. The scan makes
//! the old site equal to the new one where a manual fence let writes through, and where leases of the old site have
//! expired since.

use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, Error, Event, EventType, KeyValue, StatusResponse, Txn, TxnOp, WatchOptions,
    WatchStream,
};
use quorate_etcd::ClusterId;

use super::leases::sessions;
use super::promote;
use crate::client::changes::{Wanted, changes};
use crate::client::connect::{Access, describe_error, reach, read_status};
use crate::client::target::{read_own, with_deadline};
use crate::client::wire::WATCH_BYTES;
use crate::config::{Config, InitialSyncPolicy, LeasePolicy, MirrorId};
use crate::engine::machine::OwnKeys;
use crate::engine::transaction::OwnKey;
use crate::keyspace::{Fate, Keyspace, Side, Span};
use crate::store::checkpoint::{
    Area, Checkpoint, Opening, Owner, Position, Role, Scan, SiteRecord, SiteRole, SourceIdentity,
};
use crate::store::configs::StoredConfig;
use crate::verify::VerifyResult;

/// How long all requests of one step may take together.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long the old site is watched for writes when a user says that its writers are stopped.
const WRITE_WATCH_DURATION: Duration = Duration::from_secs(2);
/// How long a switchover may keep writers out before it sends the promotion. With 300 ms to both sites it needs half this time.
pub const KEPT_OUT: Duration = Duration::from_secs(20);
/// How often cancelling is retried if its outcome is unknown; a promotion can come in between only once.
const MAX_CANCEL_ATTEMPTS: u32 = 5;

/// Value of the key `unsent` while an observer lifts the fence.
pub(super) const LIFTING: &str = "lifting";

/// A step failed, or its outcome is unknown. The agent reads the sites' records again to find out.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SwitchError(pub String);

/// Access to both sites of a mirror.
#[derive(Clone, Debug)]
pub struct BothSides {
    /// The mirror's ID.
    pub id: MirrorId,
    /// The site that was active.
    pub old: Access,
    /// The site that becomes active.
    pub new: Access,
    /// Which keys are where, seen from the new site.
    pub back: Config,
}

impl BothSides {
    /// The keyspace of the mirror from the new site.
    pub(crate) fn keyspace(&self) -> Result<Keyspace, SwitchError> {
        self.back.keyspace().map_err(|error| SwitchError(error.to_string()))
    }
}

/// One attempt to switch, identified by its token in the key `switch` of the new site.
#[derive(Clone, Debug)]
pub struct Attempt(String);

impl Attempt {
    /// Whether `token` is that of this attempt.
    pub fn is(&self, token: &[u8]) -> bool {
        self.0.as_bytes() == token
    }
}

/// Begins an attempt. Earlier attempts can no longer promote.
pub async fn attempt(pair: &BothSides) -> Result<Attempt, SwitchError> {
    with_step_deadline(async {
        let client = connect_to_site(&pair.new).await?;
        let site = follower_record(&read_own_keys(&client, &pair.new, &pair.id).await?)?;
        let key = pair.id.key("switch");
        let token = new_epoch();
        let transaction = Txn::new()
            .when([compare_unchanged(pair.id.key("site"), &site)])
            .and_then([TxnOp::put(key, token.clone(), None)]);
        let answer =
            with_deadline(client.kv_client().txn(transaction)).await.map_err(switch_error(&pair.new))?;
        if answer.succeeded() {
            return Ok(Attempt(token));
        }
        Err(SwitchError("the sites' records have changed meanwhile".to_owned()))
    })
    .await
}

/// Prevents all attempts so far from promoting. Returns `false` if one already has; then nothing can be cancelled.
pub async fn take_back(pair: &BothSides) -> Result<bool, SwitchError> {
    with_step_deadline(async {
        for _ in 0..MAX_CANCEL_ATTEMPTS {
            let client = connect_to_site(&pair.new).await?;
            let own = read_own_keys(&client, &pair.new, &pair.id).await?;
            if own.site.as_ref().is_some_and(is_active) {
                return Ok(false);
            }
            let transaction = Txn::new()
                .when([compare_unchanged(pair.id.key("site"), &follower_record(&own)?)])
                .and_then([TxnOp::delete(pair.id.key("switch"), None)]);
            // If the answer is lost or negative, the records show the outcome.
            if with_deadline(client.kv_client().txn(transaction)).await.is_ok_and(|answer| answer.succeeded())
            {
                return Ok(true);
            }
        }
        Err(SwitchError("unknown whether the switch was cancelled".to_owned()))
    })
    .await
}

/// Records at the old site that this attempt has sent no promotion. No earlier attempt can promote, because its token has been
/// replaced. Fails if another attempt has begun meanwhile.
pub async fn note_unsent(old: &Access, pair: &BothSides, attempt: &Attempt) -> Result<(), SwitchError> {
    let key = |name: &str| pair.id.key(name);
    // The fence that follows must not be taken for the one from before the old site's own promotion.
    let noted = [TxnOp::put(key("unsent"), attempt.0.clone(), None), TxnOp::delete(key("opening"), None)];
    let is_lifted = Compare::value(key("unsent"), CompareOp::Equal, LIFTING);
    if send_transaction(old, Txn::new().when([is_lifted]).or_else(noted)).await? {
        return Err(SwitchError("the agent at the active site is lifting an earlier fence".to_owned()));
    }
    let is_newest = confirm_token(&pair.new, pair.id.key("switch"), attempt).await?;
    if is_newest && is_unsent(old, &pair.id, attempt).await? { Ok(()) } else { Err(cancelled_error()) }
}

/// Deletes this attempt's token from the key `unsent`, because the promotion is sent next.
pub async fn sends(old: &Access, id: &MirrorId, attempt: &Attempt) -> Result<(), SwitchError> {
    let own = Compare::value(id.key("unsent"), CompareOp::Equal, attempt.0.clone());
    if change_if(old, own, TxnOp::delete(id.key("unsent"), None)).await? {
        return Ok(());
    }
    Err(cancelled_error())
}

/// Whether this attempt has sent no promotion, and no other one has begun since. If so, the key `unsent` is written again.
pub async fn is_unsent(old: &Access, id: &MirrorId, attempt: &Attempt) -> Result<bool, SwitchError> {
    confirm_token(old, id.key("unsent"), attempt).await
}

/// Writes a key again if it has the attempt's token, and returns whether it had.
async fn confirm_token(side: &Access, key: Vec<u8>, attempt: &Attempt) -> Result<bool, SwitchError> {
    let own = Compare::value(key.clone(), CompareOp::Equal, attempt.0.clone());
    change_if(side, own, TxnOp::put(key, attempt.0.clone(), None)).await
}

fn cancelled_error() -> SwitchError {
    SwitchError("the switch was cancelled meanwhile".to_owned())
}

/// Changes a key of one site on this condition, and returns whether it was met.
async fn change_if(side: &Access, condition: Compare, change: TxnOp) -> Result<bool, SwitchError> {
    send_transaction(side, Txn::new().when([condition]).and_then([change])).await
}

/// Sends a transaction to one site, and returns whether its conditions were met.
pub(super) async fn send_transaction(side: &Access, transaction: Txn) -> Result<bool, SwitchError> {
    with_step_deadline(async {
        let client = connect_to_site(side).await?;
        let answer = with_deadline(client.kv_client().txn(transaction)).await.map_err(switch_error(side))?;
        Ok(answer.succeeded())
    })
    .await
}

fn is_active(site: &OwnKey) -> bool {
    SiteRecord::parse(&site.value).is_ok_and(|site| site.role == SiteRole::Active)
}

/// The key `site` of the following site.
fn follower_record(own: &OwnKeys) -> Result<OwnKey, SwitchError> {
    let lost = || SwitchError("the follower has lost its key `site`".to_owned());
    let site = own.site.clone().ok_or_else(lost)?;
    match parse_site_record(&site)?.role {
        SiteRole::Follower => Ok(site),
        SiteRole::Active => Err(SwitchError("the follower is already active".to_owned())),
    }
}

/// Makes the new site active, unless something was written since `compared` or the attempt was cancelled. Returns the
/// new term.
/// Up to its revision `untouched` no other client has changed the new site.
/// `above` is recorded as the revision to which the new site must be raised before its writers are let in.
pub async fn promote(
    pair: &BothSides,
    attempt: &Attempt,
    compared: &VerifyResult,
    untouched: i64,
    to: &str,
    above: Option<i64>,
) -> Result<u64, SwitchError> {
    with_step_deadline(async {
        let client = connect_to_site(&pair.new).await?;
        let own = read_own_keys(&client, &pair.new, &pair.id).await?;
        let (Some(owner), Some(checkpoint)) = (&own.owner, &own.checkpoint) else {
            return Err(SwitchError("the follower has lost the mirror's keys".to_owned()));
        };
        let site = follower_record(&own)?;
        let before = parse_site_record(&site)?;
        check_as_compared(checkpoint, compared)?;
        let next = SiteRecord {
            unchecked_after: Some(untouched),
            ..SiteRecord::new(before.term + 1, SiteRole::Active, before.peer.clone(), to.to_owned())
        };
        let promoted = Owner { epoch: new_epoch(), role: Role::Promoted };
        let key = |name: &str| pair.id.key(name);
        let transaction = Txn::new()
            .when([
                compare_unchanged(key("owner"), owner),
                compare_unchanged(key("checkpoint"), checkpoint),
                compare_unchanged(key("site"), &site),
                Compare::value(key("switch"), CompareOp::Equal, attempt.0.clone()),
            ])
            .and_then([
                TxnOp::put(key("owner"), promoted.text(), None),
                TxnOp::put(key("site"), next.text(), None),
                TxnOp::put(key("opening"), Opening { term: next.term, above }.text(), None),
                TxnOp::delete(key("switch"), None),
            ]);
        let answer =
            with_deadline(client.kv_client().txn(transaction)).await.map_err(switch_error(&pair.new))?;
        if !answer.succeeded() {
            return Err(SwitchError(
                "the follower was written to after the comparison, or the switch was cancelled meanwhile"
                    .to_owned(),
            ));
        }
        Ok(next.term)
    })
    .await
}

/// Checks the revisions between a switchover's last check of the follower and its promotion (S7). Returns the revision of the old
/// site up to which its keys are known to have equal copies; 0 if another client has changed the new site, or may have.
/// `promoted` is the strongest access to the new site.
pub async fn confirm_promotion(promoted: &Access, id: &MirrorId) -> Result<i64, SwitchError> {
    let own = read_own_keys(&connect_to_site(promoted).await?, promoted, id).await?;
    let (Some(site), Some(owner), Some(checkpoint)) = (&own.site, &own.owner, &own.checkpoint) else {
        return Ok(0);
    };
    let Ok(checkpoint) = Checkpoint::parse(&checkpoint.value) else { return Ok(0) };
    let compared = checkpoint.position.whole();
    let record = parse_site_record(site)?;
    let Some(since) = record.unchecked_after.filter(|since| since + 1 != owner.modified) else {
        return Ok(compared);
    };
    let config = own.config_of(&checkpoint).map_err(|error| SwitchError(error.to_string()))?;
    let keyspace = config.keyspace().map_err(|error| SwitchError(error.to_string()))?;
    let wanted = Wanted { keyspace: &keyspace, side: Side::Target, since, before: Some(owner.modified) };
    let Some(changes) = changes(promoted, id, wanted).await.map_err(SwitchError)? else {
        tracing::warn!(
            "it is not known whether other clients wrote to the new site just before its promotion"
        );
        return Ok(0);
    };
    if !changes.events.is_empty() {
        tracing::warn!(
            "another client changed the new site just before its promotion: {}",
            changes.named_keys()
        );
        return Ok(0);
    }
    let checked = SiteRecord { unchecked_after: None, ..record };
    change_if(
        promoted,
        compare_unchanged(id.key("site"), site),
        TxnOp::put(id.key("site"), checked.text(), None),
    )
    .await?;
    Ok(compared)
}

/// Lets keys of the active site expire that had a lease at the other one. `config` has the active site as its source.
pub(crate) async fn expire(active: &Access, id: &MirrorId, config: &Config) -> Result<(), SwitchError> {
    let keyspace = config.keyspace().map_err(|error| SwitchError(error.to_string()))?;
    let client = connect_to_site(active).await?;
    let expired = promote::expire_held_keys(&client, id, &keyspace.spans(Side::Source)).await;
    expired.map(drop).map_err(switch_error(active))
}

/// How the old site becomes the follower.
#[derive(Debug)]
pub struct Reversal<'a> {
    /// The term that the old site must still be in. The old site leaves that term if a user there gives up the new site.
    pub from: Option<u64>,
    /// The term of the new site.
    pub term: u64,
    /// Name of the new site.
    pub to: &'a str,
    /// The first scan. If it is approved, a plan has counted all keys of the current configuration.
    pub begins: Scan,
    /// Revision of the old site up to which its keys are equal copies, or were listed for the approval; 0 if that is unknown.
    pub equal_through: i64,
    /// The old site's leases that are to be [revoked](super::leases::sessions).
    pub sessions: Vec<i64>,
}

/// Makes the old site follow the new one. With an approval the old site may also be a follower of an earlier term.
pub async fn reverse(pair: &BothSides, reversal: Reversal<'_>) -> Result<(), SwitchError> {
    let Reversal { from, term, to, begins, equal_through, sessions } = reversal;
    with_step_deadline(async {
        let (old, new) = tokio::try_join!(connect_to_site(&pair.old), connect_to_site(&pair.new))?;
        let (own, promoted) = tokio::try_join!(
            read_own_keys(&old, &pair.old, &pair.id),
            read_own_keys(&new, &pair.new, &pair.id)
        )?;
        let Some(site) = &own.site else {
            return Err(SwitchError("the former active side has lost its key `site`".to_owned()));
        };
        let before = parse_site_record(site)?;
        if before.role == SiteRole::Follower && before.term == term {
            return Ok(());
        }
        if (before.role != SiteRole::Active && !begins.approved)
            || before.term >= term
            || from.is_some_and(|from| from != before.term)
        {
            return Err(SwitchError(format!(
                "the former active side is at term {}, and the new one at term {term}",
                before.term
            )));
        }
        let (source, revision) = read_identity(&new, pair).await?;
        let next = SiteRecord {
            peer_revision: Some(revision),
            ..SiteRecord::new(term, SiteRole::Follower, source.cluster.to_string(), to.to_owned())
        };
        let owned =
            if equal_through > 0 { overwritable_areas(pair, &promoted, begins.approved) } else { Vec::new() };
        let written =
            become_follower_txn(pair, &own, (site, &next), source, Scan { owned, ..begins }, &sessions);
        let answer = with_deadline(old.kv_client().txn(written)).await.map_err(switch_error(&pair.old))?;
        if answer.succeeded() {
            return Ok(());
        }
        Err(SwitchError("the mirror's keys on the former active side have changed meanwhile".to_owned()))
    })
    .await
}

/// Finds a mirrored key that was put at the old site after this revision, or is put there during a short watch. Deletes do
/// not count, because leases expire without a writer.
pub(crate) async fn put_since(
    pair: &BothSides,
    config: &Config,
    since: i64,
) -> Result<Option<Vec<u8>>, SwitchError> {
    let keyspace = config.keyspace().map_err(|error| SwitchError(error.to_string()))?;
    let spans = keyspace.spans(Side::Source);
    let mut stream = with_step_deadline(watch_mirrored_ranges(pair, &spans, since + 1)).await?;
    let mut created = 0;
    let skips = config.leases == LeasePolicy::Skip;
    let put = async {
        while let Some(answer) = stream.message().await.map_err(switch_error(&pair.old))? {
            if answer.canceled() {
                return Err(SwitchError(format!("the old side ended a watch: {}", answer.cancel_reason())));
            }
            created += usize::from(answer.created());
            let puts = answer.events().iter().filter(|event| event.event_type() == EventType::Put);
            let copied = puts.filter_map(Event::kv).filter(|kv| !(skips && kv.lease() != 0));
            let mut keys = copied.map(KeyValue::key);
            if let Some(key) = keys.find(|key| matches!(keyspace.of_source(key), Fate::Mirrored(_))) {
                return Ok(Some(key.to_vec()));
            }
        }
        Err(SwitchError("the old side ended a watch".to_owned()))
    };
    let found = tokio::time::timeout(WRITE_WATCH_DURATION, put).await;
    match found {
        Ok(found) => found,
        Err(_) if created == spans.len() => Ok(None),
        Err(_) => Err(SwitchError(format!(
            "the old side opened no watch within {} s",
            WRITE_WATCH_DURATION.as_secs()
        ))),
    }
}

/// Watches each mirrored range of the old site.
async fn watch_mirrored_ranges(
    pair: &BothSides,
    spans: &[Span],
    from: i64,
) -> Result<WatchStream, SwitchError> {
    let client = connect_to_site(&pair.old).await?;
    let mut watches = client.watch_client().max_decoding_message_size(WATCH_BYTES);
    let options = |span: &Span| WatchOptions::new().with_range(span.range_end()).with_start_revision(from);
    let Some((first, others)) = spans.split_first() else {
        return Err(SwitchError("nothing is mirrored".to_owned()));
    };
    let opened = watches.watch(first.start.clone(), Some(options(first))).await;
    let mut stream = opened.map_err(switch_error(&pair.old))?;
    for span in others {
        stream.watch(span.start.clone(), Some(options(span))).await.map_err(switch_error(&pair.old))?;
    }
    Ok(stream)
}

/// The keys of the old site that the reverse mirror may overwrite and delete: those that an approved plan has counted, or else
/// those that were compared before the promotion. The file may have been edited since, and then select others.
fn overwritable_areas(pair: &BothSides, promoted: &OwnKeys, is_approved: bool) -> Vec<Area> {
    let compared = promoted.checkpoint.as_ref().and_then(|stored| Checkpoint::parse(&stored.value).ok());
    let compared = compared.and_then(|last| promoted.config_of(&last).ok());
    let config = if is_approved { Some(pair.back.clone()) } else { compared.map(|config| config.reversed()) };
    config.map(|config| Area { config: StoredConfig::Inline(config), below: None }).into_iter().collect()
}

/// Writes the old site's own keys that make it a follower.
fn become_follower_txn(
    pair: &BothSides,
    own: &OwnKeys,
    (site, next): (&OwnKey, &SiteRecord),
    source: SourceIdentity,
    begins: Scan,
    sessions: &[i64],
) -> Txn {
    let before = own.checkpoint.as_ref().and_then(|stored| Checkpoint::parse(&stored.value).ok());
    let counter = before.map_or(0, |checkpoint| checkpoint.counter) + 1;
    let checkpoint = Checkpoint {
        counter,
        position: Position::Resync(Scan { began: counter, ..begins }),
        last_change: None,
        source,
        // The agent at that site may still have format 5.
        config: StoredConfig::Inline(pair.back.clone()),
        policy: InitialSyncPolicy::default(),
        // The switchover's own writes there do not count as another client's.
        checked_through: 0,
    };
    let owner = Owner { epoch: new_epoch(), role: Role::Agent };
    let key = |name: &str| pair.id.key(name);
    let unchanged = |name: &str, stored: &Option<OwnKey>| {
        let modified = stored.as_ref().map_or(0, |stored| stored.modified);
        Compare::mod_revision(key(name), CompareOp::Equal, modified)
    };
    Txn::new()
        .when([
            compare_unchanged(key("site"), site),
            unchanged("owner", &own.owner),
            unchanged("checkpoint", &own.checkpoint),
        ])
        .and_then([
            TxnOp::put(key("site"), next.text(), None),
            TxnOp::put(key("owner"), owner.text(), None),
            TxnOp::put(key("checkpoint"), checkpoint.text(), None),
            // At a follower this key would request a switchover in the other direction.
            TxnOp::delete(key("switch"), None),
            sessions::store_op(&pair.id, sessions),
        ])
}

/// Fails unless the checkpoint is the one of the comparison.
fn check_as_compared(checkpoint: &OwnKey, compared: &VerifyResult) -> Result<(), SwitchError> {
    let position = Checkpoint::parse(&checkpoint.value).map(|checkpoint| checkpoint.position);
    let same =
        matches!(position, Ok(Position::Stream { revision, offset: 0 }) if revision == compared.revision);
    if same && checkpoint.modified <= compared.target_revision {
        return Ok(());
    }
    Err(SwitchError("the follower was written to after the comparison".to_owned()))
}

/// Identity and revision of the new source. A linearizable read comes first, so that the member's status is just as current.
async fn read_identity(client: &Client, pair: &BothSides) -> Result<(SourceIdentity, i64), SwitchError> {
    let read = with_deadline(client.kv_client().get(pair.id.key("site"), None))
        .await
        .map_err(switch_error(&pair.new))?;
    let status = with_deadline(read_status(client)).await.map_err(switch_error(&pair.new))?;
    let header = read.header().ok_or_else(|| SwitchError("an answer without a header".to_owned()))?;
    let identity = SourceIdentity {
        cluster: ClusterId(header.cluster_id()),
        term: status.as_ref().map_or(header.raft_term(), StatusResponse::raft_term),
        applied: status.as_ref().map_or(0, StatusResponse::raft_applied_index),
    };
    Ok((identity, header.revision()))
}

pub(crate) async fn connect_to_site(access: &Access) -> Result<Client, SwitchError> {
    reach(access).await.map_err(|error| SwitchError(error.to_string()))
}

pub(crate) async fn read_own_keys(
    client: &Client,
    access: &Access,
    id: &MirrorId,
) -> Result<OwnKeys, SwitchError> {
    with_deadline(read_own(client, id)).await.map_err(switch_error(access))
}

/// Limits the time of a step. The step is boxed, because the futures of its callers would otherwise outgrow the stack.
pub(super) fn with_step_deadline<T>(
    step: impl Future<Output = Result<T, SwitchError>>,
) -> impl Future<Output = Result<T, SwitchError>> {
    let late = || SwitchError(format!("no answer within {} s", DEADLINE.as_secs()));
    let step = Box::pin(step);
    async move { tokio::time::timeout(DEADLINE, step).await.map_err(|_| late())? }
}

pub(crate) fn switch_error(access: &Access) -> impl Fn(Error) -> SwitchError {
    |error| SwitchError(describe_error(access, &error))
}

pub(super) fn parse_site_record(site: &OwnKey) -> Result<SiteRecord, SwitchError> {
    SiteRecord::parse(&site.value)
        .map_err(|error| SwitchError(format!("the key `site` of one side: {error}")))
}

pub(super) fn compare_unchanged(key: Vec<u8>, stored: &OwnKey) -> Compare {
    Compare::value(key, CompareOp::Equal, stored.value.clone())
}

/// A unique name for one run of one process.
pub(super) fn new_epoch() -> String {
    format!("{:032x}", rand::random::<u128>())
}
