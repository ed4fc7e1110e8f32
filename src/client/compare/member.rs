//! The requests of a comparison. Each has a deadline, and its answer must come from the member that was meant.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Error, GetOptions, GetResponse, KeyValue, ResponseHeader, StatusResponse};
use futures::future::join_all;
use quorate_etcd::MemberId;
use quorate_etcd::error::is_from_server;
use quorate_etcd::hash::{MemberLog, Participant, Participants};
use quorate_etcd::read_limits::Sizing;

use crate::connect::{ConnectError, Dialer};
use crate::error::{EtcdError, classify, error_message};
use crate::key_pages::MAX_KEY_BYTES;

/// Longer than etcd's own timeout, whose message is more helpful.
const DEADLINE: Duration = Duration::from_secs(10);
/// An election, or a change of users or roles, fails the requests that are under way.
const MAX_RETRIES: usize = 3;

/// Why a comparison has no result. The same cause always gives the same text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotCompared {
    member: Option<MemberId>,
    /// The text that follows the member's name, if there is a member.
    cause: String,
    pub(super) kind: Option<EtcdError>,
}

impl NotCompared {
    pub(super) fn because(cause: &str) -> Self {
        Self { member: None, cause: cause.to_owned(), kind: None }
    }

    pub(super) fn at(member: MemberId, cause: &str) -> Self {
        Self { member: Some(member), ..Self::because(cause) }
    }

    /// Classifies a member's error. The transport's messages vary from one attempt to the next, so they are left out.
    pub(super) fn of(member: MemberId, error: &Error) -> Self {
        let kind = classify(error);
        let message = error_message(error);
        let cause = match kind {
            Some(EtcdError::ResponseTooLarge) => "sends an answer that is too large".to_owned(),
            Some(EtcdError::Undecodable) => "sends an answer that cannot be decoded".to_owned(),
            Some(EtcdError::Certificate | EtcdError::NoCommonAlgorithm) => {
                "fails the TLS handshake".to_owned()
            }
            _ if is_from_server(&message) || message.starts_with("auth: ") => {
                format!("answers \"{message}\"")
            }
            _ => "cannot be reached".to_owned(),
        };
        Self { member: Some(member), cause, kind }
    }

    /// The member whose answer cannot be decoded, if that is the cause.
    pub(super) fn undecodable_member(&self) -> Option<MemberId> {
        if self.kind == Some(EtcdError::Undecodable) { self.member } else { None }
    }

    /// The cause, with the caller's name for the member.
    pub fn message(&self, name: impl FnOnce(MemberId) -> Option<String>) -> String {
        let Some(id) = self.member else { return self.cause.clone() };
        format!("{} {}", name(id).unwrap_or_else(|| format!("the member {id}")), self.cause)
    }
}

/// What a member has under a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub value: Vec<u8>,
    pub lease: i64,
    pub created: i64,
    pub modified: i64,
    pub version: i64,
}

impl Record {
    /// Splits a pair into its key and its record.
    pub(super) fn of(pair: KeyValue) -> (Vec<u8>, Self) {
        let lease = pair.lease();
        let created = pair.create_revision();
        let modified = pair.mod_revision();
        let version = pair.version();
        let (key, value) = pair.into_key_value();
        (key, Self { value, lease, created, modified, version })
    }
}

pub(crate) struct Connected {
    /// At least one.
    pub(super) voters: Vec<Member>,
    pub(super) learners: Vec<Member>,
    pub(super) is_large: bool,
    pub(super) page_keys: u64,
    pub(super) sizing: Option<Sizing>,
}

impl Connected {
    pub(super) async fn to(members: &Participants, dialer: &Dialer) -> Result<Self, NotCompared> {
        Self::with_dialers(
            members.iter().map(|(id, member)| (*id, (member.clone(), dialer.clone()))).collect(),
        )
        .await
    }

    pub(crate) async fn with_dialers(
        members: BTreeMap<MemberId, (Participant, Dialer)>,
    ) -> Result<Self, NotCompared> {
        let mut voters = Vec::new();
        let mut learners = Vec::new();
        for (id, (member, dialer)) in &members {
            let client = dialer.connect(&member.address).await.map_err(|error| match error {
                ConnectError::Deadline(_) => NotCompared::at(*id, "cannot be reached"),
                ConnectError::Refused { source, .. } => NotCompared::of(*id, &source),
            })?;
            if member.learner { &mut learners } else { &mut voters }.push(Member {
                id: *id,
                is_leader: member.is_leader,
                log: member.log.clone(),
                client,
            });
        }
        if voters.is_empty() {
            return Err(NotCompared::because("no voter serves"));
        }
        let is_large = members.values().any(|(member, _)| member.is_large);
        let strictest = members.values().map(|(member, _)| member).min_by_key(|member| member.page_keys);
        let (page_keys, sizing) = strictest.map_or((1, None), |member| (member.page_keys, member.sizing));
        Ok(Self { voters, learners, is_large, page_keys, sizing })
    }

