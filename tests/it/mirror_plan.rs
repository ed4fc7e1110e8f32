//! EtcdMirror: how the spec and the observations become a Deployment, ConfigMaps, conditions and messages.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use expect_test::{Expect, expect};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use quorate::api::EtcdMirror;
use quorate::api::mirror::EtcdMirrorStatus;
use quorate::api::reason::Reason;
use quorate_fakes::gitops::{argo, kstatus};
use quorate_mirror::agent::config::{AgentConfig, Fence, Requests};
use quorate_mirror::agent::status::{
    AgentPhase, AgentStatus, Leftovers, Problem, ProblemReason, Readiness, SiteSeen, Switch, SwitchResult,
    SwitchStep, Verification, WaitingPlan,
};
use quorate_operator::mirror::metrics::MirrorSample;
use quorate_operator::reconcile::Kind as _;
use quorate_plan::installation::Installation;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::contains_all_values;
use quorate_plan::mirror::desired::Desired;
use quorate_plan::mirror::observed::{AgentPod, Cluster, ClusterSeen, MirrorOutline, Observed};
use quorate_plan::mirror::plan::{MirrorWrite, Plan, plan};
use quorate_plan::mirror::readiness::switchover_warnings;
use quorate_plan::mirror::status::{differs, status};
use quorate_plan::mirror::writers::{WRITERS_STOPPED, said};
use serde_json::{Value, json};

use crate::mirror_fixtures::{
    CA, NAMESPACE, decide, desired, fields, main_cluster, manifest, now, object, ready_to_start,
};

/// The observations after the apiserver has carried out the plan.
fn config_in_effect(observed: &Observed, plan: &Plan) -> Observed {
    let mut after = observed.clone();
    for ensure in &plan.ensure {
        if let MirrorWrite::Apply { kind, manifest } = ensure {
            let name = manifest["metadata"]["name"].as_str().unwrap().to_owned();
            after.children.insert((*kind, name), manifest.clone());
        }
    }
    after
}

fn file(plan: &Plan) -> AgentConfig {
    let text = manifest(plan, ObjectKind::ConfigMap, "dc-agent")["data"]["config.yaml"].as_str().unwrap();
    serde_saphyr::from_str(text).unwrap()
}

/// The agent runs with the current file and has given this answer.
fn answering(desired: &Desired, answer: AgentStatus) -> Observed {
    let first = ready_to_start();
    let plan = decide(desired, &first);
    let mut observed = config_in_effect(&first, &plan);
    let config = file(&plan);
    let pod = AgentPod {
        uid: "uid-of-pod".to_owned(),
        ip: Some("10.0.0.9".to_owned()),
        running: true,
        config: Some(config.digest()),
        ..AgentPod::default()
    };
    observed.pods.insert("dc-agent-1".to_owned(), pod);
    observed.answer = Some(Ok(AgentStatus { fingerprint: config.fingerprint, ..answer }));
    observed
}

fn streaming() -> AgentStatus {
    let site = |name: &str, id: &str| SiteSeen {
        name: name.to_owned(),
        cluster_id: Some(id.to_owned()),
        reachable: true,
        fenced: false,
        message: None,
    };
    AgentStatus {
        phase: AgentPhase::Streaming,
        active: Some("south".to_owned()),
        term: Some(1),
        sites: vec![site("south", "424b"), site("north", "1860")],
        checkpoint_revision: Some(3_020_127),
        source_revision: Some(3_020_127),
        lag_revisions: Some(0),
        lag_seconds: Some(0.4),
        initial_sync_done: true,
        keys: Some(1_204_331),
        ..AgentStatus::default()
    }
}

fn told(desired: &Desired, observed: &Observed) -> EtcdMirrorStatus {
    let before = EtcdMirrorStatus::default();
    status(&before, desired, observed, &plan(desired, observed, &before), now())
}

/// Conditions in readable lines.
fn conditions(status: &EtcdMirrorStatus) -> String {
    status.conditions.iter().fold(String::new(), |mut text, condition| {
        let state = if condition.status == "True" { "" } else { "not " };
        writeln!(text, "{state}{} {}: {}", condition.type_, condition.reason, condition.message).unwrap();
        text
    })
}

fn check(desired: &Desired, observed: &Observed, expected: &Expect) {
    let status = told(desired, observed);
    let shown = format!(
        "{} | {} -> {} | {}\n{}",
        status.phase.as_deref().unwrap_or("-"),
        status.source.as_deref().unwrap_or("-"),
        status.target.as_deref().unwrap_or("-"),
        status.summary.as_deref().unwrap_or("-"),
        conditions(&status)
    );
    expected.assert_eq(&shown);
}

