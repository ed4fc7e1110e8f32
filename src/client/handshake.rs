//! A TLS handshake with a member and nothing more: which certificate the member serves, and whether it accepts ours.
//!
//! The handshake uses TLS 1.2, because only there the server has checked the client's certificate when the handshake
//! ends. etcd supports TLS 1.2 and 1.3.

use std::sync::Arc;
use std::time::Duration;

use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::tls_failure::TlsFailure;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::time_provider::TimeProvider;
use rustls::{AlertDescription, CertificateError, ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// How long the TCP and TLS handshakes may take together.
const DEADLINE: Duration = Duration::from_secs(2);
/// With TLS 1.3 the alert about a client's certificate arrives one round trip after the handshake.
const ALERT_DEADLINE: Duration = Duration::from_millis(500);

/// The outcome of a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handshake {
    /// The member accepted our certificate and served this one (DER).
    Accepted(Vec<u8>),
    /// The member does not trust the CA of our certificate.
    UnknownAuthority,
    /// The member's certificate lacks the name that was dialled.
    WrongName(String),
    /// The member's certificate is refused for another reason.
    InvalidCertificate(String),
    /// Any other failure, including a missed deadline. Nothing is known about the certificates then.
    Failed(String),
}

/// Makes one handshake with a member.
pub async fn probe(address: &Address, identity: &ClientIdentity) -> Handshake {
    let error = match tokio::time::timeout(DEADLINE, shake_tls12(address, identity)).await {
        Ok(Ok(served)) => return Handshake::Accepted(served),
        Ok(Err(error)) => error,
        Err(_) => return Handshake::Failed(format!("no answer within {}s", DEADLINE.as_secs())),
    };
    match tls_error(&error) {
        Some(rustls::Error::AlertReceived(AlertDescription::UnknownCA)) => Handshake::UnknownAuthority,
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => Handshake::WrongName(error.to_string()),
        Some(rustls::Error::InvalidCertificate(_)) => Handshake::InvalidCertificate(error.to_string()),
        Some(_) | None => Handshake::Failed(error.to_string()),
    }
}

/// Why the handshake fails, if the member answers and TLS is the cause.
pub(crate) async fn find_failure(address: &Address, identity: &ClientIdentity) -> Option<TlsFailure> {
    let attempts = async {
        let error = shake_tls12(address, identity).await.err()?;
        // `tls-min-version` or `cipher-suites` may exclude TLS 1.2, which other connections do not need.
        let needs_tls13 = matches!(
            tls_error(&error)?,
            rustls::Error::AlertReceived(
                AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure
            )
        );
        if needs_tls13 { shake_tls13(address, identity).await.err() } else { Some(error) }
    };
    let error = tokio::time::timeout(DEADLINE, attempts).await.ok()??;
    match tls_error(&error) {
        Some(rustls::Error::AlertReceived(AlertDescription::UnknownCA)) => Some(TlsFailure::UnknownCa),
        Some(rustls::Error::AlertReceived(AlertDescription::CertificateExpired)) => Some(TlsFailure::Expired),
        Some(rustls::Error::AlertReceived(alert)) => Some(TlsFailure::OtherAlert(format!("{alert:?}"))),
        // rustls' text contains the current time, and would change the status in each reconcile.
        Some(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => {
            Some(TlsFailure::ServerCertificate("it has expired".to_owned()))
        }
        Some(rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })) => {
            Some(TlsFailure::ServerCertificate("it is not valid yet".to_owned()))
        }
        Some(rustls::Error::InvalidCertificate(why)) => Some(TlsFailure::ServerCertificate(why.to_string())),
        Some(_) | None => None,
    }
}

async fn shake_tls13(address: &Address, identity: &ClientIdentity) -> std::io::Result<()> {
    let config = client_config(identity, &[&rustls::version::TLS13]).map_err(std::io::Error::other)?;
    let mut stream = connect_tls(address, config).await?;
    match tokio::time::timeout(ALERT_DEADLINE, stream.read_u8()).await {
        Ok(Err(error)) => Err(error),
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}

fn tls_error(error: &std::io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// A clock that is ahead by this time.
#[derive(Debug)]
struct ClockAhead(Duration);

impl TimeProvider for ClockAhead {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs()) + self.0))
    }
}

/// When the certificate that is served at `address` expires, in seconds of the Unix epoch, if that is within `time`. The validity is
/// checked before the issuer, so this needs neither the CA nor a client certificate, and the handshake never completes.
pub async fn probe_expiry(address: &Address, time: Duration) -> Result<Option<u64>, String> {
    let provider = Arc::new(crate::credentials::tls_provider());
    let config = ClientConfig::builder_with_details(provider, Arc::new(ClockAhead(time)))
        .with_safe_default_protocol_versions();
    let config = config
        .map_err(|error| error.to_string())?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let Err(error) = tokio::time::timeout(DEADLINE, connect_tls(address, config))
        .await
        .map_err(|_| format!("no answer within {}s", DEADLINE.as_secs()))?
    else {
        return Ok(None);
    };
    match tls_error(&error) {
        Some(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            Ok(Some(not_after.as_secs()))
        }
        Some(rustls::Error::InvalidCertificate(_)) => Ok(None),
        Some(_) | None => Err(error.to_string()),
    }
}

async fn shake_tls12(address: &Address, identity: &ClientIdentity) -> std::io::Result<Vec<u8>> {
    let config = client_config(identity, &[&rustls::version::TLS12]).map_err(std::io::Error::other)?;
    let stream = connect_tls(address, config).await?;
    let served = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    Ok(served.map_or_default(|leaf| leaf.to_vec()))
}

pub(crate) async fn connect_tls(
    address: &Address,
    config: impl Into<Arc<ClientConfig>>,
) -> std::io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(address.name.clone()).map_err(std::io::Error::other)?;
    TlsConnector::from(config.into()).connect(name, connect_tcp(address).await?).await
}

pub(crate) async fn connect_tcp(address: &Address) -> std::io::Result<TcpStream> {
    let tcp = TcpStream::connect(&address.dial).await?;
    tcp.set_nodelay(true).map(|()| tcp)
}

pub(crate) fn client_config(
    identity: &ClientIdentity,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ClientConfig, Box<dyn std::error::Error + Send + Sync>> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(&identity.authority) {
        roots.add(authority?)?;
    }
    let chain = CertificateDer::pem_slice_iter(&identity.certificate).collect::<Result<Vec<_>, _>>()?;
    let provider = Arc::new(crate::credentials::tls_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)?
        .with_root_certificates(roots);
    if chain.is_empty() {
        return Ok(config.with_no_client_auth());
    }
    Ok(config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(&identity.key)?)?)
}
