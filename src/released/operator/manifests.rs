//! The modules of `quorate::operator` that make manifests.

pub mod manifest {
    pub use quorate_plan::manifests::common::{NO_LINKERD, NO_MESH, USER, controller, digest, fingerprint, is_as_sealed, is_controlled_by,
        judged, name_of, owner, says_all, sealed};
    use quorate_plan::manifests::{base, common};
    use serde_json::{Map, Value, json};
    pub fn labels(application: &str, name: (&str, &str), uid: (&str, &str)) -> Map<String, Value> {
        common::labels(application, name, uid).into_iter().map(|(key, value)| (key, value.into())).collect()
    }
    pub fn run_as(user: Option<i64>) -> Value { json!(base::restricted(user).security_context) }
    pub fn secrets(names: &[String]) -> Value { names.iter().map(|name| json!({"name": name})).collect() }
}
#[expect(clippy::module_inception, reason = "its released name")]
pub mod manifests {
    pub use quorate_plan::manifests::{metadata, owner, says_all};
    pub fn labels(desired: &quorate_plan::desired::Desired) -> serde_json::Map<String, serde_json::Value> {
        quorate_plan::manifests::labels(desired).into_iter().map(|(key, value)| (key, value.into())).collect()
    }
    pub mod affinity { pub use quorate_plan::manifests::affinity::{admits, chooses_nodes}; }
    pub mod guard { pub use quorate_plan::manifests::guard::{PROGRAM, mounted}; }
    pub mod network { pub use quorate_plan::manifests::network::{Budget, all}; }
    pub mod pod { pub use quorate_plan::manifests::pod::{PodIdentity, PodIdentity as Member, pod, role_labels, template_hash}; }
    pub mod restore {
        pub use quorate_plan::manifests::restore::{CONTAINER, SURVIVOR};
        use serde_json::{Value, json};
        pub fn read_only(member: &str) -> (Value, Value) {
            let (volume, mount) = quorate_plan::manifests::restore::read_only(member);
            (json!(volume), json!(mount))
        }
    }
    pub mod trial { pub use quorate_plan::manifests::canary::{canary_manifest as trial, with_resources_of_member}; }
    pub mod volume { pub use quorate_plan::manifests::volume::{Special, VolumeRecord, VolumeRecord as Known, is_owned, record, volume}; }
}
pub mod snapshots {
    pub use quorate_plan::manifests::backup_store::{mark, words};
    pub use self::StoreAccess as Access;
    use quorate_api::backup::BackupStore;
    use quorate_plan::manifests::backup_store as typed;
    use quorate_plan::manifests::base::{self, PodManifest};
    use serde_json::{Value, json};
    pub struct StoreAccess { pub arguments: Vec<String>, pub volumes: Vec<Value>, pub mounts: Vec<Value>, pub variables: Vec<Value> }
    pub fn access(store: &BackupStore, file: Option<&str>, writes: bool) -> StoreAccess {
        let typed::StoreAccess { arguments, volumes, mounts, variables } = typed::access(store, file, writes);
        let values = |list: Value| list.as_array().cloned().unwrap_or_default();
        StoreAccess { arguments, volumes: values(json!(volumes)), mounts: values(json!(mounts)), variables: values(json!(variables)) }
    }
    pub fn gather(pod: &mut Value, store: &BackupStore) { *pod = PodManifest::edited(pod, |pod| typed::gather(pod, store)); }
    pub fn identify(pod: &mut Value, store: &BackupStore) { *pod = PodManifest::edited(pod, |pod| typed::identify(pod, store)); }
    pub fn literal(arguments: &[String]) -> Value { base::literal(arguments).into() }
    pub fn variable(name: &str, value: impl Into<String>) -> Value { json!(base::variable(name, value)) }
}
