//! The state of the certificates in Secrets, and which of them must be created or renewed.
//!
//! Each cluster has two certificate authorities of its own: one that members use among themselves (peer), and one for
//! clients and servers. So the certificate of a client never gives access to the peer port.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use quorate_etcd::address::ClientIdentity;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{GeneralName, X509Certificate};

use super::pem::{
    describe_skipped_block, each_certificate, first_certificate, is_encrypted, text_field, trust,
    with_certificate,
};
use crate::desired::Desired;
use crate::names;
use crate::ownership::Holder;

/// Certificates are backdated by this time, because clocks may differ.
pub const CLOCK_SKEW: SignedDuration = SignedDuration::from_mins(10);

/// The stage of a CA rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationStage {
    /// There is only one CA.
    Settled,
    /// The new CA signs leaf certificates, and both CAs are trusted, since this time.
    Overlap(Timestamp),
    /// Only the new CA is trusted, by each member from its next start on.
    Retiring,
}

/// Result of test connections to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Presented {
    /// Whether the member serves the certificate that is in its Secret.
    pub current: bool,
    /// Whether the member accepts a certificate of the old CA; `None` if that is unknown.
    pub accepts_old: Option<bool>,
}

/// The CA that signs the certificates of EtcdUsers and mirrors. There is no `Debug`, so that its key is never logged.
#[derive(Clone)]
pub struct ClientCa {
    pub pair: KeyPairPem,
    /// The certificates that a client sends after its own.
    pub chain: String,
    /// The CAs of the members' server certificates.
    pub trust: String,
    pub ends: Timestamp,
}

/// Whether a member accepts a certificate of a [`ClientCa`]. The greatest value stands for all members together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Acceptance {
    /// The member has not been asked.
    Unknown,
    Accepted,
    /// The test connection has failed for this reason.
    Failed(String),
    /// The member started before the CA was added to `ca.crt`.
    Refused,
}

/// The certificates of one cluster.
#[derive(Clone, Default)]
pub struct Credentials {
    /// The certificate authorities.
    pub authority: SecretState<CertificateAuthority>,
    /// The CA of `spec.tls.caSecretRef`, if that is set and the operator creates the certificates.
    pub kept_ca: Option<SecretState<KeyPairPem>>,
    /// The owners of the Secret with the CAs, if Quorate has created it.
    pub owners: Option<Owners>,
    /// State of each leaf Secret, by its name. A missing Secret has no entry.
    pub leafs: BTreeMap<String, LeafState>,
    /// UIDs of the Secrets by name. Each change is made only to the Secret with that UID.
    pub uids: BTreeMap<String, String>,
    /// Secrets of other owners that have a name which the cluster needs.
    pub taken: BTreeMap<String, Holder>,
    /// UIDs of the Secrets of members that have no volume any more, by the member's name.
    pub of_former_members: BTreeMap<String, String>,
    /// The operator's client certificate, if it can be used.
    pub operator: Option<ClientIdentity>,
    /// When the Secrets were read.
    pub read_at: Timestamp,
    /// Content of each member's Secret.
    pub stored: BTreeMap<String, MemberSecret>,
    /// Results of test connections to each member, which are only made during a CA rotation.
    pub presented: BTreeMap<String, Presented>,
    /// Problems of the user's own Secrets.
    pub problems: Vec<SecretProblem>,
    /// Messages about properties that the user's own certificates lack and that only other clients need, not the
    /// members.
    pub hints: Vec<String>,
    /// The CAs of the server certificates as PEM, if the user brings the Secrets.
    pub trust: Option<String>,
    /// State of etcd's auth; `None` if no member was asked in this observation.
    pub auth: Option<Auth>,
    /// Whether the EtcdUsers have yet to be synced to this etcd since the operator started.
    pub awaits_users: bool,
    /// Why the sync of the EtcdUsers has failed.
    pub users_failure: Option<String>,
    /// Why the user's own server certificate lets clients get past auth.
    pub bypass: Option<String>,
    /// What is wrong with a file in the user's own Secrets, if the members can serve with it.
    pub file_warning: Option<String>,
    /// IDs of the mirrors that have fenced the cluster's roles; `None` if no member was asked.
    pub fenced_by: Option<Vec<String>>,
    /// Members that do not know the CA of the operator's certificate. Only checked if the user brings the Secrets.
    pub refused_by: BTreeSet<String>,
    /// The CA of `spec.tls.caSecretRef` if the user brings the Secrets, or why it cannot be used. This CA only signs the certificates
    /// of EtcdUsers.
    pub users_ca: Option<Result<ClientCa, String>>,
    /// Whether each member that answers accepts certificates of `users_ca`.
    pub acceptance: BTreeMap<String, Acceptance>,
}