    /// All members but one; `None` if no voter would be left.
    pub(super) fn without(&self, id: MemberId) -> Option<Self> {
        let others =
            |members: &[Member]| members.iter().filter(|member| member.id != id).cloned().collect::<Vec<_>>();
        let voters = others(&self.voters);
        (!voters.is_empty()).then(|| Self { voters, learners: others(&self.learners), ..*self })
    }

    pub(super) fn all(&self) -> Vec<Member> {
        [self.voters.as_slice(), &self.learners].concat()
    }
}

/// Asks all members at the same time. Of several errors it returns that of the first member, not the fastest.
pub(super) async fn ask_each<'a, T, F: Future<Output = Result<T, NotCompared>>>(
    members: &'a [Member],
    ask: impl Fn(&'a Member) -> F,
) -> Result<BTreeMap<MemberId, T>, NotCompared> {
    let answers = join_all(members.iter().map(ask)).await;
    members.iter().zip(answers).map(|(member, answer)| Ok((member.id, answer?))).collect()
}

#[derive(Clone)]
pub(super) struct Member {
    pub(super) id: MemberId,
    pub(super) is_leader: bool,
    pub(super) log: Option<Arc<dyn MemberLog>>,
    client: Client,
}

impl Member {
    /// Sends a request, with retries. The client reconnects by itself, and another Pod may have the address by then, so every header is
    /// checked.
    pub(super) async fn ask<T, F: Future<Output = Result<T, Error>>>(
        &self,
        request: impl Fn(&Client) -> F,
        header: fn(&T) -> Option<&ResponseHeader>,
    ) -> Result<T, NotCompared> {
        let end = tokio::time::Instant::now() + DEADLINE;
        let mut retries = 0..MAX_RETRIES;
        loop {
            let error = match tokio::time::timeout_at(end, Box::pin(request(&self.client))).await {
                Err(_) => return Err(NotCompared::at(self.id, "does not answer in time")),
                Ok(Ok(answer)) if self.has_sent(header(&answer)) => {
                    return Ok(answer);
                }
                Ok(Ok(_)) => {
                    return Err(NotCompared::at(self.id, "has an address that leads to another member"));
                }
                Ok(Err(error)) => NotCompared::of(self.id, &error),
            };
            if !matches!(error.kind, None | Some(EtcdError::Leadership)) || retries.next().is_none() {
                return Err(error);
            }
        }
    }

    /// For streams and long requests. The caller sets the deadline, and checks the headers.
    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) fn has_sent(&self, header: Option<&ResponseHeader>) -> bool {
        header.is_some_and(|header| header.member_id() == self.id.0)
    }

    /// Reads a range of keys. `max_bytes` limits the size of the answer.
    pub(super) async fn range(
        &self,
        key: &[u8],
        options: GetOptions,
        max_bytes: usize,
    ) -> Result<GetResponse, NotCompared> {
        let request = |client: &Client| {
            let mut keys = client.kv_client().max_decoding_message_size(max_bytes);
            let key = key.to_vec();
            let options = options.clone();
            async move { keys.get(key, Some(options)).await }
        };
        self.ask(request, GetResponse::header).await
    }

    pub(super) async fn record(
        &self,
        key: &[u8],
        options: GetOptions,
    ) -> Result<Option<Record>, NotCompared> {
        Ok(self.range(key, options, MAX_KEY_BYTES).await?.take_kvs().pop().map(|pair| Record::of(pair).1))
    }

    /// A voter's revision, once it has applied all that was committed before this call.
    pub(super) async fn revision(&self) -> Result<i64, NotCompared> {
        self.revision_by(GetOptions::new()).await
    }

    /// The member's revision, however far it lags.
    pub(super) async fn local_revision(&self) -> Result<i64, NotCompared> {
        self.revision_by(GetOptions::new().with_serializable()).await
    }

    async fn revision_by(&self, options: GetOptions) -> Result<i64, NotCompared> {
        let answer = self.range(&[0], options.with_count_only(), MAX_KEY_BYTES).await?;
        Ok(answer.header().map_or(0, ResponseHeader::revision))
    }

    pub(super) async fn status(&self) -> Result<StatusResponse, NotCompared> {
        let request = |client: &Client| {
            let mut client = client.maintenance_client();
            async move { client.status().await }
        };
        self.ask(request, StatusResponse::header).await
    }
}
