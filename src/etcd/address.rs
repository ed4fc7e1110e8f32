//! How a member is reached, and with which certificate.

/// PEM files of a client. It has no `Debug`, so that keys are never logged.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientIdentity {
    /// CA that signed the members' server certificates.
    pub authority: Vec<u8>,
    /// Client certificate; empty if there is none.
    pub certificate: Vec<u8>,
    /// Private key of the certificate.
    pub key: Vec<u8>,
}

/// How to reach a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// `host:port` to dial.
    pub dial: String,
    /// DNS name that the server certificate must carry.
    pub name: String,
}
