//! The chains from the user's certificates to the CAs that must accept them. A chain is valid until its first certificate expires.
//!
//! rustls ignores the dates of a trusted CA, but Go checks them (`isValid` in crypto/x509/verify.go). So etcd and most of its
//! clients refuse a certificate that the operator would still accept.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate, X509Error, X509Version};

use super::user_certificates::{Use, UserCertificates};

/// The CAs in a `ca.crt`: when each expires, by its [`Anchor::id`].
pub type Bundle = BTreeMap<String, Timestamp>;

/// A certificate, and the CAs in one `ca.crt` that accept it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    pub use_: Use,
    /// Name of the certificate's Secret.
    pub secret: String,
    pub leaf_expires: Timestamp,
    /// Purpose of the Secret with the `ca.crt`.
    pub verifier: Use,
    /// Name of the Secret with the `ca.crt`.
    pub ca_secret: String,
    pub anchors: Vec<Anchor>,
    /// Whether `tls.crt` also leads to a CA that is not in this `ca.crt`, as with a cross certificate.
    pub has_unknown_issuer: bool,
}

/// A trusted CA at which a chain ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anchor {
    /// Hash of the CA's name and key, which a renewal keeps.
    pub id: String,
    pub begins: Timestamp,
    pub expires: Timestamp,
    /// When the first intermediate CA on the way to this CA expires; [`Timestamp::MAX`] if there is none.
    pub intermediate_expires: Timestamp,
}

impl Anchor {
    /// When this CA or an intermediate CA expires, whichever is earlier.
    pub(crate) fn valid_until(&self) -> Timestamp {
        self.expires.min(self.intermediate_expires)
    }
}

impl Chain {
    /// The anchor that is valid longest. Go accepts a certificate if any of its chains is valid.
    pub(crate) fn best_anchor(&self) -> Option<&Anchor> {
        self.anchors.iter().max_by_key(|anchor| anchor.valid_until())
    }

    pub(crate) fn is_accepted_at(&self, time: Timestamp) -> bool {
        self.anchors.iter().any(|anchor| anchor.begins <= time && time < anchor.valid_until())
    }

    /// Until when the CAs of another bundle accept the certificate; `None` if it has none of the anchors.
    pub(crate) fn accepted_until(&self, bundle: &Bundle) -> Option<Timestamp> {
        self.anchors.iter().filter_map(|anchor| bundle.get(&anchor.id).copied()).max()
    }
}

/// The chains of all certificates that can be read. `users_ca` is the Secret of `spec.tls.caSecretRef`, with its name.
pub fn read_chains(
    supplied: &[UserCertificates],
    secrets: &[Option<Secret>],
    users_ca: Option<(&str, &Secret)>,
) -> Vec<Chain> {
    let find = |use_: Use| {
        let (one, secret) = supplied.iter().zip(secrets).find(|(one, _)| one.use_ == use_)?;
        Some((one.secret, secret.as_ref()?))
    };
    // A single member has no peers.
    let has_peers = supplied.iter().any(|one| one.use_ == Use::Peer && one.is_presented());
    let peer = if has_peers { find(Use::Peer) } else { None };
    let wanted = [
        (Use::Peer, peer, Use::Peer),
        (Use::Operator, find(Use::Operator), Use::Server),
        (Use::Client, find(Use::Client), Use::Server),
        (Use::Client, users_ca, Use::Server),
        (Use::Server, find(Use::Server), Use::Operator),
        (Use::Server, find(Use::Server), Use::Client),
    ];
    let read = |(use_, holder, verifier): (Use, Option<(&str, &Secret)>, Use)| {
        let (name, secret) = holder?;
        let (ca_name, ca_secret) = find(verifier)?;
        let sent = use_.chain(secret, "tls.crt").ok()?;
        let trusted = verifier.chain(ca_secret, "ca.crt").ok()?;
        let sent = parse_all(&sent);
        let (leaf, intermediates) = sent.split_first()?;
        let (anchors, has_unknown_issuer) = find_anchors(leaf, intermediates, &parse_all(&trusted));
        Some(Chain {
            use_,
            secret: name.to_owned(),
            leaf_expires: to_timestamp(leaf.validity().not_after),
            verifier,
            ca_secret: ca_name.to_owned(),
            anchors,
            has_unknown_issuer,
        })
    };
    wanted.into_iter().filter_map(read).collect()
}