#[test]
fn a_new_mirror_gets_its_file_its_agent_and_its_active_site() {
    let plan = decide(&desired(&json!({})), &ready_to_start());
    expect!["[apply ConfigMap dc-active, apply Secret dc-active, apply ConfigMap dc-agent, apply Deployment dc-agent]"]
        .assert_eq(&format!("{:?}", plan.ensure));
    assert_eq!(plan.findings, []);
    let text = manifest(&plan, ObjectKind::ConfigMap, "dc-agent")["data"]["config.yaml"].as_str().unwrap();
    expect![[r#"
        fingerprint: 9744c4462f330214
        namespace: team
        name: dc
        id: default
        sites:
        - name: south
          endpoints:
          - https://main-0.main-peers.team.svc:2379
          - https://main-1.main-peers.team.svc:2379
          - https://main-3.main-peers.team.svc:2379
          credentials:
            authorityFile: /etc/quorate/site/south/tls/ca.crt
            certificateFile: /etc/quorate/site/south/tls/tls.crt
            keyFile: /etc/quorate/site/south/tls/tls.key
          clientRole: main-client
        - name: north
          endpoints:
          - https://etcd.north.example:2379
          credentials:
            authorityFile: /etc/quorate/site/north/tls/ca.crt
            certificateFile: /etc/quorate/site/north/tls/tls.crt
            keyFile: /etc/quorate/site/north/tls/tls.key
        active: south
        mappings: []
        ignore: []
        state: Running
        overwrite: false
        prune: false
        leases: Strip
        foreignWrites: Report
        verify:
          everySeconds: 86400
        limits: {}
        requests: {}
    "#]]
    .assert_eq(text);
    expect![[r#"
        {
          "ETCDCTL_ENDPOINTS": "https://main.team.svc:2379",
          "ca.crt": CA,
          "clientSecret": "main-client",
          "endpoints": "https://main.team.svc:2379",
          "site": "south"
        }"#]]
    .assert_eq(
        &serde_json::to_string_pretty(&manifest(&plan, ObjectKind::ConfigMap, "dc-active")["data"])
            .unwrap()
            .replace(&json!(CA).to_string(), "CA"),
    );
}

#[test]
fn the_agent_is_one_restricted_pod_of_the_operators_image() {
    let more = json!({"agent": {"podTemplate": {
        "nodeSelector": {"topology.kubernetes.io/zone": "a"}, "priorityClassName": "high",
        "metadata": {"labels": {"team": "storage"}},
    }}});
    let plan = decide(&desired(&more), &ready_to_start());
    let text =
        serde_json::to_string_pretty(&manifest(&plan, ObjectKind::Deployment, "dc-agent")["spec"]).unwrap();
    expect![[r#"
        {
          "replicas": 1,
          "revisionHistoryLimit": 1,
          "selector": {
            "matchLabels": {
              "quorate.dev/mirror": "dc",
              "quorate.dev/mirror-uid": "uid-of-ours"
            }
          },
          "strategy": {
            "type": "Recreate"
          },
          "template": {
            "metadata": {
              "labels": {
                "app.kubernetes.io/component": "mirror-agent",
                "app.kubernetes.io/managed-by": "quorate",
                "app.kubernetes.io/name": "quorate",
                "quorate.dev/mirror": "dc",
                "quorate.dev/mirror-uid": "uid-of-ours",
                "team": "storage"
              }
            },
            "spec": {
              "affinity": {
                "nodeAffinity": {
                  "requiredDuringSchedulingIgnoredDuringExecution": {
                    "nodeSelectorTerms": [
                      {
                        "matchExpressions": [
                          {
                            "key": "kubernetes.io/arch",
                            "operator": "In",
                            "values": [
                              "amd64",
                              "arm64"
                            ]
                          }
                        ]
                      }
                    ]
                  }
                }
              },
              "automountServiceAccountToken": false,
              "containers": [
                {
                  "args": [
                    "mirror",
                    "--config",
                    "/etc/quorate/mirror/config.yaml"
                  ],
                  "image": "quorate:test",
                  "imagePullPolicy": "IfNotPresent",
                  "livenessProbe": {
                    "failureThreshold": 3,
                    "httpGet": {
                      "path": "/livez",
                      "port": 8080
                    },
                    "periodSeconds": 10,
                    "timeoutSeconds": 2
                  },
                  "name": "agent",
                  "ports": [
                    {
                      "containerPort": 8080,
                      "name": "http",
                      "protocol": "TCP"
                    }
                  ],
                  "readinessProbe": {
                    "failureThreshold": 1,
                    "httpGet": {
                      "path": "/readyz",
                      "port": 8080
                    },
                    "periodSeconds": 2,
                    "timeoutSeconds": 2
                  },
                  "resources": {
                    "limits": {
                      "memory": "256Mi"
                    },
                    "requests": {
                      "cpu": "50m",
                      "memory": "64Mi"
                    }
                  },
                  "securityContext": {
                    "allowPrivilegeEscalation": false,
                    "capabilities": {
                      "drop": [
                        "ALL"
                      ]
                    },
                    "readOnlyRootFilesystem": true
                  },
                  "terminationMessagePolicy": "FallbackToLogsOnError",
                  "volumeMounts": [
                    {
                      "mountPath": "/etc/quorate/mirror",
                      "name": "config",
                      "readOnly": true
                    },
                    {
                      "mountPath": "/etc/quorate/site/south/tls",
                      "name": "site-south-tls",
                      "readOnly": true
                    },
                    {
                      "mountPath": "/etc/quorate/site/north/tls",
                      "name": "site-north-tls",
                      "readOnly": true
                    }
                  ]
                }
              ],
              "enableServiceLinks": false,
              "nodeSelector": {
                "kubernetes.io/os": "linux",
                "topology.kubernetes.io/zone": "a"
              },
              "priorityClassName": "high",
              "securityContext": {
                "fsGroup": 65532,
                "runAsGroup": 65532,
                "runAsNonRoot": true,
                "runAsUser": 65532,
                "seccompProfile": {
                  "type": "RuntimeDefault"
                }
              },
              "terminationGracePeriodSeconds": 10,
              "volumes": [
                {
                  "configMap": {
                    "name": "dc-agent"
                  },
                  "name": "config"
                },
                {
                  "name": "site-south-tls",
                  "secret": {
                    "defaultMode": 288,
                    "secretName": "main-client"
                  }
                },
                {
                  "name": "site-north-tls",
                  "secret": {
                    "defaultMode": 288,
                    "secretName": "north-client"
                  }
                }
              ]
            }
          }
        }"#]]
    .assert_eq(&text);
}

#[test]
fn unchanged_objects_are_not_written_again() {
    let desired = desired(&json!({}));
    let first = decide(&desired, &ready_to_start());
    let second = decide(&desired, &config_in_effect(&ready_to_start(), &first));
    assert_eq!(second.ensure, []);
    assert_eq!(second.fingerprint, first.fingerprint);
}

/// Server-side apply removes a field that is no longer sent, but only if there is an apply at all.
#[test]
fn a_field_removed_from_the_spec_is_a_difference() {
    let with = json!({"agent": {"podTemplate": {"nodeSelector": {"disk": "ssd"}}}});
    let observed = config_in_effect(&ready_to_start(), &decide(&desired(&with), &ready_to_start()));
    let without = decide(&desired(&json!({})), &observed);
    let agent = manifest(&without, ObjectKind::Deployment, "dc-agent");
    assert_eq!(agent["spec"]["template"]["spec"]["nodeSelector"], json!({"kubernetes.io/os": "linux"}));
    assert!(!contains_all_values(
        agent,
        &observed.children[&(ObjectKind::Deployment, "dc-agent".to_owned())]
    ));
}

/// The apiserver stores the Deployment in its own form: without empty fields, and with amounts rewritten.
#[test]
fn the_apiservers_defaults_are_no_difference_but_a_manual_edit_is() {
    let desired = desired(&json!({"agent": {"resources": {"requests": {"cpu": "0.1"}, "limits": {}}}}));
    let mut observed = config_in_effect(&ready_to_start(), &decide(&desired, &ready_to_start()));
    let key = (ObjectKind::Deployment, "dc-agent".to_owned());
    let typed: k8s_openapi::api::apps::v1::Deployment =
        serde_json::from_value(observed.children[&key].clone()).unwrap();
    let mut stored = serde_json::to_value(typed).unwrap();
    stored["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "100m"}});
    stored["spec"]["progressDeadlineSeconds"] = 600.into();
    let text = stored["spec"].to_string();
    assert!(!text.contains("[]") && !text.contains(":{}"), "the apiserver would not store: {text}");
    observed.children.insert(key.clone(), stored.clone());
    assert_eq!(decide(&desired, &observed).ensure, []);
    for (pointer, by_hand) in [
        ("/spec/replicas", json!(2)),
        ("/spec/strategy/type", json!("RollingUpdate")),
        ("/spec/template/spec/containers/0/image", json!("other")),
    ] {
        let mut edited = stored.clone();
        *edited.pointer_mut(pointer).unwrap() = by_hand;
        observed.children.insert(key.clone(), edited);
        expect!["[apply Deployment dc-agent]"]
            .assert_eq(&format!("{:?}", decide(&desired, &observed).ensure));
    }
}

#[test]
fn the_active_secret_has_the_applications_certificate_and_never_one_that_passes_the_fence() {
    let published = |more: Value| {
        let plan = decide(&desired(&more), &ready_to_start());
        let secret: Secret =
            serde_json::from_value(manifest(&plan, ObjectKind::Secret, "dc-active").clone()).unwrap();
        let text = |(name, value): (String, ByteString)| (name, String::from_utf8(value.0).unwrap());
        secret.data.unwrap().into_iter().map(text).collect::<BTreeMap<_, _>>()
    };
    let south = published(json!({}));
    assert_eq!(
        south.keys().collect::<Vec<_>>(),
        ["ca.crt", "endpoints", "host", "port", "site", "tls.crt", "tls.key"]
    );
    assert_eq!([&south["site"], &south["endpoints"]], ["south", "https://main.team.svc:2379"]);
    // The external site has only the agent's own certificate.
    assert!(!published(json!({"active": "north"})).contains_key("tls.key"));
    assert!(published(json!({"active": "north", "fence": {"mode": "Manual"}})).contains_key("tls.key"));
}

#[test]
fn a_fence_turns_auth_on_only_for_the_whole_keyspace_of_a_cluster_that_allows_it() {
    use quorate_report::mirror::config::FenceAuth::{LeftAlone, OnAndOff, OnlyOff};

    let of_sites = |more: Value, fence_auth| {
        let mut observed = with_roots();
        let cluster = Cluster { fence_auth, ..main_cluster(NAMESPACE) };
        observed.clusters.insert("south".to_owned(), ClusterSeen::Formed(cluster));
        file(&decide(&desired(&more), &observed)).sites.map(|site| site.fence_auth)
    };
    assert_eq!(of_sites(json!({}), OnAndOff), [OnAndOff, LeftAlone]);
    assert_eq!(of_sites(json!({}), LeftAlone), [LeftAlone, LeftAlone]);
    assert_eq!(of_sites(json!({"prefixes": ["/app/"]}), OnAndOff), [OnlyOff, LeftAlone]);
    assert_eq!(of_sites(json!({"prefixes": ["/app/"]}), LeftAlone), [LeftAlone, LeftAlone]);
}

#[test]
fn prefixes_are_mappings_with_one_name_at_both_sites() {
    let mapping = |prefix: &str| json!({"prefixes": {"south": prefix, "north": prefix}});
    let short = desired(&json!({"prefixes": ["/a/", "/b/"]}));
    let long = desired(&json!({"mappings": [mapping("/a/"), mapping("/b/")]}));
    assert_eq!((&short.spec, &short.pair), (&long.spec, &long.pair));
    assert_eq!(file(&decide(&short, &ready_to_start())).mappings.len(), 2);

    let mut both = object(&json!({"mappings": [mapping("/a/")]}));
    both.spec.prefixes = vec!["/b/".to_owned()];
    assert_eq!(Desired::of(&both, &Installation::of("quorate:test")).unwrap_err().field, "prefixes");
}

#[test]
fn an_agent_does_not_compare_by_itself_with_the_mode_on_request() {
    let plan = decide(&desired(&json!({"verify": {"mode": "OnRequest"}})), &ready_to_start());
    let text = manifest(&plan, ObjectKind::ConfigMap, "dc-agent")["data"]["config.yaml"].as_str().unwrap();
    let mounted = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(mounted.path(), text).unwrap();
    assert_eq!(quorate_mirror::agent::file::read(mounted.path()).unwrap().verify, None);
}

#[test]
fn an_edit_changes_the_fingerprint_and_a_new_member_list_does_not() {
    let observed = answering(&desired(&json!({})), streaming());
    let fingerprint = |plan: &Plan| plan.fingerprint.clone().unwrap();
    let before = fingerprint(&decide(&desired(&json!({})), &observed));
    for edit in [
        json!({"active": "north"}),
        json!({"state": "Paused"}),
        json!({"ignore": ["/locks/.*"]}),
        json!({"prune": true}),
        json!({"verify": {"interval": "1h"}}),
    ] {
        assert_ne!(fingerprint(&decide(&desired(&edit), &observed)), before, "{edit}");
    }
    for edit in [json!({"lagObjective": {"time": "5m"}}), json!({"agent": {"resources": {}}})] {
        assert_eq!(fingerprint(&decide(&desired(&edit), &observed)), before, "{edit}");
    }
    let mut grown = observed;
    let mut cluster = main_cluster(NAMESPACE);
    cluster.members.push("main-4".to_owned());
    grown.clusters.insert("south".to_owned(), ClusterSeen::Formed(cluster));
    let plan = decide(&desired(&json!({})), &grown);
    assert_eq!(fingerprint(&plan), before);
    // The plan touches the agent's Pod, so that the kubelet mounts the new file at once and not a minute later.
    expect!["[apply ConfigMap dc-agent, touch dc-agent-1]"].assert_eq(&format!("{:?}", plan.ensure));
}

#[test]
fn requests_reach_the_agent() {
    let mut asked = object(&json!({}));
    asked.metadata.annotations = Some(BTreeMap::from([
        ("quorate.dev/verify".to_owned(), "2026-01-02".to_owned()),
        ("quorate.dev/resync".to_owned(), "b3a1".to_owned()),
    ]));
    let desired = Desired::of(&asked, &Installation::of("quorate:test")).unwrap();
    let requests = file(&decide(&desired, &ready_to_start())).requests;
    assert_eq!((requests.verify.as_deref(), requests.resync.as_deref()), (Some("2026-01-02"), Some("b3a1")));
}

/// A restarted agent does not remember which requests it has carried out.
#[test]
fn a_request_is_not_repeated_by_a_restarted_agent() {
    let asked = |status: Value| {
        let mut object = object(&json!({}));
        let words = [("quorate.dev/verify", "v1"), ("quorate.dev/resync", "r1")];
        let words = words.map(|(name, word)| (name.to_owned(), word.to_owned()));
        object.metadata.annotations = Some(BTreeMap::from(words));
        object.status = serde_json::from_value(status).unwrap();
        Desired::of(&object, &Installation::of("quorate:test")).unwrap()
    };
    let done = |desired: &Desired| {
        let done = file(&decide(desired, &ready_to_start())).done;
        [done.verify, done.resync].map(Option::unwrap_or_default)
    };
    assert_eq!(done(&asked(json!({}))), ["", ""], "a new mirror");
    assert_eq!(done(&asked(json!({"term": 1}))), ["v1", "r1"], "a mirror of an earlier release");
    let known = json!({"term": 1, "requestsDone": {"verify": "v0", "resync": "r1"}});
    assert_eq!(done(&asked(known.clone())), ["", "r1"], "a new value is a new request");

    // The status keeps the requests that the agent reports as done. That changes the agent's file, but not its
    // fingerprint.
    let before = asked(json!({"term": 1, "requestsDone": {}}));
    let requests = Requests { verify: None, resync: Some("r1".to_owned()) };
    let observed = answering(&before, AgentStatus { done: requests, ..streaming() });
    let status = told(&before, &observed);
    assert_eq!(status.requests_done.as_ref().unwrap().resync.as_deref(), Some("r1"));
    let after = asked(serde_json::to_value(&status).unwrap());
    assert_eq!(done(&after), ["", "r1"]);
    let fingerprint = |desired| decide(desired, &observed).fingerprint;
    assert_eq!(fingerprint(&after), fingerprint(&before));
}

/// The user's confirmation that all writers are stopped reaches the agent.
#[test]
fn a_switch_without_roles_needs_a_confirmation_each_time() {
    let fence = |more: &Value, annotation: Option<String>| {
        let mut object = object(more);
        let annotation = annotation.map(|word| (WRITERS_STOPPED.to_owned(), word));
        object.metadata.annotations = Some(annotation.into_iter().collect());
        file(&decide(&Desired::of(&object, &Installation::of("quorate:test")).unwrap(), &ready_to_start()))
            .fence
    };
    let switched = json!({"active": "north"});
    assert_eq!(fence(&switched, None), None);
    assert_eq!(fence(&switched, Some(said(3, 1))), Some(Fence::Stopped { term: 1 }));
    assert_eq!(fence(&switched, Some(said(2, 1))), None, "the spec was edited since");
    let always = json!({"active": "north", "fence": {"mode": "Manual"}});
    assert_eq!(fence(&always, None), Some(Fence::Manual));
}

#[test]
fn a_paused_mirror_keeps_its_agent_and_a_stopped_one_does_not() {
    let observed = answering(&desired(&json!({})), streaming());
    let paused = decide(&desired(&json!({"state": "Paused"})), &observed);
    assert_eq!(format!("{:?}", paused.ensure), "[apply ConfigMap dc-agent, touch dc-agent-1]");
    let stopped = decide(&desired(&json!({"state": "Stopped"})), &observed);
    assert_eq!(manifest(&stopped, ObjectKind::Deployment, "dc-agent")["spec"]["replicas"], 0);
    let mut gone = config_in_effect(&observed, &stopped);
    (gone.pods, gone.answer) = (BTreeMap::new(), None);
    assert_eq!(decide(&desired(&json!({"state": "Stopped"})), &gone).ensure, []);
}

#[test]
fn a_cluster_of_another_namespace_is_used_only_with_consent_and_through_a_copy_of_its_secret() {
    let elsewhere = json!({"sites": [
        {"name": "south", "clusterRef": {"name": "main", "namespace": "storage"}},
        {"name": "north", "external": {
            "endpoints": ["https://etcd.north.example:2379"], "tlsSecretRef": {"name": "north-client"},
        }},
    ]});
    let desired = desired(&elsewhere);
    let mut observed = ready_to_start();
    observed.clusters.insert("south".to_owned(), ClusterSeen::NoConsent);
    let refused = decide(&desired, &observed);
    assert!(refused.ensure.is_empty(), "{:?}", refused.ensure);
    expect!["The EtcdCluster storage/main of the site south is in another namespace, and has not consented: no agent runs. Its owner consents with kubectl -n storage annotate etcdclusters.quorate.dev main quorate.dev/allow-mirrors-from=team."]
        .assert_eq(&refused.findings[0].message);

    observed.clusters.insert("south".to_owned(), ClusterSeen::Formed(main_cluster("storage")));
    let plan = decide(&desired, &observed);
    let copy = manifest(&plan, ObjectKind::Secret, "dc-agent-south");
    assert_eq!(copy["metadata"]["namespace"], NAMESPACE);
    assert_eq!(copy["data"].as_object().unwrap().len(), 3);
    assert!(!format!("{plan:?}").contains("data"), "a logged plan shows no private key");
    assert_eq!(file(&plan).sites[0].endpoints[0], "https://main-0.main-peers.storage.svc:2379");

    // Neither the copy nor the ConfigMap gets a file that applications cannot load.
    let cut = CA.replace(&format!("{}\n", CA.lines().nth(2).unwrap()), "");
    for file in [&[0xff, 0xfe], "changeme".as_bytes(), cut.as_bytes()] {
        let (mut damaged, mut cluster) = (observed.clone(), main_cluster("storage"));
        cluster.client.as_mut().unwrap().1.as_mut().unwrap().0.insert("ca.crt".to_owned(), file.to_vec());
        damaged.clusters.insert("south".to_owned(), ClusterSeen::Formed(cluster));
        let refused = decide(&desired, &damaged);
        assert_eq!((refused.ensure.len(), refused.findings[0].reason), (0, Reason::SecretDamaged));
    }

    // A certificate that cannot be renewed is kept. Without one, no agent starts.
    for has_certificate in [true, false] {
        let mut cluster =
            Cluster { certificate_failure: Some("the CA is missing".to_owned()), ..main_cluster("storage") };
        cluster.client.as_mut().unwrap().1.take_if(|_| !has_certificate);
        let mut failing = observed.clone();
        failing.clusters.insert("south".to_owned(), ClusterSeen::Formed(cluster));
        assert_eq!(decide(&desired, &failing).fingerprint.is_some(), has_certificate);
        assert_eq!(
            decide(&desired, &failing).findings.is_empty(),
            has_certificate,
            "an agent that copies is Ready"
        );
        let said = conditions(&told(&desired, &failing));
        assert!(said.contains("cannot be issued or checked: the CA is missing"), "{said}");
    }

    // The owner withdraws the consent: the agent is stopped.
    let mut running = config_in_effect(&observed, &plan);
    running.clusters.insert("south".to_owned(), ClusterSeen::NoConsent);
    let stopped = decide(&desired, &running);
    assert_eq!(manifest(&stopped, ObjectKind::Deployment, "dc-agent")["spec"]["replicas"], 0);
    // The copied keys are deleted as well, and only once.
    assert_eq!(manifest(&stopped, ObjectKind::Secret, "dc-agent-south").get("data"), None);
    assert_eq!(decide(&desired, &config_in_effect(&running, &stopped)).ensure, []);
}

#[test]
fn consent_is_given_to_named_namespaces() {
    use quorate_plan::mirror::observed::consents;
    let cluster = |allowed: Option<&str>| {
        let annotations = allowed.map(|allowed| json!({"quorate.dev/allow-mirrors-from": allowed}));
        let object = json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "spec": {},
            "metadata": {"name": "main", "namespace": "storage", "annotations": annotations.unwrap_or(json!({}))},
        });
        serde_json::from_value(object).unwrap()
    };
    assert!(consents(&cluster(None), "storage") && !consents(&cluster(None), "team"));
    assert!(consents(&cluster(Some("a, team")), "team") && consents(&cluster(Some("*")), "team"));
    assert!(!consents(&cluster(Some("teams,tea")), "team") && !consents(&cluster(Some("")), "team"));
}

#[test]
fn a_missing_secret_or_cluster_is_reported_and_a_running_agent_is_left_alone() {
    let desired = desired(&json!({}));
    let mut observed = answering(&desired, streaming());
    observed.secrets.clear();
    let plan = decide(&desired, &observed);
    assert_eq!(plan.ensure, []);
    check(
        &desired,
        &observed,
        &expect![[r#"
            Stalled | south -> north | SecretDamaged: The Secret north-client of the site north does not exist.
            not Ready SecretDamaged: The Secret north-client of the site north does not exist. The operator checks again every few seconds. Create it, or correct its name in spec.
            not SwitchoverReady SecretDamaged: A switchover would not succeed now: the mirror is not Ready.
            Stalled SecretDamaged: The Secret north-client of the site north does not exist. The operator checks again every few seconds. Create it, or correct its name in spec.
        "#]],
    );
    observed.clusters.clear();
    observed.secrets.insert("north-client".to_owned(), fields(&["tls.crt", "tls.key"]));
    let said: Vec<String> =
        decide(&desired, &observed).findings.into_iter().map(|finding| finding.message).collect();
    expect![[r#"
        The EtcdCluster team/main of the site south does not exist. The operator checks again every few seconds. Create it, or correct spec.sites.
        The Secret north-client of the site north has no ca.crt with the CAs of the servers. The operator checks again every few seconds. Add what is missing."#]].assert_eq(&said.join("\n"));
}

#[test]
fn objects_of_other_applications_are_left_alone() {
    let desired = desired(&json!({}));
    let mut observed = ready_to_start();
    let foreign = json!({"metadata": {"name": "dc-active"}, "data": {"endpoints": "mine"}});
    observed.children.insert((ObjectKind::ConfigMap, "dc-active".to_owned()), foreign);
    let plan = decide(&desired, &observed);
    expect!["[apply Secret dc-active, apply ConfigMap dc-agent, apply Deployment dc-agent]"]
        .assert_eq(&format!("{:?}", plan.ensure));
    assert_eq!(plan.findings[0].reason, Reason::NameTaken);
}

/// Checked for each kind of object, both with and without a running agent.
#[test]
fn no_agent_runs_with_a_foreign_config_map_secret_or_deployment() {
    let elsewhere = json!({"sites": [
        {"name": "south", "clusterRef": {"name": "main", "namespace": "storage"}},
        {"name": "north", "external": {"endpoints": ["http://etcd.north.example:2379"]}},
    ]});
    let desired = desired(&elsewhere);
    let mut fresh = ready_to_start();
    fresh.clusters.insert("south".to_owned(), ClusterSeen::Formed(main_cluster("storage")));
    let running = config_in_effect(&fresh, &decide(&desired, &fresh));
    let others = [json!([]), json!([{"uid": "uid-of-ours"}]), json!([{"uid": "other", "controller": true}])];
    for (kind, name) in [
        (ObjectKind::ConfigMap, "dc-agent"),
        (ObjectKind::Secret, "dc-agent-south"),
        (ObjectKind::Deployment, "dc-agent"),
    ] {
        for owners in &others {
            for observed in [&fresh, &running] {
                let mut observed = observed.clone();
                let metadata = json!({"name": name, "ownerReferences": owners, "resourceVersion": "7"});
                observed.children.insert((kind, name.to_owned()), json!({"metadata": metadata}));
                let plan = decide(&desired, &observed);
                assert_eq!(plan.findings[0].reason, Reason::NameTaken, "{kind} {owners}");
                for ensure in &plan.ensure {
                    let MirrorWrite::Apply { kind: written, manifest } = ensure else { panic!("{ensure:?}") };
                    let metadata = &manifest["metadata"];
                    assert!(
                        (*written, &metadata["name"]) != (kind, &json!(name)),
                        "{kind} {name} is changed"
                    );
                    let stops = *written != ObjectKind::Deployment || manifest["spec"]["replicas"] == 0;
                    assert!(stops, "an agent runs with {kind} {name}");
                }
            }
        }
    }
}

#[test]
fn the_deletion_of_an_earlier_mirrors_objects_is_waited_for() {
    let desired = desired(&json!({}));
    let mut observed = ready_to_start();
    let owner = json!([{"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMirror", "name": "dc", "uid": "earlier",
        "controller": true}]);
    let left = json!({"metadata": {"name": "dc-active", "ownerReferences": owner}});
    observed.children.insert((ObjectKind::ConfigMap, "dc-active".to_owned()), left);
    let finding = decide(&desired, &observed).findings.remove(0);
    assert_eq!((finding.reason, finding.stalled), (Reason::NameTaken, false), "{}", finding.message);
}

/// An object that is created between the observation and the write is not ours either.
#[test]
fn each_write_requires_the_observed_resource_version() {
    let (stopped, desired) = (desired(&json!({"state": "Stopped"})), desired(&json!({})));
    let version = |plan: &Plan, kind| manifest(plan, kind, "dc-agent")["metadata"]["resourceVersion"].clone();
    let first = decide(&desired, &ready_to_start());
    let mut observed = config_in_effect(&ready_to_start(), &first);
    for kind in [ObjectKind::ConfigMap, ObjectKind::Deployment] {
        assert_eq!(version(&first, kind), "1", "no {kind} has it");
        let child = observed.children.get_mut(&(kind, "dc-agent".to_owned())).unwrap();
        child["metadata"]["resourceVersion"] = "42".into();
        child["metadata"]["annotations"] = json!({});
    }
    let again = decide(&desired, &observed);
    assert_eq!(
        [ObjectKind::ConfigMap, ObjectKind::Deployment].map(|kind| version(&again, kind)),
        ["42", "42"]
    );
    let stopped = decide(&stopped, &observed);
    assert_eq!(version(&stopped, ObjectKind::Deployment), "42");
}

#[test]
fn a_missing_pod_of_the_agent_is_reported_with_the_apiservers_message() {
    let desired = desired(&json!({}));
    let mut observed = config_in_effect(&ready_to_start(), &decide(&desired, &ready_to_start()));
    let agent = observed.children.get_mut(&(ObjectKind::Deployment, "dc-agent".to_owned())).unwrap();
    agent["status"] = json!({"conditions": [
        {"type": "Progressing", "status": "True", "reason": "NewReplicaSetCreated", "message": "Created"},
        {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate",
            "message": "pods \"dc-agent-7d9-x\" is forbidden: exceeded quota: small, requested: limits.memory=256Mi"},
    ]});
    check(
        &desired,
        &observed,
        &expect![[r#"
            Starting | south -> north | ReconcileError: The agent's Pod cannot be created: pods "dc-agent-7d9-x" is forbidden: exceeded quota: small, requested: limits.memory=256Mi.
            not Ready ReconcileError: The agent's Pod cannot be created: pods "dc-agent-7d9-x" is forbidden: exceeded quota: small, requested: limits.memory=256Mi. Kubernetes keeps retrying. Remove the cause, such as a quota or an admission policy, or change spec.agent.
            not SwitchoverReady ReconcileError: A switchover would not succeed now: the mirror is not Ready.
            Reconciling ReconcileError: The agent's Pod cannot be created: pods "dc-agent-7d9-x" is forbidden: exceeded quota: small, requested: limits.memory=256Mi. Kubernetes keeps retrying. Remove the cause, such as a quota or an admission policy, or change spec.agent.
        "#]],
    );
}

#[test]
fn a_mirror_that_would_close_a_circle_has_no_agent() {
    let desired = desired(&json!({}));
    let mut observed = ready_to_start();
    let mut back = object(&json!({"active": "north"}));
    back.metadata.name = Some("back".to_owned());
    back.metadata.creation_timestamp = Some(serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap());
    observed.others.push(MirrorOutline::of(&back).into());
    check(
        &desired,
        &observed,
        &expect![[r#"
            Stalled | south -> north | MirrorLoop: Together with team/back this EtcdMirror would form a replication loop: its changes would return to its own source.
            not Ready MirrorLoop: Together with team/back this EtcdMirror would form a replication loop: its changes would return to its own source. Nothing is copied. To switch between two sites, use one EtcdMirror and change spec.active; else use other prefixes for each direction in spec.mappings.
            not SwitchoverReady MirrorLoop: A switchover would not succeed now: the mirror is not Ready.
            Stalled MirrorLoop: Together with team/back this EtcdMirror would form a replication loop: its changes would return to its own source. Nothing is copied. To switch between two sites, use one EtcdMirror and change spec.active; else use other prefixes for each direction in spec.mappings.
        "#]],
    );
    assert!(
        !decide(&desired, &observed).ensure.iter().any(|ensure| format!("{ensure:?}").contains("Deployment"))
    );
}

#[test]
fn a_fence_with_roles_mounts_the_secrets_of_root() {
    let fence = json!({"fence": {"roles": ["writers"], "root": [
        {"site": "south", "tlsSecretRef": {"name": "main-root"}},
        {"site": "north", "authSecretRef": {"name": "north-root"}},
    ]}});
    let mut observed = ready_to_start();
    let waits = decide(&desired(&fence), &observed);
    assert_eq!(waits.findings[0].reason, Reason::SecretDamaged);
    observed.secrets.insert("main-root".to_owned(), fields(&["ca.crt", "tls.crt", "tls.key"]));
    observed.secrets.insert("north-root".to_owned(), fields(&["username", "password"]));
    let plan = decide(&desired(&fence), &observed);
    let config = file(&plan);
    expect![[r#"
        Roles:
          roles:
          - writers
          root:
            north:
              userFile: /etc/quorate/fence/north/auth/username
              passwordFile: /etc/quorate/fence/north/auth/password
            south:
              authorityFile: /etc/quorate/fence/south/tls/ca.crt
              certificateFile: /etc/quorate/fence/south/tls/tls.crt
              keyFile: /etc/quorate/fence/south/tls/tls.key
    "#]]
    .assert_eq(&serde_saphyr::to_string(&config.fence).unwrap());
    // The client Secret of an EtcdCluster belongs to the applications, whose role the fence revokes.
    let certificates = config.sites.iter().map(|site| site.credentials.certificate_file.as_deref());
    assert_eq!(
        certificates.collect::<Vec<_>>(),
        [Some("/etc/quorate/fence/south/tls/tls.crt"), Some("/etc/quorate/site/north/tls/tls.crt")]
    );
    let volumes =
        manifest(&plan, ObjectKind::Deployment, "dc-agent").pointer("/spec/template/spec/volumes").unwrap();
    let secrets: Vec<&str> = volumes
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|volume| volume["secret"]["secretName"].as_str())
        .collect();
    assert_eq!(secrets, ["main-client", "north-client", "main-root", "north-root"]);
}

#[test]
fn a_mirror_that_follows_is_reported_as_healthy() {
    let desired = desired(&json!({}));
    let observed = answering(&desired, streaming());
    check(
        &desired,
        &observed,
        &expect![[r#"
            Streaming | south -> north | Healthy
            Ready Healthy: The target follows within spec.lagObjective (1m).
            InitialSyncComplete InitialSyncDone: The target was equal to the source once; since then changes are copied.
            InSync Healthy: The lag is within 1m.
            SourceReachable Healthy: south answers with quorum.
            TargetReachable Healthy: north answers with quorum.
            not Verified NeverVerified: The sites have not been compared yet. To do so: kubectl quorate mirror verify dc.
            not SwitchoverReady AgentStarting: The agent has not checked that yet.
        "#]],
    );
    let status = told(&desired, &observed);
    let shown = (status.synced.as_deref(), status.lag.as_ref().and_then(|lag| lag.time.as_deref()));
    assert_eq!(shown, (Some("1,204,331 keys"), Some("0s")));
}

#[test]
fn a_target_that_differs_has_no_lag_and_no_synced_keys() {
    let desired = desired(&json!({}));
    let before = told(&desired, &answering(&desired, streaming()));
    let problem =
        Some(Problem { reason: ProblemReason::TargetDiffers, message: "north differs.".to_owned() });
    let observed = answering(&desired, AgentStatus { phase: AgentPhase::Stopped, problem, ..streaming() });
    let after = status(&before, &desired, &observed, &plan(&desired, &observed, &before), now());
    assert!(after.checkpoint.is_none() && after.lag.is_none() && after.synced.is_none(), "{after:?}");
    assert!(!conditions(&after).contains("InSync"), "{after:?}");
}

#[test]
fn a_site_that_refuses_the_agent_is_not_given_up_before_its_secret_is_checked() {
    let desired = desired(&json!({}));
    let advice = |reason| {
        let problem = Some(Problem { reason, message: "south fails.".to_owned() });
        let failover = serde_json::from_value(json!({"site": "south", "term": 1})).unwrap();
        let agent = AgentStatus { phase: AgentPhase::Stopped, problem, failover, ..streaming() };
        conditions(&told(&desired, &answering(&desired, agent)))
    };
    assert!(advice(ProblemReason::SourceUnreachable).contains("south fails. To go on at north"));
    for reason in [ProblemReason::CertificateRefused, ProblemReason::CredentialsRefused] {
        let text = advice(reason);
        assert!(
            text.contains("south fails. First check the Secrets") && text.contains("--gives-up south"),
            "{text}"
        );
    }
}

#[test]
fn the_agents_report_becomes_conditions() {
    let desired = desired(&json!({}));
    let problem = |reason, message: &str| Some(Problem { reason, message: message.to_owned() });
    let stopped = AgentStatus {
        phase: AgentPhase::Stopped,
        problem: problem(ProblemReason::SourceRewound, "The source is at revision 700, and was at 1000."),
        ..streaming()
    };
    check(
        &desired,
        &answering(&desired, stopped),
        &expect![[r#"
            Stalled | south -> north | SourceRewound: The source is at revision 700, and was at 1000.
            not Ready SourceRewound: The source is at revision 700, and was at 1000.
            InitialSyncComplete InitialSyncDone: The target was equal to the source once; since then changes are copied.
            InSync Healthy: The lag is within 1m.
            SourceReachable Healthy: south answers with quorum.
            TargetReachable Healthy: north answers with quorum.
            not Verified NeverVerified: The sites have not been compared yet. To do so: kubectl quorate mirror verify dc.
            not SwitchoverReady SourceRewound: A switchover would not succeed now: the mirror is not Ready.
            Stalled SourceRewound: The source is at revision 700, and was at 1000.
        "#]],
    );
    let mut sites = streaming().sites;
    sites[1].reachable = false;
    sites[1].message = Some("https://etcd.north.example:2379: connection refused".to_owned());
    let cut = AgentStatus {
        phase: AgentPhase::Stopped,
        problem: problem(ProblemReason::TargetUnreachable, "No endpoint of north answers."),
        sites,
        lag_seconds: Some(90.0),
        ..streaming()
    };
    check(
        &desired,
        &answering(&desired, cut),
        &expect![[r#"
            Waiting | south -> north | TargetUnreachable: No endpoint of north answers.
            not Ready TargetUnreachable: No endpoint of north answers.
            InitialSyncComplete InitialSyncDone: The target was equal to the source once; since then changes are copied.
            not InSync LagHigh: The lag is above 1m.
            SourceReachable Healthy: south answers with quorum.
            not TargetReachable TargetUnreachable: north does not answer with quorum: https://etcd.north.example:2379: connection refused.
            not Verified NeverVerified: The sites have not been compared yet. To do so: kubectl quorate mirror verify dc.
            not SwitchoverReady TargetUnreachable: A switchover would not succeed now: the mirror is not Ready.
            Reconciling TargetUnreachable: No endpoint of north answers.
        "#]],
    );
    let late = AgentStatus {
        lag_seconds: Some(372.0),
        lag_revisions: Some(48_211),
        history_margin: Some(0.2),
        verification: Some(Verification {
            time: now(),
            keys: 9,
            missing: 1,
            different: 2,
            ..Verification::default()
        }),
        ..streaming()
    };
    check(
        &desired,
        &answering(&desired, late),
        &expect![[r#"
            Streaming | south -> north | LagHigh: The target is further behind than spec.lagObjective (1m).
            not Ready LagHigh: The target is further behind than spec.lagObjective (1m). The agent continues. Check status.lag, and the load of both sides and of the network between them.
            InitialSyncComplete InitialSyncDone: The target was equal to the source once; since then changes are copied.
            not InSync LagHigh: The lag is above 1m.
            SourceReachable Healthy: south answers with quorum.
            TargetReachable Healthy: north answers with quorum.
            not Verified MismatchFound: When both sides were last compared, the target lacked 1 key, had 0 extra, and 2 differed. The mirror does not repair that by itself. Find the client that writes to the target; then: kubectl quorate mirror resync.
            HistoryRisk HistoryAtRisk: More than half of the source's history behind the checkpoint is compacted: after the next compactions a scan of both sides will be needed. Let the source keep more (spec.compaction of an EtcdCluster), or reduce the lag.
            not SwitchoverReady LagHigh: A switchover would not succeed now: the mirror is not Ready.
            Reconciling LagHigh: The target is further behind than spec.lagObjective (1m). The agent continues. Check status.lag, and the load of both sides and of the network between them.
        "#]],
    );
}

/// An agent that is restarted during a switch does not know the steps that were done before.
#[test]
fn the_steps_of_a_switch_survive_a_restart_of_the_agent() {
    let desired = desired(&json!({"active": "north", "fence": {"mode": "Manual"}}));
    let at = |second: i64| Timestamp::from_second(1_800_000_000 + second).unwrap();
    let step =
        |name: &str, second| SwitchStep { name: name.to_owned(), started_at: at(second), finished_at: None };
    let answer = |started: i64, to: &str, steps: Vec<SwitchStep>| AgentStatus {
        started_at: Some(at(started)),
        switch: Some(Switch { from: "south".to_owned(), to: to.to_owned(), steps, ..Switch::default() }),
        ..streaming()
    };
    let names = |status: &EtcdMirrorStatus| -> Vec<String> {
        status.switch.iter().flat_map(|switch| &switch.steps).map(|step| step.name.clone()).collect()
    };
    let observed = answering(&desired, answer(-9, "north", vec![step("Verify", 0), step("Fence", 5)]));
    let first = told(&desired, &observed);
    let again = |before: &EtcdMirrorStatus, answer: AgentStatus| {
        let observed = answering(&desired, answer);
        status(before, &desired, &observed, &plan(&desired, &observed, before), observed.now)
    };
    // Another answer of the same agent.
    let same =
        again(&first, answer(-9, "north", vec![step("Verify", 0), step("Fence", 5), step("Drain", 6)]));
    assert_eq!(names(&same), ["Verify", "Fence", "Drain"]);
    let next = again(&same, answer(10, "north", vec![step("Verify", 20)]));
    assert_eq!(names(&next), ["Verify", "Fence", "Drain", "Verify"]);
    // The switch was refused and is tried again.
    let tried = again(&next, answer(10, "north", vec![step("Verify", 50)]));
    assert_eq!(names(&tried), ["Verify", "Fence", "Drain", "Verify"]);
    let back = again(&next, answer(80, "south", vec![step("Verify", 90)]));
    assert_eq!(names(&back), ["Verify"], "the steps of another switch");
}

/// Only the switch is blocked; the mirror goes on copying.
#[test]
fn a_refused_switch_does_not_stop_the_copying() {
    let desired = desired(&json!({"active": "north"}));
    let missing = Problem {
        reason: ProblemReason::FenceMissing,
        message: "spec.active is north, and nothing keeps writers out of south.".to_owned(),
    };
    let observed = answering(&desired, AgentStatus { problem: Some(missing), ..streaming() });
    check(
        &desired,
        &observed,
        &expect![[r#"
            Streaming | south -> north | FenceMissing: spec.active is north, and nothing keeps writers out of south.
            not Ready FenceMissing: spec.active is north, and nothing keeps writers out of south.
            InitialSyncComplete InitialSyncDone: The target was equal to the source once; since then changes are copied.
            InSync Healthy: The lag is within 1m.
            SourceReachable Healthy: south answers with quorum.
            TargetReachable Healthy: north answers with quorum.
            not Verified NeverVerified: The sites have not been compared yet. To do so: kubectl quorate mirror verify dc.
            not SwitchoverReady AgentStarting: The agent has not checked that yet.
            Stalled FenceMissing: spec.active is north, and nothing keeps writers out of south.
        "#]],
    );
}

/// A switch may be unfinished although the new site is promoted. Alerts must fire then, although they are silent during
/// a switch.
#[test]
fn a_promoted_switch_that_does_not_end_is_reported() {
    let desired = desired(&json!({"active": "north", "fence": {"mode": "Manual"}}));
    let with = |phase, reason, message: &str| {
        let problem = Some(Problem { reason, message: message.to_owned() });
        let answer = AgentStatus { phase, problem, active: Some("north".to_owned()), ..streaming() };
        conditions(&told(&desired, &answering(&desired, answer)))
    };
    let told = [
        with(AgentPhase::Stopped, ProblemReason::SwitchUnfinished, "south does not follow it yet."),
        with(AgentPhase::Streaming, ProblemReason::WritersKeptOut, "Writers of north are still kept out."),
    ];
    expect![[r#"
        not Ready SwitchUnfinished: south does not follow it yet.
        InitialSyncComplete InitialSyncDone: The target was equal to the source once; since then changes are copied.
        InSync Healthy: The lag is within 1m.
        SourceReachable Healthy: north answers with quorum.
        TargetReachable Healthy: south answers with quorum.
        not Verified NeverVerified: The sites have not been compared yet. To do so: kubectl quorate mirror verify dc.
        not SwitchoverReady SwitchUnfinished: A switchover would not succeed now: the mirror is not Ready.
        Stalled SwitchUnfinished: south does not follow it yet.

        Ready Healthy: The target follows within spec.lagObjective (1m).
        InitialSyncComplete InitialSyncDone: The target was equal to the source once; since then changes are copied.
        InSync Healthy: The lag is within 1m.
        SourceReachable Healthy: north answers with quorum.
        TargetReachable Healthy: south answers with quorum.
        not Verified NeverVerified: The sites have not been compared yet. To do so: kubectl quorate mirror verify dc.
        not SwitchoverReady WritersKeptOut: A switchover would not succeed now: see the condition Stalled.
        Stalled WritersKeptOut: Writers of north are still kept out.
    "#]]
    .assert_eq(&told.join("\n"));
}

#[test]
fn the_answer_of_an_agent_with_an_outdated_file_does_not_count() {
    let desired = desired(&json!({}));
    let mut observed = answering(&desired, streaming());
    if let Some(Ok(answer)) = &mut observed.answer {
        answer.fingerprint = "of-yesterday".to_owned();
    }
    let status = told(&desired, &observed);
    assert_eq!(status.phase.as_deref(), Some("Starting"));
    let said = "not Ready AgentStarting: The agent is loading the changed spec.";
    assert!(conditions(&status).contains(said), "{}", conditions(&status));
    // The Pod is touched every few seconds, not in every pass.
    let touched = |observed: &Observed| match decide(&desired, observed).ensure.as_slice() {
        [MirrorWrite::Touch { file, .. }] => Some(file.clone()),
        [] => None,
        other => panic!("{other:?}"),
    };
    let file = touched(&observed).unwrap();
    observed.pods.get_mut("dc-agent-1").unwrap().config = Some(file.clone());
    assert_eq!(touched(&observed), None);
    observed.now += SignedDuration::from_secs(10);
    assert_ne!(touched(&observed).unwrap(), file);
    // The agent's report on etcd's records is valid even if its file is outdated.
    assert_eq!((status.source.as_deref(), status.checkpoint), (Some("south"), Some(3_020_127)));
}

#[test]
fn a_silent_agent_is_distinguished_from_a_starting_one() {
    let desired = desired(&json!({}));
    let mut observed = answering(&desired, streaming());
    observed.answer = Some(Err("no answer from 10.0.0.9:8080 within 2 s".to_owned()));
    check(
        &desired,
        &observed,
        &expect![[r#"
            Starting | south -> north | AgentDown: The agent does not answer the operator: no answer from 10.0.0.9:8080 within 2 s.
            not Ready AgentDown: The agent does not answer the operator: no answer from 10.0.0.9:8080 within 2 s. It may still copy; the operator asks again every few seconds. Check its log, and the NetworkPolicies between the operator and its port 8080.
            not SwitchoverReady AgentDown: A switchover would not succeed now: the mirror is not Ready.
            Reconciling AgentDown: The agent does not answer the operator: no answer from 10.0.0.9:8080 within 2 s. It may still copy; the operator asks again every few seconds. Check its log, and the NetworkPolicies between the operator and its port 8080.
        "#]],
    );
    let pod = observed.pods.get_mut("dc-agent-1").unwrap();
    pod.running = false;
    pod.waiting = Some(("CrashLoopBackOff".to_owned(), String::new()));
    pod.last_exit = Some("it ended with code 1: Error: the file cannot be read".to_owned());
    observed.answer = None;
    check(
        &desired,
        &observed,
        &expect![[r#"
            Starting | south -> north | AgentDown: The agent does not stay up: it ended with code 1: Error: the file cannot be read.
            not Ready AgentDown: The agent does not stay up: it ended with code 1: Error: the file cannot be read. The kubelet keeps restarting it. See: kubectl logs dc-agent-1 --previous.
            not SwitchoverReady AgentDown: A switchover would not succeed now: the mirror is not Ready.
            Reconciling AgentDown: The agent does not stay up: it ended with code 1: Error: the file cannot be read. The kubelet keeps restarting it. See: kubectl logs dc-agent-1 --previous.
        "#]],
    );
}

/// The ConfigMap for applications names the site that is really active, not the one in the spec.
#[test]
fn the_active_site_is_the_one_recorded_in_etcd() {
    let switching = desired(&json!({"active": "north", "fence": {"mode": "Manual"}}));
    let site = |observed: &Observed, before: &EtcdMirrorStatus| {
        let plan = plan(&switching, &Observed { children: BTreeMap::new(), ..observed.clone() }, before);
        manifest(&plan, ObjectKind::ConfigMap, "dc-active")["data"]["site"].as_str().unwrap().to_owned()
    };
    let fresh = EtcdMirrorStatus::default();
    let known =
        EtcdMirrorStatus { source: Some("south".to_owned()), term: Some(1), ..EtcdMirrorStatus::default() };
    let of = |active: &str| AgentStatus { active: Some(active.to_owned()), ..streaming() };
    assert_eq!(site(&answering(&switching, of("south")), &fresh), "south");
    assert_eq!(site(&answering(&switching, of("north")), &known), "north");
    let mut silent = answering(&switching, of("south"));
    silent.answer = Some(Err("no answer".to_owned()));
    assert_eq!(site(&silent, &known), "south", "as the agent last reported it");
    assert_eq!(site(&silent, &fresh), "north", "no agent has ever reported it");
}

#[test]
fn changed_numbers_alone_are_written_at_most_every_ten_seconds() {
    let desired = desired(&json!({}));
    let at = |seconds: i64, answer: AgentStatus, before: &EtcdMirrorStatus| {
        let observed = answering(&desired, answer);
        let now = now() + SignedDuration::from_secs(seconds);
        let after = status(before, &desired, &observed, &plan(&desired, &observed, before), now);
        (differs(before, &after, now), after)
    };
    let (first, before) = at(0, streaming(), &EtcdMirrorStatus::default());
    assert!(first);
    let moved = AgentStatus { checkpoint_revision: Some(3_020_200), lag_revisions: Some(7), ..streaming() };
    assert!(!at(9, moved.clone(), &before).0, "too soon");
    assert!(at(10, moved, &before).0);
    assert!(!at(3600, streaming(), &before).0, "a quiet mirror costs no write");
    let blink = AgentStatus { lag_seconds: Some(1.6), ..streaming() };
    assert!(!at(3600, blink, &before).0, "the source is looked at once a second");
    let stopped = AgentStatus {
        problem: Some(Problem { reason: ProblemReason::TargetNoSpace, message: "north is full.".to_owned() }),
        ..streaming()
    };
    assert!(at(1, stopped, &before).0, "a problem is reported at once");
}

#[test]
fn gitops_tools_judge_a_mirror_correctly() {
    let judged = |more: &Value, answer: AgentStatus| {
        let desired = desired(more);
        let mut object = object(more);
        object.status = Some(told(&desired, &answering(&desired, answer)));
        let object = serde_json::to_value(&object).unwrap();
        (kstatus(&object), argo(&object).0)
    };
    let owned = |(word, shown): (&'static str, &str)| (word, shown.to_owned());
    assert_eq!(judged(&json!({}), streaming()), owned(("Current", "Healthy")));
    let filling = AgentStatus { phase: AgentPhase::InitialSync, ..AgentStatus::default() };
    assert_eq!(judged(&json!({}), filling), owned(("InProgress", "Progressing")));
    let differs = Problem { reason: ProblemReason::TargetDiffers, message: "3 keys differ.".to_owned() };
    let stopped = AgentStatus { problem: Some(differs), ..AgentStatus::default() };
    assert_eq!(judged(&json!({}), stopped), owned(("Failed", "Degraded")));
    let paused = AgentStatus { phase: AgentPhase::Paused, ..streaming() };
    assert_eq!(judged(&json!({"state": "Paused"}), paused), owned(("Current", "Suspended")));
}

#[test]
fn every_reason_of_the_agent_is_a_reason_of_the_api() {
    for reason in ProblemReason::ALL {
        assert!(Reason::parse(&reason.to_string()).is_some(), "api::reason lacks {reason}");
    }
}

#[test]
fn large_numbers_are_grouped() {
    let texts: Vec<String> = [0, 999, 1000, 1_204_331].into_iter().map(quorate_report::grouped).collect();
    assert_eq!(texts, ["0", "999", "1,000", "1,204,331"]);
}

/// The data of `dc-active` after an agent's answer; `None` if there is no such ConfigMap.
fn published(desired: &Desired, mut observed: Observed, answer: Option<AgentStatus>) -> Option<Value> {
    observed.answer = answer.map(Ok);
    let after = config_in_effect(&observed, &decide(desired, &observed));
    Some(after.children.get(&(ObjectKind::ConfigMap, "dc-active".to_owned()))?["data"].clone())
}

#[test]
fn one_half_of_a_pair_publishes_only_what_its_agent_reports() {
    let desired = desired(&json!({"agent": {"site": "south"}}));
    let site = |answer| Some(published(&desired, ready_to_start(), answer)?["site"].clone());
    assert_eq!(site(None), None, "the other site may be active");
    assert_eq!(site(Some(AgentStatus::default())), None);
    assert_eq!(
        site(Some(AgentStatus { active: Some("north".to_owned()), ..streaming() })),
        Some(json!("north"))
    );
    let withdrawn =
        published(&desired, ready_to_start(), Some(AgentStatus { withdrawn: true, ..streaming() }));
    assert_eq!(withdrawn, Some(json!({"site": "", "endpoints": "", "ETCDCTL_ENDPOINTS": ""})));
}

#[test]
fn applications_do_not_get_the_identity_that_passes_the_fence() {
    let root = ["south", "north"].map(|site| json!({"site": site, "tlsSecretRef": {"name": "north-client"}}));
    let secret = |more: &Value, own: Option<&str>| {
        let mut desired = desired(more);
        desired.sites[1].external.as_mut().unwrap().client_secret = own.map(str::to_owned);
        published(&desired, ready_to_start(), None).unwrap()["clientSecret"].clone()
    };
    let (bare, fenced) = (json!({"active": "north"}), json!({"active": "north", "fence": {"root": root}}));
    assert_eq!(secret(&bare, None), "north-client", "as released");
    assert_eq!(secret(&fenced, None), Value::Null);
    assert_eq!(secret(&fenced, Some("north-app")), "north-app");
}

#[test]
fn a_site_whose_etcd_cluster_is_deleted_can_be_given_up() {
    let mut observed = ready_to_start();
    observed.clusters.insert("south".to_owned(), ClusterSeen::Missing);
    assert_eq!(decide(&desired(&json!({"active": "north"})), &observed).fingerprint, None);
    let gives_up = json!({"active": "north", "givesUp": {"site": "south", "term": 1}});
    let config = file(&decide(&desired(&gives_up), &observed));
    assert_eq!((config.gives_up.unwrap().site.as_str(), config.sites[0].endpoints.len()), ("south", 0));
}

#[test]
fn a_copied_certificate_is_reported_before_it_expires() {
    let desired = desired(&json!({}));
    let reason = |(year, month, day)| {
        let mut parameters = rcgen::CertificateParams::default();
        parameters.not_after = rcgen::date_time_ymd(year, month, day);
        let pem = parameters
            .self_signed(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .pem();
        let mut observed = answering(&desired, streaming());
        observed.secrets.get_mut("north-client").unwrap().0.insert("tls.crt".to_owned(), pem.into_bytes());
        told(&desired, &observed).reason.unwrap()
    };
    let ends = [(2026, 2, 3), (2026, 1, 31), (2026, 1, 1)];
    assert_eq!(ends.map(reason), ["Healthy", "CertificateExpiring", "CertificateExpired"]);
}

#[test]
fn a_fence_that_would_be_refused_is_not_healthy() {
    let desired = desired(&json!({"fence": {"mode": "Manual"}}));
    let of = |obstacle| {
        let readiness = Some(Readiness { obstacle, ..Readiness::default() });
        told(&desired, &answering(&desired, AgentStatus { readiness, ..streaming() }))
    };
    let ready = conditions(&of(None));
    assert!(ready.contains("\nSwitchoverReady Healthy"), "{ready}");
    let refused =
        of(Some(Problem { reason: ProblemReason::FenceRefused, message: "auth is off".to_owned() }));
    assert_eq!(refused.summary.unwrap(), "FenceRefused: Before a switchover, solve this: auth is off.");
}

#[test]
fn gits_old_value_does_not_reach_the_agent() {
    let mut object = json!(object(&json!({"fence": {"mode": "Manual"}})));
    object["metadata"]["annotations"] = json!({"quorate.dev/git-has": "south in generation 1"});
    object["metadata"]["managedFields"] =
        json!([{"manager": "argocd-controller", "fieldsV1": {"f:spec": {"f:active": {}}}}]);
    object["status"] = json!({"source": "north", "term": 2});
    let desired =
        Desired::of(&serde_json::from_value(object).unwrap(), &Installation::of("quorate:test")).unwrap();
    let plan = decide(&desired, &ready_to_start());
    assert_eq!((file(&plan).active.as_str(), plan.findings[0].reason), ("north", Reason::ActiveMismatch));
}

#[test]
fn an_invalid_duration_stops_only_a_mirror_that_has_never_run() {
    let installation = Installation::of("quorate:test");
    let (mut interval, mut lag) = (object(&json!({})), object(&json!({})));
    interval.spec.verify.interval = "daily".to_owned();
    lag.spec.lag_objective.time = "short".to_owned();
    for (mut stored, field) in [(interval, "verify.interval"), (lag, "lagObjective.time")] {
        assert_eq!(Desired::of(&stored, &installation).unwrap_err().field, field);
        stored.status = Some(EtcdMirrorStatus { term: Some(1), ..EtcdMirrorStatus::default() });
        let desired = Desired::of(&stored, &installation).unwrap();
        let observed = answering(&desired, streaming());
        assert!(observed.children.contains_key(&(ObjectKind::Deployment, "dc-agent".to_owned())));
        let shown = conditions(&told(&desired, &observed));
        assert!(
            shown.lines().any(|line| line.starts_with("Stalled InvalidSpec") && line.contains(field)),
            "{shown}"
        );
    }
}

/// The Secrets for which the agent's Pod would wait.
fn mounted_secrets(plan: &Plan) -> Vec<&str> {
    let volumes = &manifest(plan, ObjectKind::Deployment, "dc-agent")["spec"]["template"]["spec"]["volumes"];
    volumes.as_array().unwrap().iter().filter_map(|volume| volume["secret"]["secretName"].as_str()).collect()
}

fn with_roots() -> Observed {
    let mut observed = ready_to_start();
    for secret in ["main-operator", "north-root"] {
        observed.secrets.insert(secret.to_owned(), fields(&["ca.crt", "tls.crt", "tls.key"]));
    }
    observed
}

fn root_entry(site: &str, secret: &str) -> Value {
    json!({"site": site, "tlsSecretRef": {"name": secret}})
}

#[test]
fn nothing_of_a_site_that_is_given_up_is_required_and_it_can_return() {
    let without = |secret: &str| {
        let mut observed = with_roots();
        observed.secrets.remove(secret);
        observed
    };
    let south_is =
        |seen: ClusterSeen| Observed { clusters: [("south".to_owned(), seen)].into(), ..with_roots() };
    let main_with = |client| south_is(ClusterSeen::Formed(Cluster { client, ..main_cluster(NAMESPACE) }));
    let mut damaged = with_roots();
    damaged.secrets.insert("north-client".to_owned(), fields(&["tls.crt"]));
    let (of_south, of_north) = (["main-client", "main-operator"], ["north-client", "north-root"]);
    let cases: [(&str, Observed, &[&str]); 10] = [
        ("north", without("north-client"), &of_south),
        ("north", damaged, &of_south),
        ("north", without("north-root"), &["main-client", "north-client", "main-operator"]),
        ("south", without("main-operator"), &["main-client", "north-client", "north-root"]),
        ("south", main_with(None), &of_north),
        ("south", main_with(Some(("main-client".to_owned(), None))), &of_north),
        ("south", south_is(ClusterSeen::Missing), &of_north),
        ("south", south_is(ClusterSeen::Forming), &of_north),
        ("south", south_is(ClusterSeen::NoConsent), &of_north),
        ("south", south_is(ClusterSeen::Forbidden("no role".to_owned())), &of_north),
    ];
    for (lost, observed, secrets) in cases {
        let fence =
            json!({"root": [root_entry("south", "main-operator"), root_entry("north", "north-root")]});
        let mut spec = json!({"active": if lost == "north" { "south" } else { "north" }, "fence": fence});
        assert_eq!(decide(&desired(&spec), &observed).fingerprint, None, "it is not given up: {observed:?}");
        spec["givesUp"] = json!({"site": lost, "term": 1});
        let plan = decide(&desired(&spec), &observed);
        assert_eq!(file(&plan).gives_up.unwrap().site, lost);
        assert_eq!(mounted_secrets(&plan), secrets, "{:?}", plan.findings);
        assert!(
            matches!(&plan.findings[..], [only] if only.site_given_up && only.message.ends_with("which is given up.")),
            "{:?}",
            plan.findings
        );
        let reaches = |site: &quorate_mirror::agent::config::Site| {
            site.endpoints.is_empty() || site.credentials.certificate_file.is_some()
        };
        assert!(file(&plan).sites.iter().all(reaches), "a site that answers must be noticed");

        let complete = Observed { children: config_in_effect(&observed, &plan).children, ..with_roots() };
        let returned = decide(&desired(&spec), &complete);
        assert_eq!((mounted_secrets(&returned).len(), returned.findings.len()), (4, 0));
    }
}

#[test]
fn a_site_that_answers_is_not_taken_from_a_running_agent() {
    let desired = desired(&json!({"givesUp": {"site": "north", "term": 1}}));
    let mut observed = answering(&desired, streaming());
    observed.secrets.clear();
    assert_eq!(decide(&desired, &observed).ensure, []);
    // An empty etcd answers in its place.
    let failover = serde_json::from_value(json!({"site": "north", "term": 1})).unwrap();
    observed.answer = Some(Ok(AgentStatus { failover, ..streaming() }));
    assert_eq!(mounted_secrets(&decide(&desired, &observed)), ["main-client"]);
}

#[test]
fn what_a_lost_site_lacks_does_not_hide_why_the_failover_waits() {
    let desired = desired(&json!({"givesUp": {"site": "north", "term": 1}}));
    let mut observed = Observed { secrets: BTreeMap::new(), ..ready_to_start() };
    let fingerprint = decide(&desired, &observed).fingerprint.unwrap();
    let problem = Some(Problem { reason: ProblemReason::WritersKeptOut, message: "A gap.".to_owned() });
    observed.answer = Some(Ok(AgentStatus { fingerprint, problem, ..AgentStatus::default() }));
    assert_eq!(told(&desired, &observed).summary.unwrap(), "WritersKeptOut: A gap.");
}

#[test]
fn roots_secrets_follow_from_the_sites() {
    let of = |fence: Value| decide(&desired(&json!({"fence": fence})), &with_roots());
    let (south, north) = (root_entry("south", "main-operator"), root_entry("north", "north-client"));
    let explicit = of(json!({"root": [south, north]}));
    assert_eq!(explicit.findings, []);
    assert_eq!(of(json!({"mode": "Roles"})), explicit);
    assert_eq!(of(json!({"root": [south]})), explicit);
    let reversed = of(json!({"root": [root_entry("north", "north-root"), south]}));
    assert_eq!(mounted_secrets(&reversed), ["main-client", "north-client", "north-root", "main-operator"]);
}

#[test]
fn a_site_whose_root_does_not_follow_from_it_needs_an_entry() {
    let findings = |namespace: &str, seen: ClusterSeen| {
        let mut object = object(&json!({"fence": {"mode": "Roles"}}));
        object.spec.sites[0].cluster_ref.as_mut().unwrap().namespace = Some(namespace.to_owned());
        let desired = Desired::of(&object, &Installation::of("quorate:test")).unwrap();
        let plan =
            decide(&desired, &Observed { clusters: [("south".to_owned(), seen)].into(), ..with_roots() });
        assert_eq!(plan.fingerprint, None);
        plan.findings.into_iter().map(|finding| finding.message).collect::<Vec<_>>().join("\n")
    };
    let own = Cluster { has_operators_ca: false, ..main_cluster(NAMESPACE) };
    let plain = Cluster { tls: false, client: None, ..own.clone() };
    let all = [
        findings("storage", ClusterSeen::Formed(main_cluster("storage"))),
        findings(NAMESPACE, ClusterSeen::Formed(own)),
        findings(NAMESPACE, ClusterSeen::Formed(plain)),
        findings(NAMESPACE, ClusterSeen::Forming),
    ];
    expect![[r#"
        The site south needs an entry in spec.fence.root, because its EtcdCluster is in another namespace, from which root's Secret is not copied. Add one that names a copy of root's Secret in this namespace.
        The site south needs an entry in spec.fence.root, because its EtcdCluster uses your own certificates. Add one that names the Secret in its spec.tls.secrets.operator.
        The site south needs an entry in spec.fence.root, because its EtcdCluster has no TLS, and so no certificate of root. Add one that names an authSecretRef of etcd's user root.
        The EtcdCluster team/main of the site south has not formed yet. The agent starts after that. See: kubectl quorate status."#]]
    .assert_eq(&all.join("\n"));
}

#[test]
fn the_agents_warnings_are_in_the_condition_with_and_without_a_fence() {
    let sentences = ["2 keys expire early. Use Recreate.", "Locks end."].map(str::to_owned);
    for spec in [json!({}), json!({"fence": {"mode": "Manual"}})] {
        let desired = desired(&spec);
        let readiness = Some(Readiness { warnings: sentences.to_vec(), ..Readiness::default() });
        let status = told(&desired, &answering(&desired, AgentStatus { readiness, ..streaming() }));
        assert_eq!(
            switchover_warnings(&status),
            ["Warning: 2 keys expire early. Use Recreate.", "Warning: Locks end."]
        );
        assert_eq!(status.reason.unwrap(), "Healthy");
    }
}

#[test]
fn the_advice_for_a_failover_names_a_gap_that_would_block_it() {
    let is_named = |revisions: &str, gap: i64| {
        let desired = desired(&json!({"revisions": revisions}));
        let before =
            told(&desired, &answering(&desired, AgentStatus { revision_gap: Some(gap), ..streaming() }));
        let problem = Some(Problem { reason: ProblemReason::SourceUnreachable, message: "Down.".to_owned() });
        let failover = serde_json::from_value(json!({"site": "south", "term": 1})).unwrap();
        let lost = AgentStatus { phase: AgentPhase::Stopped, problem, failover, ..streaming() };
        let observed = answering(&desired, lost);
        let after = status(&before, &desired, &observed, &plan(&desired, &observed, &before), now());
        conditions(&after).contains("until you also run: kubectl quorate mirror raise-revision dc.")
    };
    assert!(is_named("Rising", 1_000_000_000));
    assert!(!is_named("Rising", 5_000) && !is_named("Independent", 1_000_000_000));
}

#[test]
fn one_key_is_not_one_keys() {
    let desired = desired(&json!({}));
    let status = told(&desired, &answering(&desired, AgentStatus { keys: Some(1), ..streaming() }));
    assert_eq!(status.synced.unwrap(), "1 key");
}

/// A condition as `True Healthy`; empty if it is absent.
fn state_of(status: &EtcdMirrorStatus, type_: &str) -> String {
    let found = status.conditions.iter().find(|condition| condition.type_ == type_);
    found.map_or_default(|found| format!("{} {}", found.status, found.reason))
}

fn problem_of(reason: ProblemReason) -> Problem {
    Problem { reason, message: "Why.".to_owned() }
}

#[test]
fn a_mirror_is_not_ready_while_the_old_site_is_active() {
    let desired = desired(&json!({"active": "north"}));
    let ready = |reason: Option<ProblemReason>| {
        let agent = AgentStatus { problem: reason.map(problem_of), ..streaming() };
        state_of(&told(&desired, &answering(&desired, agent)), "Ready")
    };
    for reason in [
        ProblemReason::FenceMissing,
        ProblemReason::FenceRefused,
        ProblemReason::SwitchRefused,
        ProblemReason::ActiveMismatch,
        ProblemReason::FailoverRefused,
    ] {
        assert_eq!(ready(Some(reason)), format!("False {reason}"));
    }
    assert_eq!(ready(None), "False Switching");
}

#[test]
fn a_lower_bound_of_the_lag_is_no_age() {
    let desired = desired(&json!({}));
    for (seconds, state) in [(35.0, "False AgentStarting"), (90.0, "False LagHigh")] {
        let agent = AgentStatus { lag_seconds: Some(seconds), lag_is_unknown: true, ..streaming() };
        let observed = answering(&desired, agent);
        let status = told(&desired, &observed);
        assert_eq!(status.lag.as_ref().unwrap().time, None);
        assert_eq!(["InSync", "Ready"].map(|type_| state_of(&status, type_)), [state; 2]);
        let sample = MirrorSample::of(&object(&json!({})), &status, Some((&desired, &observed)));
        assert_eq!(sample.lag_seconds, Some(seconds), "the alert needs the lower bound");
    }
}

#[test]
fn the_age_is_unknown_while_no_agent_answers() {
    let desired = desired(&json!({}));
    let mut observed = answering(&desired, streaming());
    let before = told(&desired, &observed);
    observed.answer = None;
    let after = status(&before, &desired, &observed, &plan(&desired, &observed, &before), now());
    assert_eq!(after.lag.unwrap().time, None);
}

#[test]
fn a_plan_that_waits_beside_the_stream_is_reported_like_foreign_writes() {
    let desired = desired(&json!({"fence": {"mode": "Manual"}}));
    let keys = std::iter::once("k".repeat(100_000)).chain((1..100).map(|number| format!("/{number}")));
    let plan = Some(WaitingPlan { keys: keys.collect(), overwrites: 100, ..WaitingPlan::default() });
    let of = |problem| {
        let readiness = Some(Readiness::default());
        told(
            &desired,
            &answering(&desired, AgentStatus { problem, plan: plan.clone(), readiness, ..streaming() }),
        )
    };
    let status = of(Some(problem_of(ProblemReason::TargetDiffers)));
    assert_eq!(
        ["Stalled", "Ready", "InSync", "SwitchoverReady"].map(|type_| state_of(&status, type_)),
        ["True TargetDiffers", "True Healthy", "True Healthy", "False TargetDiffers"]
    );
    assert!(status.lag.is_some() && status.checkpoint.is_some(), "{status:?}");
    let keys = status.plan.unwrap().keys;
    assert_eq!((keys.len(), keys[0].len(), keys[19].as_str()), (20, 259, "/19"));
    assert_eq!(state_of(&of(None), "SwitchoverReady"), "False TargetDiffers");
}

#[test]
fn leftovers_are_counted_and_are_no_problem() {
    let desired = desired(&json!({}));
    let leftovers = Some(Leftovers { keys: 7, hash: "0123456789ab".to_owned() });
    let before = told(&desired, &answering(&desired, AgentStatus { leftovers, ..streaming() }));
    assert_eq!(json!(before.leftovers), json!({"keys": 7, "hash": "0123456789ab"}));
    assert_eq!(before.reason.as_deref(), Some("Healthy"));
    let observed = answering(&desired, streaming());
    assert_eq!(status(&before, &desired, &observed, &decide(&desired, &observed), now()).leftovers, None);
}

#[test]
fn both_forms_of_a_hash_reach_the_agent() {
    for hash in ["0123456789ab", "backed-up-0123456789ab"] {
        let mut approved = object(&json!({}));
        approved.metadata.annotations = Some([("quorate.dev/resync".to_owned(), hash.to_owned())].into());
        assert_eq!(quorate_fakes::schema::refusals(&json!(approved), None), Vec::<String>::new());
        let desired = Desired::of(&approved, &Installation::of("quorate:test")).unwrap();
        assert_eq!(file(&decide(&desired, &ready_to_start())).requests.resync.as_deref(), Some(hash));
    }
}

#[test]
fn a_failover_is_a_warning_and_a_switchover_is_not() {
    let event = |before: Value, reachable: bool| {
        let after = json!({"source": "north", "sites": [{"name": "south", "reachable": reachable}]});
        let [before, after] = [before, after].map(|status| serde_json::from_value(status).unwrap());
        EtcdMirror::events(&before, &after).remove(0).0
    };
    let offered = json!({"source": "south", "failover": {"site": "south", "term": 1}});
    assert_eq!(event(json!({"source": "south"}), true), Reason::Switched);
    assert!(!event(json!({"source": "south"}), false).is_good_news());
    assert!(!event(offered, true).is_good_news(), "an empty etcd answers for south");
}

#[test]
fn a_mirror_that_is_applied_just_before_its_cluster_waits_for_it() {
    let desired = desired(&json!({}));
    let after = |seconds| {
        let now = desired.pair.created.unwrap() + SignedDuration::from_secs(seconds);
        let status = told(&desired, &Observed { clusters: BTreeMap::new(), now, ..ready_to_start() });
        ["Reconciling", "Stalled"].map(|type_| state_of(&status, type_))
    };
    assert_eq!(after(5), ["True SiteMissing", ""]);
    assert_eq!(after(61), ["", "True SiteMissing"]);
}

/// The agent obeys a change of `active` only if the spec and etcd's records have agreed in the present term.
#[test]
fn a_change_of_active_at_the_end_of_a_switchover_counts() {
    let agreed = |spec: Value, agent: AgentStatus| {
        let desired = desired(&spec);
        let before = EtcdMirrorStatus { term: Some(1), agreed_term: Some(1), ..EtcdMirrorStatus::default() };
        let agent = AgentStatus { active: Some("north".to_owned()), term: Some(2), ..agent };
        let observed = answering(&desired, agent);
        status(&before, &desired, &observed, &plan(&desired, &observed, &before), now()).agreed_term.unwrap()
    };
    let with = |phase, result| {
        let steps = vec![SwitchStep { name: SwitchStep::REVERSE.to_owned(), ..SwitchStep::default() }];
        let switch =
            Switch { from: "south".to_owned(), to: "north".to_owned(), steps, result, ..Switch::default() };
        AgentStatus { phase, switch: Some(switch), ..streaming() }
    };
    let reversing = || with(AgentPhase::Switching, None);
    let ended = |result| with(AgentPhase::Streaming, Some(result));
    let back = || json!({"active": "south"});
    assert_eq!(agreed(back(), reversing()), 2);
    assert_eq!(agreed(back(), ended(SwitchResult::Done)), 2);
    assert_eq!(agreed(json!({"active": "north", "agent": {"site": "south"}}), reversing()), 2);
    assert_eq!(agreed(back(), streaming()), 1, "north was promoted by hand");
    assert_eq!(agreed(back(), ended(SwitchResult::Aborted)), 1, "that, too");
    let half = json!({"active": "south", "agent": {"site": "south"}});
    assert_eq!(agreed(half, ended(SwitchResult::Done)), 1, "the other declaration may have asked for it");
}
