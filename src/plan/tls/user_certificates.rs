//! Checks of the user's own certificates (`tls.mode: Secrets`). A certificate is valid here if the programs that
//! receive it will accept it.
//!
//! Most of these programs are etcd. It is written in Go, and supports more types of keys than the operator's TLS
//! library (rustls with ring). So a certificate that only etcd uses is never refused because ring does not support it.
//! The operator needs two certificates: it connects to members, so it must accept their server certificate, and it
//! signs with the key of its own client certificate.
//!
//! | certificate of the Secret | is checked by | against the `ca.crt` of the Secret |
//! |---|---|---|
//! | `server` | the operator and all other clients | `operator` |
//! | `peer` | members | `peer` |
//! | `operator`, `client` | members | `server` |

use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Secret;
use pem::Pem;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, RootCertStore};
use x509_parser::prelude::{FromDer, GeneralName, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::PublicKey;

use super::credentials::{SecretProblem, common_name};
use super::pem::{
    Reader, blocks_read_by_etcd, describe_skipped_block, is_encrypted, is_plain_certificate, text_field,
};
use crate::desired::Desired;
use crate::names;

/// Purpose of a Secret of `tls.secrets`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// Server certificate of the members.
    Server,
    /// Certificate for connections between members.
    Peer,
    /// Client certificate of the operator.
    Operator,
    /// Client certificate of the applications.
    Client,
}

/// One of the user's own Secrets, with the requirements for it.
#[derive(Clone, Debug)]
pub struct UserCertificates<'a> {
    pub use_: Use,
    /// Name of the Secret.
    pub secret: &'a str,
    /// DNS names that the certificate must have.
    pub names: Vec<String>,
    /// The beginning that a wildcard name must have, if the certificate does not have the names of all members. etcd
    /// then does a reverse lookup of the connecting address (`client/pkg/transport/listener_tls.go`), and the resulting
    /// name ends with the domain of the Kubernetes cluster.
    pub reverse: Option<String>,
    /// The common name that the certificate must have.
    pub common_name: Option<&'static str>,
    /// The common name without which etcd has no user for the certificate.
    pub user: Option<String>,
    /// DNS names that only other clients need, with the purpose of each.
    pub hints: Vec<(String, &'static str)>,
}

/// The Secrets that a cluster with these members needs, in the order of `tls.secrets`.
pub fn required<'a>(desired: &'a Desired, members: &[String]) -> Vec<UserCertificates<'a>> {
    let Some(secrets) = desired.secrets() else { return Vec::new() };
    let addresses: Vec<String> = members.iter().map(|member| desired.address(member)).collect();
    let of = |use_, secret| UserCertificates {
        use_,
        secret,
        names: Vec::new(),
        reverse: None,
        common_name: None,
        user: None,
        hints: Vec::new(),
    };
    let reverse = format!("*.{}.{}.svc.", names::peers(&desired.name), desired.namespace);
    let service = format!("{}.{}.svc", desired.name, desired.namespace);
    let hints = vec![
        (service, "by which applications dial the Service"),
        ("localhost".to_owned(), "which `kubectl quorate ctl` dials"),
    ];
    let common_name = desired.wants_auth.then_some("root");
    let mut all = vec![
        UserCertificates { names: addresses.clone(), hints, ..of(Use::Server, secrets.server.as_str()) },
        UserCertificates { names: addresses, reverse: Some(reverse), ..of(Use::Peer, secrets.peer.as_str()) },
        UserCertificates { common_name, ..of(Use::Operator, secrets.operator.as_str()) },
    ];
    let user = desired.wants_auth.then(|| names::client_certificate(&desired.name));
    all.extend(
        secrets.client.as_ref().map(|client| UserCertificates { user, ..of(Use::Client, client.as_str()) }),
    );
    all
}

/// Warns if the server certificate lets clients bypass auth. etcd's HTTP gateway passes requests on with that certificate, so a request
/// without a login runs as the user of its common name.
pub fn describe_gateway_bypass(desired: &Desired, server: Option<&Secret>) -> Option<String> {
    if !desired.wants_auth {
        return None;
    }
    let secret = &desired.secrets()?.server;
    let name = common_name(&text_field(server?, "tls.crt").ok()?)?;
    (name == "root" || name == names::client_certificate(&desired.name) || name.contains('/')).then(|| {
        format!(
            "The server certificate in {secret} has the common name {name}, so a client of the HTTP gateway can act as that user without a login. Issue it with another common name, or with none."
        )
    })
}

