//! Carries out the machine's lease requests on separate connections. So keep-alives do not wait for pages or transactions, and
//! a failed lease request does not mark its side as down for copying.
//!
//! A request returns what was answered before its deadline; the machine asks for the rest again.

use std::time::Duration;

use etcd_client::{Client, Error, GetOptions, LeaseClient, LeaseGrantOptions};
use futures::StreamExt;
use quorate_client::error::{EtcdError, classify};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::connect::{Access, Connection, request_error};
use super::error::RequestError;
use super::wire::Reply;
use crate::engine::machine::{Event, LeaseAnswer, LeaseRequest};
use crate::keyspace::{Keyspace, Side};

/// Deadline for all leases of one request on one side: a lease lives at least 2 s, and usually far longer.
const DEADLINE: Duration = Duration::from_secs(5);
/// Number of concurrent lease requests. Changes wait for them, also if each key has a lease of its own.
const MAX_CONCURRENT_REQUESTS: usize = 128;
/// TTL of a target lease that the source no longer has. The deletes of its keys will arrive soon.
const ORPHAN_TTL_SECONDS: i64 = 60;

/// Access to the leases of both sides.
pub(crate) struct Lessor {
    source: SideClient,
    target: SideClient,
    /// A source key that the mirror may read.
    key: Vec<u8>,
    running: Vec<AbortHandle>,
    replies: mpsc::Sender<Reply>,
}

/// Connection to one side.
#[derive(Clone)]
struct SideClient {
    side: Side,
    access: Access,
    connection: Connection,
    attempt: usize,
}

/// The side that did not answer, and the error.
type Failure = (Side, RequestError);

/// The answers, and the failure if some are missing.
type PartialAnswers<T> = (Vec<T>, Option<Failure>);

impl Lessor {
    pub(crate) fn new(
        source: Access,
        target: Access,
        keyspace: &Keyspace,
        replies: mpsc::Sender<Reply>,
    ) -> Self {
        let side_client =
            |side, access| SideClient { side, access, connection: Connection::default(), attempt: 0 };
        Self {
            source: side_client(Side::Source, source),
            target: side_client(Side::Target, target),
            key: keyspace.hull(Side::Source).start,
            running: Vec::new(),
            replies,
        }
    }

    pub(crate) fn ask(&mut self, request: LeaseRequest) {
        let source = self.source.clone();
        let target = self.target.clone();
        let key = self.key.clone();
        let replies = self.replies.clone();
        let task = tokio::spawn(async move {
            let (answer, failure) = match request {
                LeaseRequest::Grant(ids) => {
                    let (granted, failure) = grant_leases(&source, &target, ids).await;
                    (LeaseAnswer::Granted(granted), failure)
                }
                LeaseRequest::Keep(ids) => {
                    let (kept, failure) = keep_leases_alive(&target, ids).await;
                    (LeaseAnswer::Kept(kept), failure)
                }
                LeaseRequest::ReadTtls(ids) => {
                    let (ttls, failure) = read_ttls(&source, ids).await;
                    (LeaseAnswer::Ttls(ttls), failure)
                }
                LeaseRequest::FindExpired(ids) => {
                    let (gone, revision, failure) = check_expiry(&source, key, ids).await;
                    (LeaseAnswer::Expired(gone, revision), failure)
                }
            };
            let (failed_side, problem) = failure.unzip();
            // Sending fails only when the mirror has ended.
            drop(replies.send((Event::Lease(answer, failed_side), problem)).await);
        });
        self.running.retain(|task| !task.is_finished());
        self.running.push(task.abort_handle());
    }

    /// Makes the next request to this side use another endpoint and a new connection.
    pub(crate) fn switch_endpoint(&mut self, side: Side) {
        let side_client = match side {
            Side::Source => &mut self.source,
            Side::Target => &mut self.target,
        };
        side_client.attempt += 1;
        side_client.connection = Connection::default();
    }

    pub(crate) fn abort_requests(&mut self) {
        for task in self.running.drain(..) {
            task.abort();
        }
    }
}

impl SideClient {
    async fn client(&self) -> Result<Client, Failure> {
        let client = self.connection.client(&self.access, self.attempt).await;
        client.map_err(|error| (self.side, error))
    }

    fn failed(&self, error: &Error) -> Failure {
        (self.side, request_error(&self.access, self.attempt, error))
    }

