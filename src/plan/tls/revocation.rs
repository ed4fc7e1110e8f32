//! Which certificates were issued to EtcdUsers and to mirrors of other namespaces, and which of them are revoked.
//!
//! Both are in one ConfigMap. The controllers of users and mirrors write the [`Ledger`], and the cluster's controller makes the
//! revocation list from it, which etcd reads for each new connection. A holder's own Secret would not do as a record: its namespace
//! can change or delete it.
//!
//! **Invariants:**
//! - U-6: a certificate is revoked when its EtcdUser is gone or asks for that, or when its mirror's namespace loses the consent. It stays
//!   revoked until it expires, and until then no EtcdUser has its common name in etcd: a connection that is open is not checked again.
//! - U-7: a Pod names the list only if the ConfigMap has one, and its kubelet keeps the last file if that is removed: etcd refuses every
//!   client while it cannot read the file.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::ByteString;
use kube::ResourceExt;
use quorate_api::EtcdUser;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Version};

use super::credentials::{CLOCK_SKEW, common_name, end_of};
use super::pem::with_certificate;
use crate::manifests::common::digest;
use crate::names;

/// The ConfigMap's key for the revocation list, in DER.
pub const CRL_FILE: &str = "client.crl";
/// The ConfigMap's key for the ledger.
pub const ISSUED: &str = "issued.json";
/// A ConfigMap has at most 1 MiB.
const MAX_BYTES: usize = 900_000;
/// What one certificate takes in the ledger and the list, besides the name of its holder.
const ENTRY_BYTES: usize = 240;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger(BTreeMap<String, Issued>);

/// One certificate. Its serial number, in hexadecimal digits, is its key in the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Issued {
    #[serde(flatten)]
    holder: Holder,
    /// Hash of the certificate's common name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    login: Option<String>,
    expires: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    revoked: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Namespace and name of the EtcdUser or EtcdMirror.
    name: String,
    /// Hash of an EtcdUser's UID; `None` for a mirror.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Hash of the request for a revocation that the EtcdUser had when it got the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request: Option<String>,
}

impl Holder {
    pub fn user(user: &EtcdUser) -> Self {
        Self {
            name: user.user_name(),
            user: Some(digest(&user.uid().unwrap_or_default())),
            request: user.annotations().get(names::REVOKE).map(|request| digest(request)),
        }
    }

    /// This holder as it was before its current request for a revocation.
    #[must_use]
    pub fn before_request(self) -> Self {
        Self { request: None, ..self }
    }

    pub fn mirror(namespace: &str, name: &str) -> Self {
        Self { name: format!("{namespace}/{name}"), user: None, request: None }
    }

    fn namespace(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }
}

impl Ledger {
    /// Reads the ledger from its ConfigMap.
    pub fn of(config_map: &Value) -> Result<Self, serde_json::Error> {
        let text = config_map.get("data").and_then(|data| data.get(ISSUED)?.as_str());
        text.map_or_else(|| Ok(Self::default()), serde_json::from_str)
    }

    /// Adds a certificate, unless it is known. If the ledger is full, the namespace with the most certificates loses one, so that no
    /// namespace can push out those of another. It loses revoked ones before others, and of either kind the one that expires first.
    pub fn record(&mut self, holder: &Holder, certificate: &str) {
        let Some((serial, expires)) = serial_number(certificate).zip(end_of(certificate).ok()) else {
            return;
        };
        if self.0.contains_key(&serial) {
            return;
        }
        self.0.insert(
            serial,
            Issued {
                holder: holder.clone(),
                login: common_name(certificate).map(|name| digest(&name)),
                expires,
                revoked: None,
            },
        );
        while self.0.values().map(|issued| ENTRY_BYTES + issued.holder.name.len()).sum::<usize>() > MAX_BYTES
        {
            let mut counts = BTreeMap::<&str, usize>::new();
            for issued in self.0.values() {
                *counts.entry(issued.holder.namespace()).or_default() += 1;
            }
            let rank = |issued: &Issued| {
                (
                    counts.get(issued.holder.namespace()).copied(),
                    issued.revoked.is_some(),
                    std::cmp::Reverse(issued.expires),
                )
            };
            let dropped =
                self.0.iter().max_by_key(|(_, issued)| rank(issued)).map(|(serial, _)| serial.clone());
            self.0.remove(&dropped.unwrap_or_default());
        }
    }

