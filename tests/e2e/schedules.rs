//! A schedule that is Ready can be restored now: after edits of its store, corrections, hibernation, and on a small volume.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Patch, PatchParams, PostParams};
use quorate::api::EtcdBackupSchedule;
use quorate::api::backup::{BackupMade, BackupStatus};
use quorate::api::condition::{READY, is_true};
use serde_json::{Value, from_value, json};

use crate::support::{Story, eventually, kubectl, measured, quorate, story};

const YEARLY: &str = "0 0 1 1 *";

impl Story {
    async fn one_member(&self) {
        self.create(json!({"replicas": 1})).await;
        self.healthy().await;
    }

    async fn create_claim(&self, name: &str, size: &str) {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
        let claim = from_value(json!({"metadata": {"name": name}, "spec": spec})).unwrap();
        self.api::<PersistentVolumeClaim>().create(&PostParams::default(), &claim).await.unwrap();
    }

    async fn create_schedule(&self, claim: &str, fields: Value) {
        let mut spec =
            json!({"clusterRef": {"name": "main"}, "store": {"claimName": claim}, "schedule": YEARLY});
        spec.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let schedule = EtcdBackupSchedule::new("main", from_value(spec).unwrap());
        self.api().create(&PostParams::default(), &schedule).await.unwrap();
    }

    async fn edit_schedule(&self, spec: Value) {
        let patch = Patch::Merge(json!({"spec": spec}));
        self.api::<EtcdBackupSchedule>().patch("main", &PatchParams::default(), &patch).await.unwrap();
    }

    /// The status for the present spec.
    async fn schedule_status(&self) -> BackupStatus {
        eventually("the operator has seen the schedule", async || {
            let schedule = self.api::<EtcdBackupSchedule>().get("main").await.unwrap();
            schedule.status.filter(|status| status.observed_generation == schedule.metadata.generation)
        })
        .await
    }

    /// Waits until a condition has a status, and these words in its message.
    async fn schedule_says(&self, type_: &str, status: &str, words: &str) -> String {
        let message = eventually(&format!("{type_} is {status} with {words:?}"), async || {
            let found = self.schedule_status().await.conditions.into_iter().find(|one| one.type_ == type_)?;
            (found.status == status && found.message.contains(words)).then_some(found.message)
        })
        .await;
        println!("{type_}={status}: {message}");
        message
    }

    async fn ready_backup(&self) -> BackupMade {
        eventually("the schedule is Ready", async || {
            let status = self.schedule_status().await;
            if is_true(&status.conditions, READY) { status.last } else { None }
        })
        .await
    }

    async fn backup_after(&self, earlier: &BackupMade) -> BackupMade {
        let is_made = async || Some(self.ready_backup().await).filter(|last| last != earlier);
        eventually("another backup is made", is_made).await
    }

    fn run_kubectl(&self, command: &str) -> String {
        kubectl(&command.split(' ').chain(["-n", &self.namespace]).collect::<Vec<_>>())
    }