/// Names a file with which the members serve, but which fails later or in another program. For example, if no certificate in use
/// needs a skipped CA, [`problems`] finds nothing until the next step of a change of the CA.
pub fn file_warning(supplied: &[UserCertificates], secrets: &[Option<Secret>]) -> Option<String> {
    supplied.iter().zip(secrets).find_map(|(one, secret)| {
        let name = one.secret;
        let secret = secret.as_ref()?;
        if let Some(what) = describe_skipped_block(secret, &["ca.crt"]) {
            return Some(format!("A CA in the Secret {name} is ignored, because {what}."));
        }
        if one.use_.is_read_by_members() {
            return None;
        }
        // A restore runs etcdctl with the operator's Secret.
        let what = check_only_certificates(secret)
            .err()
            .or_else(|| describe_skipped_block(secret, &["tls.crt", "tls.key"]))?;
        Some(format!("etcdctl may fail with the Secret {name}, because {what}."))
    })
}

/// Whether a Secret has all fields that are mounted.
pub fn is_complete(secret: &Secret) -> bool {
    ["tls.crt", "tls.key", "ca.crt"].iter().all(|name| text_field(secret, name).is_ok())
}

/// Finds the problems that prevent members from serving, now or soon.
pub fn problems(
    supplied: &[UserCertificates],
    secrets: &[Option<Secret>],
    renew_before: SignedDuration,
    now: Timestamp,
) -> Vec<SecretProblem> {
    let mut problems = Vec::new();
    for (one, secret) in supplied.iter().zip(secrets) {
        let (what, ends) = match secret.as_ref().map(|secret| check_secret(one, secret)) {
            None => ("does not exist".to_owned(), None),
            Some(Err(what)) => {
                let named = |secret| describe_skipped_block(secret, &["tls.crt", "tls.key", "ca.crt"]);
                (secret.as_ref().and_then(named).unwrap_or(what), None)
            }
            Some(Ok(end)) if end <= now => (format!("tls.crt ended at {end}"), Some(end)),
            Some(Ok(end)) => match why_refused(one, one.use_.verifier(), supplied, secrets, now) {
                Some(why) if one.is_presented() => (why, None),
                Some(_) | None if end <= now + renew_before => (format!("tls.crt ends at {end}"), Some(end)),
                Some(_) | None => continue,
            },
        };
        problems.push(SecretProblem { secret: one.secret.to_owned(), what, ends });
    }
    problems
}

/// Whether members and operator can work with their Secrets now, in spite of these problems.
pub fn are_usable(desired: &Desired, problems: &[SecretProblem], now: Timestamp) -> bool {
    let is_harmless = |problem: &SecretProblem| {
        !problem.is_needed_by_members(desired) || problem.ends.is_some_and(|end| end > now)
    };
    desired.secrets().is_some() && problems.iter().all(is_harmless)
}

/// Finds properties that the certificates lack and that only other clients need, not the members.
pub fn hints(supplied: &[UserCertificates], secrets: &[Option<Secret>], now: Timestamp) -> Vec<String> {
    let mut hints = Vec::new();
    for (one, secret) in supplied.iter().zip(secrets) {
        let leaf =
            secret.as_ref().and_then(|secret| one.use_.chain(secret, "tls.crt").ok()?.into_iter().next());
        let Some((_, certificate)) = leaf.as_ref().and_then(|leaf| X509Certificate::from_der(leaf).ok())
        else {
            continue; // `problems` reports it.
        };
        let names = names_of(&certificate);
        let lacking = one.hints.iter().filter(|(name, _)| !names.iter().any(|own| name_matches(own, name)));
        hints.extend(lacking.map(|(name, use_)| {
            format!("The certificate in {} lacks the DNS name {name}, {use_}.", one.secret)
        }));
        if one.use_ == Use::Server && missing_usage(Use::Client, &certificate).is_some() {
            hints.push(format!(
                "The certificate in {} lacks the usage clientAuth, which etcd's HTTP gateway needs.",
                one.secret
            ));
        }
        let own = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        if let Some(user) = one.user.as_deref().filter(|user| own != Some(user) && own != Some("root")) {
            hints.push(format!(
                "The certificate in {} lacks the common name {user}, so etcd refuses its requests unless you have added a user for it.",
                one.secret
            ));
        }
        let refused_by = |verifier| why_refused(one, verifier, supplied, secrets, now);
        if !one.is_presented()
            && let Some(why) = refused_by(one.use_.verifier())
        {
            hints.push(format!("Members will refuse the certificate in {}: {why}.", one.secret));
        }
        // Applications may take their CA from the ConfigMap instead.
        if one.use_ == Use::Server
            && refused_by(Use::Operator).is_none()
            && refused_by(Use::Client).is_some()
            && let Some(client) = supplied.iter().find(|other| other.use_ == Use::Client)
        {
            hints.push(format!(
                "The ca.crt in {} lacks the CA of the certificate in {}, so mirrors and other clients that use that file cannot connect.",
                client.secret, one.secret
            ));
        }
    }
    hints
}

