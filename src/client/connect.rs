//! Connections to single members.
//!
//! The operator dials a member at its Pod's IP and expects the member's DNS name in the certificate. So neither broken
//! DNS nor a failing readiness probe cuts the operator off.

use std::sync::OnceLock;
use std::time::Duration;

use etcd_client::{Certificate, Client, ConnectOptions, Identity, TlsOptions};
use quorate_etcd::address::{Address, ClientIdentity};

use crate::guest;

/// How long the TCP and TLS handshakes may take together.
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);

/// Keep-alive interval and timeout for long requests: without pings a lost node would go unnoticed. etcd accepts a ping
/// every 5 s (`--grpc-keepalive-min-time`).
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(20));

/// The user and password of all connections of this process.
static LOGIN: OnceLock<(String, String)> = OnceLock::new();

/// Makes all further connections log in with a password. It is for a command, which talks to one etcd; the first call counts.
pub fn log_in_as(user: String, password: String) {
    LOGIN.get_or_init(|| (user, password));
}

/// A member could not be reached.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// No answer in time.
    #[error("no connection to {0} within 2s")]
    Deadline(String),
    /// Refused, or the handshake failed.
    #[error("cannot connect to {dial}")]
    Refused {
        /// What was dialled.
        dial: String,
        source: etcd_client::Error,
    },
}

/// Connects to the member at `address`.
pub async fn connect(address: &Address, identity: Option<&ClientIdentity>) -> Result<Client, ConnectError> {
    let Some(login) = guest::login() else {
        return connect_with(address, identity, ConnectOptions::new()).await;
    };
    let options = ConnectOptions::new().with_user(&login.user, &login.password).with_auto_token_refresh(true);
    let certificate = identity.map(|identity| identity.certificate.clone()).unwrap_or_default();
    guest::session(
        (address.dial.clone(), certificate, login),
        Box::pin(connect_with(address, identity, options)),
    )
    .await
}

/// The same, for a long watch: a member that has lost its leader ends it. Otherwise it would be silent for ever.
pub async fn connect_to_watch(
    address: &Address,
    identity: Option<&ClientIdentity>,
) -> Result<Client, ConnectError> {
    connect_with(address, identity, ConnectOptions::new().with_require_leader(true)).await
}

async fn connect_with(
    address: &Address,
    identity: Option<&ClientIdentity>,
    options: ConnectOptions,
) -> Result<Client, ConnectError> {
    let mut options = options
        .with_connect_timeout(CONNECT_DEADLINE)
        .with_keep_alive(KEEP_ALIVE.0, KEEP_ALIVE.1)
        .with_keep_alive_while_idle(false);
    if let Some((user, password)) = LOGIN.get() {
        options = options.with_user(user, password).with_auto_token_refresh(true);
    }
    let scheme = if identity.is_some() { "https" } else { "http" };
    if let Some(identity) = identity {
        let mut tls = TlsOptions::new()
            .domain_name(&address.name)
            .ca_certificate(Certificate::from_pem(&identity.authority));
        if !identity.certificate.is_empty() {
            tls = tls.identity(Identity::from_pem(&identity.certificate, &identity.key));
        }
        options = options.with_tls(tls);
    }
    let url = format!("{scheme}://{}", address.dial);
    match tokio::time::timeout(CONNECT_DEADLINE, Client::connect([url], Some(options))).await {
        Err(_) => Err(ConnectError::Deadline(address.dial.clone())),
        Ok(Err(source)) => Err(ConnectError::Refused { dial: address.dial.clone(), source }),
        Ok(Ok(client)) => Ok(client),
    }
}
