//! Regular tests whether a backup can be restored: the state that a restore would choose is checked as for a restore. With a
//! continuous schedule that state has the last changes, and the changes before its backup must also lead to that backup.
//!
//! | the Pod | the status | next |
//! |---|---|---|
//! | none | reports no test in the last days | the Pod is created |
//! | etcd serves the backup, or cannot | lacks that result | the status gets the result |
//! | etcd serves the backup, or cannot | has that result | the Pod is deleted |

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use quorate_api::EtcdCluster;
use quorate_api::backup::{BackupStatus, BackupStore, Drill, StartFrom};
use serde_json::Value;

use super::manifests::pod_metadata;
use super::observed::{Observed, RestoreTestPod};
use super::task::Task;
use crate::desired::Desired;
use crate::facts::canary::failure;
use crate::installation::Installation;
use crate::manifests::backup_store::{add_store_identity, mark, prefer_node_of_store};
use crate::manifests::base::typed_owner_references;
use crate::manifests::canary::{canary_pod, with_resources_of_member};
use crate::manifests::common::{is_controlled_by, string_map};
use crate::manifests::restore;
use crate::manifests::scratch::keep_node;
use crate::names;
use crate::observed::member_pod::START_TIMEOUT;

/// A test that has failed is repeated after this time, since there may be a newer backup.
const RETRY_INTERVAL: SignedDuration = SignedDuration::from_hours(1);
/// A follower has stored a change within this time.
pub(crate) const CHANGE_STORAGE_DELAY: SignedDuration = SignedDuration::from_secs(10);

/// What to do next.
#[derive(Debug, PartialEq)]
pub enum RestoreTestStep {
    /// The Pod is created from the first manifest, with small requests; or from the second, with a member's, where Kubernetes refuses less.
    Begin([Value; 2]),
    /// The Pod with this UID is deleted.
    End { uid: String },
}

/// Name of the Pod of a schedule's restore test.
pub fn name(task: &Task) -> String {
    format!("{}-drill", task.name)
}

/// The Pod of the restore test, if the schedule controls it.
fn own_test_pod<'a>(task: &Task, observed: &'a Observed) -> Option<&'a RestoreTestPod> {
    observed.restore_test.as_ref().filter(|test| is_controlled_by(&task.uid, &test.found))
}

/// The result of the schedule's restore test, once there is one.
pub fn result(task: &Task, observed: &Observed, now: Timestamp) -> Option<Drill> {
    test_result(own_test_pod(task, observed)?, now)
}

/// The result that the Pod of a restore test shows, once there is one.
pub(crate) fn test_result(test: &RestoreTestPod, now: Timestamp) -> Option<Drill> {
    let RestoreTestPod { pod, serves_since, ended, .. } = test;
    let created = pod.created?;
    if let Some(at) = serves_since {
        let seconds = Some(at.duration_since(created).as_secs());
        return Some(Drill { time: at.to_string(), seconds, problem: None });
    }
    if pod.disrupted || pod.deleting {
        return None;
    }
    let why = failure(pod);
    let unclear = || "its Pod has ended, and does not say why".to_owned();
    let why = if pod.ended() { Some(why.unwrap_or_else(unclear)) } else { why };
    let is_over = pod.ended() || created + START_TIMEOUT < now;
    let time = ended.unwrap_or(created + START_TIMEOUT).to_string();
    if !is_over {
        return None;
    }
    why.map(|why| Drill { time, seconds: None, problem: Some(why) })
}

/// The next step of the schedule's restore test, if one is due.
pub fn next(
    task: &Task,
    observed: &Observed,
    before: &BackupStatus,
    installation: &Installation,
    now: Timestamp,
) -> Option<RestoreTestStep> {
    let schedule = task.schedule.as_ref()?;
    let days = if schedule.paused { None } else { schedule.restore_test_days };
    if let Some(RestoreTestPod { pod, .. }) = own_test_pod(task, observed) {
        let is_reported = before.drill.is_some() && before.drill == result(task, observed, now);
        // Without a last backup, the Pod tests a former store.
        let is_wanted = days.is_some() && observed.cluster.is_some() && before.last.is_some();
        let is_over = is_reported || (pod.disrupted && pod.ended()) || !is_wanted;
        return (!pod.deleting && is_over).then(|| RestoreTestStep::End { uid: pod.uid.clone() });
    }
    let days = days?;
    let last = before.last.as_ref()?;
    let pause = |test: &Drill| match test.problem {
        None => SignedDuration::from_hours(24 * i64::from(days)),
        Some(_) => RETRY_INTERVAL,
    };
    let until = before.drill.as_ref().and_then(|test| {
        let at: Timestamp = test.time.parse().ok()?;
        at.checked_add(pause(test)).ok()
    });
    // The last changes before a backup reach the store some seconds after it.
    let changes_stored_at =
        last.time.parse::<Timestamp>().ok().and_then(|made| made.checked_add(CHANGE_STORAGE_DELAY).ok());
    let until = if schedule.continuous { until.max(changes_stored_at) } else { until };
    if until.is_some_and(|until| now < until) {
        return None;
    }
    let cluster = observed.cluster.as_ref()?;
    let from = StartFrom { cluster: Some(task.cluster.clone()), ..backup(task.store.clone(), None) };
    test_pod_manifests(task, &name(task), cluster, installation, &from).map(RestoreTestStep::Begin)
}

