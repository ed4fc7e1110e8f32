//! Finds the owner of an existing object whose name Quorate needs.
//!
//! **Invariant (I-11):** the operator never changes, takes over or deletes an object that Quorate did not create.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::names;

/// The owner of an object whose name an EtcdCluster needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// The EtcdCluster: Quorate has created the object for it.
    Cluster,
    /// A deleted EtcdCluster of the same name. Kubernetes deletes the object with it.
    Earlier,
    /// Another owner, with a description for messages.
    Other(String),
}

/// The owner of the object, as seen by the EtcdCluster with that name and UID.
pub fn holder(cluster: &str, uid: &str, object: &ObjectMeta) -> Holder {
    let label = |key: &str| object.labels.as_ref()?.get(key).map(String::as_str);
    // Some platforms rewrite `managed-by` in every object.
    let is_made_by_quorate =
        label(names::MANAGED_BY) == Some(names::MANAGER) || label(names::CLUSTER_UID).is_some();
    match object.owner_references.iter().flatten().find(|owner| owner.controller == Some(true)) {
        Some(owner) if owner.uid == uid => Holder::Cluster,
        Some(owner)
            if owner.kind == "EtcdCluster"
                && owner.name == cluster
                && is_quorate_group(&owner.api_version) =>
        {
            Holder::Earlier
        }
        // The operator restores an owner reference that a user has removed.
        None if label(names::CLUSTER) == Some(cluster) && is_made_by_quorate => Holder::Cluster,
        Some(_) | None => Holder::Other(describe_owner(object)),
    }
}

fn is_quorate_group(api_version: &str) -> bool {
    api_version.split_once('/').is_some_and(|(group, _)| group == quorate_api::GROUP)
}

/// The creator or manager of an object, by the references, labels and annotations that tools write.
fn describe_owner(object: &ObjectMeta) -> String {
    let label = |key: &str| object.labels.as_ref()?.get(key);
    let annotation = |key: &str| object.annotations.as_ref()?.get(key);
    if let Some(owner) = object.owner_references.iter().flatten().next() {
        return format!("the {} {}", owner.kind, owner.name);
    }
    if let Some(release) = annotation("meta.helm.sh/release-name") {
        return format!("the Helm release {release}");
    }
    if let Some(application) = annotation("argocd.argoproj.io/tracking-id") {
        return format!("the Argo CD application {}", application.split(':').next().unwrap_or_default());
    }
    let labels =
        ["app.kubernetes.io/instance", "app.kubernetes.io/name", "app", "app.kubernetes.io/managed-by"];
    if let Some((key, value)) = labels.iter().find_map(|key| Some((key, label(key)?))) {
        return format!("an application with the label {key}={value}");
    }
    // Kubernetes' own controllers write the status of objects that other clients have created.
    let mut writers = object.managed_fields.iter().flatten().filter(|fields| fields.subresource.is_none());
    let manager = writers.find_map(|fields| fields.manager.as_ref());
    manager.map_or_else(
        || "another application".to_owned(),
        |manager| format!("an application (written by {manager})"),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn of(metadata: Value) -> Holder {
        holder("shop", "u1", &serde_json::from_value(metadata).unwrap())
    }

    fn owner(kind: &str, uid: &str) -> Value {
        json!([{"apiVersion": "quorate.dev/v1alpha1", "kind": kind, "name": "shop", "uid": uid, "controller": true}])
    }

    #[test]
    fn only_what_quorate_made_for_the_cluster_is_its_own() {
        let ours = json!({"quorate.dev/cluster": "shop", "app.kubernetes.io/managed-by": "quorate"});
        assert_eq!(of(json!({"ownerReferences": owner("EtcdCluster", "u1")})), Holder::Cluster);
        assert_eq!(of(json!({"labels": ours})), Holder::Cluster);
        let rewritten =
            json!({"quorate.dev/cluster": "shop", names::CLUSTER_UID: "u0", names::MANAGED_BY: "platform"});
        assert_eq!(of(json!({"labels": rewritten})), Holder::Cluster);
        assert_eq!(
            of(json!({"labels": ours, "ownerReferences": owner("EtcdCluster", "u0")})),
            Holder::Earlier
        );
        let others = [
            json!({}),
            json!({"annotations": {"quorate.dev/adopt": "shop"}}),
            json!({"labels": {"quorate.dev/cluster": "shop"}}),
            json!({"labels": ours, "ownerReferences": owner("StatefulSet", "u1-of-another")}),
        ];
        for other in others {
            assert!(matches!(of(other.clone()), Holder::Other(_)), "{other}");
        }
    }

    #[test]
    fn the_owner_is_named_as_far_as_the_object_tells() {
        let owner_of = |metadata| match of(metadata) {
            Holder::Other(whose) => whose,
            holder @ (Holder::Cluster | Holder::Earlier) => panic!("{holder:?}"),
        };
        assert_eq!(owner_of(json!({"ownerReferences": owner("StatefulSet", "u2")})), "the StatefulSet shop");
        assert_eq!(
            owner_of(json!({"annotations": {"meta.helm.sh/release-name": "web"}})),
            "the Helm release web"
        );
        assert_eq!(owner_of(json!({"labels": {"app": "shop"}})), "an application with the label app=shop");
        assert_eq!(owner_of(json!({})), "another application");
    }
}
