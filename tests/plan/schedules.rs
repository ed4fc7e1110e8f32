//! Which Jobs a schedule makes and replaces, and which store its status is about.

use jiff::Timestamp;
use quorate_api::backup::{BackupMade, BackupStatus};
use quorate_api::{EtcdBackupSchedule, EtcdCluster};
use quorate_plan::backup::jobs::{JobState, ScheduleJob};
use quorate_plan::backup::observed::Observed;
use quorate_plan::backup::plan::Inputs;
use quorate_plan::backup::space::store_too_small;
use quorate_plan::backup::status::{missing_references, status};
use quorate_plan::backup::store::{PresentStore, References, StoreId};
use quorate_plan::backup::task::{HasTask as _, Task};
use quorate_plan::installation::Installation;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::next_pod::NeededKind;
use serde_json::{Value, json};

use crate::object;

/// From midnight.
fn at(minute: i64) -> Timestamp {
    Timestamp::from_second(1_789_948_800 + minute * 60).unwrap()
}

/// A schedule for 03:00 whose backup of midnight is in its status, with the objects that the operator has made for it.
#[derive(Clone)]
struct Nightly {
    spec: Value,
    cluster: Value,
    claim: Option<Value>,
    secret: Option<Value>,
    observed: Observed,
    status: BackupStatus,
}

impl Nightly {
    fn new() -> Self {
        let store = json!({"claimName": "backups", "secretRef": {"name": "keys"}});
        let file = "main-a1-20260921T000000Z.db".to_owned();
        let mut this = Self {
            spec: json!({"clusterRef": {"name": "main"}, "store": store, "schedule": "0 3 * * *", "continuous": true}),
            cluster: json!({}),
            claim: Some(json!({"metadata": {"uid": "1"}})),
            secret: Some(
                json!({"data": {"AGE_RECIPIENTS": "a", "AWS_ENDPOINT_URL": "b", "AWS_SESSION_TOKEN": "c"}}),
            ),
            observed: Observed::default(),
            status: BackupStatus {
                last: Some(BackupMade { file, time: at(0).to_string(), ..BackupMade::default() }),
                ..BackupStatus::default()
            },
        };
        this.reconcile(1, "Healthy");
        let cron_job = this.wanted(ObjectKind::CronJob);
        this.observed.follower = this.wanted(ObjectKind::Deployment);
        this.observed.job = cron_job;
        this.observed.job.as_mut().unwrap()["metadata"]["creationTimestamp"] = json!(at(0));
        this
    }

    fn task(&self) -> Task {
        object::<EtcdBackupSchedule>("EtcdBackupSchedule", &self.spec, &json!({})).task()
    }

    fn store(&self) -> PresentStore {
        let mut references = References::default();
        references.add(NeededKind::PersistentVolumeClaim, "backups", self.claim.as_ref());
        references.add(NeededKind::Secret, "keys", self.secret.as_ref());
        PresentStore::of(&self.task(), &self.status, self.observed.job.as_ref(), references)
    }

    /// Updates the status, while the cluster's members have this reason.
    fn reconcile(&mut self, minute: i64, reason: &str) -> String {
        let condition = json!({"type": "AllMembersHealthy", "status": "True", "reason": reason, "message": "", "lastTransitionTime": at(0)});
        let of_cluster = json!({"clusterID": "a1", "readyReplicas": i32::from(reason == "Healthy"), "conditions": [condition]});
        let mut cluster: EtcdCluster = object("EtcdCluster", &self.cluster, &of_cluster);
        cluster.metadata.generation = Some(minute);
        self.observed.cluster = Some(cluster);
        self.observed.store = self.store();
        let finding = missing_references(&self.status, &self.task(), &self.observed, at(minute));
        self.status = status(&self.status, &self.task(), &self.observed, finding.as_ref(), at(minute));
        self.status.summary.clone().unwrap()
    }

