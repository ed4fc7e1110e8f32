//! Objects of other applications under names that Quorate uses. They must stay exactly as they are, whatever happens to
//! the cluster.

use quorate_etcd::{ClusterId, MemberId};
use quorate_guard::identity::HexId;
use quorate_guard::stamp::{Phase, Stamp};
use serde_json::{Value, json};

use super::apiserver::{self, Key, OWNER_ELSEWHERE, identity, uid_of};
use super::kubelet::Disk;
use super::{CLUSTER, NAMESPACE, World, etcd};

fn key(kind: &'static str, name: &str) -> Key {
    (kind, NAMESPACE.to_owned(), name.to_owned())
}

/// An object of this kind as another application creates it.
fn body(kind: &str) -> Value {
    let labels = json!({"app": "shop"});
    let metadata = json!({"labels": labels});
    match kind {
        "Service" => {
            let ports = json!([{"name": "http", "port": 80}, {"name": "client", "port": 2379}]);
            json!({"metadata": metadata, "spec": {"selector": labels, "ports": ports}})
        }
        "PodDisruptionBudget" => {
            json!({"metadata": metadata, "spec": {"maxUnavailable": 1, "selector": {"matchLabels": labels}}})
        }
        "ConfigMap" => json!({"metadata": metadata, "data": {"endpoints": "shop:80", "mine": "yes"}}),
        "Secret" => json!({"metadata": metadata, "type": "Opaque", "data": {"password": "eA=="}}),
        "Pod" => {
            let owner = json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": CLUSTER, "uid": OWNER_ELSEWHERE, "controller": true}]);
            let status = json!({"phase": "Running", "podIP": "10.9.9.9", "conditions": [{"type": "Ready", "status": "True"}]});
            json!({
                "metadata": {"labels": labels, "ownerReferences": owner},
                "spec": {"nodeName": "n4", "containers": [{"name": "shop", "image": "shop"}]},
                "status": status,
            })
        }
        _ => {
            let request = json!({"requests": {"storage": "8Gi"}});
            let spec = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "standard", "resources": request, "volumeName": "shop"});
            json!({"metadata": metadata, "spec": spec, "status": {"phase": "Bound"}})
        }
    }
}

/// A volume with data that this EtcdCluster has not written.
pub(crate) fn disk(member: &str, whose: &str) -> Disk {
    if whose == "another" {
        return Disk { foreign: true, ..Disk::default() };
    }
    let (cluster, id) = (ClusterId(0xdead), MemberId(0xdead));
    let member_row = etcd::Member {
        id,
        name: member.to_owned(),
        peer_url: format!("http://{member}.main-peers.test.svc:2380"),
        learner: false,
        published: true,
    };
    let data = etcd::Data::founder(cluster, id, etcd::Members::from([(id, member_row)]));
    let stamp = Stamp {
        cluster_uid: "uid-of-an-earlier-one".to_owned(),
        member: member.to_owned(),
        incarnation: 0,
        phase: Phase::Started,
        cluster_id: Some(HexId(cluster.0)),
        member_id: Some(HexId(id.0)),
    };
    Disk {
        stamp: Some(stamp),
        data: etcd::Disk { data: Some(Box::new(data)) },
        foreign: true,
        ..Disk::default()
    }
}

/// Another application creates an object of this name, unless there is one.
pub(crate) fn appears(world: &mut World, kind: &'static str, name: &str) {
    let now = world.clock();
    let (code, object) = world.api.create(&key(kind, name), body(kind), &now);
    if code == 201 {
        if kind == "PersistentVolumeClaim" {
            world.disks.entry(identity(&object).1).or_default().foreign = true;
        }
        world.foreign_objects.insert(key(kind, name), object);
    }
}

/// A user deletes the object of this name, whether it is Quorate's or not.
pub(crate) fn removed(world: &mut World, kind: &'static str, name: &str) {
    let (key, now) = (key(kind, name), world.clock());
    // After the cluster's own keys are deleted only a backup helps, so no story does that.
    if kind == "Secret" && !world.foreign_objects.contains_key(&key) {
        return;
    }
    // The data on a volume that a user deletes may be lost.
    if let Some(disk) = world.api.get(kind, name).and_then(|object| world.disks.get_mut(uid_of(object))) {
        disk.foreign = false;
    }
    if world.foreign_objects.remove(&key).is_some() {
        world.api.remove(&key);
    } else {
        world.api.mark_deleted(&key, &now);
    }
}

/// The fields that belong to the owner of an object, without those that controllers write.
fn own(object: &Value) -> [&Value; 7] {
    let metadata = &object["metadata"];
    [
        &metadata["labels"],
        &metadata["annotations"],
        &metadata["ownerReferences"],
        &metadata["deletionTimestamp"],
        &object["spec"],
        &object["data"],
        &object["type"],
    ]
}

/// Runs after every write.
pub(crate) fn are_unharmed(world: &mut World) {
    let harmed = world.foreign_objects.iter().find_map(|(key, was)| {
        let is = world.api.get(key.0, &key.2).filter(|is| identity(is) == identity(was));
        match is {
            None => Some(format!("the foreign {} {} is gone", key.0, key.2)),
            Some(is) => (own(is) != own(was)).then(|| format!("the foreign {} {} is changed", key.0, key.2)),
        }
    });
    if let Some(what) = harmed {
        world.violate("I-11 belongings", &what);
    }
}

/// Foreign objects whose names the EtcdCluster needs for its own.
pub(crate) fn in_the_way(world: &World) -> Vec<String> {
    let always = ["Service", "PodDisruptionBudget", "ConfigMap"];
    let taken = world.foreign_objects.keys().filter(|(kind, ..)| always.contains(kind));
    taken.map(|(kind, _, name)| format!("{kind} {name}")).collect()
}

/// The kinds of objects that Quorate creates.
pub(crate) const KINDS: [&str; 6] =
    ["Service", "PodDisruptionBudget", "ConfigMap", "Secret", "Pod", "PersistentVolumeClaim"];

/// The kind that a line of a story names.
pub(crate) fn kind(word: &str) -> Option<&'static str> {
    KINDS.contains(&word).then(|| apiserver::kind(word)).flatten()
}
