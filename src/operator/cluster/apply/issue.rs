//! Creates keys and certificates (rcgen, ring, ECDSA P-256).

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use quorate_etcd::address::ClientIdentity;
use quorate_plan::desired::Desired;
use quorate_plan::names;
use quorate_plan::tls::client_ca::CERTIFICATE;
use quorate_plan::tls::credentials::{
    CLOCK_SKEW, CertificateAuthority, ClientCa, KeyPairPem, Leaf, LeafKind, end_of,
};
use quorate_plan::tls::revocation::Ledger;
use quorate_plan::tls::rotation::RotationStep;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SanType,
};

use crate::failure::ApplyError;

/// Validity of a revocation list. It is long, because the list is written again only when it changes.
const REVOCATION_LIST_LIFETIME: SignedDuration = SignedDuration::from_hours(87_600);

#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    #[error("cannot create the certificate {name}")]
    Certificate {
        /// Common name of the certificate.
        name: String,
        source: rcgen::Error,
    },
    #[error("the CA {0}")]
    Signer(String),
}

impl From<IssueError> for ApplyError {
    fn from(error: IssueError) -> Self {
        Self::Issue(Box::new(error))
    }
}

/// Creates the client CA and the peer CA. Returns the fields of their Secret.
pub fn issue_authority(desired: &Desired, now: Timestamp) -> Result<BTreeMap<String, String>, IssueError> {
    let mut fields = BTreeMap::new();
    for purpose in ["client", "peer"] {
        let (_, pair) = new_ca(desired, purpose, now)?;
        fields.insert(format!("{purpose}-ca.crt"), pair.certificate);
        fields.insert(format!("{purpose}-ca.key"), pair.key);
    }
    Ok(fields)
}

/// Returns the fields of the CAs' Secret that `change` sets; a field with `None` is removed.
pub fn change_authority(
    desired: &Desired,
    authority: &CertificateAuthority,
    change: &RotationStep,
    now: Timestamp,
) -> Result<BTreeMap<String, Option<String>>, IssueError> {
    let mut fields = BTreeMap::new();
    let mut set = |name: String, value: Option<String>| fields.insert(name, value);
    match change {
        RotationStep::Rotate { request, .. } => {
            for (purpose, signer) in [("client", &authority.client), ("peer", &authority.peer)] {
                let (parameters, new) = new_ca(desired, purpose, now)?;
                let cross = cross_sign(parameters, &new, &signer.pair)?;
                set(format!("{purpose}-ca.crt"), Some(new.certificate));
                set(format!("{purpose}-ca.key"), Some(new.key));
                set(format!("{purpose}-ca-old.crt"), Some(signer.pair.certificate.clone()));
                set(format!("{purpose}-ca-old.key"), Some(signer.pair.key.clone()));
                set(format!("{purpose}-ca-cross.crt"), Some(cross));
            }
            set("stage".to_owned(), Some("overlap".to_owned()));
            set("since".to_owned(), Some(now.to_string()));
            if let Some(request) = request {
                set("handled-request".to_owned(), Some(request.clone()));
            }
        }
        RotationStep::Retire => {
            set("stage".to_owned(), Some("retiring".to_owned()));
        }
        RotationStep::Forget => {
            for purpose in ["client", "peer"] {
                for which in ["-old.crt", "-old.key", "-cross.crt"] {
                    set(format!("{purpose}-ca{which}"), None);
                }
            }
            set("stage".to_owned(), None);
            set("since".to_owned(), None);
        }
    }
    Ok(fields)
}

/// Creates a CA. Its name contains the time, so that all CAs of a cluster have different names: clients may look up a CA by its name.
fn new_ca(
    desired: &Desired,
    purpose: &str,
    now: Timestamp,
) -> Result<(CertificateParams, KeyPairPem), IssueError> {
    let created_at = now.strftime("%Y-%m-%dT%H:%M:%SZ");
    let name = format!("{}/{} {purpose} CA {created_at}", desired.namespace, desired.name);
    let mut parameters = certificate_parameters(&name, now, now + desired.lifetimes.authority);
    // A CA may sign one level of other CAs, because it signs its successor when it is replaced.
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let failed = |source| IssueError::Certificate { name: name.clone(), source };
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let certificate = parameters.self_signed(&key).map_err(failed)?;
    Ok((parameters, KeyPairPem { certificate: certificate.pem(), key: key.serialize_pem() }))
}

