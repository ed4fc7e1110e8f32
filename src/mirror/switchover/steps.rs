//! Switches the sites: the follower becomes active, and the former active site follows it.
//!
//! The progress of a switch is stored in the keys `site` of both sides, so an agent that starts after a crash continues
//! from there:
//!
//! | old active side | new active side | next steps |
//! |---|---|---|
//! | active, term t | follower, term t | Verify, Fence, Drain, Compare, Promote, from the beginning |
//! | the same, with a key `fence`, and the file no longer requests the switch | | Abort |
//! | active, term t, with the key `fence`, and the key `unsent` of this agent's attempt | does not answer | Abort |
//! | active, term t | active, term t + 1 | let the new side's writers in, if it has a key `fence`; Reverse |
//! | follower, term t + 1 | active, term t + 1 | none: the mirror runs in the other direction |
//! | active, term t | active, later, promoted by a user | none, until the file names the new side: then Fence, List, and Reverse once a user has approved the list |
//!
//! - **Invariant (S1), one active side:** no two sides are active in the same term. Promote writes the new side's term,
//!   and compares the old value.
//! - **Invariant (S2), nothing is lost:** a side is promoted only after a comparison without differences, made after
//!   the writers of the old side were stopped. If only a user says that they are stopped, nothing was put there since.
//!   Promote compares the owner, the checkpoint and the site of that comparison: no agent has written since.
//! - **Invariant (S3), nothing is overwritten early:** the old side is written to only after its own key `site` says
//!   that it follows in the new term. That key is written in one transaction with the checkpoint from which the reverse
//!   mirror begins.
//! - **Invariant (S4), it can be cancelled:** until Promote only copying has happened, and the permissions taken from
//!   the old side's writers are recorded there. Each attempt to switch begins by writing a unique word to the key
//!   `switch` of the new side, and Promote compares that word. Cancelling a switch, or beginning another one, first
//!   removes the word, and only then gives the writers their permissions back: a promotion that arrives late changes
//!   nothing.
//! - **Invariant (S5), writers wait for seconds:** roles are fenced only when the follower gets new changes within a
//!   moment. Writers get their permissions back if the promotion is not sent within [`KEPT_OUT`], and before the steps
//!   begin again.
//! - **Invariant (S6), they do not wait for a silent follower:** an attempt also writes its word to the key `unsent` of
//!   the old side, and takes it away just before it sends the promotion. As long as its own word is there, an agent may let
//!   the writers in if the follower does not answer. If a user has promoted that follower meanwhile, both sides take writes.
//!   Another agent that copies may not: since the first one ended, a user may have promoted the follower. The observer of a
//!   pair may, because it is told when its site is given up ([`loss`](super::loss)).
//! - **Invariant (R2), an approval covers what is done:** the reverse mirror overwrites only keys that were compared before the
//!   promotion, or that an approved plan has counted under the same configuration. Other keys stop it, as after any edit.
//!
//! The reverse mirror begins with a scan of both sides: nearly all keys are equal and are not written. The scan makes
//! the old side equal to the new one where a manual fence let writes through, and where leases of the old side have
//! expired since.

use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, Error, Event, EventType, KeyValue, StatusResponse, Txn, TxnOp, WatchOptions,
    WatchStream,
};
use quorate_etcd::ClusterId;

use super::leases::sessions;
use super::promote;
use crate::client::connect::{Access, describe_error, reach, read_status};
use crate::client::target::{read_own, with_deadline};
use crate::client::wire::WATCH_BYTES;
use crate::config::{Config, InitialSyncPolicy, LeasePolicy, MirrorId};
use crate::engine::machine::Own;
use crate::engine::transaction::OwnKey;
use crate::keyspace::{Fate, Keyspace, Side, Span};
use crate::store::checkpoint::{
    Area, Checkpoint, Opening, Owner, Position, Role, Scan, SiteRecord, SiteRole, SourceIdentity,
};
use crate::verify::VerifyResult;

/// How long all requests of one step may take together.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long the old side is watched for writes when a user says that its writers are stopped.
const WRITE_WATCH_DURATION: Duration = Duration::from_secs(2);
/// How long a switch may keep writers out before it sends the promotion. With 300 ms to both sides it takes half of that.
pub const KEPT_OUT: Duration = Duration::from_secs(20);
/// How often cancelling is retried if its outcome is unknown; a promotion can come in between only once.
const MAX_CANCEL_ATTEMPTS: u32 = 5;

