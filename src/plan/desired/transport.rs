//! Which peer URLs members have, and on which ports they listen.
//!
//! | `status.plainPeerPort` | `tls.plain` | members listen | peer URLs become |
//! |---|---|---|---|
//! | 2380, after an edit of the mode Disabled | any | without TLS on 2380 and 2382 | `http://…:2382` |
//! | any other | has Peers | with TLS on 2380, without on 2382 | `http://…:2382` |
//! | 2382 | lacks Peers | with TLS on 2380, without on 2382 | `https://…:2380` |
//! | none | lacks Peers | with TLS on 2380 | `https://…:2380` |
//!
//! **Invariant (I-15):** every member listens at its peer URL in the member list. A URL changes only while all members listen at the
//! old and the new one, and the status keeps the port until no URL has it.

use quorate_api::access::Gateway;
use quorate_api::cluster::Plain;
use quorate_etcd::flags::{PEER_PORT, PLAIN_PEER_PORT, PeerPorts, url};

use super::Desired;
use crate::names;

impl Desired {
    /// Whether TLS was turned on, and some members may still run without it.
    pub fn is_enabling_tls(&self) -> bool {
        self.tls() && self.plain_peer_port == Some(PEER_PORT)
    }

    /// Whether clients may connect without TLS although TLS is on.
    pub fn plain_clients(&self) -> bool {
        self.is_enabling_tls() || self.tls() && self.spec.tls.plain.contains(&Plain::Clients)
    }

    /// `spec.access.gateway`, if the gateway has a port of its own.
    pub fn gateway(&self) -> Option<Gateway> {
        self.spec.access.as_ref()?.gateway.filter(|gateway| *gateway != Gateway::SharedPort)
    }

    pub fn peer_ports(&self) -> PeerPorts {
        if self.is_enabling_tls() {
            PeerPorts::BothPlain
        } else if self.tls()
            && self.began_by_joining
            && self.spec.handover.as_ref().is_some_and(|handover| handover.auto_tls)
        {
            PeerPorts::Unverified
        } else if self.tls() && self.plain_peer_port.or(self.wanted_plain_port()).is_some() {
            PeerPorts::Mixed
        } else {
            PeerPorts::Single
        }
    }

    /// The port of the peer URLs that members should have; `None` if those URLs use TLS.
    pub(crate) fn wanted_plain_port(&self) -> Option<u16> {
        if !self.tls() {
            return Some(PEER_PORT);
        }
        (self.is_enabling_tls() || self.spec.tls.plain.contains(&Plain::Peers)).then_some(PLAIN_PEER_PORT)
    }

    /// The peer URL that a member should have.
    pub fn peer_url(&self, member: &str) -> String {
        let plain = self.wanted_plain_port();
        url(plain.is_none(), &self.address(member), plain.unwrap_or(PEER_PORT))
    }

    /// All peer URLs that a member may have, with and without TLS.
    pub fn peer_urls(&self, member: &str) -> [String; 3] {
        [(true, PEER_PORT), (false, PLAIN_PEER_PORT), (false, PEER_PORT)]
            .map(|(tls, port)| url(tls, &self.address(member), port))
    }

    /// Name of this cluster's member that has these peer URLs. Unlike the name in etcd's member list, the URL is there even if the member
    /// has never started.
    pub fn member_of(&self, peer_urls: &[String]) -> Option<String> {
        let [peer_url] = peer_urls else { return None };
        let name = peer_url.split("://").nth(1)?.split('.').next()?;
        names::serial(&self.name, name)?;
        self.peer_urls(name).contains(peer_url).then(|| name.to_owned())
    }

    /// Whether these are the peer URLs of a guest. Guests are not identified by ID, because some return with a new one.
    pub fn is_guest(&self, peer_urls: &[String]) -> bool {
        let mut patterns = self.spec.handover.iter().flat_map(|handover| &handover.peers);
        self.member_of(peer_urls).is_none()
            && patterns.any(|pattern| peer_urls.iter().any(|url| matches_pattern(pattern, url)))
    }
}

fn matches_pattern(pattern: &str, url: &str) -> bool {
    let Some((before, after)) = pattern.split_once('*') else { return pattern == url };
    let label = url.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
    label.is_some_and(|label| !label.is_empty() && !label.contains(['.', ':', '/']))
}
