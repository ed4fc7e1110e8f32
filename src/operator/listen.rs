//! The port of the operator, and of the agents of mirrors.

use std::io::{Error, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

pub use quorate_report::PORT;
use tokio::net::TcpListener;

/// The address cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {0}")]
pub struct ListenError(SocketAddr, #[source] Error);

/// Listens on the given address, or on all addresses of this machine: a kubelet probes the Pod's address, which may be
/// IPv4 or IPv6.
pub async fn listen(address: Option<SocketAddr>) -> Result<TcpListener, ListenError> {
    let bind = async |address: SocketAddr| {
        TcpListener::bind(address).await.map_err(|error| ListenError(address, error))
    };
    if let Some(address) = address {
        return bind(address).await;
    }
    // This socket also accepts IPv4.
    match bind((Ipv6Addr::UNSPECIFIED, PORT).into()).await {
        Err(ListenError(_, error)) if error.kind() != ErrorKind::AddrInUse => {
            tracing::debug!(%error, "this machine has no IPv6");
            bind((Ipv4Addr::UNSPECIFIED, PORT).into()).await
        }
        listener => listener,
    }
}