/// The owner references of a Secret.
#[derive(Clone, Debug)]
pub struct Owners {
    pub secret: String,
    pub resource_version: String,
    pub references: Vec<OwnerReference>,
}

/// State of etcd's auth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Auth {
    Off,
    /// A user has turned auth on, and the cluster's clients have no etcd user.
    Unfinished,
    /// Auth is on, and the cluster's clients have an etcd user.
    On,
    /// The spec has no auth, but a mirror's fence needs it.
    ForFence,
    /// A fence has turned auth on, and is gone.
    LeftByFence,
}

impl Auth {
    /// The value of `status.auth`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Off => "Disabled",
            Self::Unfinished => "Unfinished",
            Self::On => "Enabled",
            Self::ForFence | Self::LeftByFence => "Fence",
        }
    }

    pub fn of(word: &str) -> Option<Self> {
        [Self::Off, Self::Unfinished, Self::On, Self::ForFence].into_iter().find(|auth| auth.word() == word)
    }
}

/// Content of a member's Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSecret {
    /// The server certificate as DER.
    pub server: Vec<u8>,
    /// Hash of the Secret's content.
    pub version: String,
    /// When the certificate was created.
    pub issued: Timestamp,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Credentials").field("leafs", &self.leafs).finish_non_exhaustive()
    }
}

/// State of a Secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum SecretState<T> {
    #[default]
    Missing,
    /// The Secret cannot be used, for this reason.
    Damaged(String),
    /// The Secret can be used, and has this content.
    Usable(T),
}

/// A cluster's certificate authorities with their keys. There is no `Debug`, so that they are never logged.
#[derive(Clone, PartialEq, Eq)]
pub struct CertificateAuthority {
    /// Signs the certificates of servers and clients.
    pub client: Signer,
    /// Signs the certificates of peers.
    pub peer: Signer,
    /// The stage of the CA rotation.
    pub stage: RotationStage,
    /// The latest request for a rotation that was accepted.
    pub handled_request: Option<String>,
    /// When the earlier of the two CAs expires.
    pub ends: Timestamp,
    /// Whether both CAs may sign another CA.
    pub may_sign_ca: bool,
    /// resourceVersion of the Secret. Each change is made only to that version.
    pub resource_version: String,
}

/// A CA, and its predecessor during a rotation. There is no `Debug`, so that the keys are never logged.
#[derive(Clone, PartialEq, Eq)]
pub struct Signer {
    /// The current CA.
    pub pair: KeyPairPem,
    /// The previous CA, and the cross certificate that it has signed for the key in `pair`.
    pub old: Option<(KeyPairPem, String)>,
}

/// A certificate and its key as PEM. There is no `Debug`, so that the key is never logged.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPairPem {
    pub certificate: String,
    pub key: String,
}

/// A Secret with leaf certificates that the cluster needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// Name of the Secret.
    pub secret: String,
    /// Purpose of the certificates.
    pub kind: LeafKind,
}

/// Purpose of a leaf Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeafKind {
    /// A member's server and peer certificates.
    Member(String),
    /// The operator's client certificate.
    Operator,
    /// The applications' client certificate.
    Client,
}

/// State of a leaf Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeafState {
    /// The certificates are valid until this time.
    Good(Timestamp),
    /// The Secret exists, but cannot be checked, because its CA is missing.
    Unjudged,
    /// The certificates must be renewed, for this reason.
    Renew(String),
}