    /// Revokes the certificates of EtcdUsers that are not among `users`, or that ask for it. `is_kept` names users that could not be read.
    pub fn revoke_users(&mut self, users: &[EtcdUser], is_kept: impl Fn(&str) -> bool, now: Timestamp) {
        let current = users.iter().filter(|user| user.metadata.deletion_timestamp.is_none());
        let current: BTreeMap<String, Holder> =
            current.map(|user| (user.user_name(), Holder::user(user))).collect();
        // Removing the annotation, as a sync from Git may, is no request.
        let holds = |holder: &Holder| {
            let same = current.get(&holder.name).filter(|found| found.user == holder.user);
            same.is_some_and(|found| found.request.is_none() || found.request == holder.request)
        };
        self.revoke(|holder| holder.user.is_some() && !is_kept(&holder.name) && !holds(holder), now);
    }

    /// Revokes the certificates of mirrors whose namespace is not in this value of the consent's annotation.
    pub fn revoke_mirrors(&mut self, consent: Option<&String>, now: Timestamp) {
        self.revoke(
            |holder| holder.user.is_none() && !names::allows_mirrors(consent, holder.namespace()),
            now,
        );
    }

    /// Forgets expired certificates, and revokes those whose holder `must_revoke` selects.
    fn revoke(&mut self, must_revoke: impl Fn(&Holder) -> bool, now: Timestamp) {
        self.0.retain(|_, issued| now.duration_since(issued.expires) < CLOCK_SKEW);
        for issued in self.0.values_mut().filter(|issued| must_revoke(&issued.holder)) {
            issued.revoked.get_or_insert(Timestamp::from_second(now.as_second()).unwrap_or(now));
        }
    }

    pub fn is_revoked(&self, certificate: &str) -> bool {
        serial_number(certificate).and_then(|serial| self.0.get(&serial)?.revoked).is_some()
    }

    /// The name in etcd that a user needs instead of its own, if a revoked certificate has its own name.
    pub fn new_name(&self, user: &EtcdUser) -> Option<String> {
        let own = user.user_name();
        let revoked = self.0.values().filter(|issued| issued.revoked.is_some() && issued.holder.name == own);
        let taken: BTreeSet<&String> = revoked.filter_map(|issued| issued.login.as_ref()).collect();
        let is_free = |name: &String| !taken.contains(&digest(name));
        if is_free(&user.etcd_name()) {
            return None;
        }
        (2..taken.len() + 3).map(|number| format!("{own}/{number}")).find(is_free)
    }

    /// The serial numbers of the revoked certificates, each with the time of its revocation.
    pub fn revoked(&self) -> impl Iterator<Item = (Vec<u8>, Timestamp)> {
        let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
        self.0.iter().filter_map(move |(serial, issued)| {
            let bytes = serial.as_bytes().chunks(2).map(byte).collect::<Option<Vec<u8>>>();
            bytes.filter(|bytes| !bytes.is_empty()).zip(issued.revoked)
        })
    }

    /// Whether the ConfigMap has a list that etcd can read, with exactly the revoked certificates. etcd checks neither its dates nor
    /// its signature (`checkCRL` in client/pkg/transport/listener_tls.go).
    pub(crate) fn matches_list(&self, config_map: &Value) -> bool {
        let revoked = self.revoked().map(|(serial, _)| without_leading_zeros(&serial)).collect();
        listed_serials(config_map) == Some(revoked)
    }

    /// The value of [`names::REVOKED`]; `None` while no certificate is revoked.
    pub fn version(&self) -> Option<String> {
        let revoked = self.0.iter().filter(|(_, issued)| issued.revoked.is_some());
        let serials: String = revoked.map(|(serial, _)| serial.as_str()).collect();
        (!serials.is_empty()).then(|| digest(&serials))
    }
}

/// The version of the revocation list in a ConfigMap; `None` if no certificate is in it.
pub(crate) fn listed_version(config_map: &Value) -> Option<&str> {
    config_map.pointer("/metadata/annotations")?.get(names::REVOKED)?.as_str()
}

pub(crate) fn has_list(config_map: &Value) -> bool {
    config_map.get("binaryData").is_some_and(|data| data.get(CRL_FILE).is_some())
}

/// The serial numbers in the list; `None` unless it is DER of version 2, which is all that Go reads.
fn listed_serials(config_map: &Value) -> Option<BTreeSet<Vec<u8>>> {
    let ByteString(der) = ByteString::deserialize(config_map.get("binaryData")?.get(CRL_FILE)?).ok()?;
    let (rest, list) = CertificateRevocationList::from_der(&der).ok()?;
    if !rest.is_empty() || list.version() != Some(X509Version::V2) {
        return None;
    }
    Some(list.iter_revoked_certificates().map(|entry| without_leading_zeros(entry.raw_serial())).collect())
}

fn without_leading_zeros(serial: &[u8]) -> Vec<u8> {
    serial.iter().copied().skip_while(|byte| *byte == 0).collect()
}

fn serial_number(certificate: &str) -> Option<String> {
    with_certificate(certificate, |certificate| Ok(certificate.raw_serial_as_string().replace(':', ""))).ok()
}
