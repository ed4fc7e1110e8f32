//! Errors with which a side denies what the mirror needs. Retrying does not help until a user has changed something.

use quorate_etcd::error::EtcdError;

/// What is denied. If the endpoints of one side deny different things, the earliest variant is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    /// Writes, because the database is full.
    Space,
    /// A key, a range or a request, by etcd's roles.
    Permission,
    /// The user, or its password.
    Credentials,
    /// A certificate, on either end.
    Certificate,
    /// A gRPC connection: the server speaks only HTTP/1.1, or is a proxy that does not pass watches on unchanged.
    Protocol,
    /// Access to a credential file, on the machine on which the mirror runs.
    File,
}

impl Denial {
    /// The denial in an error of etcd, of TLS or of HTTP.
    pub(crate) fn of(error: EtcdError) -> Option<Self> {
        let denials = [
            (EtcdError::NoSpace, Self::Space),
            (EtcdError::PermissionDenied, Self::Permission),
            (EtcdError::InvalidLogin, Self::Credentials),
            (EtcdError::Unauthenticated, Self::Credentials),
            (EtcdError::Certificate, Self::Certificate),
            (EtcdError::NotHttp2, Self::Protocol),
            (EtcdError::FileAccess, Self::File),
        ];
        denials.into_iter().find(|(known, _)| *known == error).map(|(_, denial)| denial)
    }
}
