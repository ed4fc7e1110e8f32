//! Edits announce their effect, and reach a fleet gradually.

use std::fs;
use std::process::Command;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, PostParams};
use quorate::api::EtcdCluster;
use quorate_etcd::version::Minor;
use quorate_fakes::edits::{another, schema, spec};
use quorate_plan::desired::{Desired, settings};
use quorate_plan::installation::Installation;
use quorate_plan::observed::drift::Drift;
use quorate_plan::observed::member_pod::MemberPod;
use serde_json::{Value, json};

use crate::support::{Story, eventually, full, kubectl, measured, story, story_alone};

/// One edit for each field below `path`.
fn edits(path: &str, schema: &Value, spec: &Value) -> Vec<Value> {
    let names = path.split('.').filter(|name| !name.is_empty());
    let present = names.clone().fold(spec, |value, name| &value[name]);
    let is_leaf = ["resources", "placement.affinity"].contains(&path)
        || (!present.is_object() && schema["required"].is_array());
    if let Some(fields) = schema["properties"].as_object().filter(|_| !is_leaf) {
        let of = |(name, field): (&String, &Value)| {
            edits(format!("{path}.{name}").trim_start_matches('.'), field, spec)
        };
        return fields.iter().flat_map(of).collect();
    }
    let mut edited = spec.clone();
    *names.fold(&mut edited, |value, name| &mut value[name]) = another(path, schema, present);
    vec![edited]
}

fn with(edit: &Value) -> Value {
    let mut spec = spec();
    spec.as_object_mut().unwrap().extend(edit.as_object().unwrap().clone());
    spec
}

/// Whether the operator restarts the members for an edit.
fn restarts(before: &Value, after: &Value, status: &Value) -> bool {
    let [before, after] = [before, after].map(|spec| {
        let object = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": "main"}, "spec": spec, "status": status});
        Desired::of(&serde_json::from_value(object).unwrap(), &Installation::of("quorate:1")).unwrap()
    });
    let (settings, resources) = (Some(settings::hash(&before)), Some(before.spec.resources.clone()));
    let pod = MemberPod { settings, resources, ..MemberPod::default() };
    Drift::of(&after, &pod) == Some(Drift::Edited) || after.release.next.is_some()
}

/// The installed policy, for a kind without validation: not every field can be edited alone.
fn install_copy(group: &str, file: &str) {
    let get = |kind| {
        serde_json::from_str::<Value>(&kubectl(&["get", kind, "edits.quorate.dev", "-o", "json"])).unwrap()
    };
    let [mut policy, mut binding] =
        ["validatingadmissionpolicy", "validatingadmissionpolicybinding"].map(get);
    (policy["metadata"], binding["metadata"], policy["status"]) =
        (json!({"name": group}), json!({"name": group}), Value::Null);
    policy["spec"]["matchConstraints"]["resourceRules"][0]["apiGroups"] = json!([group]);
    policy["spec"]["matchConstraints"]["resourceRules"][0]["resources"] = json!(["copies"]);
    // An error in an expression must show.
    (policy["spec"]["failurePolicy"], binding["spec"]["policyName"]) = (json!("Fail"), json!(group));
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": format!("copies.{group}")},
        "spec": {"group": group, "scope": "Namespaced", "names": {"kind": "Copy", "plural": "copies"},
                 "versions": [{"name": "v1alpha1", "served": true, "storage": true, "schema": schema}]}});
    fs::write(file, format!("{definition}{policy}{binding}")).unwrap();
    kubectl(&["create", "-f", file]);
    kubectl(&["wait", "--for=condition=Established", &format!("crd/copies.{group}")]);
}