    /// Sends a request for each item, several at a time, until the deadline.
    async fn request_each<I, T, F>(
        &self,
        items: Vec<I>,
        ask: impl Fn(LeaseClient, I) -> F,
    ) -> PartialAnswers<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let client = match self.client().await {
            Ok(client) => client,
            Err(failure) => return (Vec::new(), Some(failure)),
        };
        let mut answers = Vec::new();
        let mut failure = None;
        let asked = futures::stream::iter(items).map(|item| ask(client.lease_client(), item));
        let mut asked = asked.buffer_unordered(MAX_CONCURRENT_REQUESTS);
        let all = async {
            while let Some(answer) = asked.next().await {
                match answer {
                    Ok(answer) => answers.push(answer),
                    Err(error) => failure = Some(self.failed(&error)),
                }
            }
        };
        if tokio::time::timeout(DEADLINE, all).await.is_err() {
            failure = Some(self.failed(&deadline_error()));
        }
        (answers, failure)
    }

    /// A linearizable read: later answers on this connection are at least as current. Returns the revision.
    async fn read(&self, key: Vec<u8>) -> Result<i64, Failure> {
        let client = self.client().await?;
        let mut kv = client.kv_client();
        let read = kv.get(key, Some(GetOptions::new().with_keys_only()));
        match tokio::time::timeout(DEADLINE, read).await {
            Err(_) => Err(self.failed(&deadline_error())),
            Ok(Err(error)) => Err(self.failed(&error)),
            Ok(Ok(answer)) => Ok(answer.header().map_or(0, etcd_client::ResponseHeader::revision)),
        }
    }
}

fn deadline_error() -> Error {
    Error::Internal(format!("leases: no answer within {}s", DEADLINE.as_secs()))
}

/// Creates leases in the target with the TTLs of the source's, and returns their IDs and TTLs. A lease that already
/// exists is renewed.
async fn grant_leases(source: &SideClient, target: &SideClient, ids: Vec<i64>) -> PartialAnswers<(i64, i64)> {
    let ttls = |mut leases: LeaseClient, id| async move {
        let seconds = read_ttl(&mut leases, id).await?;
        Ok((id, if seconds > 0 { seconds } else { ORPHAN_TTL_SECONDS }))
    };
    let (ttls, source_failure) = source.request_each(ids, ttls).await;
    let grant = |mut leases: LeaseClient, (id, seconds)| async move {
        match leases.grant(seconds, Some(LeaseGrantOptions::new().with_id(id))).await {
            Ok(granted) => Ok((id, granted.ttl())),
            Err(error)
                if classify(&error) == Some(EtcdError::LeaseExists)
                    && renew_lease(&mut leases, id).await? =>
            {
                Ok((id, read_ttl(&mut leases, id).await?))
            }
            Err(error) => Err(error),
        }
    };
    let (granted, failure) = target.request_each(ttls, grant).await;
    (granted, failure.or(source_failure))
}

/// Renews leases of the target. Takes and returns pairs of ID and TTL in seconds; an answer of 0 means that the lease is
/// gone.
async fn keep_leases_alive(target: &SideClient, ids: Vec<(i64, i64)>) -> PartialAnswers<(i64, i64)> {
    let keep = |mut leases: LeaseClient, (id, seconds)| async move {
        let seconds = match (renew_lease(&mut leases, id).await?, seconds) {
            (false, _) => 0,
            (true, 0) => read_ttl(&mut leases, id).await?,
            (true, seconds) => seconds,
        };
        Ok((id, seconds))
    };
    let (kept, failure) = target.request_each(ids, keep).await;
    let ended = kept.iter().filter(|(_, seconds)| *seconds == 0).count();
    if ended > 0 {
        tracing::info!("{ended} leases have expired in the target although they were kept alive");
    }
    (kept, failure)
}

/// Finds out which of these leases the source no longer has, and a revision at which that was already so. A lease that
/// the leader does not know has expired, and its keys were deleted at or before the revision of a later read. The
/// answer comes from the current leader, because a member that answers a linearizable read knows which one that is.
async fn check_expiry(source: &SideClient, key: Vec<u8>, ids: Vec<i64>) -> (Vec<i64>, i64, Option<Failure>) {
    if let Err(failure) = source.read(key.clone()).await {
        return (Vec::new(), 0, Some(failure));
    }
    let (ttls, failure) = read_ttls(source, ids).await;
    match source.read(key).await {
        Ok(revision) => {
            let gone = ttls.iter().filter(|(_, seconds)| *seconds == 0).map(|(id, _)| *id);
            (gone.collect(), revision, failure)
        }
        Err(failure) => (Vec::new(), 0, Some(failure)),
    }
}

async fn read_ttls(side: &SideClient, ids: Vec<i64>) -> PartialAnswers<(i64, i64)> {
    side.request_each(
        ids,
        |mut leases: LeaseClient, id| async move { Ok((id, read_ttl(&mut leases, id).await?)) },
    )
    .await
}

/// Renews a lease; `false` if it does not exist.
pub(crate) async fn renew_lease(leases: &mut LeaseClient, id: i64) -> Result<bool, Error> {
    match leases.keep_alive(id).await {
        Ok(_) => Ok(true),
        Err(error) if classify(&error) == Some(EtcdError::LeaseNotFound) => Ok(false),
        Err(error) => Err(error),
    }
}

/// The TTL that a lease was granted with, not the time left; 0 if it does not exist. An expired lease whose keys are not
/// deleted yet still exists.
async fn read_ttl(leases: &mut LeaseClient, id: i64) -> Result<i64, Error> {
    Ok(leases.time_to_live(id, None).await?.granted_ttl().max(0))
}
