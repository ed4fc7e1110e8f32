//! Wakes a cluster when one of its EtcdUsers is edited, or when it changes in a way that matters to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use kube::ResourceExt;
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::watcher::Config;
use quorate_api::condition::{CERTIFICATES_VALID, READY, UP_TO_DATE};
use quorate_api::{EtcdCluster, EtcdUser};
use quorate_plan::manifests::common::fingerprint;
use serde_json::{Value, json};

use crate::change::{Change, Key, Watches};
use crate::context::Context;
use crate::lock::lock;
use crate::scope::Scope;
use crate::watch::EventKind;

/// A hash of what matters in each object, so that the operator's own statuses wake nothing.
#[derive(Default)]
struct Index {
    /// The hash of each EtcdUser, and the cluster that it names.
    users: BTreeMap<Key, (u64, Key)>,
    clusters: BTreeMap<Key, u64>,
    /// The clusters that have revoked certificates.
    with_revocations: BTreeSet<Key>,
}

pub(super) fn watch_users(scopes: &[Scope], context: &Arc<Context>) -> Watches<EtcdCluster> {
    let index = Arc::new(Mutex::new(Index::default()));
    let wake = |owner| Change::Child { kind: "EtcdUser".to_owned(), owner };
    scopes.iter().fold(Watches::none(), |watches, scope| {
        let of_users = index.clone();
        let of_clusters = index.clone();
        let metrics = context.metrics.clone();
        let users = scope.untyped(&context.client, &ApiResource::erase::<EtcdUser>(&()));
        let clusters = scope.untyped(&context.client, &ApiResource::erase::<EtcdCluster>(&()));
        watches
            .and("EtcdUser", users, Config::default(), move |user, event_kind| {
                if event_kind == EventKind::Deleted {
                    metrics.forget("EtcdUser", &key_of(user).namespace, &user.name_any());
                }
                lock(&of_users).clusters_of_user(user, event_kind).into_iter().map(wake)
            })
            .and("EtcdCluster", clusters, Config::default(), move |cluster, event_kind| {
                lock(&of_clusters).cluster(cluster, event_kind).map(wake)
            })
    })
}

fn key_of(object: &DynamicObject) -> Key {
    Key { namespace: object.namespace().unwrap_or_default(), name: object.name_any() }
}

/// The cluster that an EtcdUser names. The spec is not parsed, so an invalid spec does not hide other users.
pub(super) fn cluster_of(user: &DynamicObject) -> Option<Key> {
    let field = |name: &str| Some(user.data.pointer("/spec/clusterRef")?.get(name)?.as_str()?.to_owned());
    Some(Key { namespace: field("namespace").or_else(|| user.namespace())?, name: field("name")? })
}

impl Index {
    /// The clusters to wake for a changed EtcdUser: the one that it named before, and the one that it names now.
    fn clusters_of_user(&mut self, user: &DynamicObject, event_kind: EventKind) -> Vec<Key> {
        let hash =
            fingerprint(&json!([user.uid(), user.metadata.generation, user.labels(), user.annotations()]));
        let after = if event_kind == EventKind::Deleted {
            None
        } else {
            cluster_of(user).map(|cluster| (hash, cluster))
        };
        let before = self.users.remove(&key_of(user));
        self.users.extend(after.clone().map(|after| (key_of(user), after)));
        if before == after {
            return Vec::new();
        }
        before.into_iter().chain(after).map(|(_, cluster)| cluster).collect()
    }