    fn plan<T>(&self, minute: i64, ask: impl FnOnce(&Inputs) -> T) -> T {
        ask(&Inputs {
            installation: &Installation::of("quorate:1"),
            task: &self.task(),
            observed: &Observed { store: self.store(), ..self.observed.clone() },
            cluster: self.observed.cluster.as_ref().unwrap(),
            status: &self.status,
            now: at(minute),
        })
    }

    fn wanted(&self, kind: ObjectKind) -> Option<Value> {
        self.plan(1, |inputs| {
            inputs.wanted().into_iter().find(|(own, ..)| *own == kind).map(|(_, manifest, _)| manifest)
        })
    }

    fn extra_job(&mut self, minute: i64, reason: &str) -> Option<Value> {
        self.reconcile(minute, reason);
        self.plan(minute, |inputs| inputs.extra_job())
    }

    /// Adds a Job as the CronJob, or the operator with this manifest, makes it.
    fn add_job(&mut self, manifest: Option<&Value>, minute: i64, state: JobState) {
        let manifest = manifest.unwrap_or(&self.observed.job.as_ref().unwrap()["spec"]["jobTemplate"]);
        let annotation = |name: &str| manifest["metadata"]["annotations"][name].as_str().map(str::to_owned);
        self.observed.jobs.push(ScheduleJob {
            name: format!("{state:?}"),
            uid: String::new(),
            created: Some(at(minute)),
            state,
            store: annotation(names::STORE_ID).and_then(|id| StoreId::parse(&id)),
            template: annotation(names::TEMPLATE),
            hibernation: annotation(names::BEFORE_HIBERNATION),
        });
    }

    fn outdated(&self) -> Vec<String> {
        self.plan(1, |inputs| inputs.outdated_jobs().into_iter().map(|job| job.name.clone()).collect())
    }

    fn with(&self, edit: impl FnOnce(&mut Self)) -> Self {
        let mut edited = self.clone();
        edit(&mut edited);
        edited
    }
}

#[test]
fn a_store_changes_with_its_place_and_its_keys_but_not_with_its_credentials() {
    let schedule = Nightly::new();
    let has_changed = |edit: fn(&mut Nightly)| schedule.with(edit).store().has_changed;
    assert!(has_changed(|one| one.spec["store"]["claimName"] = "other".into()));
    assert!(has_changed(|one| one.spec["store"]["secretRef"]["name"] = "other".into()));
    assert!(has_changed(|one| one.claim = Some(json!({"metadata": {"uid": "2"}}))));
    assert!(has_changed(|one| one.claim = None));
    assert!(has_changed(|one| one.secret.as_mut().unwrap()["data"]["AWS_ENDPOINT_URL"] = "x".into()));
    assert!(has_changed(|one| one.secret.as_mut().unwrap()["data"]["AGE_IDENTITY"] = "x".into()));
    assert!(!has_changed(|_| ()));
    assert!(!has_changed(|one| one.secret.as_mut().unwrap()["data"]["AWS_SESSION_TOKEN"] = "x".into()));
    assert!(!has_changed(|one| one.secret = None));
    assert!(!has_changed(|one| one.spec["keep"] = 3.into()));
    // Its Jobs are all that keeps the files of a deleted claim.
    assert!(!has_changed(|one| one.claim.as_mut().unwrap()["metadata"]["deletionTimestamp"] = json!(at(1))));
}

#[test]
fn an_upgrade_of_the_operator_makes_no_backup_and_deletes_no_finished_job() {
    let mut schedule = Nightly::new();
    let cron_job = schedule.observed.job.as_mut().unwrap();
    cron_job["spec"]["jobTemplate"]["metadata"]["annotations"].take();
    cron_job["spec"]["jobTemplate"]["spec"]["template"]["metadata"]["annotations"].take();
    schedule.add_job(None, 0, JobState::Succeeded);
    schedule.add_job(None, 0, JobState::Running);
    assert!(!schedule.store().has_changed && schedule.outdated().is_empty());
    assert_eq!((schedule.wanted(ObjectKind::Job), schedule.extra_job(2, "Healthy")), (None, None));
    schedule.status.observed_generation = Some(-1);
    assert!(schedule.store().has_changed, "the edit may have named another store");
}

