//! Restores by an EtcdRestore, with the real reconciles of both kinds. Each ends with the former data or with the checked backup
//! or survivor.

use std::sync::{Arc, Mutex};

use quorate_api::EtcdRestore;
use quorate_plan::invariants::checked_plan;
use quorate_plan::names;
use serde_json::{Value, json};

use super::apiserver::policy::Policy;
use super::apiserver::{name_of, text};
use super::operator::{Fault, Moment, Operator, Shared, lock};
use super::story::{Act, formed, key, run_story_from, spec};
use super::{CLUSTER, World, invariants, kubelet, rest};

const NAME: &str = "undo";
/// The Pod that checks the backup, and the termination message of its init container.
pub(super) const POD: &str = "undo-restore";
pub(super) const REPORT: &str = r#"{"file":"checked.db","contents":"Revision 7, 3 keys, 20Ki."}"#;

fn id(world: &World) -> Option<String> {
    text(world.cluster()?, "/status/clusterID")
}

pub(super) fn order(world: &World) -> Option<&str> {
    world.cluster()?["metadata"]["annotations"][names::RESTORE_ORDER].as_str()
}

fn phase(world: &World) -> &str {
    world
        .api
        .get("EtcdRestore", NAME)
        .map_or("Deleted", |one| one["status"]["phase"].as_str().unwrap_or_default())
}

struct Story {
    world: Shared,
    operators: [Operator; 2],
    former: Option<String>,
    /// What the first new member must start from.
    source: &'static str,
}

/// A cluster whose spec still names the backup from which it once started, and an EtcdRestore for it.
fn run_story(story: impl AsyncFnOnce(&mut Story)) {
    run_with(formed(3, "3.6", false), &from_backup(), BACKUP, story);
}

const BACKUP: &str = "/backups/checked.db";
const SURVIVOR: &str = r#"{"claimName":"main-0","readOnly":true}"#;

fn from_backup() -> Value {
    json!({"store": {"claimName": "backups"}})
}

fn from_survivor() -> Value {
    json!({"survivor": "main-0"})
}

/// The world after a restore without faults.
pub(super) fn restored(world: World) -> World {
    completed(world, &from_backup(), BACKUP)
}

/// The world after a recovery from main-0 without faults.
pub(super) fn recovered(world: World) -> World {
    completed(world, &from_survivor(), SURVIVOR)
}

fn completed(world: World, from: &Value, source: &'static str) -> World {
    let mut after = None;
    run_with(world, from, source, async |story| {
        story.ends(false, "Complete", true).await;
        after = Some(lock(&story.world).clone());
    });
    after.unwrap()
}

/// The same for a recovery from main-0, after these faults.
fn run_recovery(faults: &[Act], story: impl AsyncFnOnce(&mut Story)) {
    let acts = [&[Act::Put], faults, &[Act::Wait(3000), Act::Work(30)]].concat();
    let (report, world) = run_story_from(formed(3, "3.6", false), &acts, checked_plan);
    assert_eq!(report.violation, None, "{}", report.journal.join("\n"));
    let world = lock(&world).clone();
    run_with(world, &from_survivor(), SURVIVOR, story);
}

fn majority_wiped() -> [Act; 2] {
    ["main-1", "main-2"].map(|member| Act::Wipe(member.to_owned()))
}

fn run_with(mut world: World, from: &Value, source: &'static str, story: impl AsyncFnOnce(&mut Story)) {
    let (former, now) = (id(&world), world.clock());
    spec(&mut world, "startFrom", json!({"store": {"claimName": "backups"}, "file": "ancient.db"}));
    let asked = json!({"clusterRef": {"name": CLUSTER}, "from": from, "givesUp": former});
    world.api.create(&key("EtcdRestore", NAME), json!({"metadata": {}, "spec": asked}), &now);
    invariants::data_are_given_up(&mut world);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let world = Arc::new(Mutex::new(world));
        let operators = ["A", "B"].map(|name| Operator::new(name, &world, checked_plan));
        story(&mut Story { world, operators, former, source }).await;
    });
}