/// The leaf Secrets that a cluster with these members needs.
pub fn wanted(desired: &Desired, members: &[String]) -> Vec<Leaf> {
    let of = |secret, kind| Leaf { secret, kind };
    let mut leafs = vec![
        of(names::operator_certificate(&desired.name), LeafKind::Operator),
        of(names::client_certificate(&desired.name), LeafKind::Client),
    ];
    leafs.extend(
        members.iter().map(|member| of(names::member_certificate(member), LeafKind::Member(member.clone()))),
    );
    leafs
}

impl Leaf {
    /// Names of the certificate and key fields, with the CA that must have signed each certificate.
    pub fn pairs<'a>(
        &self,
        authority: &'a CertificateAuthority,
    ) -> Vec<(&'static str, &'static str, &'a Signer)> {
        match self.kind {
            LeafKind::Member(_) => {
                vec![
                    ("server.crt", "server.key", &authority.client),
                    ("peer.crt", "peer.key", &authority.peer),
                ]
            }
            LeafKind::Operator | LeafKind::Client => vec![("tls.crt", "tls.key", &authority.client)],
        }
    }

    /// Names and content of the fields with trusted CAs.
    pub fn trust(&self, authority: &CertificateAuthority) -> Vec<(&'static str, String)> {
        let client = authority.client.trust(authority.stage);
        match self.kind {
            LeafKind::Member(_) => {
                vec![("client-ca.crt", client), ("peer-ca.crt", authority.peer.trust(authority.stage))]
            }
            LeafKind::Operator | LeafKind::Client => vec![("ca.crt", client)],
        }
    }
}

impl Signer {
    /// The trusted CAs as PEM.
    pub fn trust(&self, stage: RotationStage) -> String {
        match (stage, &self.old) {
            (RotationStage::Overlap(_), Some((old, _))) => {
                format!("{}{}", self.pair.certificate, old.certificate)
            }
            (RotationStage::Overlap(_), None) | (RotationStage::Settled | RotationStage::Retiring, _) => {
                self.pair.certificate.clone()
            }
        }
    }
}

/// Reads the Secret with the CAs.
pub fn authority(secret: Option<&Secret>) -> SecretState<CertificateAuthority> {
    let Some(secret) = secret else { return SecretState::Missing };
    match read_authority(secret) {
        Ok(authority) => SecretState::Usable(authority),
        Err(why) => SecretState::Damaged(why),
    }
}

/// Reads the Secret of `spec.tls.caSecretRef`. A CA that expires before `needed_until` is refused, since it would be replaced at once.
pub fn kept_ca(secret: Option<&Secret>, needed_until: Timestamp) -> SecretState<KeyPairPem> {
    let Some(secret) = secret else { return SecretState::Missing };
    let read = || {
        let (pair, end) = signing_ca(secret)?;
        if !may_sign_ca(&pair.certificate) {
            return Err("tls.crt has the path length 0, and so could not sign its successor".to_owned());
        }
        if end < needed_until {
            return Err(format!("tls.crt ends at {end}, within three times tls.rotation.renewBefore"));
        }
        Ok(pair)
    };
    read().map_or_else(SecretState::Damaged, SecretState::Usable)
}

/// The CA in a user's Secret, and when it expires. The CAs above it are left out, because members must not trust them.
pub(super) fn signing_ca(secret: &Secret) -> Result<(KeyPairPem, Timestamp), String> {
    let read = || {
        let chain = text_field(secret, "tls.crt")?;
        let key = text_field(secret, "tls.key")?;
        if let Some(why) = why_unreadable(&chain, &key) {
            return Err(why);
        }
        let pair = KeyPairPem { certificate: each_certificate(&chain).next().unwrap_or_default(), key };
        check_pair(&pair, "tls.crt").map(|end| (pair, end))
    };
    let (pair, end) =
        read().map_err(|why| describe_skipped_block(secret, &["tls.crt", "tls.key"]).unwrap_or(why))?;
    with_certificate(&pair.certificate, can_issue).map_err(|why| format!("tls.crt {why}"))?;
    Ok((pair, end))
}

