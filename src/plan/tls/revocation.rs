//! Which certificates were issued to EtcdUsers and to mirrors of other namespaces, and which of them are revoked.
//!
//! Both are in one ConfigMap. The controllers of users and mirrors write the [`Ledger`], and the cluster's controller makes the
//! revocation list from it, which etcd reads for each new connection. A holder's own Secret would not do as a record: its namespace
//! can change or delete it. Each revocation is also a role in etcd, which outlives the ConfigMap in a backup (U-11).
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
use quorate_etcd::users::{AuthChange, REVOCATION};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Version};

use super::credentials::{CLOCK_SKEW, common_name, end_of};
use super::pem::with_certificate;
use crate::manifests::common::digest;
use crate::names;
use crate::users::withdrawals::{Cause, WITHDRAWALS, Withdrawals};

/// The ConfigMap's key for the revocation list, in DER.
pub const CRL_FILE: &str = "client.crl";
/// The ConfigMap's key for the ledger.
pub const ISSUED: &str = "issued.json";
/// A ConfigMap has at most 1 MiB.
const MAX_BYTES: usize = 950_000;
/// A namespace may take this many times the space that it leaves free, so that it cannot use up that of the others.
const MAX_SHARE_OF_FREE_SPACE: usize = 4;
/// What one certificate takes in the ledger and the list, besides the name of its holder.
const ENTRY_BYTES: usize = 240;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Ledger {
    certificates: BTreeMap<String, Issued>,
    /// Has a key of its own in the ConfigMap.
    #[serde(skip)]
    pub withdrawals: Withdrawals,
}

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

impl Issued {
    /// The role in etcd for this certificate, once it is revoked: its serial number, its expiry, and the hash of its common name.
    fn role(&self, serial: &str) -> String {
        let login = self.login.as_ref().map_or_default(|login| format!("/{login}"));
        format!("{REVOCATION}{serial}/{}{login}", self.expires.as_second())
    }

    /// The serial number and the certificate that a role records.
    fn of_role(role: &str) -> Option<(&str, Self)> {
        let mut parts = role.strip_prefix(REVOCATION)?.splitn(3, '/');
        let serial = parts.next().filter(|serial| serial_bytes(serial).is_some())?;
        let expires = Timestamp::from_second(parts.next()?.parse().ok()?).ok()?;
        let login = parts.next().map(str::to_owned);
        Some((serial, Self { holder: Holder::default(), login, expires, revoked: None }))
    }

    fn has_expired(&self, now: Timestamp) -> bool {
        now.duration_since(self.expires) >= CLOCK_SKEW
    }

    fn revoke(&mut self, now: Timestamp) {
        self.revoked.get_or_insert(Timestamp::from_second(now.as_second()).unwrap_or(now));
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Namespace and name of the EtcdUser or EtcdMirror. Empty for a certificate that is known only from its role in etcd.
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
        let certificates = text.map_or_else(|| Ok(BTreeMap::new()), serde_json::from_str)?;
        Ok(Self { certificates, withdrawals: Withdrawals::of(config_map) })
    }

    /// A merge patch for the ConfigMap's `data`.
    pub fn data(&self) -> Value {
        let withdrawals =
            (self.withdrawals != Withdrawals::default()).then(|| json!(self.withdrawals).to_string());
        // kubectl stores a list in PEM as text, and the apiserver refuses a key that is in `binaryData`, too.
        json!({ISSUED: json!(self).to_string(), WITHDRAWALS: withdrawals, CRL_FILE: null})
    }

    /// Adds a certificate, unless it is known, or its namespace has no space left. None is forgotten before it expires (U-6).
    pub fn record(&mut self, holder: &Holder, certificate: &str) {
        let Some((serial, expires)) = serial_number(certificate).zip(end_of(certificate).ok()) else {
            return;
        };
        if self.certificates.contains_key(&serial) || !self.has_space_for(holder) {
            return;
        }
        let login = common_name(certificate).map(|name| digest(&name));
        self.certificates.insert(serial, Issued { holder: holder.clone(), login, expires, revoked: None });
    }

    fn has_space_for(&self, new: &Holder) -> bool {
        let holders = || self.certificates.values().map(|issued| &issued.holder).chain([new]);
        let bytes = |holder: &Holder| ENTRY_BYTES + holder.name.len();
        let free = MAX_BYTES.saturating_sub(holders().map(bytes).sum());
        let own: usize = holders().filter(|holder| holder.namespace() == new.namespace()).map(bytes).sum();
        own <= free * MAX_SHARE_OF_FREE_SPACE
    }

    pub fn has(&self, certificate: &str) -> bool {
        serial_number(certificate).is_some_and(|serial| self.certificates.contains_key(&serial))
    }

    /// Revokes the certificates of EtcdUsers that are not among `users`, or that ask for it. `is_kept` names users that could not be read.
    pub fn revoke_users(&mut self, users: &[EtcdUser], is_kept: impl Fn(&str) -> bool, now: Timestamp) {
        let current = users.iter().filter(|user| user.metadata.deletion_timestamp.is_none());
        let current: BTreeMap<String, Holder> =
            current.map(|user| (user.user_name(), Holder::user(user))).collect();
        let cause = |holder: &Holder| {
            if holder.user.is_none() || is_kept(&holder.name) {
                return None;
            }
            match current.get(&holder.name).filter(|found| found.user == holder.user) {
                // Removing the annotation, as a sync from Git may, is no request.
                Some(found) if found.request.is_none() || found.request == holder.request => None,
                Some(_) => Some(Cause::Request),
                None => Some(Cause::Edit),
            }
        };
        let causes = self.revoke(cause, now);
        self.withdrawals.announce(causes);
    }