/// Creates a certificate for the new CA's name and key, signed by the old CA.
fn cross_sign(
    mut parameters: CertificateParams,
    new: &KeyPairPem,
    old: &KeyPairPem,
) -> Result<String, IssueError> {
    let failed = |source| IssueError::Certificate { name: "cross".to_owned(), source };
    let end = end_of(&old.certificate).map_err(IssueError::Signer)?;
    parameters.not_after = parameters.not_after.min(time_of(end));
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.use_authority_key_identifier_extension = true;
    let key = KeyPair::from_pem(&new.key).map_err(failed)?;
    let old_key = KeyPair::from_pem(&old.key).map_err(failed)?;
    let issuer = Issuer::from_ca_cert_pem(&old.certificate, old_key).map_err(failed)?;
    Ok(parameters.signed_by(&key, &issuer).map_err(failed)?.pem())
}

/// Creates the certificates of a leaf Secret. Returns its fields.
pub fn issue_leaf(
    desired: &Desired,
    leaf: &Leaf,
    authority: &CertificateAuthority,
    now: Timestamp,
) -> Result<BTreeMap<String, String>, IssueError> {
    let mut fields: BTreeMap<String, String> =
        leaf.trust(authority).into_iter().map(|(name, pem)| (name.to_owned(), pem)).collect();
    for (certificate, key, signer) in leaf.pairs(authority) {
        let name = common_name(desired, &leaf.kind);
        let mut parameters = leaf_parameters(&name, now, desired.lifetimes.leaf, &signer.pair)?;
        // A member connects to itself and to its peers with its server certificates, so these are valid for clients,
        // too.
        if let LeafKind::Member(member) = &leaf.kind {
            parameters.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            parameters.subject_alt_names = subject_names(desired, member, certificate == "peer.crt")
                .map_err(|source| IssueError::Certificate { name: name.clone(), source })?;
        }
        let mut issued = sign_certificate(&parameters, &name, &signer.pair)?;
        if let Some((_, cross)) = &signer.old {
            issued.certificate += cross;
        }
        fields.insert(certificate.to_owned(), issued.certificate);
        fields.insert(key.to_owned(), issued.key);
    }
    Ok(fields)
}

/// Creates the certificate of an EtcdUser or a mirror. Returns its fields in the Secret. `unit` names the holder, and becomes the
/// organizational unit unless it equals the common name.
pub fn issue_client(
    ca: &ClientCa,
    common_name: Option<&str>,
    unit: &str,
    lifetime: SignedDuration,
    now: Timestamp,
) -> Result<BTreeMap<String, String>, IssueError> {
    let mut parameters = leaf_parameters(common_name.unwrap_or_default(), now, lifetime, &ca.pair)?;
    if common_name.is_none() {
        parameters.distinguished_name.remove(DnType::CommonName);
    }
    if common_name != Some(unit) {
        parameters.distinguished_name.push(DnType::OrganizationalUnitName, unit);
    }
    let issued = sign_certificate(&parameters, unit, &ca.pair)?;
    let values = [ca.trust.clone(), issued.certificate + &ca.chain, issued.key];
    Ok(CERTIFICATE.map(str::to_owned).into_iter().zip(values).collect())
}

