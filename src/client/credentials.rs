//! Checks certificates and keys before a connection, whose error would not name the file.

use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its certificates are damaged")]
pub struct DamagedCas;

/// Checks that the PEM has at least one CA that TLS can use.
pub fn check_cas(pem: &str) -> Result<(), DamagedCas> {
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).flatten();
    let (usable, _) = RootCertStore::empty().add_parsable_certificates(certificates);
    if usable > 0 { Ok(()) } else { Err(DamagedCas) }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidIdentity {
    #[error("a certificate in it is damaged or incomplete")]
    Certificate,
    #[error("the key is damaged, or does not belong to the first certificate")]
    Key,
}

impl InvalidIdentity {
    /// Which of the two files is at fault.
    pub fn file<'a>(self, certificate: &'a Path, key: &'a Path) -> &'a Path {
        match self {
            Self::Certificate => certificate,
            Self::Key => key,
        }
    }
}

/// Checks a client's chain of certificates, and that the key belongs to the first one.
pub fn check_identity(certificates: &str, key: &str) -> Result<(), InvalidIdentity> {
    let chain = CertificateDer::pem_slice_iter(certificates.as_bytes()).collect::<Result<Vec<_>, _>>();
    let chain = chain.map_err(|_| InvalidIdentity::Certificate)?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| InvalidIdentity::Key)?;
    match CertifiedKey::from_der(chain, key, &tls_provider()) {
        Ok(_) => Ok(()),
        Err(rustls::Error::InvalidCertificate(_)) => Err(InvalidIdentity::Certificate),
        Err(_) => Err(InvalidIdentity::Key),
    }
}

/// The cryptography of all TLS connections.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the other provider compiles a large C library"
)]
pub fn tls_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
