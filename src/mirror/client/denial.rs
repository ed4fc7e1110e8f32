//! Errors of a side that answers, and denies what the mirror needs. Trying again does not help until a user has changed
//! something.

use quorate_etcd::error::EtcdError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// Writes, because the database is full.
    Space,
    /// A key, a range or a request, by etcd's roles.
    Permission,
    /// The user, or its password.
    Credentials,
    /// A certificate, on either end.
    Certificate,
    /// A connection of gRPC: what answers speaks only HTTP/1.1, or is a proxy that does not pass watches on as they are.
    Protocol,
    /// A file with credentials, by the machine on which the mirror runs.
    File,
}

impl Denial {
    /// The denial in an error of etcd, of TLS or of HTTP.
    pub fn of(text: &str) -> Option<Self> {
        Self::of_kind(EtcdError::of(text))
    }

    pub(crate) fn of_kind(error: Option<EtcdError>) -> Option<Self> {
        match error {
            Some(EtcdError::NoSpace) => Some(Self::Space),
            Some(EtcdError::PermissionDenied) => Some(Self::Permission),
            Some(EtcdError::InvalidLogin | EtcdError::Unauthenticated) => Some(Self::Credentials),
            Some(EtcdError::Certificate) => Some(Self::Certificate),
            Some(EtcdError::NotHttp2) => Some(Self::Protocol),
            Some(EtcdError::FileAccess) => Some(Self::File),
            _ => None,
        }
    }
}