impl UserCertificates<'_> {
    /// Whether the certificate is presented on connections of the members or the operator. A single member mounts its peer
    /// certificate, but has no peer to present it to.
    pub(super) fn is_presented(&self) -> bool {
        match self.use_ {
            Use::Server | Use::Operator => true,
            Use::Peer => self.names.len() > 1,
            Use::Client => false,
        }
    }
}

impl Use {
    /// The Secret with the CAs against which the certificate is checked.
    fn verifier(self) -> Self {
        match self {
            Self::Server => Self::Operator,
            Self::Peer => Self::Peer,
            Self::Operator | Self::Client => Self::Server,
        }
    }

    fn is_read_by_members(self) -> bool {
        matches!(self, Self::Server | Self::Peer)
    }

    /// The program whose reading of the files counts. A block that only Go skips in a client's Secret must not hold back the members'
    /// restarts.
    fn reader(self) -> Reader {
        if self.is_read_by_members() { Reader::Etcd } else { Reader::Operator }
    }

    /// The certificates in a field. Other PEM blocks are ignored.
    pub(super) fn chain(self, secret: &Secret, name: &str) -> Result<Vec<CertificateDer<'static>>, String> {
        self.reader().certificates(&text_field(secret, name)?).ok_or_else(|| format!("{name} is not PEM"))
    }
}

/// Checks a Secret on its own. Returns when its certificate expires.
fn check_secret(supplied: &UserCertificates, secret: &Secret) -> Result<Timestamp, String> {
    let use_ = supplied.use_;
    let leafs = use_.chain(secret, "tls.crt")?;
    let key = text_field(secret, "tls.key")?;
    let leaf = leafs.first().ok_or("tls.crt is not a certificate in PEM")?;
    let (_, certificate) =
        X509Certificate::from_der(leaf).map_err(|_| "tls.crt is not a certificate".to_owned())?;
    check_key(use_, &key, &certificate)?;
    check_authorities(&use_.chain(secret, "ca.crt")?, leaf)?;
    if use_.is_read_by_members() {
        check_only_certificates(secret)?;
    }
    check_names(supplied, &certificate).map_err(|why| format!("tls.crt {why}"))?;
    Timestamp::from_second(certificate.validity().not_after.timestamp()).map_err(|error| error.to_string())
}

/// etcd and etcdctl parse every block of `ca.crt` as a certificate, and do not start if one is not (`tlsutil.NewCertPool`).
fn check_only_certificates(secret: &Secret) -> Result<(), String> {
    // The type TRUSTED CERTIFICATE passes unless openssl has appended trust settings to the certificate.
    let is_accepted =
        |block: &Pem| block.tag().ends_with("CERTIFICATE") && is_plain_certificate(block.contents());
    let file = text_field(secret, "ca.crt")?;
    let blocks: Vec<Option<Pem>> = blocks_read_by_etcd(&file).map(|block| pem::parse(block).ok()).collect();
    if blocks.iter().flatten().any(|block| has_negative_serial(block.contents())) {
        return Err(
            "ca.crt has a certificate with a negative serial number, which etcd refuses. Issue that CA again"
                .to_owned(),
        );
    }
    if !blocks.iter().all(|block| block.as_ref().is_some_and(is_accepted)) {
        return Err("ca.crt has a block that is not a plain certificate, such as a key or a TRUSTED CERTIFICATE. Keep only blocks of the type CERTIFICATE".to_owned());
    }
    Ok(())
}

/// Go refuses a certificate with a negative serial number since 1.23 (`parseCertificate` in crypto/x509).
fn has_negative_serial(der: &[u8]) -> bool {
    X509Certificate::from_der(der)
        .is_ok_and(|(_, certificate)| certificate.raw_serial().first().is_some_and(|byte| byte & 0x80 != 0))
}

