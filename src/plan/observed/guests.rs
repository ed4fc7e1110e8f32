//! The other side of a handover, as it was observed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorate_etcd::MemberId;
use quorate_etcd::address::{Address, ClientIdentity, Login, own_client_url};
use quorate_etcd::error::MemberError;
use quorate_etcd::flags::CLIENT_PORT;
use quorate_etcd::hash::{Participant, WithCredentials};
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::{Answer, GuestMetrics, Inspection, ListedMember, NoAnswer};

#[derive(Clone, Debug, Default)]
pub struct Guests {
    /// The guests that were asked, by their IDs in the member list.
    pub asked: BTreeMap<MemberId, AskedGuest>,
    /// The best answer of `spec.handover.endpoints`, if they were asked.
    pub entry: Option<Result<Answer, MemberError>>,
    /// Why a Secret of the handover cannot be used.
    pub bad_secret: Option<String>,
    /// The checks of the guests' etcd. Only made before the cluster is recorded.
    pub inspection: Option<Result<Inspection, NoAnswer>>,
    /// Why the members' peer certificates and the guests' do not match. Only before the cluster is recorded.
    pub distrust: Option<String>,
    /// The last comparison of the keys of all members and guests that answer now.
    pub keys: Option<KeyHashes>,
    /// Why the comparison of keys keeps failing, if it does. `keys` is `None` then.
    pub keys_error: Option<String>,
    /// The users whom that comparison has found with an empty password. Only checked while a guest runs etcd 3.4.
    pub empty_passwords: Vec<Vec<u8>>,
    /// The members that answer the leader's heartbeats. Only asked while a guest is silent, and one of the cluster's own leads.
    pub heard: Option<BTreeSet<MemberId>>,
    /// The only member's own list. Only asked while it does not read with quorum, as after the addition of a voter.
    pub without_quorum: Vec<ListedMember>,
    pub access: Access,
}

/// Members with the same keys have the same number; `None` for one that has applied the log and lacks a revision.
pub type KeyHashes = BTreeMap<MemberId, Option<u32>>;

#[derive(Clone, Debug)]
pub struct AskedGuest {
    pub url: String,
    pub answer: Result<Answer, MemberError>,
    pub metrics: Result<GuestMetrics, NoAnswer>,
    /// The Pod that the guest's URL names, if that exists. Only read if the guest does not answer, gets clients or has a short name.
    pub pod: Option<GuestPod>,
}

#[derive(Clone, Debug)]
pub struct GuestPod {
    pub ip: Option<String>,
}

/// The credentials and host names with which the operator reaches guests.
#[derive(Clone, Default)]
pub struct Access {
    pub identity: Option<ClientIdentity>,
    pub login: Option<Login>,
    /// Whether to use TLS whatever a guest advertises.
    pub prefers_tls: bool,
    /// Names that the operator cannot dial as they are, with the host that it dials for each.
    pub dialled: BTreeMap<String, String>,
}

impl Access {
    /// The route to a client URL. `None` also if TLS is needed and there is no certificate: the password is not sent in plain text then.
    pub fn route(&self, url: &str) -> Option<Route> {
        let identity =
            if self.prefers_tls || url.starts_with("https://") { Some(self.identity.clone()?) } else { None };
        Some(Route { address: self.address(url)?, identity, login: self.login.clone() })
    }

    /// The certificate is verified by the name in the URL, also where another host is dialled.
    pub fn address(&self, url: &str) -> Option<Address> {
        let mut address = Address::of_url(url)?;
        if let Some(host) = self.dialled.get(&address.name) {
            address.dial = address.dial.replacen(&address.name, host, 1);
        }
        Some(address)
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Access").finish_non_exhaustive()
    }
}

/// How to send a request to one member or guest.
#[derive(Clone)]
pub struct Route {
    pub address: Address,
    pub identity: Option<ClientIdentity>,
    pub login: Option<Login>,
}

impl Route {
    pub fn for_comparison(self, answer: &Answer, limits: ReadLimits) -> WithCredentials {
        let Self { address, identity, login } = self;
        WithCredentials { participant: Participant::new(address, answer, limits), identity, login }
    }
}

impl Guests {
    pub fn answers(&self) -> impl Iterator<Item = &Answer> {
        self.asked.values().filter_map(|guest| guest.answer.as_ref().ok())
    }
}

/// The host of a member's first peer URL.
pub fn host(member: &ListedMember) -> String {
    member.peer_urls.first().and_then(|url| Address::of_url(url)).map_or_default(|address| address.name)
}

/// The client URL that leads to this member alone. A member has none before its first start; then it is guessed from the peer URL.
pub fn client_url(member: &ListedMember) -> Option<String> {
    let guessed = || Some(format!("{}:{CLIENT_PORT}", member.peer_urls.first()?.rsplit_once(':')?.0));
    own_client_url(&member.peer_urls, &member.client_urls).cloned().or_else(guessed)
}

/// The name of a Pod behind a headless Service, such as `etcd-0.etcd-headless.db.svc.cluster.local`.
#[derive(Debug, PartialEq, Eq)]
pub struct PodName {
    pub pod: String,
    pub service: String,
    pub namespace: String,
    /// What follows the namespace, such as `svc.cluster.local`.
    pub domain: String,
}

impl PodName {
    pub fn of_url(url: &str, own_namespace: &str) -> Option<Self> {
        let host = Address::of_url(url)?.name;
        let mut labels = host.splitn(4, '.');
        let pod = labels.next()?;
        let service = labels.next()?;
        let namespace = labels.next().unwrap_or(own_namespace);
        let domain = labels.next().unwrap_or_default();
        matches!(domain.split('.').next(), Some("" | "svc")).then(|| Self {
            pod: pod.to_owned(),
            service: service.to_owned(),
            namespace: namespace.to_owned(),
            domain: domain.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::PodName;

    #[test]
    fn a_url_names_a_pod_only_in_the_form_of_a_headless_service() {
        let parts = |host: &str| {
            let name = PodName::of_url(&format!("http://{host}:2380"), "own")?;
            Some([name.pod, name.service, name.namespace, name.domain].join(" "))
        };
        assert_eq!(parts("a.b.c.svc.cluster.local").unwrap(), "a b c svc.cluster.local");
        assert_eq!(parts("a.b").unwrap(), "a b own ");
        assert_eq!(["a", "10.0.0.1", "a.b.example.org", "a.b.c.svcs"].map(parts), [None, None, None, None]);
    }
}
