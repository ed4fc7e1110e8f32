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

/// User and password. It has no `Debug` either.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Login {
    pub user: String,
    pub password: String,
}

impl Address {
    /// The address in a URL such as `https://10.0.0.1:2379`.
    pub fn of_url(url: &str) -> Option<Self> {
        let dial =
            url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?.trim_end_matches('/');
        let (host, _) = dial.rsplit_once(':')?;
        Some(Self { dial: dial.to_owned(), name: host.trim_matches(['[', ']']).to_owned() })
    }
}
