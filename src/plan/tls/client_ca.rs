//! The CA that signs the certificates of EtcdUsers and mirrors: the operator's, or that of `spec.tls.caSecretRef`.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Secret;

use super::credentials::{
    CertificateAuthority, ClientCa, KeyPairPem, check_signature, have_same_key, needs_no_renewal,
    signed_until, signing_ca,
};
use super::pem::{each_certificate, text_field, with_certificate};

/// The fields of a Secret with a client certificate.
pub const CERTIFICATE: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

pub type Fields = BTreeMap<String, String>;

impl ClientCa {
    pub fn of(authority: &CertificateAuthority) -> Self {
        let signer = &authority.client;
        Self {
            pair: signer.pair.clone(),
            chain: signer.old.as_ref().map_or_default(|(_, cross)| cross.clone()),
            trust: signer.trust(authority.stage),
            ends: authority.ends,
        }
    }

    /// The CA in a user's Secret, or why it cannot be used. Members must trust it through the `ca.crt` of the Secret `server`.
    pub fn own(
        ca: Option<&Secret>,
        server: Option<&Secret>,
        trust: String,
        now: Timestamp,
    ) -> Result<Self, String> {
        let ca = ca.ok_or("it does not exist")?;
        let (pair, ends) = signing_ca(ca)?;
        if ends <= now {
            return Err(format!("tls.crt has expired at {ends}"));
        }
        let trusted = server.and_then(|server| text_field(server, "ca.crt").ok()).unwrap_or_default();
        let mut chain = String::new();
        for one in each_certificate(&text_field(ca, "tls.crt")?) {
            let is_trusted = each_certificate(&trusted).any(|root| have_same_key(&one, &root));
            chain += if is_trusted { "" } else { &one };
            if is_trusted || each_certificate(&trusted).any(|root| check_signature(&one, &root).is_ok()) {
                return Ok(Self { pair, chain, trust, ends });
            }
        }
        Err("the members do not trust it. Add it, or the CA that has signed it, to ca.crt of spec.tls.secrets.server, and restart the members"
            .to_owned())
    }

    /// When the certificate in these fields expires, if this CA has signed it and the fields have its key.
    fn signed_until(&self, fields: &Fields) -> Option<Timestamp> {
        let certificate = fields.get("tls.crt")?.clone();
        let key = fields.get("tls.key")?.clone();
        signed_until(&KeyPairPem { certificate, key }, "tls.crt", &self.pair).ok()
    }

    /// Whether members treat a new certificate of this CA like the one in these fields. The chain counts, because they may trust only its root.
    pub(crate) fn has_issued(&self, fields: &Fields) -> bool {
        let chain = fields.get("tls.crt").map(|all| each_certificate(all).skip(1).collect::<String>());
        chain.as_ref() == Some(&self.chain) && self.signed_until(fields).is_some()
    }

    /// Whether the certificate in these fields need not be issued again. Only the end of its chain counts, so that a chain which becomes
    /// empty causes no new certificate.
    pub fn is_current(&self, fields: &Fields, renew_before: SignedDuration, now: Timestamp) -> bool {
        fields.get("ca.crt") == Some(&self.trust)
            && fields.get("tls.crt").is_some_and(|certificate| certificate.ends_with(&self.chain))
            && self
                .signed_until(fields)
                .is_some_and(|ends| needs_no_renewal(ends, self.ends, now + renew_before))
    }
}

/// Collects the fields of a client certificate. `field` returns the value for a name.
pub fn certificate_fields(field: impl Fn(&str) -> Option<String>) -> Fields {
    CERTIFICATE.into_iter().filter_map(|name| Some((name.to_owned(), field(name)?))).collect()
}

/// The organizational unit of a certificate, which names its holder where the common name does not.
pub fn organizational_unit(certificate: &str) -> Option<String> {
    let read = with_certificate(certificate, |certificate| {
        let unit = certificate.subject().iter_organizational_unit().next();
        Ok(unit.and_then(|unit| unit.as_str().ok()).map(str::to_owned))
    });
    read.ok()?
}
