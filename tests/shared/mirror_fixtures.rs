//! An EtcdMirror, the observations with which its agent can start, and the plan for both.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate::api::EtcdMirror;
use quorate::api::mirror::EtcdMirrorStatus;
use quorate_fakes::schema::refusals;
use quorate_plan::installation::Installation;
use quorate_plan::kind::ObjectKind;
use quorate_plan::mirror::desired::Desired;
use quorate_plan::mirror::observed::{Cluster, ClusterSeen, Fields, Observed};
use quorate_plan::mirror::plan::{MirrorWrite, Plan, plan};
use quorate_report::mirror::config::FenceAuth;
use serde_json::{Value, json};

pub(crate) const NAMESPACE: &str = "team";

pub(crate) const CA: &str = include_str!("../fixtures/certificates/authority.crt");

/// A mirror from the EtcdCluster `main` to an external etcd; `more` is merged into its spec.
pub(crate) fn object(more: &Value) -> EtcdMirror {
    let mut spec = json!({
        "active": "south",
        "sites": [
            {"name": "south", "clusterRef": {"name": "main"}},
            {"name": "north", "external": {
                "endpoints": ["https://etcd.north.example:2379"], "tlsSecretRef": {"name": "north-client"},
            }},
        ],
    });
    for (field, value) in more.as_object().unwrap() {
        spec[field] = value.clone();
    }
    let object = json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "EtcdMirror",
        "metadata": {"name": "dc", "namespace": NAMESPACE, "uid": "uid-of-ours", "generation": 3,
            "creationTimestamp": "2026-01-02T00:00:00Z"},
        "spec": spec,
    });
    assert_eq!(refusals(&object, None), Vec::<String>::new(), "the apiserver accepts the tested object");
    serde_json::from_value(object).unwrap()
}

pub(crate) fn desired(more: &Value) -> Desired {
    Desired::of(&object(more), &Installation::of("quorate:test")).unwrap()
}

pub(crate) fn fields(keys: &[&str]) -> Fields {
    let text = |key: &str| if key == "ca.crt" { CA.to_owned() } else { format!("text of {key}") };
    Fields(keys.iter().map(|key| ((*key).to_owned(), text(key).into_bytes())).collect())
}

pub(crate) fn main_cluster(namespace: &str) -> Cluster {
    Cluster {
        has_operators_ca: true,
        fence_auth: FenceAuth::OnAndOff,
        certificate_failure: None,
        namespace: namespace.to_owned(),
        name: "main".to_owned(),
        members: ["main-0", "main-1", "main-3"].map(str::to_owned).to_vec(),
        tls: true,
        client: Some(("main-client".to_owned(), Some(fields(&["ca.crt", "tls.crt", "tls.key"])))),
    }
}

pub(crate) fn now() -> Timestamp {
    "2026-01-02T03:04:05Z".parse().unwrap()
}

/// Everything that an agent needs exists, but no object of the mirror itself.
pub(crate) fn ready_to_start() -> Observed {
    Observed {
        clusters: BTreeMap::from([("south".to_owned(), ClusterSeen::Formed(main_cluster(NAMESPACE)))]),
        secrets: BTreeMap::from([("north-client".to_owned(), fields(&["ca.crt", "tls.crt", "tls.key"]))]),
        children: BTreeMap::new(),
        pods: BTreeMap::new(),
        answer: None,
        others: Vec::new(),
        now: now(),
    }
}

pub(crate) fn decide(desired: &Desired, observed: &Observed) -> Plan {
    plan(desired, observed, &EtcdMirrorStatus::default())
}

pub(crate) fn manifest<'a>(plan: &'a Plan, kind: ObjectKind, name: &str) -> &'a Value {
    let found = plan.ensure.iter().find_map(|ensure| match ensure {
        MirrorWrite::Apply { kind: found, manifest }
            if *found == kind && manifest["metadata"]["name"] == name =>
        {
            Some(manifest)
        }
        MirrorWrite::Apply { .. } | MirrorWrite::Touch { .. } => None,
    });
    found.unwrap_or_else(|| panic!("the plan has no {kind} {name}: {:?}", plan.ensure))
}
