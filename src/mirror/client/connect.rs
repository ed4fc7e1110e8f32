//! Connections to one side: one client per endpoint, and only to the configured endpoints.
//!
//! Credential files are read for every connection, so renewed certificates and passwords are used without a restart.
//!
//! This module does not use `quorate_client`'s `Dialer`, which reaches one known member within 2 s. A side is a list of URLs or
//! SRV domains across a WAN, with other deadlines and keep-alives, and the engine needs the [`ErrorKind`] of each failure.

use std::fmt::Display;
use std::future::ready;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{
    Certificate, Client, ConnectOptions, Error, GetOptions, Identity, StatusResponse, TlsOptions,
};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_client::credentials::{check_cas, check_identity};
use quorate_client::error::{EtcdError, classify, error_message};
use quorate_etcd::credential_files::{self, InvalidCredentialFile};
use tokio::sync::OnceCell;

use super::denial::Denial;
use super::discover;
use super::error::{ErrorKind, RequestError};
use crate::keyspace::Span;

/// How long the TCP and TLS handshakes and the login may take together.
const CONNECT_DEADLINE: Duration = Duration::from_secs(5);
/// How long the other endpoints of a side are awaited after one has answered.
pub(crate) const OTHER_ENDPOINTS_TIMEOUT: Duration = Duration::from_secs(2);
/// Keep-alive interval. etcd closes connections with pings more often than every 5 s, or without a running request.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// How long the answer to a ping may take.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// How to reach one side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// URLs to dial, or domains whose SRV records name them; URLs that members advertise are never used.
    pub endpoints: Vec<String>,
    /// CA certificates of the servers, in PEM.
    pub authority: Option<PathBuf>,
    /// Client certificate and private key, in PEM.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// The DNS name in the servers' certificates, if it is not that of the URL.
    pub server_name: Option<String>,
    /// User name, and the file with the password.
    pub user: Option<(UserName, PathBuf)>,
}

/// Where the user name comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserName {
    /// Given directly.
    Literal(String),
    /// The content of this file.
    File(PathBuf),
}

/// A member to dial.
struct Member {
    url: String,
    /// The DNS name that the member's certificate must have; default: the host of the URL.
    name: Option<String>,
}

/// A connection that is made by the first request that needs it.
#[derive(Clone, Default)]
pub struct Connection(Arc<OnceCell<Client>>);

impl Connection {
    /// The client, connected if necessary.
    pub async fn client(&self, access: &Access, attempt: usize) -> Result<Client, RequestError> {
        self.0.get_or_try_init(async || connect(access, attempt).await).await.cloned()
    }
}

/// Everything that a request needs, owned so that it can move into a task.
#[derive(Clone)]
pub(crate) struct RequestContext {
    pub(crate) access: Access,
    pub(crate) connection: Connection,
    /// Number of earlier connections that were given up. It selects the endpoint.
    pub(crate) attempt: usize,
    /// Pause before the client is returned, for backoff and pacing.
    pub(crate) wait: Duration,
}

impl RequestContext {
    pub(crate) async fn client(&self) -> Result<Client, RequestError> {
        sleep_unless_zero(self.wait).await;
        self.connection.client(&self.access, self.attempt).await
    }

    pub(crate) fn request_error(&self, error: &Error) -> RequestError {
        request_error(&self.access, self.attempt, error)
    }

