//! The operator takes over a cluster of an earlier release as it is, whatever happens meanwhile: no member is restarted
//! for it.

use quorate_etcd::quorum::quorum;
use quorate_plan::invariants::checked_plan;
use quorate_plan::names;
use quorate_support::seeds;
use quorate_support::size::quick_or_thorough;
use serde_json::{Value, json};

use super::operator::lock;
use super::search::story;
use super::story::{Act, formed, key, run_story_from};
use super::{CLUSTER, World};

/// A cluster at rest as the first release left it: its PodDisruptionBudget selects Pods by the voter label, and its
/// Pods lack the label `in-budget`.
fn of_the_first_release(mut world: World) -> World {
    let pods: Vec<String> =
        world.api.all("Pod").map(|pod| super::apiserver::name_of(pod).to_owned()).collect();
    for pod in &pods {
        let had_it = world.api.change(&key("Pod", pod), |pod| {
            pod["metadata"]["labels"].as_object_mut().unwrap().remove(names::IN_BUDGET).unwrap();
            let annotations = pod["metadata"]["annotations"].as_object_mut().unwrap();
            for later in [names::SETTINGS, names::RESOURCES] {
                annotations.remove(later).unwrap();
            }
        });
        assert!(had_it);
    }
    let voters = json!({names::CLUSTER: CLUSTER, names::ROLE: names::VOTER});
    world.api.change(&key("PodDisruptionBudget", CLUSTER), |budget| {
        budget["metadata"]["annotations"] = json!({"quorate.dev/serving": pods.join(" ")});
        budget["spec"]["minAvailable"] = quorum(pods.len()).into();
        budget["spec"]["selector"]["matchLabels"] = voters;
    });
    world
}

/// The UIDs of all Pods, volumes and Secrets.
fn belongings(world: &World) -> Vec<Value> {
    let all = ["Pod", "PersistentVolumeClaim", "Secret"].into_iter().flat_map(|kind| world.api.all(kind));
    all.map(|object| object["metadata"]["uid"].clone()).collect()
}

#[test]
fn a_cluster_of_the_first_release_is_taken_over_without_a_restart() {
    for (replicas, version, tls) in [(1, "3.5", false), (3, "3.6", true), (5, "3.6", false)] {
        let world = of_the_first_release(formed(replicas, version, tls));
        let (before, running) = (belongings(&world), world.etcd.running().count());
        let (report, world) = run_story_from(world, &[Act::Work(30), Act::Put], checked_plan);
        assert_eq!(report.violation, None, "{}", report.journal.join("\n"));
        let world = lock(&world);
        assert_eq!(belongings(&world), before, "{}", report.journal.join("\n"));
        let changed = report.journal.iter().find(|line| line.contains("  etcd: "));
        assert!(changed.is_none(), "{changed:?}");
        assert_eq!(world.etcd.running().count(), running);
        let budget = world.api.get("PodDisruptionBudget", CLUSTER).unwrap();
        assert_eq!(budget["spec"]["selector"]["matchLabels"][names::IN_BUDGET], "true", "{budget}");
    }
}

#[test]
fn no_fault_during_an_upgrade_breaks_an_invariant() {
    let broken = std::sync::Mutex::new(None);
    let stories = quick_or_thorough(40, 400);
    let totals = seeds::each(0..stories, |seed| {
        let acts = story(seed);
        let [Act::Create(replicas, version, tls), Act::Settle, rest @ ..] = acts.as_slice() else {
            return false;
        };
        let (report, _) =
            run_story_from(of_the_first_release(formed(*replicas, version, *tls)), rest, checked_plan);
        let violation =
            report.violation.map(|what| format!("seed {seed}: {what}\n{}", report.journal.join("\n")));
        let is_broken = violation.is_some();
        if is_broken {
            *lock(&broken) = violation;
        }
        is_broken
    });
    let broken = lock(&broken).take();
    assert!(broken.is_none() && totals == stories, "{}", broken.unwrap_or_default());
}

/// Each edit stands for a setting that an earlier release has accepted.
#[test]
fn a_cluster_with_a_setting_that_is_no_longer_accepted_is_still_repaired() {
    let old_patch = json!("3.6.13");
    for (field, edits) in [
        ("version", vec![("/status/version/resolved", old_patch.clone())]),
        (
            "version",
            ["/spec/version", "/status/version/requested", "/status/version/resolved"]
                .map(|path| (path, old_patch.clone()))
                .to_vec(),
        ),
        ("version", vec![("/spec/version", json!("3.4"))]),
        ("quotaBackend", vec![("/spec/quotaBackend", json!("2.0Gi"))]),
        ("progressDeadline", vec![("/spec/progressDeadline", json!("1d"))]),
        ("tls.rotation", vec![("/spec/tls/rotation/leafLife", json!("90d"))]),
        ("replicas", vec![("/spec/replicas", json!(2))]),
        ("access.aliases", vec![("/spec/access/aliases", json!([{"service": CLUSTER}]))]),
    ] {
        // Such a cluster's Pods would have the old patch's image, so all of them are created again.
        let is_old_patch = edits.iter().any(|(_, value)| *value == old_patch);
        let lost =
            (0..if is_old_patch { 3 } else { 1 }).map(|serial| Act::DeletePod(format!("main-{serial}")));
        let mut world = formed(3, "3.6", true);
        let wiped =
            world.api.get("EtcdCluster", CLUSTER).unwrap()["status"]["members"][1]["memberID"].clone();
        world.api.change(&key("EtcdCluster", CLUSTER), |cluster| {
            for (path, value) in edits {
                *path.split('/').skip(1).fold(&mut *cluster, |parent, name| &mut parent[name]) = value;
            }
        });
        let untouched = world.api.get("Pod", "main-2").unwrap()["metadata"]["uid"].clone();
        let acts = [
            Act::Work(90),
            Act::Put,
            Act::Wipe("main-1".to_owned()),
            Act::Work(60),
            Act::Remove("Secret", names::client_certificate(CLUSTER)),
            Act::Work(5),
        ];
        let acts: Vec<Act> = lost.chain(acts).collect();
        let (report, world) = run_story_from(world, &acts, checked_plan);
        assert_eq!(report.violation, None, "{field}: {}", report.journal.join("\n"));
        let world = lock(&world);
        let status = &world.api.get("EtcdCluster", CLUSTER).unwrap()["status"];
        assert!(status["ready"] == "3/3" && status["members"][1]["memberID"] != wiped, "{field}: {status}");
        assert!(world.api.get("Secret", &names::client_certificate(CLUSTER)).is_some(), "{field}");
        let pod = world.api.get("Pod", "main-2").unwrap();
        if is_old_patch {
            assert!(pod["spec"]["containers"][0]["image"].as_str().unwrap().ends_with("3.6.13"), "{pod}");
        } else {
            assert_eq!(pod["metadata"]["uid"], untouched, "{field}");
        }
        let conditions = status["conditions"].as_array().unwrap();
        let warnings: Vec<_> =
            conditions.iter().filter(|condition| condition["reason"] == "InvalidSpec").collect();
        assert!(warnings.len() == 1 && warnings[0]["type"] == "UpToDate", "{field}: {status}");
        assert!(warnings[0]["message"].as_str().unwrap().starts_with(&format!("spec.{field}:")), "{status}");
    }
}