/// Why the text of a CA's files cannot be read.
fn why_unreadable(chain: &str, key: &str) -> Option<String> {
    const CONVERT: &str = "convert it with openssl pkcs8 -topk8 -nocrypt -in tls.key -out new.key";
    Some(if chain.trim().is_empty() {
        "tls.crt is empty".to_owned()
    } else if chain.contains('\r') && !chain.trim_end().contains('\n') {
        "tls.crt has the line ends CR; save the file with LF".to_owned()
    } else if rcgen::KeyPair::from_pem(key).is_ok() {
        return None;
    } else if key.trim().is_empty() {
        "tls.key is empty".to_owned()
    } else if is_encrypted(key) {
        format!("tls.key has a passphrase; {CONVERT}")
    } else if key.contains("-----BEGIN RSA PRIVATE KEY-----")
        || key.contains("-----BEGIN EC PRIVATE KEY-----")
    {
        format!("tls.key is not in PKCS#8; {CONVERT}")
    } else {
        "tls.key is no RSA, ECDSA or Ed25519 key in PKCS#8".to_owned()
    })
}

/// Checks that the certificates which the operator signs with this CA will be accepted.
fn can_issue(ca: &X509Certificate) -> Result<(), String> {
    if !ca.is_ca() {
        return Err("is no CA".to_owned());
    }
    if ca.key_usage().ok().flatten().is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err("lacks the key usage keyCertSign".to_owned());
    }
    // rcgen would write another issuer: it keeps one value of each attribute.
    let kinds: BTreeSet<String> =
        ca.subject().iter_attributes().map(|one| one.attr_type().to_id_string()).collect();
    if kinds.len() != ca.subject().iter_attributes().count() || kinds.len() != ca.subject().iter_rdn().count()
    {
        return Err("has a repeated or joined attribute in its subject, such as two OU or DC".to_owned());
    }
    Ok(())
}

/// Whether two certificates have the same key.
pub(crate) fn have_same_key(one: &str, other: &str) -> bool {
    let key = |pem| with_certificate(pem, |certificate| Ok(certificate.public_key().raw.to_vec())).ok();
    key(one).is_some_and(|one| Some(one) == key(other))
}

fn read_authority(secret: &Secret) -> Result<CertificateAuthority, String> {
    let stage = match text_field(secret, "stage").ok().as_deref() {
        None => RotationStage::Settled,
        Some("retiring") => RotationStage::Retiring,
        Some("overlap") => {
            let since = text_field(secret, "since")?;
            RotationStage::Overlap(since.parse().map_err(|_| format!("since {since} is not a time"))?)
        }
        Some(other) => return Err(format!("the stage {other} is unknown")),
    };
    let (client, client_ends) = read_signer(secret, "client", stage)?;
    let (peer, peer_ends) = read_signer(secret, "peer", stage)?;
    Ok(CertificateAuthority {
        may_sign_ca: may_sign_ca(&client.pair.certificate) && may_sign_ca(&peer.pair.certificate),
        client,
        peer,
        stage,
        handled_request: text_field(secret, "handled-request").ok(),
        ends: client_ends.min(peer_ends),
        resource_version: secret.metadata.resource_version.clone().unwrap_or_default(),
    })
}

/// Reads the CA for `client` or `peer`, and the time at which it expires.
fn read_signer(secret: &Secret, use_: &str, stage: RotationStage) -> Result<(Signer, Timestamp), String> {
    let pair = |which: &str| -> Result<(KeyPairPem, Timestamp), String> {
        let certificate = format!("{use_}-ca{which}.crt");
        let key = format!("{use_}-ca{which}.key");
        let pair =
            KeyPairPem { certificate: text_field(secret, &certificate)?, key: text_field(secret, &key)? };
        let end = check_pair(&pair, &certificate)?;
        Ok((pair, end))
    };
    let (current, ends) = pair("")?;
    let old = match stage {
        RotationStage::Settled => None,
        RotationStage::Overlap(_) | RotationStage::Retiring => {
            let cross = text_field(secret, &format!("{use_}-ca-cross.crt"))?;
            let (old, _) = pair("-old")?;
            check_signature(&cross, &old.certificate).map_err(|why| format!("{use_}-ca-cross.crt {why}"))?;
            Some((old, cross))
        }
    };
    Ok((Signer { pair: current, old }, ends))
}

