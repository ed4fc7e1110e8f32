//! The part of the spec that takes effect only when a member restarts.
//!
//! **Invariant:** an upgrade of Quorate restarts no member. So the hash has only what users have set, the resolved
//! version, and no default of this release.

use quorate_etcd::flags::PeerPorts;
use serde_json::{Map, Value, json};

use super::Desired;
use crate::manifests::common::digest;

/// Hash of the settings that need a restart. Members' Pods store it in [`crate::names::SETTINGS`].
pub fn hash(desired: &Desired) -> String {
    desired.settings.get_or_init(|| digest(&explicit_settings(desired).to_string())).clone()
}

/// The settings that have a value. Unset ones are left out, so that a new field changes no hash.
fn explicit_settings(desired: &Desired) -> Value {
    let spec = &desired.spec;
    let image = spec.image.as_ref();
    let template = spec.pod_template.as_ref();
    let metadata = template.and_then(|template| template.metadata.as_ref());
    let ports = match desired.peer_ports() {
        PeerPorts::Single => None,
        PeerPorts::BothPlain => Some("plain"),
        PeerPorts::Mixed => Some("mixed"),
        PeerPorts::Unverified => Some("unverified"),
    };
    let all = [
        ("version", json!(desired.version.to_string())),
        ("repository", json!(image.map(|image| &image.repository))),
        ("tagPrefix", json!(image.map(|image| &image.tag_prefix))),
        ("digest", json!(image.map(|image| &image.digest))),
        ("quota", json!(desired.quota_bytes)),
        ("compaction", json!(desired.compaction())),
        ("plainClients", json!(desired.plain_clients().then_some(true))),
        ("advertise", json!(desired.advertise())),
        ("gateway", json!(desired.gateway())),
        ("peerPorts", json!(ports)),
        ("jwt", json!(spec.auth.jwt.as_ref().map(|jwt| [&jwt.secret_ref.name, &jwt.sign_method, &jwt.ttl]))),
        ("logLevel", json!(desired.log_level())),
        ("extraArgs", json!(spec.extra_args)),
        ("resources", json!(spec.resources)),
        ("labels", json!(metadata.map(|metadata| &metadata.labels))),
        ("annotations", json!(metadata.map(|metadata| &metadata.annotations))),
        ("priorityClassName", json!(template.map(|template| &template.priority_class_name))),
        ("grace", json!(template.map(|template| template.termination_grace_period_seconds))),
        ("user", json!(template.map(|template| template.run_as_user))),
        ("seLinuxLevel", json!(template.map(|template| &template.se_linux_level))),
        ("serviceAccountName", json!(template.map(|template| &template.service_account_name))),
        ("env", json!(template.map(|template| &template.env))),
        ("sidecars", json!(template.map(|template| &template.sidecars))),
        ("volumes", json!(template.map(|template| &template.volumes))),
        ("volumeMounts", json!(template.map(|template| &template.volume_mounts))),
        ("secrets", json!(desired.secrets().map(|secrets| [&secrets.server, &secrets.peer]))),
    ];
    let is_set = |value: &Value| !value.is_null() && *value != json!({}) && *value != json!([]);
    all.into_iter()
        .filter(|(_, value)| is_set(value))
        .map(|(name, value)| (name.to_owned(), value))
        .collect::<Map<_, _>>()
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::tests::desired;

    /// Another hash would restart every member at the next upgrade.
    #[test]
    fn the_hash_of_a_spec_stays_the_same() {
        let of = |spec: &Value| hash(&desired(spec, "quorate:1"));
        assert_eq!(of(&json!({"version": "3.6.16"})), "65df853d5088579d");
        assert_eq!(
            of(&json!({
                "version": "3.6.16", "logLevel": "Debug", "extraArgs": {"heartbeat-interval": "200"},
                "image": {"repository": "registry.example/etcd"}, "compaction": {"mode": "Disabled"},
                "podTemplate": {"priorityClassName": "high", "metadata": {"labels": {"team": "a"}}},
            })),
            "67253a96773532a5"
        );
    }
}