/// Names a file in a store, or its newest state, as the data to start from.
pub fn backup(store: BackupStore, file: Option<String>) -> StartFrom {
    StartFrom { store: Some(store), file, ..StartFrom::default() }
}

/// The Pod in which etcd serves a backup, in the sizes of [`RestoreTestStep::Begin`]. `None` if the cluster has no member or no valid spec.
pub fn test_pod_manifests(
    task: &Task,
    name: &str,
    cluster: &EtcdCluster,
    installation: &Installation,
    from: &StartFrom,
) -> Option<[Value; 2]> {
    let member = &cluster.status.as_ref()?.members.first()?.name;
    let desired = Desired::of(cluster, installation).ok()?;
    // The present cluster ID decides among timelines, as in the restore itself.
    let in_place = StartFrom { gives_up: cluster.cluster_id().map(str::to_owned), ..from.clone() };
    let mut pod = canary_pod(&desired, member, Some(&in_place));
    pod.metadata = ObjectMeta {
        name: Some(name.to_owned()),
        namespace: Some(task.namespace.clone()),
        owner_references: typed_owner_references(task.owner.clone()),
        ..pod_metadata(task, "drill")
    };
    // Policies that select members by the user's labels must hold for this Pod, too.
    let member_metadata =
        desired.spec.pod_template.as_ref().and_then(|template| template.metadata.clone()).unwrap_or_default();
    pod.label(member_metadata.labels);
    pod.annotate(member_metadata.annotations);
    pod.annotate(string_map([(names::START_FROM, mark(from).as_str())]));
    keep_node(&mut pod);
    prefer_node_of_store(&mut pod, from.store.as_ref()?);
    add_store_identity(&mut pod, from.store.as_ref()?);
    if task.schedule.is_some() {
        let fetch =
            pod.spec.init_containers.as_mut()?.iter_mut().find(|one| one.name == restore::CONTAINER)?;
        fetch.args.as_mut()?.push("--from-changes".to_owned());
    }
    let pod = pod.into_json();
    let larger = with_resources_of_member(&desired, &pod);
    Some([pod, larger])
}

#[cfg(test)]
mod tests {
    use quorate_api::EtcdBackupSchedule;
    use serde_json::json;

    use super::*;
    use crate::backup::manifests::Workloads;
    use crate::backup::store::StoreId;
    use crate::backup::task::HasTask as _;
    use crate::manifests::canary::canary_manifest;
    use crate::manifests::pod as member;

    fn at(minute: i64) -> Timestamp {
        Timestamp::from_second(1_790_000_000 + minute * 60).unwrap()
    }