    /// Revokes the certificates of mirrors whose namespace is not in this value of the consent's annotation.
    pub fn revoke_mirrors(&mut self, consent: Option<&String>, now: Timestamp) {
        let cause = |holder: &Holder| {
            (holder.user.is_none() && !names::allows_mirrors(consent, holder.namespace()))
                .then_some(Cause::Consent)
        };
        for cause in self.revoke(cause, now) {
            self.withdrawals.add_applied(cause);
        }
    }

    /// Forgets expired certificates, and revokes those whose holder has a `cause`. Returns the causes of the new revocations.
    fn revoke(&mut self, cause: impl Fn(&Holder) -> Option<Cause>, now: Timestamp) -> BTreeSet<Cause> {
        self.certificates.retain(|_, issued| !issued.has_expired(now));
        let mut causes = BTreeSet::new();
        for issued in self.certificates.values_mut().filter(|issued| issued.revoked.is_none()) {
            if let Some(cause) = cause(&issued.holder) {
                issued.revoke(now);
                causes.insert(cause);
            }
        }
        causes
    }

    pub fn is_revoked(&self, certificate: &str) -> bool {
        serial_number(certificate).is_some_and(|serial| self.is_serial_revoked(&serial))
    }

    fn is_serial_revoked(&self, serial: &str) -> bool {
        self.certificates.get(serial).is_some_and(|issued| issued.revoked.is_some())
    }

    fn revoked_certificates(&self) -> impl Iterator<Item = (&String, &Issued)> {
        self.certificates.iter().filter(|(_, issued)| issued.revoked.is_some())
    }

    /// The unexpired certificates that are revoked by these roles of etcd, but not in the ledger.
    fn revoked_only_by<'a>(&self, roles: &'a BTreeSet<String>, now: Timestamp) -> Vec<(&'a str, Issued)> {
        let recorded = roles.iter().filter_map(|role| Issued::of_role(role));
        recorded
            .filter(|(serial, issued)| !issued.has_expired(now) && !self.is_serial_revoked(serial))
            .collect()
    }

    /// Whether [`Self::unite`] would change the ledger.
    pub fn lacks_revocations_of(&self, roles: &BTreeSet<String>, now: Timestamp) -> bool {
        !self.revoked_only_by(roles, now).is_empty()
    }

    /// Revokes the certificates that these roles of etcd record (U-11).
    pub fn unite(&mut self, roles: &BTreeSet<String>, now: Timestamp) {
        for (serial, issued) in self.revoked_only_by(roles, now) {
            self.certificates.entry(serial.to_owned()).or_insert(issued).revoke(now);
            self.withdrawals.announce([Cause::Recovery]);
        }
    }

    /// The requests after which etcd has a role for each revoked certificate, and none for an expired one (U-11).
    pub fn role_changes(&self, roles: &BTreeSet<String>, now: Timestamp) -> Vec<AuthChange> {
        let unexpired = self.revoked_certificates().filter(|(_, issued)| !issued.has_expired(now));
        let missing =
            unexpired.map(|(serial, issued)| issued.role(serial)).filter(|role| !roles.contains(role));
        let expired = roles
            .iter()
            .filter(|role| Issued::of_role(role).is_some_and(|(_, issued)| issued.has_expired(now)));
        missing.map(AuthChange::AddRole).chain(expired.cloned().map(AuthChange::DeleteRole)).collect()
    }

    /// The name in etcd that a user needs instead of its own, if a revoked certificate has its own name.
    pub fn new_name(&self, user: &EtcdUser) -> Option<String> {
        let own = user.user_name();
        let revoked = self.revoked_certificates().map(|(_, issued)| issued);
        let may_be_own = revoked.filter(|issued| issued.holder.name == own || issued.holder.name.is_empty());
        let taken: BTreeSet<&String> = may_be_own.filter_map(|issued| issued.login.as_ref()).collect();
        let is_free = |name: &String| !taken.contains(&digest(name));
        if is_free(&user.etcd_name()) {
            return None;
        }
        (2..taken.len() + 3).map(|number| format!("{own}/{number}")).find(is_free)
    }

    /// The serial numbers of the revoked certificates, each with the time of its revocation.
    pub fn revoked(&self) -> impl Iterator<Item = (Vec<u8>, Timestamp)> {
        self.revoked_certificates().filter_map(|(serial, issued)| serial_bytes(serial).zip(issued.revoked))
    }

    /// Whether the ConfigMap has a list that etcd can read, with exactly the revoked certificates. etcd checks neither its dates nor
    /// its signature (`checkCRL` in client/pkg/transport/listener_tls.go).
    pub(crate) fn matches_list(&self, config_map: &Value) -> bool {
        let revoked = self.revoked().map(|(serial, _)| without_leading_zeros(&serial)).collect();
        listed_serials(config_map) == Some(revoked)
    }

    /// The value of [`names::REVOKED`]; `None` while no certificate is revoked.
    pub fn version(&self) -> Option<String> {
        let serials: String = self.revoked_certificates().map(|(serial, _)| serial.as_str()).collect();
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

/// `None` unless the text consists of hexadecimal digits.
fn serial_bytes(serial: &str) -> Option<Vec<u8>> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    serial.as_bytes().chunks(2).map(byte).collect::<Option<Vec<u8>>>().filter(|bytes| !bytes.is_empty())
}

fn without_leading_zeros(serial: &[u8]) -> Vec<u8> {
    serial.iter().copied().skip_while(|byte| *byte == 0).collect()
}

fn serial_number(certificate: &str) -> Option<String> {
    with_certificate(certificate, |certificate| Ok(certificate.raw_serial_as_string().replace(':', ""))).ok()
}