/// Whether no CA in the Secret `operator` has issued the certificate in the Secret `server`; `false` if either cannot be read. Those
/// CAs must then not be published, because clients would refuse the members with them.
pub fn rejects_server_certificate(chains: &[Chain]) -> bool {
    chains
        .iter()
        .any(|chain| chain.use_ == Use::Server && chain.verifier == Use::Operator && chain.anchors.is_empty())
}

/// The CAs that members read in a Secret; `None` if there are none.
pub(super) fn read_bundle(use_: Use, secret: &Secret) -> Option<Bundle> {
    let blocks = use_.chain(secret, "ca.crt").ok()?;
    let mut bundle = Bundle::new();
    for ca in parse_all(&blocks) {
        let latest = bundle.entry(id_of(&ca)).or_insert(Timestamp::MIN);
        *latest = to_timestamp(ca.validity().not_after).max(*latest);
    }
    if bundle.is_empty() { None } else { Some(bundle) }
}

/// Follows the issuers from the leaf upwards. Also returns whether the last issuer is unknown.
fn find_anchors(
    leaf: &X509Certificate,
    intermediates: &[X509Certificate],
    trusted: &[X509Certificate],
) -> (Vec<Anchor>, bool) {
    let mut anchors = Vec::new();
    let mut current = leaf;
    let mut intermediate_expires = Timestamp::MAX;
    let mut unused: Vec<&X509Certificate> = intermediates.iter().collect();
    loop {
        // Go also accepts a certificate that is itself among the trusted ones.
        let accepting: Vec<&X509Certificate> = trusted
            .iter()
            .filter(|ca| can_sign(ca) && has_issued(ca, current) || is_same(ca, current))
            .collect();
        anchors.extend(accepting.iter().map(|ca| Anchor {
            id: id_of(ca),
            begins: to_timestamp(ca.validity().not_before),
            expires: to_timestamp(ca.validity().not_after),
            intermediate_expires,
        }));
        let issuers = unused.iter().enumerate().filter(|(_, ca)| can_sign(ca) && has_issued(ca, current));
        let Some((index, _)) = issuers.max_by_key(|(_, ca)| ca.validity().not_after.timestamp()) else {
            let is_known = has_issued(current, current) || accepting.iter().any(|ca| has_issued(ca, current));
            return (anchors, !is_known);
        };
        current = unused.swap_remove(index);
        intermediate_expires = intermediate_expires.min(to_timestamp(current.validity().not_after));
    }
}

/// Whether the CA has signed the certificate. If ring does not support the CA's type of key, only the name is compared.
fn has_issued(ca: &X509Certificate, certificate: &X509Certificate) -> bool {
    ca.subject().as_raw() == certificate.issuer().as_raw()
        && matches!(
            certificate.verify_signature(Some(ca.public_key())),
            Ok(()) | Err(X509Error::SignatureUnsupportedAlgorithm)
        )
}

/// Go's conditions for an issuer (`CheckSignatureFrom` in crypto/x509). A certificate of version 1 has no extensions.
fn can_sign(ca: &X509Certificate) -> bool {
    let has_usage = ca.key_usage().ok().flatten().is_none_or(|usage| usage.value.key_cert_sign());
    has_usage && (ca.is_ca() || ca.version() != X509Version::V3)
}

fn is_same(one: &X509Certificate, other: &X509Certificate) -> bool {
    one.signature_value.data == other.signature_value.data
}

fn id_of(certificate: &X509Certificate) -> String {
    // A trusted certificate that is no CA accepts only itself, and not its renewed successor.
    let serial = if can_sign(certificate) { &[][..] } else { certificate.raw_serial() };
    digest_of_bytes(&[certificate.subject().as_raw(), certificate.public_key().raw, serial].concat())
}

pub(super) fn digest_of_bytes(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().take(8).fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
}

fn parse_all<'a>(blocks: &'a [CertificateDer<'static>]) -> Vec<X509Certificate<'a>> {
    blocks.iter().filter_map(|block| Some(X509Certificate::from_der(block).ok()?.1)).collect()
}

/// A certificate without an end has the last second of the year 9999, which is beyond [`Timestamp::MAX`].
fn to_timestamp(time: ASN1Time) -> Timestamp {
    Timestamp::from_second(time.timestamp().min(Timestamp::MAX.as_second())).unwrap_or(Timestamp::MIN)
}