/// Whether a CA may sign another CA.
fn may_sign_ca(certificate: &str) -> bool {
    let read = with_certificate(certificate, |certificate| {
        let constraints = certificate.basic_constraints().ok().flatten();
        Ok(constraints.is_some_and(|found| found.value.ca && found.value.path_len_constraint != Some(0)))
    });
    read == Ok(true)
}

/// Checks a leaf Secret against the CAs.
pub fn leaf(
    leaf: &Leaf,
    secret: &Secret,
    authority: &CertificateAuthority,
    renew_before: SignedDuration,
    now: Timestamp,
) -> LeafState {
    let checked = leaf.pairs(authority).into_iter().map(|(certificate, key, signer)| {
        let pair =
            KeyPairPem { certificate: text_field(secret, certificate)?, key: text_field(secret, key)? };
        signed_until(&pair, certificate, &signer.pair)
    });
    let ends: Result<Vec<Timestamp>, String> = checked.collect();
    let trust_differs =
        leaf.trust(authority).into_iter().any(|(name, pem)| text_field(secret, name).as_ref() != Ok(&pem));
    match ends {
        Err(why) => LeafState::Renew(why),
        Ok(_) if trust_differs => LeafState::Renew("the trusted CAs have changed".to_owned()),
        Ok(ends) => match ends.into_iter().min() {
            Some(end) if needs_no_renewal(end, authority.ends, now + renew_before) => LeafState::Good(end),
            Some(end) => LeafState::Renew(format!("it ends at {end}")),
            None => LeafState::Renew("it is empty".to_owned()),
        },
    }
}

/// When the certificate in these fields of a Secret expires, if it matches its key and this CA has signed it.
pub(super) fn signed_until(pair: &KeyPairPem, name: &str, ca: &KeyPairPem) -> Result<Timestamp, String> {
    let end = check_pair(pair, name)?;
    check_signature(&pair.certificate, &ca.certificate).map_err(|why| format!("{name} {why}"))?;
    Ok(end)
}

/// Whether a certificate lasts long enough. One that expires together with its CA would not be valid for longer after a renewal.
pub(super) fn needs_no_renewal(ends: Timestamp, ca_ends: Timestamp, needed_until: Timestamp) -> bool {
    ends > needed_until || ends >= ca_ends
}

/// The reason to renew a valid certificate of a member, if it lacks a name that clients use.
pub fn lacking_name(secret: &Secret, names: &[String]) -> Option<String> {
    let certificate = text_field(secret, "server.crt").ok()?;
    let lacking = with_certificate(&certificate, |certificate| {
        let extension = certificate.subject_alternative_name().ok().flatten();
        let has = |name: &String| {
            let address = name.parse::<IpAddr>().ok();
            extension.iter().flat_map(|extension| &extension.value.general_names).any(|found| {
                match (found, address) {
                    (GeneralName::DNSName(found), None) => found == name,
                    (GeneralName::IPAddress(found), Some(IpAddr::V4(address))) => **found == address.octets(),
                    (GeneralName::IPAddress(found), Some(IpAddr::V6(address))) => **found == address.octets(),
                    _ => false,
                }
            })
        };
        Ok(names.iter().find(|name| !has(name)).cloned())
    });
    Some(format!("it lacks the name {}", lacking.ok()??))
}

/// Whether these CAs have signed the certificates in a Secret. This identifies a Secret that has lost its labels.
pub fn is_of(leaf: &Leaf, secret: &Secret, authority: &CertificateAuthority) -> bool {
    leaf.pairs(authority).into_iter().all(|(certificate, _, signer)| {
        let old = signer.old.as_ref().map(|(old, _)| old);
        let signers = std::iter::once(&signer.pair).chain(old);
        text_field(secret, certificate).is_ok_and(|certificate| {
            signers.into_iter().any(|signer| check_signature(&certificate, &signer.certificate).is_ok())
        })
    })
}