/// Value of the key `unsent` while an observer lifts the fence.
pub(super) const LIFTING: &str = "lifting";

/// A step failed, or its outcome is unknown. The agent reads the sites' records again to find out.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SwitchError(pub String);

/// Access to both sides of a mirror.
#[derive(Clone, Debug)]
pub struct BothSides {
    /// The mirror's ID.
    pub id: MirrorId,
    /// The side that was active.
    pub old: Access,
    /// The side that becomes active.
    pub new: Access,
    /// Which keys are where, seen from the new side.
    pub back: Config,
}

impl BothSides {
    /// The keyspace of the mirror from the new side.
    pub(crate) fn keyspace(&self) -> Result<Keyspace, SwitchError> {
        self.back.keyspace().map_err(|error| SwitchError(error.to_string()))
    }
}

/// One attempt to switch: its word in the key `switch` of the new side.
#[derive(Clone, Debug)]
pub struct Attempt(String);

impl Attempt {
    /// Whether this is its word.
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
            // If the answer is lost or negative, the records tell the outcome.
            if with_deadline(client.kv_client().txn(transaction)).await.is_ok_and(|answer| answer.succeeded())
            {
                return Ok(true);
            }
        }
        Err(SwitchError("unknown whether the switch was cancelled".to_owned()))
    })
    .await
}

/// Notes at the old side that this attempt has sent no promotion. No earlier one can come: its word has been replaced. It fails if
/// another attempt has begun meanwhile.
pub async fn note_unsent(old: &Access, pair: &BothSides, attempt: &Attempt) -> Result<(), SwitchError> {
    let key = |name: &str| pair.id.key(name);
    // The fence that follows must not be taken for the one from before the old side's own promotion.
    let noted = [TxnOp::put(key("unsent"), attempt.0.clone(), None), TxnOp::delete(key("opening"), None)];
    let is_lifted = Compare::value(key("unsent"), CompareOp::Equal, LIFTING);
    if send_transaction(old, Txn::new().when([is_lifted]).or_else(noted)).await? {
        return Err(SwitchError("the agent at the active site is lifting an earlier fence".to_owned()));
    }
    let is_newest = is_kept(&pair.new, pair.id.key("switch"), attempt).await?;
    if is_newest && is_unsent(old, &pair.id, attempt).await? { Ok(()) } else { Err(cancelled_error()) }
}

/// Takes the note away, because the promotion is sent next.
pub async fn sends(old: &Access, id: &MirrorId, attempt: &Attempt) -> Result<(), SwitchError> {
    let own = Compare::value(id.key("unsent"), CompareOp::Equal, attempt.0.clone());
    if changed_if(old, own, TxnOp::delete(id.key("unsent"), None)).await? {
        return Ok(());
    }
    Err(cancelled_error())
}

/// Whether this attempt has sent no promotion, and no other one has begun since.
pub async fn is_unsent(old: &Access, id: &MirrorId, attempt: &Attempt) -> Result<bool, SwitchError> {
    is_kept(old, id.key("unsent"), attempt).await
}

/// Whether a key has the attempt's word.
async fn is_kept(side: &Access, key: Vec<u8>, attempt: &Attempt) -> Result<bool, SwitchError> {
    let own = Compare::value(key.clone(), CompareOp::Equal, attempt.0.clone());
    changed_if(side, own, TxnOp::put(key, attempt.0.clone(), None)).await
}

fn cancelled_error() -> SwitchError {
    SwitchError("the switch was cancelled meanwhile".to_owned())
}

/// Changes a key of one side on this condition, and returns whether it was met.
async fn changed_if(side: &Access, condition: Compare, change: TxnOp) -> Result<bool, SwitchError> {
    send_transaction(side, Txn::new().when([condition]).and_then([change])).await
}

/// Sends a transaction to one side, and returns whether its conditions were met.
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

/// The key `site` of the following side.
fn follower_record(own: &Own) -> Result<OwnKey, SwitchError> {
    let lost = || SwitchError("the follower has lost its key `site`".to_owned());
    let site = own.site.clone().ok_or_else(lost)?;
    match parse_site_record(&site)?.role {
        SiteRole::Follower => Ok(site),
        SiteRole::Active => Err(SwitchError("the follower is already active".to_owned())),
    }
}