#[tokio::test]
async fn a_restart_is_announced_exactly_when_one_follows() {
    story("announced", async |story| {
        let (group, directory) = (format!("{}.example.com", story.namespace), tempfile::tempdir().unwrap());
        let [kind, objects] = ["kind", "objects"].map(|name| directory.path().join(name).display().to_string());
        install_copy(&group, &kind);
        let mut cases: Vec<(Value, Value)> = edits("", &schema(), &spec()).into_iter().map(|edited| (spec(), edited)).collect();
        let fields = cases.len();
        let limit = |memory: &str| json!({"resources": {"limits": {"memory": memory}}});
        let retention = |time: &str| json!({"compaction": {"mode": "Disabled", "retention": time}});
        let mut pairs = vec![
            (json!({}), json!({"podTemplate": {"metadata": {"labels": {}}, "env": []}, "extraArgs": {}, "image": {}})),
            (json!({}), json!({"access": {"gateway": "SharedPort"}})),
            (json!({}), json!({"quotaBackend": 2_u64 << 30})),
            (json!({"auth": {"enabled": true}}), json!({"auth": {"enabled": false}})),
            (json!({}), limit("1Gi")),
            (limit("1Gi"), limit("2Gi")),
            (limit("1Gi"), limit("1024Mi")),
            (retention("1h"), retention("2h")),
            (json!({}), json!({"version": "3.6.15"})),
        ];
        let newest = |minor: Minor| (json!({"version": minor.text()}), json!({"version": minor.newest().to_string()}));
        pairs.extend([Minor::V3_5, Minor::V3_6, Minor::V3_7].map(newest));
        cases.extend(pairs.iter().map(|(before, after)| (with(before), with(after))));
        cases.extend(cases.clone().into_iter().map(|(before, after)| (after, before)));
        let status = |spec: &Value| {
            let resolved = quorate_etcd::version::Version::resolve(spec["version"].as_str().unwrap()).unwrap().to_string();
            json!({"clusterID": "1", "version": {"requested": spec["version"], "resolved": resolved}})
        };
        let apply = |is_edit: bool| {
            let object = |(number, (before, after)): (usize, &(Value, Value))| {
                json!({"apiVersion": format!("{group}/v1alpha1"), "kind": "Copy", "metadata": {"name": format!("case-{number}")},
                    "spec": if is_edit { after } else { before }, "status": status(before)})
                .to_string()
            };
            fs::write(&objects, cases.iter().enumerate().map(object).collect::<String>()).unwrap();
            let mut command = Command::new("kubectl");
            command.args(["apply", "--server-side", "--validate=false", "-n", &story.namespace, "-f", &objects]);
            let output = command.args(is_edit.then_some("--dry-run=server")).output().unwrap();
            let warnings = String::from_utf8(output.stderr).unwrap();
            assert!(output.status.success() && !warnings.contains("error"), "{warnings}");
            warnings
        };
        apply(false);
        // The apiserver loads a new policy within seconds. Only the first case would show that.
        eventually("the policy is in force", async || apply(true).contains("restart").then_some(())).await;
        let warnings = apply(true);
        kubectl(&["delete", "--wait=false", "-f", &kind]);
        for (number, (before, after)) in cases.iter().enumerate() {
            let own: Vec<&str> = warnings.lines().filter(|line| line.contains(&format!(" case-{number}: "))).collect();
            let is_announced = own.iter().any(|line| line.contains(" members restart") || line.contains(" member restarts"));
            assert_eq!(is_announced, restarts(before, after, &status(before)), "{before}\n{after}\n{own:?}");
        }
        for effect in ["3.7.5 -> 3.6.18", "is downgraded", "removed, 5 -> 3", "auth is turned off", "deleted with it", "are replaced", "are resized", "all members stop"] {
            assert!(warnings.contains(effect), "{effect}: {warnings}");
        }
        measured(&format!("{} edits of {fields} fields: a restart is announced exactly when one follows", cases.len()));
    })
    .await;
}

/// The operator has a limit until this is dropped.
struct Limited;

impl Limited {
    fn set(variables: [&str; 2]) {
        let operator = ["-n", "quorate-system", "deployment/quorate-operator"];
        kubectl(&[&["set", "env"], &operator[..], &variables].concat());
        kubectl(&[&["rollout", "status", "--timeout=5m"], &operator[..]].concat());
    }
}

impl Drop for Limited {
    fn drop(&mut self) {
        Self::set(["QUORATE_ROLL_OUTS_AT_ONCE-", "QUORATE_ROLL_OUTS_SOAK-"]);
    }
}

async fn clusters(story: &Story) -> Vec<EtcdCluster> {
    story.api().list(&ListParams::default()).await.unwrap().items
}

async fn members_with(story: &Story, label: &str) -> usize {
    let selector = ListParams::default().labels(&format!("quorate.dev/member,{label}"));
    story.api::<Pod>().list(&selector).await.unwrap().items.len()
}