impl Story {
    /// Lets the first operator work until `reached`. With `crashes` it dies after every write that changes anything.
    async fn until(&mut self, crashes: bool, reached: impl Fn(&World) -> bool) {
        for round in 0..600 {
            if reached(&lock(&self.world)) {
                return;
            }
            let (operator, before) = (&mut self.operators[0], lock(&self.world).api.version());
            // Events come before the status, so an operator that always died at its first write would never get further.
            for write in 1..20 {
                let fault = crashes.then_some(Fault::Crash(Moment::Counted(write)));
                if round % 2 == 0 {
                    operator.passes_over::<EtcdRestore>(NAME, fault).await;
                } else {
                    operator.passes(fault).await;
                }
                if !operator.is_new() || lock(&self.world).api.version() != before {
                    break;
                }
            }
            let world = &mut *lock(&self.world);
            kubelet::wait(world, 500);
            let bootstraps_otherwise = |pod: &Value| {
                let is_new = names::serial(CLUSTER, name_of(pod)).is_some_and(|serial| serial >= 3);
                is_new && !pod.to_string().contains(self.source)
            };
            if id(world).is_none() && world.api.all("Pod").any(bootstraps_otherwise) {
                world.violate("restore", "a member founds the cluster without the checked backup");
            }
            assert_eq!(world.violation, None, "{}", world.journal.join("\n"));
        }
        panic!("not reached:\n{}", lock(&self.world).journal.join("\n"));
    }

    /// Waits for the phase, and until the cluster is at rest.
    async fn ends(&mut self, crashes: bool, wanted: &str, is_restored: bool) {
        let is_tidy = |world: &World| order(world).is_none() && world.pod(POD).is_none();
        self.until(crashes, |world| phase(world) == wanted && id(world).is_some() && is_tidy(world)).await;
        rest::settle(&self.world, &mut self.operators).await;
        let world = lock(&self.world);
        let journal = world.journal.join("\n");
        assert_eq!((world.violation.as_ref(), id(&world) != self.former), (None, is_restored), "{journal}");
        assert!(world.api.get("PersistentVolumeClaim", "main-0").is_some(), "{journal}");
    }

    fn has_reported(&self, words: &str) -> bool {
        lock(&self.world).journal.iter().any(|line| line.contains(words))
    }

    /// From now on no Pod can mount the store. Lets twenty minutes pass once this one waits for it.
    async fn store_is_held_from(&mut self, pod: &str) {
        lock(&self.world).store_is_held = true;
        self.until(false, |world| world.pod(pod).is_some_and(|(pod, _)| pod["status"]["phase"] == "Pending"))
            .await;
        self.operators[0].passes(None).await;
        kubelet::wait(&mut lock(&self.world), 20 * 60_000);
    }

    fn delete(&self) {
        lock(&self.world).api.remove(&key("EtcdRestore", NAME));
    }
}

/// The members stop; they have stopped; the first start is on record; its member has a Pod, which is the point of no return.
const MOMENTS: [fn(&World) -> bool; 4] = [
    |world| world.pod("main-1").is_none(),
    |world| order(world).is_some_and(|order| order.contains("\"Start\"")),
    |world| id(world).is_none(),
    |world| world.pod("main-3").is_some(),
];

#[test]
fn a_restore_ends_also_if_the_operator_crashes_after_every_effect() {
    for crashes in [false, true] {
        run_story(async |story| {
            story.ends(crashes, "Complete", true).await;
            assert!(story.has_reported("the EtcdRestore undo"));
            assert!(!story.has_reported("spec.state") && !story.has_reported("spec.startFrom"));
        });
    }
}

#[test]
fn a_deleted_restore_wakes_the_cluster_until_a_member_has_the_backup() {
    for (moment, is_restored) in MOMENTS.into_iter().zip([false, false, false, true]) {
        run_story(async |story| {
            story.until(true, moment).await;
            story.delete();
            story.ends(false, "Deleted", is_restored).await;
        });
    }
}

#[test]
fn a_lost_order_is_written_again() {
    for moment in MOMENTS {
        run_story(async |story| {
            story.until(true, moment).await;
            lock(&story.world).api.change(&key("EtcdCluster", CLUSTER), |cluster| {
                cluster["metadata"]["annotations"] = json!({});
            });
            story.operators[0].passes(None).await;
            story.ends(false, "Complete", true).await;
        });
    }
}

#[test]
fn a_backup_that_cannot_be_read_leaves_the_cluster_its_data() {
    run_story(async |story| {
        lock(&story.world).backup_is_lost = true;
        story.ends(false, "Rejected", false).await;
        assert!(story.has_reported("there is no such file") && !story.has_reported("DELETE Pod main-"));
    });
    for moment in [MOMENTS[0], MOMENTS[2]] {
        run_story(async |story| {
            story.until(true, moment).await;
            lock(&story.world).backup_is_lost = true;
            story.ends(false, "Failed", false).await;
        });
    }
}

