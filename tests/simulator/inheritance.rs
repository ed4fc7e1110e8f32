//! Labels and annotations of an EtcdCluster reach all of its objects and leave them again, and no member restarts for that.

use std::collections::BTreeMap;

use quorate_plan::inheritance::InheritanceRules;
use quorate_plan::names;
use serde_json::{Value, json};

use super::apiserver::name_of;
use super::every_field::{at_rest, created};
use super::story::{key, spec};
use super::{CLUSTER, World};

const KINDS: [&str; 6] =
    ["ConfigMap", "PersistentVolumeClaim", "Pod", "PodDisruptionBudget", "Secret", "Service"];

/// A value in the metadata of each object, by kind and name.
fn values(world: &World, pointer: &str) -> BTreeMap<String, Value> {
    let of_kind =
        |kind| world.api.all(kind).map(move |object| (format!("{kind} {}", name_of(object)), object));
    let own = KINDS.into_iter().flat_map(of_kind).filter(|(_, object)| name_of(object).starts_with(CLUSTER));
    own.map(|(name, object)| (name, object["metadata"].pointer(pointer).cloned().unwrap_or_default()))
        .collect()
}

fn assert_all(world: &World, pointer: &str, wanted: &Value) {
    let found = values(world, pointer);
    assert!(found.len() >= 9 && found.values().all(|value| value == wanted), "{pointer}: {found:#?}");
}

fn with_metadata(mut world: World, labels: &Value, annotations: &Value) -> World {
    world.api.change(&key("EtcdCluster", CLUSTER), |cluster| {
        cluster["metadata"]["labels"] = labels.clone();
        cluster["metadata"]["annotations"] = annotations.clone();
    });
    at_rest(world)
}

fn rules() -> InheritanceRules {
    InheritanceRules {
        labels: vec!["team".parse().unwrap()],
        annotations: vec!["example.com/*".parse().unwrap()],
    }
}

#[test]
fn all_objects_follow_the_metadata_of_their_cluster_without_a_restart() {
    let (labels, annotations) = (json!({"team": "shop", "other": "x"}), json!({"example.com/owner": "Zoë"}));
    // Two former members have left their volumes and Secrets.
    let mut world = created(&json!({"replicas": 3}));
    spec(&mut world, "replicas", json!(1));
    let mut world = with_metadata(world, &labels, &annotations);
    assert_eq!((world.api.all("Pod").count(), world.api.all("PersistentVolumeClaim").count()), (1, 3));
    assert_all(&world, "/labels/team", &Value::Null);
    let identities = values(&world, "/uid");

    world.inheritance = rules();
    let world = at_rest(world);
    assert_all(&world, "/labels/team", &"shop".into());
    assert_all(&world, "/labels/other", &Value::Null);
    assert_all(&world, "/annotations/example.com~1owner", &"Zoë".into());
    let version = world.api.version();
    let world = at_rest(world);
    assert_eq!(world.api.version(), version, "a new operator writes nothing");

    let mut world = with_metadata(world, &json!({"team": "bank"}), &json!({}));
    assert_all(&world, "/labels/team", &"bank".into());
    assert_all(&world, "/annotations/example.com~1owner", &Value::Null);

    world.inheritance = InheritanceRules::default();
    let world = at_rest(world);
    assert_all(&world, "/labels/team", &Value::Null);
    assert_all(&world, &format!("/annotations/{}", names::INHERITED.replace('/', "~1")), &Value::Null);
    assert_eq!(values(&world, "/uid"), identities);
}

/// The edit applies the client Service again, and must not make the operator forget what that has inherited.
#[test]
fn an_edit_of_the_spec_together_with_the_metadata_leaves_nothing_behind() {
    let mut world = World::new();
    world.inheritance = rules();
    let now = world.clock();
    let metadata = json!({"labels": {"team": "shop"}, "annotations": {"example.com/owner": "a"}});
    world.api.create(
        &key("EtcdCluster", CLUSTER),
        json!({"metadata": metadata, "spec": {"replicas": 1}}),
        &now,
    );
    let mut world = at_rest(world);
    assert_all(&world, "/labels/team", &"shop".into());
    world.api.change(&key("EtcdCluster", CLUSTER), |cluster| {
        cluster["spec"]["access"] = json!({"service": {"annotations": {"example.com/owner": "own"}}});
    });
    let world = with_metadata(world, &json!({}), &json!({}));
    assert_all(&world, "/labels/team", &Value::Null);
    let mut owners = values(&world, "/annotations/example.com~1owner");
    owners.retain(|_, value| !value.is_null());
    assert_eq!(owners, BTreeMap::from([(format!("Service {CLUSTER}"), json!("own"))]));
}

#[test]
fn a_paused_cluster_and_the_objects_of_others_are_not_labelled() {
    let mut world = created(&json!({"replicas": 1, "image": {"pullSecrets": [{"name": "extra"}]}}));
    world.inheritance = rules();
    world.api.change(&key("EtcdCluster", CLUSTER), |cluster| cluster["spec"]["paused"] = true.into());
    let mut world = with_metadata(world, &json!({"team": "shop"}), &json!({}));
    assert_all(&world, "/labels/team", &Value::Null);
    world.api.change(&key("EtcdCluster", CLUSTER), |cluster| cluster["spec"]["paused"] = false.into());
    let world = at_rest(world);
    assert_all(&world, "/labels/team", &"shop".into());
    assert_eq!(world.api.get("Secret", "extra").unwrap()["metadata"]["labels"], Value::Null);
}