/// Checks that the key belongs to the certificate. The key may be PKCS#8, PKCS#1 or SEC1, as cert-manager, cfssl and openssl
/// write them: etcd supports all of them.
fn check_key(use_: Use, file: &str, certificate: &X509Certificate) -> Result<(), String> {
    let key = use_.reader().private_key(file).ok_or_else(|| {
        let encrypted = "tls.key is encrypted, and etcd supports no passphrase. Store it without one";
        if is_encrypted(file) { encrypted } else { "tls.key is not a private key" }
    })?;
    let ring = RingSupport::of(certificate);
    if !ring.signs && use_ == Use::Operator {
        return Err(format!("tls.key cannot be used by the operator: {}", ring.describe_supported_keys()));
    }
    if !ring.verifies && use_ == Use::Server {
        return Err(format!("tls.crt cannot be checked by the operator: {}", ring.describe_supported_keys()));
    }
    match any_supported_type(&key) {
        Ok(signer) => {
            let public = signer.public_key();
            let public = public.as_ref().and_then(|key| SubjectPublicKeyInfo::from_der(key).ok());
            let own = &certificate.public_key().subject_public_key;
            let belongs = public.is_none_or(|(_, key)| key.subject_public_key.data == own.data);
            if belongs { Ok(()) } else { Err("tls.crt does not belong to its key".to_owned()) }
        }
        Err(_) if ring.signs => Err("tls.crt does not belong to its key".to_owned()),
        // ring does not support this type of key, so only etcd can check it.
        Err(_) => Ok(()),
    }
}

/// Whether ring supports the key of a certificate.
struct RingSupport {
    signs: bool,
    verifies: bool,
    /// Size of the key in bits.
    size: usize,
}

impl RingSupport {
    fn of(certificate: &X509Certificate) -> Self {
        match certificate.public_key().parsed() {
            Ok(PublicKey::EC(point)) => {
                let known = matches!(point.key_size(), 256 | 384);
                Self { signs: known, verifies: known, size: point.key_size() }
            }
            Ok(PublicKey::RSA(key)) => {
                let size = key.key_size();
                Self { signs: (2048..=4096).contains(&size), verifies: (2048..=8192).contains(&size), size }
            }
            // Ed25519, the only other type that Go supports.
            Ok(_) | Err(_) => Self { signs: true, verifies: true, size: 256 },
        }
    }

    fn describe_supported_keys(&self) -> String {
        // x509-parser reports 528 bits for P-521, because the coordinates fill 66 bytes.
        let size =
            if self.size == 528 { "of the curve P-521".to_owned() } else { format!("of {} bits", self.size) };
        format!("its key is {size}. Use one of P-256, P-384 or Ed25519, or RSA of 2048 to 4096 bits")
    }
}

/// Checks the trusted CAs. Go also accepts a certificate that is itself among them.
fn check_authorities(authorities: &[CertificateDer], leaf: &CertificateDer) -> Result<(), String> {
    let first = authorities.first().ok_or("ca.crt has no certificate in a block of the type CERTIFICATE")?;
    let (_, certificate) = X509Certificate::from_der(first)
        .map_err(|_| "the first certificate in ca.crt is damaged".to_owned())?;
    if certificate.is_ca() || authorities.contains(leaf) {
        Ok(())
    } else {
        Err("ca.crt is not a certificate authority".to_owned())
    }
}

/// The usage that a certificate lacks. Without the extension it is valid for all usages.
fn missing_usage(use_: Use, certificate: &X509Certificate) -> Option<&'static str> {
    let usages = certificate.extended_key_usage().ok()??.value;
    match use_ {
        // Only etcd accepts the usage "any"; the operator does not.
        Use::Server if !usages.server_auth => Some("serverAuth"),
        Use::Peer if !usages.server_auth && !usages.any => Some("serverAuth"),
        Use::Peer | Use::Operator | Use::Client if !usages.client_auth && !usages.any => Some("clientAuth"),
        Use::Server | Use::Peer | Use::Operator | Use::Client => None,
    }
}