#[test]
fn a_new_key_does_not_stop_the_follower_but_a_new_address_does() {
    let replicas = |key: &str| {
        let edited = Nightly::new().with(|one| {
            one.secret.as_mut().unwrap()["data"][key] = "x".into();
            one.status.last = None;
        });
        edited.wanted(ObjectKind::Deployment).unwrap()["spec"]["replicas"].clone()
    };
    assert_eq!([replicas("AGE_RECIPIENTS"), replicas("AWS_ENDPOINT_URL")], [1, 0]);
}

#[test]
fn a_correction_replaces_stuck_jobs_and_another_store_all() {
    let mut schedule = Nightly::new();
    for state in [JobState::Waiting, JobState::Running, JobState::Succeeded, JobState::Failed] {
        schedule.add_job(None, 0, state);
    }
    assert_eq!(schedule.outdated(), [""; 0]);
    let resources = json!({"limits": {"cpu": "500m"}});
    assert_eq!(schedule.with(|one| one.spec["resources"] = resources).outdated(), ["Waiting", "Failed"]);
    assert_eq!(schedule.with(|one| one.spec["store"]["claimName"] = "other".into()).outdated().len(), 4);
}

#[test]
fn a_missed_backup_is_made_up_for_once_unless_kubernetes_does_that() {
    let asleep = Nightly::new().with(|one| drop(one.reconcile(60, "Hibernated")));
    assert_eq!(asleep.clone().extra_job(170, "Healthy"), None, "no run was missed");
    assert_eq!(asleep.clone().extra_job(185, "Healthy"), None, "the CronJob still begins that run");
    assert_eq!(asleep.clone().extra_job(400, "Hibernated"), None);
    let mut awake = asleep;
    let job = awake.extra_job(400, "Healthy").unwrap();
    assert_eq!(awake.extra_job(401, "Healthy").as_ref(), Some(&job), "its name stays");
    awake.add_job(Some(&job), 400, JobState::Failed);
    assert_eq!(awake.extra_job(402, "Healthy"), None);

    let mut running = Nightly::new();
    assert!((2..190).all(|minute| running.extra_job(minute, "Healthy").is_none()));
    assert!(running.clone().extra_job(190, "Healthy").is_some(), "Kubernetes was off");
    running.observed.job.as_mut().unwrap()["status"] = json!({"lastScheduleTime": at(180)});
    assert!(running.clone().extra_job(181, "Healthy").is_some(), "the Job of that run was replaced");
    running.add_job(None, 180, JobState::Running);
    assert_eq!(running.extra_job(200, "Healthy"), None);
}

#[test]
fn a_revocation_starts_a_backup_unless_a_later_one_has_begun() {
    let extra_job = |schedule: &Nightly| {
        let mut schedule = schedule.clone();
        let status = schedule.observed.cluster.as_mut().unwrap().status.as_mut().unwrap();
        status.revocations = serde_json::from_value(json!({"list": "a", "backupAfter": at(5)})).unwrap();
        schedule.plan(6, |inputs| inputs.extra_job())
    };
    let with_backup = |time: &str| {
        let file = format!("main-a1-20260921T{time}Z.db");
        let last = BackupMade { file, time: at(6).to_string(), ..BackupMade::default() };
        Nightly::new().with(|one| one.status.last = Some(last))
    };
    assert!(extra_job(&with_backup("000459")).is_some(), "it has ended later, but begun earlier");
    assert_eq!(extra_job(&with_backup("000501")), None);
    assert_eq!(extra_job(&Nightly::new().with(|one| one.add_job(None, 4, JobState::Running))), None);
    assert_eq!(extra_job(&Nightly::new().with(|one| one.spec["paused"] = true.into())), None);
}