/// Reads the content of a member's Secret; `None` if it is invalid.
pub fn stored(secret: &Secret) -> Option<MemberSecret> {
    let certificate = text_field(secret, "server.crt").ok()?;
    let version = content_hash(std::iter::once(secret));
    let begin = with_certificate(&certificate, |certificate| {
        Timestamp::from_second(certificate.validity().not_before.timestamp())
            .map_err(|error| error.to_string())
    });
    Some(MemberSecret {
        server: first_certificate(&certificate)?.to_vec(),
        version,
        issued: begin.ok()? + CLOCK_SKEW,
    })
}

/// Content of the user's own Secrets for members. It is not known when they were changed, so `now` is used.
pub fn user_secrets_content<'a>(secrets: impl Iterator<Item = &'a Secret>, now: Timestamp) -> MemberSecret {
    MemberSecret { server: Vec::new(), version: content_hash(secrets), issued: now }
}

/// Hash of the content of Secrets.
fn content_hash<'a>(secrets: impl Iterator<Item = &'a Secret>) -> String {
    let mut hash = Sha256::new();
    for (name, value) in secrets.flat_map(|secret| secret.data.iter().flatten()) {
        hash.update(name);
        hash.update(&value.0);
    }
    hash.finalize().iter().take(8).fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
}

/// A problem of one of the user's own Secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretProblem {
    /// Name of the Secret.
    pub secret: String,
    /// The field and its problem.
    pub what: String,
    /// When the certificate expires, if that is the problem.
    pub ends: Option<Timestamp>,
}

impl SecretProblem {
    /// Whether members or the operator use the Secret. Only the Secret for applications is used by neither.
    pub(crate) fn is_needed_by_members(&self, desired: &Desired) -> bool {
        desired.secrets().is_none_or(|secrets| {
            secrets.client.as_ref() != Some(&self.secret)
                || [&secrets.server, &secrets.peer, &secrets.operator].contains(&&self.secret)
        })
    }
}

/// Reads the operator's client certificate.
pub fn operator_identity(secret: Option<&Secret>) -> Option<ClientIdentity> {
    let secret = secret?;
    Some(ClientIdentity {
        authority: trust(secret)?.into_bytes(),
        certificate: text_field(secret, "tls.crt").ok()?.into_bytes(),
        key: text_field(secret, "tls.key").ok()?.into_bytes(),
    })
}

/// When a certificate expires.
pub fn end_of(certificate: &str) -> Result<Timestamp, String> {
    with_certificate(certificate, |certificate| {
        Timestamp::from_second(certificate.validity().not_after.timestamp())
            .map_err(|error| error.to_string())
    })
}

/// The common name in a certificate's subject.
pub(crate) fn common_name(certificate: &str) -> Option<String> {
    let name = |certificate: &X509Certificate| {
        Some(certificate.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
    };
    with_certificate(certificate, |certificate| Ok(name(certificate))).ok()?
}

/// Checks that the text is a certificate that belongs to the key. Returns when it expires.
pub(super) fn check_pair(pair: &KeyPairPem, name: &str) -> Result<Timestamp, String> {
    let key =
        rcgen::KeyPair::from_pem(&pair.key).map_err(|_| format!("the key of {name} is not a private key"))?;
    with_certificate(&pair.certificate, |certificate| {
        let public: &[u8] = &certificate.public_key().subject_public_key.data;
        if public != rcgen::PublicKeyData::der_bytes(&key) {
            return Err("does not belong to its key".to_owned());
        }
        Timestamp::from_second(certificate.validity().not_after.timestamp())
            .map_err(|error| error.to_string())
    })
    .map_err(|why| format!("{name} {why}"))
}

pub(super) fn check_signature(certificate: &str, signer: &str) -> Result<(), String> {
    with_certificate(signer, |signer| {
        with_certificate(certificate, |certificate| {
            certificate
                .verify_signature(Some(signer.public_key()))
                .map_err(|_| "is not signed by the cluster's CA".to_owned())
        })
    })
}
