//! Errors of a side that answers, and denies what the mirror needs. Trying again does not help until a user has changed
//! something.

/// What is denied.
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
        const TABLE: [(&str, Denial); 13] = [
            ("database space exceeded", Denial::Space),
            ("permission denied", Denial::Permission),
            ("authentication failed", Denial::Credentials),
            ("user name is empty", Denial::Credentials),
            ("invalid auth token", Denial::Credentials),
            ("certificate", Denial::Certificate),
            ("is not a text file", Denial::Certificate),
            // Of the server's TLS, which does not accept the client.
            ("received fatal alert", Denial::Certificate),
            ("HTTP/2 was not negotiated", Denial::Protocol),
            ("frame with invalid size", Denial::Protocol),
            ("does not tell how far a watch is", Denial::Protocol),
            ("No such file or directory", Denial::File),
            ("Permission denied (os error 13)", Denial::File),
        ];
        TABLE.iter().find(|(words, _)| text.contains(words)).map(|(_, denial)| *denial)
    }
}