    /// The Pod of the test, created in minute 0, with this status.
    fn restore_test_pod(status: &Value, minute: i64) -> Observed {
        let cluster: EtcdCluster = serde_json::from_value(json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster",
            "metadata": {"name": "main", "namespace": "default", "uid": "c"}, "spec": {},
            "status": {"members": [{"name": "main-0"}]},
        }))
        .unwrap();
        let owner =
            json!([{"apiVersion": "v1", "kind": "x", "name": "main", "uid": "s", "controller": true}]);
        let pod = json!({
            "metadata": {"name": "main-drill", "uid": "p", "creationTimestamp": at(0), "ownerReferences": owner},
            "status": status,
        });
        let test = (!status.is_null()).then(|| RestoreTestPod::of(pod, at(minute)).unwrap());
        Observed { cluster: Some(cluster), restore_test: test, ..Observed::default() }
    }

    fn task(days: Option<i32>) -> Task {
        let schedule: EtcdBackupSchedule = serde_json::from_value(json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdBackupSchedule",
            "metadata": {"name": "main", "namespace": "default", "uid": "s"},
            "spec": {"clusterRef": {"name": "main"}, "store": {"claimName": "backups"}, "drillEveryDays": days},
        }))
        .unwrap();
        schedule.task()
    }

    #[test]
    fn the_newest_backup_is_tried_once_in_so_many_days() {
        let installation = Installation::of("quorate:1");
        let step = |days, seen: &Observed, before: &BackupStatus, minute| {
            next(&task(days), seen, before, &installation, at(minute))
        };
        let last =
            Some(quorate_api::backup::BackupMade { file: "main-7.db".to_owned(), ..Default::default() });
        let nothing = restore_test_pod(&Value::Null, 0);
        let none = BackupStatus::default();
        assert_eq!(step(Some(7), &nothing, &none, 0), None, "there is no backup yet");
        let before = BackupStatus { last, ..none };
        assert_eq!(step(None, &nothing, &before, 0), None);
        let Some(RestoreTestStep::Begin([pod, _])) = step(Some(7), &nothing, &before, 0) else {
            panic!("no Pod")
        };
        assert!(pod.to_string().contains("--cluster=main") && pod["metadata"]["name"] == "main-drill");
        assert!(pod.to_string().contains("--from-changes"));

        let ready = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": at(1)}]});
        let seen = restore_test_pod(&ready, 2);
        let shown = result(&task(Some(7)), &seen, at(2)).unwrap();
        assert_eq!((shown.seconds, &shown.problem), (Some(60), &None));
        assert_eq!(step(Some(7), &seen, &before, 2), None, "the status does not say so yet");
        let after = BackupStatus { drill: Some(shown), ..before };
        assert_eq!(step(Some(7), &seen, &after, 2), Some(RestoreTestStep::End { uid: "p".to_owned() }));
        assert_eq!(step(Some(7), &nothing, &after, 7 * 24 * 60), None);
        assert!(step(Some(7), &nothing, &after, 7 * 24 * 60 + 1).is_some());
    }

    #[test]
    fn all_pods_with_the_volume_of_a_store_prefer_each_others_node() {
        let task = task(None);
        let installation = Installation::of("quorate:1");
        let cluster = restore_test_pod(&Value::Null, 0).cluster.unwrap();
        let desired = Desired::of(&cluster, &installation).unwrap();
        let from = backup(task.store.clone(), None);
        let store = &StoreId::default();
        let job =
            Workloads { task: &task, cluster: &cluster, installation: &installation, store }.job("first");
        let saves = job["spec"]["template"].clone();
        let label = saves["metadata"]["labels"][names::STORE].as_str().unwrap().to_owned();
        let [check, _] = test_pod_manifests(&task, "check", &cluster, &installation, &from).unwrap();
        let first = member::pod(
            &desired,
            &member::PodIdentity { starts_from: Some(&from), ..member::PodIdentity::any("main-3") },
        );
        for pod in [saves, check, canary_manifest(&desired, "main-0", Some(&from)), first] {
            assert_eq!(pod["metadata"]["labels"][names::STORE], label, "{pod}");
            assert_eq!(
                pod["spec"]["affinity"]["podAffinity"].to_string().matches(&label).count(),
                1,
                "{pod}"
            );
        }
    }

    #[test]
    fn only_a_restore_test_reports_whether_a_backup_is_verified() {
        let proven = |days, seconds, problem: Option<&str>| {
            let test = Drill { time: at(0).to_string(), seconds, problem: problem.map(str::to_owned) };
            let before = BackupStatus { drill: Some(test), ..BackupStatus::default() };
            let after =
                crate::backup::status::status(&before, &task(days), &Observed::default(), None, at(1));
            after.conditions.into_iter().find(|one| one.type_ == "BackupProven")
        };
        let good = proven(Some(7), Some(12), None).unwrap();
        assert!(good.status == "True" && good.message.ends_with("in 12 s."), "{good:?}");
        let bad = proven(Some(7), None, Some("it is damaged")).unwrap();
        assert!(bad.status == "False" && bad.reason == "RestoreFailed", "{bad:?}");
        assert_eq!(proven(None, Some(12), None), None);
    }

    #[test]
    fn a_backup_that_cannot_be_restored_is_reported_and_tried_again_after_an_hour() {
        let ended = json!({"phase": "Failed", "initContainerStatuses": [{
            "name": "restore", "ready": false, "restartCount": 0, "image": "", "imageID": "",
            "state": {"terminated": {"exitCode": 2, "message": "Error: its checksum is wrong.", "finishedAt": at(90)}},
        }]});
        let shown = result(&task(Some(7)), &restore_test_pod(&ended, 91), at(91)).unwrap();
        assert_eq!(shown.problem.as_deref(), Some("its checksum is wrong"));
        let last = Some(quorate_api::backup::BackupMade::default());
        let after = BackupStatus { drill: Some(shown), last, ..BackupStatus::default() };
        let step = |minute| {
            next(
                &task(Some(7)),
                &restore_test_pod(&Value::Null, 0),
                &after,
                &Installation::of("quorate:1"),
                at(minute),
            )
        };
        assert!(step(149).is_none() && step(150).is_some());
    }
}
