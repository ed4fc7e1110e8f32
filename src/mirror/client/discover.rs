//! Resolves an endpoint such as `https+srv://north.example` to the members in the domain's SRV records.
//!
//! The records have the names that etcd's own clients look up (etcd/client/pkg/srv/srv.go). As with those clients, the members'
//! certificates must name the domain, because anyone on the network path can forge a DNS answer.

use std::str::FromStr as _;

use domain::base::name::{Name, RelativeName};
use domain::resolv::StubResolver;

/// The end of the scheme of an SRV endpoint.
const SRV_SCHEME_SUFFIX: &str = "+srv://";
/// Maximum number of members that are taken from one answer.
const MAX_MEMBERS: usize = 64;

/// Whether an endpoint is encrypted; `None` if no etcd can be dialled at it.
pub fn is_encrypted(endpoint: &str) -> Option<bool> {
    match endpoint.split_once("://")?.0 {
        "https" | "https+srv" => Some(true),
        "http" | "http+srv" => Some(false),
        _ => None,
    }
}

/// The domain of an SRV endpoint; `None` if the endpoint is the URL of a member.
pub(crate) fn srv_domain(endpoint: &str) -> Option<&str> {
    Some(endpoint.split_once(SRV_SCHEME_SUFFIX)?.1.trim_end_matches('/'))
}

/// The URLs of the members behind an SRV endpoint. Their order is stable, so that each failed attempt leads to another member.
pub(crate) async fn resolve_members(endpoint: &str, domain: &str) -> Result<Vec<String>, String> {
    let scheme = if is_encrypted(endpoint) == Some(true) { "https" } else { "http" };
    look_up(&StubResolver::new(), scheme, domain).await
}

async fn look_up(resolver: &StubResolver, scheme: &str, domain: &str) -> Result<Vec<String>, String> {
    let service = if scheme == "https" { "_etcd-client-ssl._tcp" } else { "_etcd-client._tcp" };
    let name = Name::<Vec<u8>>::from_str(domain).map_err(|error| format!("{domain:?}: {error}"))?;
    let prefix = RelativeName::<Vec<u8>>::from_str(service).map_err(|error| error.to_string())?;
    let found = resolver.lookup_srv(prefix, name, 0).await.map_err(|error| error.to_string())?;
    // Without a record, the library returns the domain itself with the fallback port, which is 0 here.
    let records = found.into_iter().flat_map(domain::resolv::lookup::srv::FoundSrvs::into_srvs);
    let records = records.filter(|record| record.port() != 0).take(MAX_MEMBERS);
    let mut members: Vec<(u16, String)> = records
        .map(|record| {
            let host = record.target().to_string();
            (record.priority(), format!("{scheme}://{}:{}", host.trim_end_matches('.'), record.port()))
        })
        .collect();
    members.sort();
    if members.is_empty() {
        return Err(format!("DNS has no SRV record {service}.{domain}"));
    }
    Ok(members.into_iter().map(|(_, url)| url).collect())
}

#[cfg(test)]
mod tests {
    use domain::base::iana::Rcode;
    use domain::base::{Message, MessageBuilder};
    use domain::rdata::Srv;
    use domain::resolv::stub::conf::{ResolvConf, ServerConf, Transport};
    use tokio::net::UdpSocket;

    use super::*;

    /// Asks a DNS server that knows these records of `_etcd-client-ssl._tcp.north.example`: priority, port and host.
    async fn found(records: &[(u16, u16, &str)], scheme: &str) -> Result<Vec<String>, String> {
        let name = |text: &str| Name::<Vec<u8>>::from_str(text).unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let mut settings = ResolvConf::new();
        settings.servers.push(ServerConf::new(socket.local_addr().unwrap(), Transport::UdpTcp));
        settings.finalize();
        let answers = async {
            let mut bytes = [0; 1024];
            loop {
                let (length, from) = socket.recv_from(&mut bytes).await.unwrap();
                let request = Message::from_octets(bytes.get(..length).unwrap()).unwrap();
                let mut answer = MessageBuilder::new_vec().start_answer(&request, Rcode::NOERROR).unwrap();
                let asked = request.sole_question().unwrap().qname().to_string();
                if asked.starts_with("_etcd-client-ssl.") {
                    for (priority, port, host) in records {
                        let record = Srv::new(*priority, 0, *port, name(host));
                        answer.push((name("_etcd-client-ssl._tcp.north.example"), 60, record)).unwrap();
                    }
                }
                socket.send_to(&answer.finish(), from).await.unwrap();
            }
        };
        let resolver = StubResolver::from_conf(settings);
        tokio::select! {
            found = look_up(&resolver, scheme, "north.example") => found,
            () = answers => Err("the server has ended".to_owned()),
        }
    }

    #[tokio::test]
    async fn srv_records_name_the_members() {
        let records =
            [(1, 2379, "etcd-c.example"), (0, 2379, "etcd-b.example"), (0, 12379, "etcd-a.example")];
        let members = found(&records, "https").await.unwrap();
        let expected =
            ["https://etcd-a.example:12379", "https://etcd-b.example:2379", "https://etcd-c.example:2379"];
        assert_eq!(members, expected);
        let missing = found(&records, "http").await.unwrap_err();
        assert_eq!(missing, "DNS has no SRV record _etcd-client._tcp.north.example");
    }

    #[test]
    fn a_domain_is_told_from_a_url() {
        assert_eq!(
            [srv_domain("https+srv://a.example"), srv_domain("https://a:1")],
            [Some("a.example"), None]
        );
        assert_eq!([is_encrypted("https+srv://a"), is_encrypted("http+srv://a")], [Some(true), Some(false)]);
        assert_eq!([is_encrypted("etcd:2379"), is_encrypted("ftp://a")], [None, None]);
    }
}
