//! Finds out from a member's log that it refuses its peers because of their addresses.
//!
//! A peer's certificate has the names of its member. etcd looks them up and compares the result with the address that the
//! connection comes from (client/pkg/transport/listener_tls.go, `checkCertSAN`). So if anything on the way translates the
//! addresses of Pods, such as a mesh's proxy or a masquerading rule, the members refuse each other, and only their logs
//! say why.

use std::collections::BTreeMap;

use serde_json::Value;

use super::member_pod::MemberPod;

/// A member that another one refuses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translated {
    /// The member that refuses.
    pub by: String,
    /// The member that it refuses.
    pub peer: String,
    /// The address from which the peer's connection came.
    pub seen: String,
    /// The address of the peer's Pod.
    pub is: String,
}

const MISMATCH: &str = " does not match any of DNSNames ";

/// The newest refusal of a translated address in the log of the member `by`. The address of a member's Pod is no translation:
/// etcd refuses that while the members' names do not resolve yet.
pub fn translated(by: &str, log: &str, pods: &BTreeMap<String, MemberPod>) -> Option<Translated> {
    log.lines().rev().filter(|line| line.contains(MISMATCH)).find_map(|line| {
        let line: Value = serde_json::from_str(line).ok()?;
        let (seen, names) = line.get("error")?.as_str()?.split_once(MISMATCH)?;
        let seen = first_quoted_text(seen)?;
        let name = first_quoted_text(names)?;
        let peer = name.split('.').next()?;
        let is = pods.get(peer)?.ip.clone()?;
        let is_known = pods.values().any(|pod| pod.ip.as_deref() == Some(seen));
        let found = || Translated { by: by.to_owned(), peer: peer.to_owned(), seen: seen.to_owned(), is };
        (!is_known).then(found)
    })
}

/// The first text in quotation marks.
fn first_quoted_text(text: &str) -> Option<&str> {
    text.split('"').nth(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_that_belongs_to_no_member_is_translated() {
        let pod = |ip: &str| MemberPod { ip: Some(ip.to_owned()), ..MemberPod::default() };
        let pods = [("main-0".to_owned(), pod("10.0.1.5")), ("main-1".to_owned(), pod("10.0.2.6"))].into();
        let refusal = |from: &str| {
            format!(
                r#"{{"level":"warn","msg":"rejected connection on peer endpoint","remote-addr":"{from}:4000","error":"tls: \"{from}\" does not match any of DNSNames [\"main-1.main-peers.default.svc\" \"main-1.main-peers.default.svc.cluster.local\"]"}}"#
            )
        };
        let log = format!("{}\nno JSON\n{}\n", refusal("198.18.0.2"), refusal("10.0.2.6"));
        let found = translated("main-0", &log, &pods).unwrap();
        assert_eq!([found.peer, found.seen, found.is], ["main-1", "198.18.0.2", "10.0.2.6"]);
        assert_eq!(translated("main-0", &refusal("10.0.2.6"), &pods), None);
        assert_eq!(translated("main-0", "", &pods), None);
    }
}