#[test]
fn each_hibernation_has_one_backup() {
    let mut schedule = Nightly::new().with(|one| one.cluster = json!({"state": "Hibernated"}));
    let job = schedule.extra_job(5, "Healthy").unwrap();
    assert_eq!(job["metadata"]["name"], "main-hibernate");
    schedule.add_job(Some(&job), 5, JobState::Succeeded);
    assert_eq!(schedule.outdated(), [""; 0]);
    schedule.reconcile(9, "Healthy");
    assert_eq!(schedule.outdated(), ["Succeeded"], "that Job is of an earlier generation");
    assert_eq!(schedule.with(|one| one.spec["paused"] = true.into()).extra_job(9, "Healthy"), None);
    assert_eq!(schedule.with(|one| one.cluster["paused"] = true.into()).extra_job(9, "Healthy"), None);
}

#[test]
fn a_backup_that_has_failed_before_a_hibernation_is_made_after_it() {
    let mut schedule = Nightly::new().with(|one| one.cluster = json!({"state": "Hibernated"}));
    let job = schedule.extra_job(5, "Healthy").unwrap();
    schedule.add_job(Some(&job), 5, JobState::Failed);
    assert_eq!(schedule.extra_job(5, "Healthy"), None);
    schedule.cluster = json!({});
    assert!(schedule.extra_job(20, "Healthy").is_some());
    schedule.status.last.as_mut().unwrap().time = at(21).to_string();
    assert_eq!(schedule.extra_job(22, "Healthy"), None);
}

#[test]
fn no_pod_changes_the_group_of_all_files_at_its_start() {
    let new = Nightly::new().with(|one| one.status.last = None);
    for kind in [ObjectKind::CronJob, ObjectKind::Job, ObjectKind::Deployment] {
        let manifest = new.wanted(kind).unwrap().to_string();
        assert!(manifest.contains(r#""fsGroupChangePolicy":"OnRootMismatch""#), "{manifest}");
    }
}

#[test]
fn a_missing_object_is_named_at_once_and_then_stalls_the_schedule() {
    let mut schedule = Nightly::new().with(|one| one.secret = None);
    let message = "The store cannot be used: the Secret keys does not exist.";
    assert_eq!(schedule.reconcile(2, "Healthy"), format!("BackupRunning: {message}"));
    assert_eq!(schedule.reconcile(3, "Healthy"), format!("BackupFailed: {message}"));
}

#[test]
fn a_volume_is_too_small_if_fewer_backups_fit_than_are_kept() {
    let schedule = Nightly::new();
    let message = |fields: Value, fitting| {
        let edited = schedule
            .with(|one| one.spec.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone()));
        store_too_small(&edited.status, &edited.task(), Some(fitting), at(1))
            .map(|condition| condition.message)
    };
    let hourly = json!({"schedule": "17 * * * *"});
    assert_eq!(message(hourly.clone(), 60), None);
    let expected = "The volume backups can keep 59 backups of the present size, and the schedule keeps up to 60. When it is full, hourly backups are deleted early, and then daily ones. Expand the volume, or set spec.keep to 47.";
    assert_eq!(message(hourly.clone(), 59).as_deref(), Some(expected));
    assert_eq!(message(json!({"schedule": "17 * * * *", "keep": 47}), 59), None);
    assert!(message(hourly, 5).unwrap().ends_with("set spec.keep to 1 and spec.keepDaily to 5."));
    assert_eq!(message(json!({"schedule": "17 * * * *", "keep": 1, "keepDaily": 5}), 5), None);
    assert_eq!(message(json!({}), 48), None, "nightly backups are daily ones, too");
    let tiers = json!({"keep": 2, "keepDays": 7, "keepDaily": 0, "keepMonthly": 3});
    assert_eq!([9, 10].map(|fitting| message(tiers.clone(), fitting).is_some()), [true, false]);
}