#[test]
fn a_store_that_cannot_be_mounted_leaves_the_cluster_its_data() {
    run_story(async |story| {
        story.store_is_held_from(POD).await;
        story.ends(false, "Rejected", false).await;
        assert!(
            story.has_reported("kubectl describe pod undo-restore")
                && !story.has_reported("DELETE Pod main-")
        );
    });
    run_story(async |story| {
        story.until(false, MOMENTS[0]).await;
        story.store_is_held_from("main-trial").await;
        story.ends(false, "Failed", false).await;
        assert!(story.has_reported("kubectl describe pod main-trial"));
    });
}

#[test]
fn a_restore_whose_member_does_not_start_is_stalled_until_it_does() {
    run_story(async |story| {
        story.until(true, MOMENTS[2]).await;
        story.store_is_held_from("main-3").await;
        let is_stalled = |world: &World| {
            let conditions = world.api.get("EtcdRestore", NAME).unwrap()["status"]["conditions"].to_string();
            conditions.contains("\"Stalled\"") && conditions.contains("kubectl describe pod main-3")
        };
        story.until(false, is_stalled).await;
        lock(&story.world).store_is_held = false;
        story.ends(false, "Complete", true).await;
    });
}

#[test]
fn the_delayed_order_of_a_deleted_restore_stops_no_member() {
    run_story(async |story| {
        story.until(true, |world| phase(world) == "Stopping").await;
        story.operators[1]
            .passes_over::<EtcdRestore>(NAME, Some(Fault::Hold(Moment::Named("PATCH EtcdCluster"))))
            .await;
        assert!(story.operators[1].is_held());
        story.delete();
        story.operators[1].goes_on().await;
        assert!(order(&lock(&story.world)).is_some());
        story.ends(false, "Deleted", false).await;
        assert!(!story.has_reported("DELETE Pod main-"));
    });
}

#[test]
fn the_volume_of_a_former_learner_is_kept() {
    run_story(async |story| {
        story.until(true, MOMENTS[2]).await;
        lock(&story.world).api.change(&key("PersistentVolumeClaim", "main-0"), |claim| {
            claim["metadata"]["annotations"][names::STATE] = "joining".into();
        });
        story.ends(false, "Complete", true).await;
    });
}

#[test]
fn a_stopped_cluster_does_not_wait_for_the_roll_outs_of_others() {
    run_story(async |story| {
        story.until(true, MOMENTS[1]).await;
        story.operators[0].is_busy_elsewhere();
        story.operators[0].passes(None).await;
        assert!(lock(&story.world).pod("main-trial").is_some());
    });
}

#[test]
fn an_operator_that_loses_the_rights_for_restores_wakes_the_cluster() {
    run_story(async |story| {
        story.until(true, MOMENTS[1]).await;
        lock(&story.world).api.policies =
            vec![Policy::Revoke("get", "EtcdRestore"), Policy::Revoke("patch", "EtcdCluster")];
        story.operators[0].passes(None).await;
        let world = lock(&story.world);
        assert!(order(&world).is_some() && world.pod("main-0").is_some(), "{}", world.journal.join("\n"));
    });
}

#[test]
fn a_complete_restore_names_the_mirrors_of_its_cluster() {
    run_story(async |story| {
        for (name, cluster) in [("ours", CLUSTER), ("theirs", "other")] {
            let asked = json!({"active": "a", "sites": [{"name": "a", "clusterRef": {"name": cluster}}]});
            let world = &mut *lock(&story.world);
            let now = world.clock();
            world.api.create(&key("EtcdMirror", name), json!({"metadata": {}, "spec": asked}), &now);
        }
        story.until(false, |world| phase(world) == "Complete").await;
        let status = lock(&story.world).api.get("EtcdRestore", NAME).unwrap()["status"].to_string();
        assert!(status.contains("/ours.") && !status.contains("theirs"), "{status}");
    });
}