/// Creates a revocation list in DER. etcd does not check who has signed the list, so a throwaway key signs it if the CA is missing, or
/// may not sign such lists.
pub fn revocation_list(
    ledger: &Ledger,
    ca: Option<&KeyPairPem>,
    now: Timestamp,
) -> Result<Vec<u8>, IssueError> {
    let revoked = ledger.revoked().map(|(serial, since)| RevokedCertParams {
        serial_number: serial.into(),
        revocation_time: time_of(since),
        reason_code: None,
        invalidity_date: None,
    });
    let list = CertificateRevocationListParams {
        this_update: time_of(now - CLOCK_SKEW),
        next_update: time_of(now + REVOCATION_LIST_LIFETIME),
        crl_number: u64::try_from(now.as_millisecond()).unwrap_or_default().into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let by_ca = ca.and_then(|ca| {
        list.signed_by(&Issuer::from_ca_cert_pem(&ca.certificate, KeyPair::from_pem(&ca.key).ok()?).ok()?)
            .ok()
    });
    let name = "revocation list";
    let signed = by_ca.map_or_else(
        || {
            list.signed_by(&Issuer::new(
                certificate_parameters(name, now, now),
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
            ))
        },
        Ok,
    );
    Ok(signed.map_err(|source| IssueError::Certificate { name: name.to_owned(), source })?.der().to_vec())
}

/// Creates a client certificate of the old CA that is valid for a minute. It only serves to find out which members still accept
/// the old CA; no request is sent with it.
pub fn issue_old_client(
    authority: &CertificateAuthority,
    now: Timestamp,
) -> Result<Option<ClientIdentity>, IssueError> {
    let Some((old, _)) = &authority.client.old else { return Ok(None) };
    let name = "quorate-probe";
    let parameters = leaf_parameters(name, now, SignedDuration::from_mins(1), old)?;
    let issued = sign_certificate(&parameters, name, old)?;
    Ok(Some(ClientIdentity {
        authority: authority.client.pair.certificate.clone().into_bytes(),
        certificate: issued.certificate.into_bytes(),
        key: issued.key.into_bytes(),
    }))
}

/// The parameters of a leaf certificate, which expires no later than its CA.
fn leaf_parameters(
    name: &str,
    now: Timestamp,
    lifetime: SignedDuration,
    signer: &KeyPairPem,
) -> Result<CertificateParams, IssueError> {
    let end = end_of(&signer.certificate).map_err(IssueError::Signer)?;
    let mut parameters = certificate_parameters(name, now, end.min(now + lifetime));
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    parameters.use_authority_key_identifier_extension = true;
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    Ok(parameters)
}

fn sign_certificate(
    parameters: &CertificateParams,
    name: &str,
    signer: &KeyPairPem,
) -> Result<KeyPairPem, IssueError> {
    let failed = |source| IssueError::Certificate { name: name.to_owned(), source };
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let signer_key = KeyPair::from_pem(&signer.key).map_err(failed)?;
    let issuer = Issuer::from_ca_cert_pem(&signer.certificate, signer_key).map_err(failed)?;
    let certificate = parameters.signed_by(&key, &issuer).map_err(failed)?;
    Ok(KeyPairPem { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// With auth, etcd takes the common name for the user. Only the operator is `root`, so that auth never locks it out.
fn common_name(desired: &Desired, kind: &LeafKind) -> String {
    match kind {
        LeafKind::Member(member) => member.clone(),
        LeafKind::Operator => "root".to_owned(),
        LeafKind::Client => names::client_certificate(&desired.name),
    }
}

/// A peer certificate only has the member's own name, because etcd looks up each name and compares the result with the
/// address of the connecting peer. A server certificate has all names that clients can use.
fn subject_names(desired: &Desired, member: &str, peer: bool) -> Result<Vec<SanType>, rcgen::Error> {
    let own_name = desired.address(member);
    let mut dns = vec![own_name.clone(), format!("{own_name}.cluster.local")];
    let mut subjects = Vec::new();
    if !peer {
        let cluster = &desired.name;
        let namespace = &desired.namespace;
        let peers = names::peers(cluster);
        dns.extend([format!("{member}.{peers}.{namespace}"), format!("{member}.{peers}"), member.to_owned()]);
        for service in [cluster, &peers] {
            dns.extend([
                service.clone(),
                format!("{service}.{namespace}"),
                format!("{service}.{namespace}.svc"),
                format!("{service}.{namespace}.svc.cluster.local"),
            ]);
        }
        dns.push("localhost".to_owned());
        subjects.push(SanType::IpAddress(std::net::Ipv4Addr::LOCALHOST.into()));
        subjects.push(SanType::IpAddress(std::net::Ipv6Addr::LOCALHOST.into()));
        dns.extend(desired.extra_certificate_names());
    }
    for name in dns {
        subjects.push(match name.parse() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(name.try_into()?),
        });
    }
    Ok(subjects)
}

fn certificate_parameters(name: &str, now: Timestamp, end: Timestamp) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.not_before = time_of(now - CLOCK_SKEW);
    parameters.not_after = time_of(end);
    parameters
}

/// Converts a timestamp into the type of the `time` crate, which rcgen uses.
fn time_of(at: Timestamp) -> time::OffsetDateTime {
    time::OffsetDateTime::UNIX_EPOCH
        + std::time::Duration::from_secs(u64::try_from(at.as_second()).unwrap_or_default())
}
