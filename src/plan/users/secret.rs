//! The Secret of an EtcdUser.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use quorate_api::EtcdUser;
use quorate_etcd::flags::{CLIENT_PORT, GATEWAY_PORT, url};
use serde_json::{Value, json};

use crate::desired::Desired;
use crate::manifests::common::{digest, labels, owner};
use crate::names;
use crate::tls::client_ca::{self, CERTIFICATE, Fields, organizational_unit};
use crate::tls::credentials::{self, ClientCa};
use crate::tls::pem::text_field;

const PASSWORD: &str = "password";
const GATEWAY: &str = "gatewayPort";
/// bcrypt takes no more than 72 bytes.
const PASSWORD_BYTES: std::ops::RangeInclusive<usize> = 16..=72;

/// Whether the Secret was made for this EtcdUser, or for an earlier one of its name.
pub fn is_of(user: &EtcdUser, secret: &Secret) -> bool {
    secret.labels().get(names::USER) == Some(&user.name_any())
        && secret
            .owner_references()
            .iter()
            .filter(|owner| owner.controller == Some(true))
            .all(|owner| owner.kind == "EtcdUser" && owner.name == user.name_any())
}

/// The password in the Secret, if its length is valid.
pub fn password(secret: &Secret) -> Option<String> {
    text_field(secret, PASSWORD).ok().filter(|password| PASSWORD_BYTES.contains(&password.len()))
}

/// The fields of the certificate in a Secret.
pub fn certificate_fields(secret: &Secret) -> Fields {
    client_ca::certificate_fields(|name| text_field(secret, name).ok())
}

/// Whether the certificate in these fields need not be issued again.
pub fn is_current(
    user: &EtcdUser,
    fields: &Fields,
    desired: &Desired,
    ca: &ClientCa,
    now: Timestamp,
) -> bool {
    ca.is_current(fields, desired.lifetimes.renew_before, now)
        && fields.get("tls.crt").is_some_and(|certificate| is_own(user, certificate))
}

fn is_own(user: &EtcdUser, certificate: &str) -> bool {
    credentials::common_name(certificate) == common_name(user)
        && (!user.spec.password || organizational_unit(certificate) == Some(user.etcd_name()))
}

/// Whether the Secret has a password exactly if the user asks for one.
pub fn matches_password_setting(user: &EtcdUser, secret: &Secret) -> bool {
    password(secret).is_some() == user.spec.password
}

/// The Secret's certificate with the current `ca.crt`, if another CA than `ca` has issued it and it may still work. It is kept, because
/// a certificate of `ca` would lock the application out if the members refuse that CA. The user may have brought the certificate, so it
/// need not have the organizational unit.
pub fn of_former_ca(ca: &ClientCa, user: &EtcdUser, secret: &Secret, now: Timestamp) -> Option<Fields> {
    let mut fields = certificate_fields(secret);
    let certificate = fields.get("tls.crt")?;
    let may_work = matches_password_setting(user, secret)
        && credentials::common_name(certificate) == common_name(user)
        && credentials::end_of(certificate).is_ok_and(|end| end > now);
    fields.insert("ca.crt".to_owned(), ca.trust.clone());
    (may_work && !ca.has_issued(&fields)).then_some(fields)
}

/// Whether the user asks for a revocation that is not yet noted on its Secret.
pub fn asks_for_revocation(user: &EtcdUser, secret: &Secret) -> bool {
    revocation_request(user).is_some_and(|request| secret.annotations().get(names::REVOKE) != Some(&request))
}

fn revocation_request(user: &EtcdUser) -> Option<String> {
    user.annotations().get(names::REVOKE).map(|request| digest(request))
}

/// The certificate in a Secret.
pub fn stored_certificate(secret: &Secret) -> Option<String> {
    text_field(secret, "tls.crt").ok()
}

/// The common name of the user's certificate. A user with a password gets none: with auth, etcd's HTTP gateway refuses a certificate
/// that has one.
pub fn common_name(user: &EtcdUser) -> Option<String> {
    (!user.spec.password).then(|| user.etcd_name())
}

/// All fields of the Secret.
pub fn all_fields(user: &EtcdUser, desired: &Desired, certificate: Fields, password: Option<&str>) -> Fields {
    let host = format!("{}.{}.svc", desired.name, desired.namespace);
    let connection = [
        ("endpoints", url(true, &host, CLIENT_PORT)),
        ("host", host),
        ("port", CLIENT_PORT.to_string()),
        ("username", user.etcd_name()),
    ];
    let gateway = desired.gateway().map(|_| (GATEWAY, GATEWAY_PORT.to_string()));
    let all =
        connection.into_iter().chain(gateway).chain(password.map(|password| (PASSWORD, password.to_owned())));
    all.map(|(name, value)| (name.to_owned(), value)).chain(certificate).collect()
}

/// Returns the manifest to create the Secret, a merge patch to update it, or `None` if it is up to date.
///
/// Keys that others have written stay, except for a password, which a later `password: true` would use again.
pub fn manifest(user: &EtcdUser, observed: Option<&Secret>, fields: &Fields) -> Option<Value> {
    let name = user.name_any();
    let uid = user.uid().unwrap_or_default();
    let mut metadata = json!({
        "name": user.secret_name(),
        "labels": labels("etcd", (names::USER, &name), (names::USER_UID, &uid)),
        "ownerReferences": owner::<EtcdUser>(&name, &uid),
    });
    if let Some(request) = revocation_request(user) {
        metadata.as_object_mut()?.insert("annotations".to_owned(), json!({names::REVOKE: request}));
    }
    let Some(secret) = observed else {
        return Some(
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": fields}),
        );
    };
    let is_outdated = |name: &&str| {
        let may_remove = has_written(secret, name) || *name == PASSWORD;
        may_remove && !fields.contains_key(*name) && text_field(secret, name).is_ok()
    };
    let removed: serde_json::Map<String, Value> = CERTIFICATE
        .into_iter()
        .chain([PASSWORD, GATEWAY])
        .filter(is_outdated)
        .map(|name| (name.to_owned(), Value::Null))
        .collect();
    let is_current = removed.is_empty()
        && !asks_for_revocation(user, secret)
        && fields.iter().all(|(name, value)| text_field(secret, name).as_ref() == Ok(value))
        && secret.owner_references().iter().any(|owner| owner.uid == uid);
    metadata.as_object_mut()?.insert("resourceVersion".to_owned(), secret.resource_version().into());
    (!is_current).then(|| json!({"metadata": metadata, "data": removed, "stringData": fields}))
}

/// Whether the value of a field is the operator's. Kubernetes records who has written it last.
fn has_written(secret: &Secret, name: &str) -> bool {
    let own = secret.managed_fields().iter().filter(|entry| entry.manager.as_deref() == Some(names::MANAGER));
    own.filter_map(|entry| entry.fields_v1.as_ref()?.0.get("f:data"))
        .any(|data| data.get(format!("f:{name}")).is_some())
}