#[test]
fn a_restore_says_which_volumes_keep_the_former_data() {
    for (lost, said) in [(2, "main-2"), (3, "No volume with its former data is left")] {
        run_story(async |story| {
            for (number, kind) in
                (0..lost).flat_map(|number| [(number, "Pod"), (number, "PersistentVolumeClaim")])
            {
                super::strangers::removed(&mut lock(&story.world), kind, &format!("main-{number}"));
            }
            super::kubelet::wait(&mut lock(&story.world), 10_000);
            story.until(false, |world| phase(world) == "Complete").await;
            let journal = lock(&story.world).journal.clone();
            let begins = journal.iter().find(|line| line.contains("restarts from the data that"));
            assert!(begins.is_some_and(|line| line.contains(said) && !line.contains("main-0")), "{begins:?}");
        });
    }
}

#[test]
fn a_recovery_starts_from_its_survivor_also_if_the_operator_crashes_after_every_effect() {
    for crashes in [false, true] {
        run_recovery(&majority_wiped(), async |story| {
            story.ends(crashes, "Complete", true).await;
            assert!(story.has_reported("the volume main-0") && !story.has_reported("spec.state"));
        });
    }
}

#[test]
fn a_recovery_waits_for_a_status_that_is_older_than_the_loss_of_quorum() {
    let faults = [majority_wiped().as_slice(), &[Act::Wait(3000)]].concat();
    let (_, world) = run_story_from(formed(3, "3.6", false), &faults, checked_plan);
    let world = lock(&world).clone();
    assert!(super::status::is_ready(&world.cluster().unwrap()["status"]));
    run_with(world, &from_survivor(), SURVIVOR, async |story| {
        story.operators[0].passes_over::<EtcdRestore>(NAME, None).await;
        let status = lock(&story.world).api.get("EtcdRestore", NAME).unwrap()["status"].clone();
        assert!(
            status["phase"].is_null() && status["summary"].to_string().contains("is older than"),
            "{status}"
        );
        story.ends(false, "Complete", true).await;
    });
}

#[test]
fn a_deleted_recovery_wakes_the_cluster_until_a_member_has_the_survivors_data() {
    for (moment, is_restored) in MOMENTS.into_iter().zip([false, false, false, true]) {
        run_recovery(&majority_wiped(), async |story| {
            story.until(true, moment).await;
            story.delete();
            story.ends(false, "Deleted", is_restored).await;
        });
    }
}

#[test]
fn a_survivor_that_etcd_cannot_serve_leaves_the_cluster_its_data() {
    run_recovery(&majority_wiped(), async |story| {
        lock(&story.world).backup_is_lost = true;
        story.ends(false, "Failed", false).await;
        assert!(story.has_reported("The volume main-0 cannot be restored"));
    });
}

#[test]
fn a_recovery_of_a_cluster_with_quorum_stops_no_member() {
    run_recovery(&[], async |story| {
        story.ends(false, "Rejected", false).await;
        assert!(story.has_reported("has quorum") && !story.has_reported("DELETE Pod main-"));
    });
}

#[test]
fn a_recovery_stops_no_member_of_a_cluster_that_has_quorum_and_is_not_ready() {
    let full = ["data 2100 0", "guests alarm main-0"].as_slice();
    for faults in [full, &["blind main-0", "blind main-1", "blind main-2"]] {
        let faults: Vec<Act> = faults.iter().map(|line| Act::parse(line).unwrap()).collect();
        run_recovery(&faults, async |story| {
            assert!(!super::status::is_ready(&lock(&story.world).cluster().unwrap()["status"]));
            story.until(false, |world| !phase(world).is_empty()).await;
            assert_eq!(phase(&lock(&story.world)), "Rejected");
        });
    }
}

#[test]
fn a_recovery_that_has_waited_for_the_operator_is_rejected() {
    run_recovery(&majority_wiped(), async |story| {
        lock(&story.world).now += 3_600_000;
        story.until(false, |world| !phase(world).is_empty()).await;
        assert!(
            story.has_reported("chosen more than ten minutes ago") && order(&lock(&story.world)).is_none()
        );
    });
}

#[test]
fn a_recovery_fails_if_quorum_returns_before_the_members_stop() {
    run_recovery(&["main-1", "main-2"].map(|member| Act::Stop(member.to_owned())), async |story| {
        story.until(false, |world| phase(world) == "Stopping").await;
        rest::settle(&story.world, &mut story.operators).await;
        story.ends(false, "Failed", false).await;
        assert!(story.has_reported("has quorum") && !story.has_reported("DELETE Pod main-"));
    });
}