/// Makes the new side active, unless something was written since `compared` or the attempt was cancelled. Returns the
/// new term.
pub async fn promote(
    pair: &BothSides,
    attempt: &Attempt,
    compared: &VerifyResult,
    to: &str,
) -> Result<u64, SwitchError> {
    promote_above(pair, attempt, compared, to, None).await
}

/// The same, and notes the revision to which the new side must be raised before its writers are let in.
pub async fn promote_above(
    pair: &BothSides,
    attempt: &Attempt,
    compared: &VerifyResult,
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
        is_as_compared(checkpoint, compared)?;
        let next = SiteRecord::new(before.term + 1, SiteRole::Active, before.peer.clone(), to.to_owned());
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

/// Lets keys of the active side expire that had a lease at the other one. `config` has the active side as its source.
pub async fn expire(active: &Access, id: &MirrorId, config: &Config) -> Result<(), SwitchError> {
    let keyspace = config.keyspace().map_err(|error| SwitchError(error.to_string()))?;
    let client = connect_to_site(active).await?;
    let expired = promote::expire_parked_keys(&client, id, &keyspace.spans(Side::Source)).await;
    expired.map(drop).map_err(switch_error(active))
}

/// Makes the old side follow the new one, which is active in `term`. Does nothing if that is already done. `begins` is
/// the scan with which the reverse mirror starts.
pub async fn reverse(pair: &BothSides, term: u64, to: &str, begins: Scan) -> Result<(), SwitchError> {
    reverse_from(pair, Reversal { from: None, term, to, begins, sessions: Vec::new() }).await
}

/// How the old side becomes the follower.
#[derive(Debug)]
pub struct Reversal<'a> {
    /// The term that the old side must still be in. It leaves that if a user there gives up the new side.
    pub from: Option<u64>,
    /// The term of the new side.
    pub term: u64,
    /// Name of the new side.
    pub to: &'a str,
    /// The first scan. If it is approved, a plan has counted all keys of the current configuration.
    pub begins: Scan,
    /// The old side's leases that are to be [revoked](super::leases::sessions).
    pub sessions: Vec<i64>,
}

/// The same, with all details. With an approval the old side may also be a follower of an earlier term.
pub async fn reverse_from(pair: &BothSides, reversal: Reversal<'_>) -> Result<(), SwitchError> {
    let Reversal { from, term, to, begins, sessions } = reversal;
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
        let owned = overwritable_areas(pair, &promoted, begins.approved);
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

/// Finds a mirrored key that was put at the old side after this revision, or is put there during a short watch. Deletes do
/// not count, because leases expire without a writer.
pub async fn put_since(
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

/// Watches each mirrored range of the old side.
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

/// The keys of the old side that the reverse mirror may overwrite and delete: those that an approved plan has counted, or else
/// those that were compared before the promotion. The file may have been edited since, and then select others.
fn overwritable_areas(pair: &BothSides, promoted: &Own, is_approved: bool) -> Vec<Area> {
    let compared = promoted.checkpoint.as_ref().and_then(|stored| Checkpoint::parse(&stored.value).ok());
    let config =
        if is_approved { Some(pair.back.clone()) } else { compared.map(|last| last.config.reversed()) };
    config.map(|config| Area { config, below: None }).into_iter().collect()
}

/// Writes the old side's own keys that make it a follower.
fn become_follower_txn(
    pair: &BothSides,
    own: &Own,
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
        source,
        config: pair.back.clone(),
        policy: InitialSyncPolicy::default(),
        // The switch's own writes there do not count as another client's.
        looked: 0,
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
            // At a follower it would request a switch back.
            TxnOp::delete(key("switch"), None),
            sessions::store_op(&pair.id, sessions),
        ])
}

/// Fails unless the checkpoint is the one of the comparison.
fn is_as_compared(checkpoint: &OwnKey, compared: &VerifyResult) -> Result<(), SwitchError> {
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
) -> Result<Own, SwitchError> {
    with_deadline(read_own(client, id)).await.map_err(switch_error(access))
}

/// The step is boxed, because the futures of its callers would otherwise outgrow the stack.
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