    fn run_quorate(&self, command: &str) -> String {
        let (code, output, errors) =
            quorate(&["-n", &self.namespace].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
        println!("$ quorate {command}\n{errors}{output}");
        assert_eq!(code, Some(0), "{command}");
        output
    }

    /// Runs a command until it prints these words, and then interrupts it.
    fn waits_with(&self, command: &str, words: &str) {
        let mut running = Command::new(env!("CARGO_BIN_EXE_quorate"));
        running.args(command.split(' ')).args(["-n", &self.namespace]).stderr(Stdio::piped());
        let mut running = running.spawn().unwrap();
        let mut lines = BufReader::new(running.stderr.take().unwrap()).lines().map(Result::unwrap);
        let line = lines.find(|line| line.contains(words));
        println!("$ quorate {command}\n{}", line.as_deref().unwrap_or_default());
        assert!(line.is_some(), "{command} has ended without {words:?}");
        Command::new("kill").args(["-INT", &running.id().to_string()]).status().unwrap();
        lines.for_each(drop);
        running.wait().unwrap();
    }
}

#[tokio::test]
async fn another_store_gets_a_backup_before_the_schedule_is_ready() {
    story("another-store", async |story| {
        story.one_member().await;
        story.create_claim("first", "1Gi").await;
        story.create_claim("second", "1Gi").await;
        story.create_schedule("first", json!({"continuous": true})).await;
        story.schedule_says("ChangesKept", "True", "").await;
        // Back in the first store, too, it does not rely on the backup that it has made there.
        for (claim, keys) in [("second", 10), ("first", 20)] {
            story.write(&format!("{claim}-"), 10).await;
            let begun = Instant::now();
            story.edit_schedule(json!({"store": {"claimName": claim}})).await;
            let last = story.ready_backup().await;
            measured(&format!("a schedule is Ready in another store after {:.0?}", begun.elapsed()));
            assert!(last.keys == keys && story.volume(claim).await.join(&last.file).exists(), "{last:?}");
            assert!(story.run_quorate("restore main").contains(&format!("Revision {}, ", last.revision)));
        }
        story.edit_schedule(json!({"store": {"claimName": "frist"}})).await;
        let status = story.schedule_status().await;
        assert!(status.last.is_none() && status.summary.unwrap().contains("frist does not exist"));
        story.schedule_says("Stalled", "True", "the PersistentVolumeClaim frist does not exist").await;
        story.create_claim("frist", "1Gi").await;
        let last = story.ready_backup().await;
        assert!(story.volume("frist").await.join(last.file).exists());
    })
    .await;
}

#[tokio::test]
async fn a_correction_replaces_the_job_that_is_stuck() {
    story("corrected", async |story| {
        story.one_member().await;
        story.create_claim("store", "1Gi").await;
        story.limits(json!({"max": {"cpu": "500m"}})).await;
        story.create_schedule("stroe", json!({})).await;
        story.schedule_says("Ready", "False", "stroe does not exist").await;
        story.edit_schedule(json!({"store": {"claimName": "store"}, "continuous": true})).await;
        story.schedule_says("Stalled", "True", "its Job has no Pod").await;
        let begun = Instant::now();
        story
            .edit_schedule(json!({"resources": {"limits": {"cpu": "500m"}, "requests": {"cpu": "50m"}}}))
            .await;
        story.ready_backup().await;
        measured(&format!("a corrected schedule is Ready after {:.0?}", begun.elapsed()));
        story.schedule_says("ChangesKept", "True", "").await;
        assert_eq!(story.run_kubectl("get pods --field-selector=status.phase=Pending -o name").trim(), "");
    })
    .await;
}

#[tokio::test]
async fn a_missing_secret_is_named_by_the_schedule_and_by_commands_that_wait() {
    story("no-secret", async |story| {
        story.one_member().await;
        story.create_claim("store", "1Gi").await;
        story.create_schedule("store", json!({})).await;
        story.ready_backup().await;
        story
            .edit_schedule(json!({"continuous": true, "store": {"secretRef": {"name": "backup-key"}}}))
            .await;
        let missing = "the Secret backup-key does not exist";
        assert!(story.schedule_status().await.summary.unwrap().contains(missing));
        story.schedule_says("ChangesKept", "False", missing).await;
        story.waits_with("backup now main", r#"secret "backup-key" not found"#);
        story.waits_with("restore main", missing);
        story.schedule_says("Stalled", "True", missing).await;
        story.run_kubectl("create secret generic backup-key");
        let last = story.ready_backup().await;
        story.schedule_says("ChangesKept", "True", "").await;

        story.run_kubectl("delete secret backup-key");
        story.schedule_says("Ready", "False", missing).await;
        story.run_kubectl("create secret generic backup-key");
        assert_eq!(story.ready_backup().await, last, "the same Secret needs no new backup");
    })
    .await;
}

/// Kubernetes itself begins a run that is less than ten minutes late.
#[tokio::test]
async fn a_cluster_is_backed_up_before_it_hibernates_and_after_a_missed_run() {
    story("sleeps", async |story| {
        story.one_member().await;
        story.create_claim("store", "1Gi").await;
        story.create_schedule("store", json!({})).await;
        story.ready_backup().await;
        story.write("key-", 1).await;
        story.patch(json!({"state": "Hibernated"})).await;
        story.schedule_says("Paused", "True", "stopped").await;
        let before = story.schedule_status().await.last.unwrap();
        assert_eq!(before.keys, 1);
        let run = Timestamp::now() + SignedDuration::from_secs(65);
        story.edit_schedule(json!({"schedule": run.strftime("%-M %-H * * *").to_string()})).await;
        tokio::time::sleep(Duration::from_secs(670)).await;
        story.patch(json!({"state": "Running"})).await;
        story.backup_after(&before).await;
        assert_eq!(story.run_quorate("backups main").matches(".db").count(), 3);

        // A backup that cannot be made holds the members up only until the schedule is paused, or for ten minutes.
        story.edit_schedule(json!({"store": {"claimName": "none"}})).await;
        story.patch(json!({"state": "Hibernated"})).await;
        println!("{}", story.condition("Reconciling", "Hibernating").await);
        story.edit_schedule(json!({"paused": true})).await;
        story.condition("Paused", "Hibernated").await;
    })
    .await;
}

#[tokio::test]
async fn a_small_volume_is_reported_with_the_number_that_fits() {
    story("small-store", async |story| {
        story.one_member().await;
        let mut etcd = story.etcd("main-0").await;
        for number in 0..40 {
            etcd.put(format!("large-{number}"), vec![b'x'; 1_000_000], None).await.unwrap();
        }
        story.create_claim("store", "128Mi").await;
        story.create_schedule("store", json!({})).await;
        story.schedule_says("StoreTooSmall", "True", "set spec.keep to 1 and spec.keepDaily to 1.").await;
        assert_eq!(story.schedule_status().await.keep_daily, Some(14));
        assert!(story.run_quorate("status main").contains("can keep 1 backup"));
        let first = story.ready_backup().await;
        story.edit_schedule(json!({"schedule": "* * * * *"})).await;
        let second = story.backup_after(&first).await;
        let third = story.backup_after(&second).await;
        assert!(!story.volume("store").await.join(&first.file).exists(), "the full volume has made room");
        story.edit_schedule(json!({"keep": 1, "keepDaily": 1})).await;
        story.backup_after(&third).await;
        assert!(story.schedule_status().await.conditions.iter().all(|one| one.type_ != "StoreTooSmall"));
    })
    .await;
}

#[tokio::test]
async fn the_plan_of_a_restore_counts_what_it_discards_and_latest_has_the_last_write() {
    story("discards", async |story| {
        story.one_member().await;
        story.create_claim("store", "1Gi").await;
        story.create_schedule("store", json!({"continuous": true})).await;
        story.ready_backup().await;
        story.write("early-", 300).await;
        story.schedule_says("ChangesKept", "True", "").await;
        story.write("late-", 5).await;
        let plan = story.run_quorate("restore main");
        assert!(
            plan.contains("Revision 306, ") && plan.contains("Discards  only writes from now on"),
            "{plan}"
        );
        let plan = story.run_quorate("restore main --revision=1");
        assert!(
            plan.contains("Discards  305 revisions and all later writes: etcd is at revision 306"),
            "{plan}"
        );

        story.run_quorate("ctl main -- del --prefix late-");
        let history = story.run_quorate("history main late- --prefix");
        assert!(history.contains("307     5  deleted"), "{history}");
        story.run_quorate("ctl --root main -- compact 307");
        let undone = story.run_quorate("restore-keys main --prefix=late- --undo --yes");
        assert!(
            undone.contains("5 keys at revision 307, 20") && undone.contains("Keys written: 5."),
            "{undone}"
        );
    })
    .await;
}