    /// Runs a request with a deadline, and adds the endpoint to its error.
    pub(crate) async fn within<T>(
        &self,
        deadline: Duration,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, RequestError> {
        let Ok(answer) = tokio::time::timeout(deadline, request).await else {
            return Err(RequestError::timeout(deadline).at(endpoint_for_attempt(&self.access, self.attempt)));
        };
        answer.map_err(|error| self.request_error(&error))
    }
}

/// Sleeps. A timer of zero would still wait for its next tick, which costs a millisecond or two in every transaction.
pub(crate) async fn sleep_unless_zero(wait: Duration) {
    if !wait.is_zero() {
        tokio::time::sleep(wait).await;
    }
}

/// A client of the first endpoint that answers with quorum. One-time actions such as a promotion use it, so that a
/// member that is down does not block them.
pub async fn reach(access: &Access) -> Result<Client, RequestError> {
    let dials: FuturesUnordered<_> =
        access.endpoints.iter().map(|endpoint| reach_at(access, endpoint)).collect();
    first_reached(dials).await.map(|reached| reached.client)
}

/// An endpoint that has answered.
struct Reached {
    client: Client,
    /// Whether the endpoint has no key of any mirror. It may be a member that was wiped, and started as a cluster of its own.
    is_blank: bool,
}

/// Reaches the first member with quorum behind one endpoint. Other endpoints do not wait for this one's SRV lookup.
async fn reach_at(access: &Access, endpoint: &str) -> Result<Reached, RequestError> {
    let members = list_members(access, endpoint).await?;
    let dials: FuturesUnordered<_> =
        members.iter().map(|member| connect_with_quorum(access, member)).collect();
    first_reached(dials).await
}

/// The first client, or all errors. An endpoint without any mirror's keys is used only if none with such keys answers
/// soon.
async fn first_reached(
    mut dials: FuturesUnordered<impl Future<Output = Result<Reached, RequestError>>>,
) -> Result<Reached, RequestError> {
    let mut problems = Vec::new();
    while let Some(dialled) = dials.next().await {
        match dialled {
            Ok(reached) if !reached.is_blank => return Ok(reached),
            Ok(blank) => {
                let mut others =
                    dials.filter_map(|dialled| ready(dialled.ok().filter(|other| !other.is_blank)));
                return Ok(tokio::time::timeout(OTHER_ENDPOINTS_TIMEOUT, others.next())
                    .await
                    .ok()
                    .flatten()
                    .unwrap_or(blank));
            }
            Err(problem) => problems.push(problem),
        }
    }
    Err(RequestError::combine(&problems))
}

/// A client of an endpoint that has a leader and a quorum.
async fn connect_with_quorum(access: &Access, member: &Member) -> Result<Reached, RequestError> {
    let client = log_in(access, member).await?;
    let mut kv = client.kv_client();
    let records = Span::of_records();
    let options = GetOptions::new().with_range(records.range_end()).with_count_only();
    let read = kv.get(records.start, Some(options));
    match tokio::time::timeout(CONNECT_DEADLINE, read).await {
        Ok(Ok(read)) => Ok(Reached { client, is_blank: read.count() == 0 }),
        // etcd checks permissions after the quorum read, so this error proves the quorum.
        Ok(Err(error)) if classify(&error) == Some(EtcdError::PermissionDenied) => {
            Ok(Reached { client, is_blank: false })
        }
        Ok(Err(error)) => Err(RequestError::etcd(&error).at(&member.url)),
        Err(_) => Err(RequestError::timeout(CONNECT_DEADLINE).at(&member.url)),
    }
}

/// The status of the member that answers. `None` if etcd reports it to root only: see [`quirks`](super::quirks).
pub(crate) async fn read_status(client: &Client) -> Result<Option<StatusResponse>, Error> {
    match client.maintenance_client().status().await {
        Err(error) if classify(&error) == Some(EtcdError::PermissionDenied) => Ok(None),
        answer => answer.map(Some),
    }
}

/// The members behind an endpoint.
async fn list_members(access: &Access, endpoint: &str) -> Result<Vec<Member>, RequestError> {
    let name = access.server_name.clone();
    let Some(domain) = discover::srv_domain(endpoint) else {
        return Ok(vec![Member { url: endpoint.to_owned(), name }]);
    };
    let resolved = tokio::time::timeout(CONNECT_DEADLINE, discover::resolve_members(endpoint, domain)).await;
    let resolved =
        resolved.unwrap_or_else(|_| Err(format!("DNS was silent for {}s", CONNECT_DEADLINE.as_secs())));
    let urls = resolved.map_err(|problem| RequestError::new(ErrorKind::Other, problem).at(endpoint))?;
    let name = name.unwrap_or_else(|| domain.to_owned());
    Ok(urls.into_iter().map(|url| Member { url, name: Some(name.clone()) }).collect())
}

/// Connects to the endpoint that [`endpoint_for_attempt`] names. Each round through all endpoints takes the next member behind
/// an SRV domain.
async fn connect(access: &Access, attempt: usize) -> Result<Client, RequestError> {
    let no_endpoint = || RequestError::new(ErrorKind::Other, "no endpoint was given");
    let count = access.endpoints.len().max(1);
    let endpoint = access.endpoints.get(attempt % count).ok_or_else(no_endpoint)?;
    let members = list_members(access, endpoint).await?;
    let member = members.get((attempt / count) % members.len().max(1)).ok_or_else(no_endpoint)?;
    log_in(access, member).await
}

/// Checks that the files have certificates and a key, without a connection.
pub async fn check_certificates(access: &Access) -> Result<(), RequestError> {
    tls_options(access, None).await.map(drop)
}

async fn log_in(access: &Access, member: &Member) -> Result<Client, RequestError> {
    let endpoint = &member.url;
    let mut options = ConnectOptions::new()
        .with_connect_timeout(CONNECT_DEADLINE)
        .with_keep_alive(KEEP_ALIVE, KEEP_ALIVE_TIMEOUT)
        .with_keep_alive_while_idle(false)
        .with_require_leader(true);
    if endpoint.starts_with("https://") {
        let tls = tls_options(access, member.name.as_deref()).await?;
        options = options.with_tls(tls);
    }
    let Some((user, file)) = &access.user else { return dial_endpoint(endpoint, options).await };
    // An agent also reads the sites of a file whose other settings it refuses.
    if discover::is_encrypted(endpoint).is_none() {
        let message = "no password is sent to an endpoint without a scheme; begin it with https://, or with http:// for clear text";
        return Err(RequestError::new(ErrorKind::Other, message).at(endpoint));
    }
    let name = match user {
        UserName::Literal(name) => name.clone(),
        UserName::File(file) => read_line(file).await?,
    };
    let password = read_and_parse(file, credential_files::password, Denial::Credentials).await?;
    let with_login = options.clone().with_user(name, password).with_auto_token_refresh(true);
    match dial_endpoint(endpoint, with_login).await {
        // Like etcdctl: auth may be switched off in an emergency.
        Err(error) if error.is(EtcdError::AuthNotEnabled) => {
            tracing::info!("{endpoint}: auth is off, so no user is needed");
            dial_endpoint(endpoint, options).await
        }
        dialled => dialled,
    }
}

async fn dial_endpoint(endpoint: &str, options: ConnectOptions) -> Result<Client, RequestError> {
    match tokio::time::timeout(CONNECT_DEADLINE, Client::connect([endpoint], Some(options))).await {
        Err(_) => {
            let message = format!("no connection within {}s", CONNECT_DEADLINE.as_secs());
            Err(RequestError::new(ErrorKind::Other, message).at(endpoint))
        }
        Ok(Err(error)) => Err(RequestError::etcd(&error).at(endpoint)),
        Ok(Ok(client)) => Ok(client),
    }
}

async fn tls_options(access: &Access, name: Option<&str>) -> Result<TlsOptions, RequestError> {
    let mut tls = TlsOptions::new();
    if let Some(name) = name {
        tls = tls.domain_name(name);
    }
    if let Some(file) = &access.authority {
        let cas = read_file(file, credential_files::certificates).await?;
        check_cas(&cas).map_err(|why| unusable_certificate(file, why))?;
        tls = tls.ca_certificate(Certificate::from_pem(cas));
    }
    if let Some((certificate_file, key_file)) = &access.certificate {
        let certificate = read_file(certificate_file, credential_files::certificates).await?;
        let key = read_file(key_file, credential_files::key).await?;
        check_identity(&certificate, &key)
            .map_err(|why| unusable_certificate(why.file(certificate_file, key_file), why))?;
        tls = tls.identity(Identity::from_pem(certificate, key));
    }
    Ok(tls)
}

fn unusable_certificate(file: &Path, why: impl Display) -> RequestError {
    RequestError::new(ErrorKind::Denied(Denial::Certificate), why.to_string()).at(&file.display().to_string())
}

/// Reads the file with a user name, without the white space at its end.
pub(crate) async fn read_line(file: &Path) -> Result<String, RequestError> {
    Ok(read_and_parse(file, credential_files::text, Denial::Credentials).await?.trim_end().to_owned())
}

/// Reads a file with certificates or a private key.
pub(crate) async fn read_file(file: &Path, parse: ParseFile) -> Result<String, RequestError> {
    read_and_parse(file, parse, Denial::Certificate).await
}

type ParseFile = fn(&[u8]) -> Result<String, InvalidCredentialFile>;

/// Reads a credential file. Invalid content is reported as `if_invalid`.
async fn read_and_parse(file: &Path, parse: ParseFile, if_invalid: Denial) -> Result<String, RequestError> {
    credential_files::check_name(file)
        .map_err(|why| RequestError::new(ErrorKind::Denied(Denial::File), why.to_string()))?;
    let shown = file.display().to_string();
    let file = file.to_owned();
    let read = tokio::task::spawn_blocking(move || std::fs::read(file)).await;
    let content = match read {
        Ok(Ok(bytes)) => parse(&bytes)
            .map_err(|problem| RequestError::new(ErrorKind::Denied(if_invalid), problem.to_string())),
        Ok(Err(error)) => {
            let message = error.to_string();
            Err(RequestError::new(ErrorKind::of(&message), message))
        }
        Err(error) => Err(RequestError::new(ErrorKind::Other, error.to_string())),
    };
    content.map_err(|error| error.at(&shown))
}

/// The endpoint that this attempt uses.
fn endpoint_for_attempt(access: &Access, attempt: usize) -> &str {
    access.endpoints.get(attempt % access.endpoints.len().max(1)).map_or("", String::as_str)
}

/// The error, with the endpoint of this attempt.
pub(crate) fn request_error(access: &Access, attempt: usize, error: &Error) -> RequestError {
    RequestError::etcd(error).at(endpoint_for_attempt(access, attempt))
}

/// The error of a client from [`reach`], in one line.
pub(crate) fn describe_error(access: &Access, error: &Error) -> String {
    format!("{}: {}", access.endpoints.join(","), error_message(error))
}