fn check_names(supplied: &UserCertificates, certificate: &X509Certificate) -> Result<(), String> {
    let names = names_of(certificate);
    if let Some(missing) = supplied.names.iter().find(|name| !names.iter().any(|own| name_matches(own, name)))
    {
        return Err(format!("lacks the DNS name {missing}"));
    }
    if let Some(reverse) = &supplied.reverse
        && !supplied.names.iter().all(|name| names.contains(name))
        && !names.iter().any(|own| own.starts_with(reverse.as_str()))
    {
        return Err(format!(
            "lacks the DNS name {reverse}cluster.local (with your cluster's domain), by which members recognise each other, or a name for each member"
        ));
    }
    let common_name = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    match supplied.common_name {
        Some(wanted) if common_name != Some(wanted) => {
            Err(format!("has the common name {}, and auth needs {wanted}", common_name.unwrap_or("(none)")))
        }
        Some(_) | None => Ok(()),
    }
}

/// The DNS names of a certificate. The address 127.0.0.1 counts as `localhost`, because clients can use either.
fn names_of(certificate: &X509Certificate) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|extension| &extension.value.general_names);
    let dns = |name: &GeneralName| {
        if let GeneralName::DNSName(name) = name {
            return Some((*name).to_owned());
        }
        (*name == GeneralName::IPAddress(&[127, 0, 0, 1])).then(|| "localhost".to_owned())
    };
    names.filter_map(dns).collect()
}

/// Whether a name in a certificate matches `name`: either exactly, or as a wildcard for the first label.
fn name_matches(own: &str, name: &str) -> bool {
    let rest = name.split_once('.').map(|(_, rest)| rest);
    own == name || own.strip_prefix("*.").is_some_and(|own| Some(own) == rest)
}

/// Why the programs that receive a certificate will refuse it. An expired certificate and an invalid Secret are
/// reported elsewhere.
fn why_refused(
    one: &UserCertificates,
    verifier: Use,
    supplied: &[UserCertificates],
    secrets: &[Option<Secret>],
    now: Timestamp,
) -> Option<String> {
    let read = |use_: Use, name: &str| {
        let (found, secret) = supplied.iter().zip(secrets).find(|(supplied, _)| supplied.use_ == use_)?;
        Some((found.secret, secret.as_ref()?, use_.chain(secret.as_ref()?, name).ok()?))
    };
    let (.., chain) = read(one.use_, "tls.crt")?;
    let (ca_secret_name, trusted, authorities) = read(verifier, "ca.crt")?;
    let (leaf, intermediates) = chain.split_first()?;
    check_authorities(&authorities, leaf).ok()?;
    let (_, certificate) = X509Certificate::from_der(leaf).ok()?;
    if one.use_ == Use::Server && certificate.is_ca() {
        return Some("tls.crt is a CA certificate (CA:TRUE), which the operator does not accept for a server. Use a certificate that it has signed, or one with CA:FALSE".to_owned());
    }
    if let Some(usage) = missing_usage(one.use_, &certificate) {
        return Some(format!("tls.crt lacks the usage {usage} (extendedKeyUsage)"));
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    let seconds = u64::try_from(now.as_second()).unwrap_or_default();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    #[expect(
        deprecated,
        reason = "ring lacks a post-quantum key exchange, and only signatures are checked here"
    )]
    let provider = rustls::crypto::ring::default_provider();
    let verified = if one.use_ == Use::Server {
        let algorithms = provider.signature_verification_algorithms.all;
        ParsedCertificate::try_from(leaf).and_then(|leaf| {
            verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, now, algorithms)
        })
    } else {
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::new(provider));
        builder.build().ok()?.verify_client_cert(leaf, intermediates, now).map(drop)
    };
    let error = verified.err()?;
    // A CA that was recreated with the same name has another key.
    let is_unknown = matches!(
        error,
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)
    );
    // ring checks these certificates in place of etcd. So only errors count that both find, and a certificate that is
    // itself among the CAs is accepted, as etcd does.
    match one.use_ {
        Use::Peer | Use::Operator | Use::Client if !is_unknown || authorities.contains(leaf) => None,
        Use::Server if !is_unknown => Some(format!("the operator refuses tls.crt ({error})")),
        Use::Server | Use::Peer | Use::Operator | Use::Client => {
            let skipped = describe_skipped_block(trusted, &["ca.crt"])
                .map(|what| format!(", where one is ignored because {what}"));
            let cause = skipped.unwrap_or_else(|| ", so one of these two files is wrong".to_owned());
            Some(format!("tls.crt is not signed by a CA in the ca.crt of {ca_secret_name}{cause}"))
        }
    }
}
