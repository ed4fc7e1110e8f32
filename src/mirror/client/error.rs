//! Why a request to one side has failed. Callers decide by the kind; the text is only shown.

use std::time::Duration;

use etcd_client::Error;
use quorate_client::error::{EtcdError, error_message};

use super::denial::Denial;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    Etcd(EtcdError),
    /// No response arrived before the mirror's own deadline.
    Timeout,
    /// A problem that the mirror has detected itself, and that a user has to solve.
    Denied(Denial),
    Other,
}

impl ErrorKind {
    /// Classifies a message of etcd, of a library or of the operating system.
    pub(crate) fn of(message: &str) -> Self {
        EtcdError::of(message).map_or(Self::Other, Self::Etcd)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestError {
    pub(crate) kind: ErrorKind,
    /// The endpoint or file concerned.
    pub(crate) location: Option<String>,
    pub(crate) message: String,
}

impl RequestError {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, location: None, message: message.into() }
    }

    pub(crate) fn etcd(error: &Error) -> Self {
        Self::of_message(error_message(error))
    }

    /// The error that etcd reports with this message.
    pub fn of_message(message: String) -> Self {
        Self::new(ErrorKind::of(&message), message)
    }

    pub(crate) fn timeout(deadline: Duration) -> Self {
        Self::new(ErrorKind::Timeout, error_message(&timeout_error(deadline)))
    }

    /// Combines the errors of several endpoints. The result lists all of them, and has the kind of the most significant one:
    /// a missing leader, then a denial, then anything else.
    pub(crate) fn combine(errors: &[Self]) -> Self {
        let rank =
            |error: &&Self| (!error.is(EtcdError::Leadership), error.denial().is_none(), error.denial());
        let kind = errors.iter().min_by_key(rank).map_or(ErrorKind::Other, |error| error.kind);
        Self::new(kind, errors.iter().map(Self::to_string).collect::<Vec<_>>().join("; "))
    }

    pub(crate) fn at(self, location: &str) -> Self {
        Self { location: Some(location.to_owned()), ..self }
    }

    pub(crate) fn is(&self, error: EtcdError) -> bool {
        self.kind == ErrorKind::Etcd(error)
    }

    /// Whether a read of fewer keys may succeed.
    pub(crate) fn needs_smaller_page(&self) -> bool {
        matches!(self.kind, ErrorKind::Timeout | ErrorKind::Etcd(EtcdError::ResponseTooLarge))
    }

    /// Whether etcd has answered, and has rejected the user, its password or its permissions.
    pub(crate) fn is_rejected_by_auth(&self) -> bool {
        matches!(self.kind, ErrorKind::Etcd(_))
            && matches!(self.denial(), Some(Denial::Permission | Denial::Credentials))
    }

    pub(crate) fn denial(&self) -> Option<Denial> {
        match self.kind {
            ErrorKind::Etcd(error) => Denial::of(error),
            ErrorKind::Denied(denial) => Some(denial),
            ErrorKind::Timeout | ErrorKind::Other => None,
        }
    }
}

impl std::fmt::Display for RequestError {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.location {
            Some(location) => write!(to, "{location}: {}", self.message),
            None => to.write_str(&self.message),
        }
    }
}

impl std::error::Error for RequestError {}

/// A missed deadline as an error of the client, for callers that only report it.
pub(crate) fn timeout_error(deadline: Duration) -> Error {
    Error::Internal(format!("no answer within {}s", deadline.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_keeps_its_text() {
        let error = RequestError::timeout(Duration::from_secs(30)).at("http://a:1");
        assert_eq!(error.to_string(), "http://a:1: internal error: no answer within 30s");
        assert!(error.needs_smaller_page());
    }

    #[test]
    fn the_endpoint_does_not_affect_the_kind() {
        let error = RequestError::etcd(&Error::Internal("connection refused".to_owned()));
        let error = error.at("https://certificates.example:2379");
        assert_eq!(error.denial(), None);
        assert_eq!(RequestError::combine(&[error]).denial(), None);
    }

    #[test]
    fn the_errors_of_several_endpoints_keep_the_most_significant_kind() {
        let of = |message: &str| RequestError::new(ErrorKind::of(message), message);
        let down = of("connection refused").at("a:1");
        let certificate = of("invalid peer certificate").at("b:1");
        let login = of("etcdserver: authentication failed").at("c:1");
        let combined = RequestError::combine(&[down, certificate.clone(), login]);
        assert!(combined.is_rejected_by_auth());
        assert_eq!(
            combined.to_string(),
            "a:1: connection refused; b:1: invalid peer certificate; c:1: etcdserver: authentication failed"
        );
        assert_eq!(RequestError::combine(&[certificate, of("etcdserver: no leader")]).denial(), None);
        let bad_file = RequestError::new(ErrorKind::Denied(Denial::Credentials), "it is empty");
        assert!(!bad_file.is_rejected_by_auth(), "etcd was not asked");
    }
}
