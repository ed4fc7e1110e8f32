//! The CA that signs the certificates of EtcdUsers and mirrors: the operator's, or that of `spec.tls.caSecretRef`.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Secret;

use super::credentials::{
    CertificateAuthority, ClientCa, KeyPairPem, check_signature, each_certificate, field, have_same_key,
    needs_no_renewal, signed_until, signing_ca, with_certificate,
};

/// The fields of a Secret with a client certificate.
pub const CERTIFICATE: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

impl ClientCa {
    pub fn of(authority: &CertificateAuthority) -> Self {
        let signer = &authority.client;
        Self {
            pair: signer.pair.clone(),
            chain: signer.old.as_ref().map(|(_, cross)| cross.clone()).unwrap_or_default(),
            trust: signer.trust(authority.stage),
            ends: authority.ends,
        }
    }

    /// The CA in a user's Secret, or why it cannot be used. Members must trust it by the Secret `server`.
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
        let trusted = server.and_then(|server| field(server, "ca.crt").ok()).unwrap_or_default();
        let mut chain = String::new();
        for one in each_certificate(&field(ca, "tls.crt")?) {
            let is_trusted = each_certificate(&trusted).any(|root| have_same_key(&one, &root));
            chain += if is_trusted { "" } else { &one };
            if is_trusted || each_certificate(&trusted).any(|root| check_signature(&one, &root).is_ok()) {
                return Ok(Self { pair, chain, trust, ends });
            }
        }
        Err("the members do not trust it. Add it, or the CA that has signed it, to ca.crt of spec.tls.secrets.server, and restart the members"
            .to_owned())
    }

    /// The fields of a certificate, which `field` returns by name, unless it must be issued again.
    pub fn valid(
        &self,
        field: impl Fn(&str) -> Option<String>,
        renew_before: SignedDuration,
        now: Timestamp,
    ) -> Option<BTreeMap<String, String>> {
        let ends = signed_until(
            &KeyPairPem { certificate: field("tls.crt")?, key: field("tls.key")? },
            "tls.crt",
            &self.pair,
        )
        .ok()?;
        let fields: BTreeMap<_, _> =
            CERTIFICATE.into_iter().filter_map(|name| Some((name.to_owned(), field(name)?))).collect();
        (fields.get("ca.crt") == Some(&self.trust) && needs_no_renewal(ends, self.ends, now + renew_before))
            .then_some(fields)
    }
}

/// The organizational unit of a certificate, which names its holder where the common name does not.
pub fn unit(certificate: &str) -> Option<String> {
    let read = with_certificate(certificate, |certificate| {
        let unit = certificate.subject().iter_organizational_unit().next();
        Ok(unit.and_then(|unit| unit.as_str().ok()).map(str::to_owned))
    });
    read.ok()?
}