    /// The cluster to wake for a changed EtcdCluster, if the change matters to its users.
    fn cluster(&mut self, cluster: &DynamicObject, event_kind: EventKind) -> Option<Key> {
        let key = key_of(cluster);
        let field = |path: &str| cluster.data.pointer(path);
        let condition = |type_: &str, name: &str| {
            let mut conditions = field("/status/conditions")?.as_array()?.iter();
            conditions.find(|condition| condition.get("type") == Some(&type_.into()))?.get(name)
        };
        let status = [
            "/status/clusterID",
            "/status/auth",
            "/status/authority",
            "/status/plainPeerPort",
            "/status/revocations/list",
        ]
        .map(field);
        let hash = fingerprint(&json!([
            cluster.uid(),
            cluster.metadata.generation,
            cluster.annotations(),
            status,
            condition(READY, "status"),
            // A roll-out may end a defect of etcd's auth.
            condition(UP_TO_DATE, "status"),
            condition(CERTIFICATES_VALID, "reason")
        ]));
        let has_revocations = field("/status/revocations").is_some();
        let had_revocations = self.with_revocations.remove(&key);
        let has_changed = if event_kind == EventKind::Deleted {
            self.clusters.remove(&key);
            true
        } else {
            self.with_revocations.extend(has_revocations.then(|| key.clone()));
            self.clusters.insert(key.clone(), hash) != Some(hash)
        };
        // Roles of revoked certificates must be read from a backup, added, or removed (U-11).
        let is_closed = field("/status/bootstrap/awaitsAuth").is_some();
        let roles_matter = is_closed || has_revocations || had_revocations;
        // A cluster without EtcdUsers may still have their users, from a backup. That matters only with auth.
        let matters = || {
            ["/spec/auth/enabled", "/status/authRequired"]
                .iter()
                .any(|path| field(path) == Some(&Value::Bool(true)))
                || self.users.values().any(|(_, named)| *named == key)
        };
        (has_changed && (roles_matter || matters())).then_some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(name: &str, generation: i64, spec: &Value, status: &Value) -> DynamicObject {
        let metadata = json!({"namespace": "db", "name": name, "generation": generation});
        serde_json::from_value(json!({"metadata": metadata, "spec": spec, "status": status})).unwrap()
    }

    #[test]
    fn an_edit_wakes_the_former_cluster_too_and_a_status_wakes_none() {
        let mut index = Index::default();
        let mut woken = |generation, cluster: &str, event_kind| {
            let user = object("shop", generation, &json!({"clusterRef": {"name": cluster}}), &json!({}));
            index
                .clusters_of_user(&user, event_kind)
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(woken(1, "a", EventKind::Listed), "db/a");
        assert_eq!(woken(1, "a", EventKind::Changed), "");
        assert_eq!(woken(2, "b", EventKind::Changed), "db/a db/b");
        assert_eq!(woken(2, "b", EventKind::Deleted), "db/b");
    }

    #[test]
    fn a_restore_wakes_a_cluster_with_auth_even_if_it_has_no_users() {
        let mut index = Index::default();
        let mut wakes = |name: &str, auth: bool, id: &str, revision: i64| {
            let cluster = object(
                name,
                1,
                &json!({"auth": {"enabled": auth}}),
                &json!({"clusterID": id, "revision": revision}),
            );
            index.cluster(&cluster, EventKind::Changed).is_some()
        };
        assert!(!wakes("open", false, "1", 1));
        assert!(wakes("main", true, "1", 1) && !wakes("main", true, "1", 2) && wakes("main", true, "2", 2));
    }

    #[test]
    fn revocations_wake_a_cluster_without_auth_and_users() {
        let mut index = Index::default();
        let mut wakes = |status: Value| {
            index.cluster(&object("main", 1, &json!({}), &status), EventKind::Changed).is_some()
        };
        assert!(
            wakes(json!({"clusterID": "1", "bootstrap": {"awaitsAuth": true}})),
            "it has started from a backup"
        );
        assert!(!wakes(json!({"clusterID": "2"})));
        assert!(wakes(json!({"clusterID": "2", "revocations": {"list": "a"}})));
        assert!(wakes(json!({"clusterID": "2"})), "the last certificate has expired");
        assert!(!wakes(json!({"clusterID": "3"})));
    }
}