#[tokio::test]
async fn an_edit_that_harms_members_reaches_only_the_clusters_with_a_slot() {
    story_alone("slots", async |story| {
        let (count, _limited) = (if full() { 20 } else { 5 }, Limited);
        Limited::set(["QUORATE_ROLL_OUTS_AT_ONCE=2", "QUORATE_ROLL_OUTS_SOAK=5s"]);
        // No member with the label finds a node, but the canary Pod does.
        let selector = json!({"matchLabels": {"edit": "harmful", "app.kubernetes.io/component": "member"}});
        let blocker = json!({"metadata": {"name": "blocker"}, "spec": {
            "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"labelSelector": selector, "topologyKey": "kubernetes.io/os"}]}},
            "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{"name": "none", "image": "none", "imagePullPolicy": "Never",
                "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}}}]}});
        story.api::<Pod>().create(&PostParams::default(), &serde_json::from_value(blocker).unwrap()).await.unwrap();
        for number in 0..count {
            story.create_named(&format!("c{number}"), json!({"replicas": 1, "resources": {"requests": {"cpu": "10m"}}})).await;
        }
        let saying = async |words: &str| {
            let says = |one: &EtcdCluster| json!(one.status).to_string().contains(words);
            clusters(story).await.into_iter().filter(says).map(|one| one.name_any()).collect::<Vec<_>>()
        };
        let all_healthy = async || (saying(r#""summary":"Healthy""#).await.len() == count).then_some(());
        let edit = |value: Value| {
            let patch = json!({"spec": {"podTemplate": {"metadata": {"labels": {"edit": value}}}}}).to_string();
            for number in 0..count {
                kubectl(&["patch", "-n", &story.namespace, "ec", &format!("c{number}"), "--type=merge", "-p", &patch]);
            }
        };
        eventually("all are healthy", all_healthy).await;
        edit(json!("harmful"));
        let wait = async || Some(saying("waits for a slot").await).filter(|all| all.len() == count - 2);
        let waiting = eventually("all but two wait", wait).await;
        // Neither a new leader nor a recreated Pod lets the edit go further.
        crate::operator::kill_operators_once().await;
        story.api::<Pod>().delete(&format!("{}-0", waiting[0]), &DeleteParams::default()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(45)).await;
        eventually("the others serve", async || (saying(r#""readyReplicas":1"#).await.len() == count - 2).then_some(())).await;
        assert_eq!(members_with(story, "edit=harmful").await, 2);

        edit(json!("harmless"));
        let has_reached_all = async || {
            let held = |one: &&EtcdCluster| json!(one.status)["rollOutSlot"]["since"].is_string();
            assert!(clusters(story).await.iter().filter(held).count() <= 2);
            (members_with(story, "edit=harmless").await == count).then_some(())
        };
        eventually("a harmless edit has reached all", has_reached_all).await;
        eventually("all are healthy", all_healthy).await;
        measured(&format!("{count} clusters with a limit of 2: a harmful edit reached 2, and its correction all"));
    })
    .await;
}

/// The apiserver counts the create as another manager than the later applies.
#[tokio::test]
async fn what_objects_were_created_with_goes_with_the_spec() {
    story("removed", async |story| {
        let own = json!({"example.org/own": "1"});
        let service = json!({"type": "NodePort", "annotations": own});
        let metadata = json!({"labels": own, "annotations": own});
        story
            .create(json!({"replicas": 1, "access": {"service": service}, "storage": {"metadata": metadata}}))
            .await;
        story.healthy().await;
        let run = |arguments: &[&str]| kubectl(&[&["-n", &story.namespace], arguments].concat());
        let objects = || run(&["get", "service/main", "pvc/main-0", "-o", "yaml"]);
        run(&["annotate", "service/main", "pvc/main-0", "example.org/theirs=1"]);
        assert_eq!(objects().matches("example.org/own").count(), 3);
        story.patch(json!({"access": null, "storage": {"metadata": null}})).await;
        let left =
            eventually("the entries are gone", async || Some(objects()).filter(|all| !all.contains("/own")))
                .await;
        assert!(left.matches("example.org/theirs").count() == 2 && !left.contains("nodePort"), "{left}");
        story.healthy().await;
    })
    .await;
}
