//! How a member is reached, and with which certificate.

/// PEM files of a client. There is no `Debug`, so that keys are never logged.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientIdentity {
    /// CA that signed the members' server certificates.
    pub authority: Vec<u8>,
    /// Client certificate; empty if there is none.
    pub certificate: Vec<u8>,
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

/// User and password. There is no `Debug`, so that passwords are never logged.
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

/// The client URL on the host of the member's first peer URL, which leads to that member alone; else its first client URL. A member may
/// also advertise a Service or a load balancer, and etcd sorts the URLs.
pub fn own_client_url<'a>(peer_urls: &[String], client_urls: &'a [String]) -> Option<&'a String> {
    let host = |url: &String| Address::of_url(url).map(|address| address.name);
    client_urls.iter().find(|url| host(url) == peer_urls.first().and_then(host)).or(client_urls.first())
}
