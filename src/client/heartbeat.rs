//! Asks one member for its status, or for a linearizable read, again and again over one connection.
//!
//! This module speaks gRPC by h2 alone: an operator holds thousands of these connections, and a whole client for each would need several
//! times the memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use prost::Message;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::survey::Answer;
use rustls::ClientConfig;
use rustls::client::Resumption;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

use crate::handshake::{client_config, connect_tcp, connect_tls};

/// A read takes milliseconds, and an election up to two seconds.
const DEADLINE: Duration = Duration::from_secs(2);
/// An empty gRPC message: only the flag for compression, and the length.
const EMPTY_MESSAGE: [u8; 5] = [0; 5];
/// A `RangeRequest` with `key: "\0"` and `count_only: true`.
const RANGE: [u8; 10] = [0, 0, 0, 0, 5, 0x0a, 1, 0, 0x48, 1];
/// A status has a hundred bytes, and a line for each alarm.
const MAX_ANSWER_BYTES: usize = 16 * 1024;

/// The part of a member's status that does not change while the member is healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pulse {
    Answered {
        /// The leader's ID; 0 if the member has no leader.
        leader: u64,
        term: u64,
        learner: bool,
        /// Number of the member's errors and alarms.
        errors: usize,
    },
    /// The connection or the request has failed.
    Refused,
    Silent,
}

impl Pulse {
    pub fn of(answer: &Answer) -> Self {
        let leader = answer.leader.map_or(0, |leader| leader.0);
        Self::Answered {
            leader,
            term: answer.raft_term,
            learner: answer.learner,
            errors: answer.errors.len(),
        }
    }

    /// Whether the member is a voter without a leader.
    pub fn lacks_leader(self) -> bool {
        matches!(self, Self::Answered { leader: 0, learner: false, .. })
    }
}

/// Fields of `StatusResponse` (etcd, api/etcdserverpb/rpc.proto).
#[derive(Message)]
struct Status {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
    #[prost(uint64, tag = "6")]
    term: u64,
    #[prost(string, repeated, tag = "8")]
    errors: Vec<String>,
    #[prost(bool, tag = "10")]
    learner: bool,
}

#[derive(Message)]
struct Header {
    #[prost(int64, tag = "3")]
    revision: i64,
}

/// How the members of one cluster are dialled. A silent member is dialled for each heartbeat, so the credentials are parsed only once.
#[derive(Clone)]
enum Transport {
    Plain,
    Tls(Arc<ClientConfig>),
    /// The credentials cannot be used.
    Invalid,
}

impl Transport {
    fn of(identity: Option<&ClientIdentity>) -> Self {
        let Some(identity) = identity else { return Self::Plain };
        let Ok(mut config) = client_config(identity, rustls::DEFAULT_VERSIONS) else { return Self::Invalid };
        config.alpn_protocols = vec![b"h2".to_vec()];
        config.resumption = Resumption::disabled();
        Self::Tls(Arc::new(config))
    }
}

pub struct Heartbeat {
    address: Address,
    transport: Transport,
    connection: Option<Connection>,
    revision: i64,
}

struct Connection {
    requests: SendRequest<Bytes>,
    /// Reads and writes the socket until it is dropped.
    _task: JoinSet<Result<(), h2::Error>>,
}

impl Heartbeat {
    /// One for each address. Its connection is opened by the first request.
    pub fn of_each<'a>(
        addresses: impl IntoIterator<Item = &'a Address>,
        identity: Option<&ClientIdentity>,
    ) -> Vec<Self> {
        let transport = Transport::of(identity);
        let of = |address: &Address| Self {
            address: address.clone(),
            transport: transport.clone(),
            connection: None,
            revision: 0,
        };
        addresses.into_iter().map(of).collect()
    }

    pub async fn ask(&mut self) -> Pulse {
        let answer = tokio::time::timeout(DEADLINE, self.status()).await;
        answer.map_or(Pulse::Silent, |status| {
            status.map_or(Pulse::Refused, |Status { leader, term, errors, learner, .. }| Pulse::Answered {
                leader,
                term,
                learner,
                errors: errors.len(),
            })
        })
    }

    /// The revision in the last status.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Whether a linearizable read ends in time. A refused read counts as ended.
    pub async fn reads(&mut self) -> bool {
        tokio::time::timeout(DEADLINE, self.call("KV/Range", &RANGE)).await.is_ok()
    }

    async fn status(&mut self) -> Option<Status> {
        // A gRPC error has an empty body, so `get` below returns `None` for it.
        let message = self.call("Maintenance/Status", &EMPTY_MESSAGE).await?;
        let status = Status::decode(message.get(EMPTY_MESSAGE.len()..)?).ok()?;
        self.revision = status.header.as_ref()?.revision;
        Some(status)
    }

    /// Calls a gRPC method. The connection is kept only if the member has answered. So a closed connection, as after a restart of etcd,
    /// is reported once.
    async fn call(&mut self, method: &str, message: &'static [u8]) -> Option<Vec<u8>> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Box::pin(self.connect()).await?,
        };
        let scheme = if matches!(self.transport, Transport::Plain) { "http" } else { "https" };
        let request = http::Request::post(format!("{scheme}://{}/etcdserverpb.{method}", self.address.dial))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        connection.requests = connection.requests.ready().await.ok()?;
        let (response, mut body) = connection.requests.send_request(request.body(()).ok()?, false).ok()?;
        body.send_data(Bytes::from_static(message), true).ok()?;
        let mut body = response.await.ok()?.into_body();
        let mut message = Vec::new();
        while let Some(chunk) = body.data().await {
            let chunk = chunk.ok().filter(|chunk| message.len() + chunk.len() <= MAX_ANSWER_BYTES)?;
            body.flow_control().release_capacity(chunk.len()).ok()?;
            message.extend_from_slice(&chunk);
        }
        self.connection = Some(connection);
        Some(message)
    }

    async fn connect(&self) -> Option<Connection> {
        match &self.transport {
            Transport::Plain => Connection::over(connect_tcp(&self.address).await.ok()?).await,
            Transport::Tls(config) => {
                Connection::over(connect_tls(&self.address, config.clone()).await.ok()?).await
            }
            Transport::Invalid => None,
        }
    }
}

impl Connection {
    async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Option<Self> {
        let (requests, connection) = h2::client::handshake(stream).await.ok()?;
        let mut task = JoinSet::new();
        task.spawn(connection);
        Some(Self { requests, _task: task })
    }
}
