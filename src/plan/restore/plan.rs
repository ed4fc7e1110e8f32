//! What an EtcdRestore does next. Pure: the time is an argument.

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use quorate_api::backup::{BackupStore, StartFrom};
use quorate_api::cluster::{ClusterState, EtcdClusterStatus};
use quorate_api::condition::{PAUSED, READY, STALLED, is_true};
use quorate_api::reason::Reason;
use quorate_api::restore::{CheckedBackup, EtcdRestoreSpec, RestoreFrom, RestorePhase as Phase};
use quorate_api::{EtcdBackup, EtcdBackupSchedule, EtcdCluster, EtcdRestore};
use quorate_etcd::quorum::quorum;
use quorate_report::backup::fetched::FetchReport;
use serde_json::Value;

use crate::actions::reason::PENDING_POD;
use crate::backup::observed::RestoreTestPod;
use crate::backup::restore_test;
use crate::backup::store::describe_missing;
use crate::backup::task::{HasTask as _, Task};
use crate::desired::restore_order::{RestoreOrder, RestoreStage};
use crate::installation::Installation;
use crate::manifests::backup_store::mark;
use crate::manifests::common::is_controlled_by;
use crate::manifests::restore::awaiting_revision;
use crate::names;
use crate::observed::member_pod::MemberPod;
use crate::observed::next_pod::Missing;

/// How long the members may take to stop. It also limits the age of a survivor's choice, and the wait for the cluster's status.
const STOP_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// A Pod that has a node and has not started after this time waits for something.
const POD_START_GRACE: SignedDuration = SignedDuration::from_secs(20);

/// Everything that a decision depends on.
#[derive(Debug, Default)]
pub struct Observed {
    pub cluster: Option<EtcdCluster>,
    /// The order on the cluster, if its EtcdRestore runs.
    pub order: Option<RestoreOrder>,
    /// The members that have a Pod.
    pub members: Vec<String>,
    /// During the check of a survivor: how many of the members' Pods run, and are ready.
    pub pods: Option<PodCount>,
    /// During the check: the volumes that are being deleted, and disappear as soon as no Pod uses them.
    pub deleted_volumes: Vec<String>,
    /// During the check: the volumes of this EtcdCluster, by its UID.
    pub volumes: Vec<String>,
    /// Once the cluster has a new ID: the EtcdMirrors that are known to use it.
    pub mirrors: String,
    pub backup: Option<EtcdBackup>,
    pub schedule: Option<EtcdBackupSchedule>,
    /// The Pod with the name of the one that checks the backup.
    pub check: Option<RestoreTestPod>,
    /// While the Pod of the check is pending: the objects of the store that are missing.
    pub missing: Vec<Missing>,
}

/// What the kubelets report of the members.
#[derive(Clone, Copy, Debug, Default)]
pub struct PodCount {
    /// Pods in which etcd runs.
    pub running: usize,
    pub ready: usize,
}

/// The one write of a reconcile.
#[derive(Debug, PartialEq)]
pub enum Next {
    /// Creates the Pod that checks the backup, in one of two sizes.
    BeginTest([Value; 2]),
    /// Deletes the Pod of the check, which has this UID.
    EndTest(String),
    /// Stores which backup has passed the check.
    Pin(CheckedBackup),
    Order(RestoreOrder),
    Report(Phase, String),
    /// Reports what the check waits for. It sets no phase, since any phase means that a survivor has passed.
    Wait(String),
    /// Reports what a user has to solve; then the restore goes on.
    Stall(Reason, String),
    /// Nothing is left to do: the EtcdRestore has ended.
    Idle,
}

/// Name of the Pod that checks the backup.
pub fn test_pod_name(task: &Task) -> String {
    format!("{}-restore", task.name)
}

pub fn next(restore: &EtcdRestore, observed: &Observed, installation: &Installation, now: Timestamp) -> Next {
    let task = restore.task();
    let status = restore.status.clone().unwrap_or_default();
    let is_over = status.phase.is_some_and(Phase::is_over);
    let own = observed.check.as_ref().filter(|check| is_controlled_by(&task.uid, &check.found));
    if let Some(check) = own.filter(|check| !check.pod.deleting && (is_over || status.backup.is_some())) {
        return Next::EndTest(check.pod.uid.clone());
    }
    if is_over {
        return Next::Idle;
    }
    let ends = |phase, why: String| {
        Next::Report(
            phase,
            format!("{why}. To try again, repeat the command or create the EtcdRestore again."),
        )
    };
    match (&status.backup, Source::checked(restore)) {
        (Some(backup), _) if restore.spec.gives_up.is_empty() => Next::Report(
            Phase::Checked,
            format!(
                "The backup can be restored. {}. Nothing was changed, because spec.givesUp is not set.",
                describe_backup(backup)
            ),
        ),
        (_, Some(source)) => {
            carry_out(restore, observed, &source, now).unwrap_or_else(|why| ends(Phase::Failed, why))
        }
        (_, None) if awaits_status(restore, observed, now) => Next::Wait(format!(
            "The status of {} is older than the state of its Pods. The check begins when the operator has updated it.",
            task.cluster
        )),
        (_, None) => check_backup(restore, observed, own, installation, now)
            .unwrap_or_else(|why| ends(Phase::Rejected, format!("{why}. Nothing was changed"))),
    }
}

/// Whether the backup or the survivor has passed the check.
pub fn is_checked(restore: &EtcdRestore) -> bool {
    Source::checked(restore).is_some()
}

/// What has passed the check.
struct Source {
    from: StartFrom,
    /// How messages name the backup or the volume.
    name: String,
    /// A sentence about the data.
    contents: String,
    /// From this time on the members have [`STOP_TIMEOUT`].
    since: Option<Timestamp>,
}

impl Source {
    fn checked(restore: &EtcdRestore) -> Option<Self> {
        let status = restore.status.as_ref()?;
        let gives_up = Some(restore.spec.gives_up.clone());
        if let Some(member) = &restore.spec.from.survivor {
            return status.phase.map(|_| Self {
                from: StartFrom { survivor: Some(member.clone()), gives_up, ..StartFrom::default() },
                name: format!("the volume {member}"),
                contents: format!("It has the data of {member}"),
                // The user's evidence is from that time.
                since: restore.creation_timestamp().map(|at| at.0),
            });
        }
        let backup = status.backup.as_ref()?;
        let file = backup.file.clone();
        let revision = backup.revision;
        Some(Self {
            from: StartFrom { file, revision, gives_up, ..in_store(backup.store.clone(), &restore.spec) },
            name: "the backup".to_owned(),
            contents: describe_backup(backup),
            since: backup.checked.parse().ok(),
        })
    }
}

fn is_ready(cluster: &EtcdCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| is_true(&status.conditions, READY))
}

/// Whether the cluster's status would refuse a recovery by a claim that the Pods contradict. The check then waits instead of
/// overruling the status, because the status is also what stops a recovery if the cluster regains quorum.
fn awaits_status(restore: &EtcdRestore, observed: &Observed, now: Timestamp) -> bool {
    let status = observed.cluster.as_ref().and_then(|cluster| cluster.status.as_ref());
    let (Some(status), Some(pods)) = (status, observed.pods) else { return false };
    let needed = quorum(status.members.iter().filter(|member| !member.joining).count());
    let is_contradicted =
        (claims_quorum(status) && pods.running < needed) || (is_unreachable(status) && pods.ready < needed);
    is_contradicted && restore.creation_timestamp().is_some_and(|at| now.duration_since(at.0) <= STOP_TIMEOUT)
}

/// Whether the status says that a member has quorum. Ready alone does not show that: it is false under an alarm.
fn claims_quorum(status: &EtcdClusterStatus) -> bool {
    is_true(&status.conditions, READY) || status.ready_replicas > 0
}

fn is_unreachable(status: &EtcdClusterStatus) -> bool {
    status.conditions.iter().any(|one| one.type_ == READY && one.reason == Reason::Unreachable.to_string())
}

/// The cluster, if it may be restored: it has the ID in `givesUp` and no other restore, and for a survivor no quorum.
fn target_cluster<'a>(restore: &EtcdRestore, observed: &'a Observed) -> Result<&'a EtcdCluster, String> {
    let name = &restore.spec.cluster_ref.name;
    let given = &restore.spec.gives_up;
    let cluster = observed.cluster.as_ref().filter(|cluster| cluster.metadata.deletion_timestamp.is_none());
    let cluster = cluster.ok_or_else(|| {
        format!("There is no EtcdCluster {name} in this namespace. Correct spec.clusterRef")
    })?;
    if let Some(other) =
        observed.order.as_ref().filter(|order| Some(&order.uid) != restore.metadata.uid.as_ref())
    {
        return Err(format!("The EtcdRestore {} is restoring {name}. Wait for its end", other.name));
    }
    let present = cluster.cluster_id().ok_or_else(|| {
        format!("{name} has no cluster ID yet, so it has no data to replace. A new cluster takes its backup from spec.startFrom")
    })?;
    if present != given && !given.is_empty() {
        return Err(format!(
            "spec.givesUp is {given}, but {name} has the cluster ID {present}: it was restored since, or the EtcdRestore is meant for another cluster"
        ));
    }
    if cluster.spec.start_from.as_ref().is_some_and(|from| from.gives_up.as_deref() == Some(present)) {
        return Err(format!(
            "spec.startFrom of {name} asks for another restore. Finish that one, or remove it"
        ));
    }
    if restore.spec.from.survivor.is_some()
        && let Some(status) = cluster.status.as_ref()
    {
        if claims_quorum(status) {
            return Err(format!("{name} has quorum, so it needs no recovery and keeps its data"));
        }
        if is_unreachable(status) {
            return Err(format!(
                "{name} may have quorum, because its Pods are ready. Let the operator reach them first"
            ));
        }
    }
    Ok(cluster)
}

/// The check of a survivor. Whether etcd can serve its data shows only after the members have stopped.
fn check_survivor(
    restore: &EtcdRestore,
    observed: &Observed,
    cluster: &EtcdCluster,
    member: &String,
    now: Timestamp,
) -> Result<Next, String> {
    let name = cluster.name_any();
    // The cluster may have had quorum since, and newer writes on other volumes.
    if restore.creation_timestamp().is_some_and(|at| now.duration_since(at.0) > STOP_TIMEOUT) {
        return Err("The survivor was chosen more than ten minutes ago, and may be out of date".to_owned());
    }
    if restore.spec.gives_up.is_empty() {
        return Err("spec.from.survivor needs spec.givesUp".to_owned());
    }
    let mut members = cluster.status.iter().flat_map(|status| &status.members);
    if !members.any(|one| one.name == *member && !one.joining) {
        return Err(format!("{member} is not a voter of {name}. Correct spec.from.survivor"));
    }
    if !observed.volumes.contains(member) {
        return Err(format!("{name} has no volume {member}. Choose another survivor, or restore a backup"));
    }
    Ok(Next::Report(Phase::Stopping, format!("{name} has no quorum, and restarts from the volume {member}.")))
}

/// The data to start from: a store, with the options of the spec.
fn in_store(store: BackupStore, spec: &EtcdRestoreSpec) -> StartFrom {
    StartFrom {
        drop_leases: spec.from.drop_leases,
        member_file: spec.from.member_file,
        raise_revision_to: spec.raise_revision_to,
        ..restore_test::backup(store, None)
    }
}

/// The state that the spec asks for.
fn requested_state(spec: &EtcdRestoreSpec, observed: &Observed) -> Result<StartFrom, String> {
    let from = &spec.from;
    let missing =
        |kind: &str, name: &str| format!("There is no {kind} {name} in this namespace. Correct spec.from");
    let mut file = from.file.clone();
    let (store, cluster) = if let Some(named) = &from.schedule_ref {
        let schedule =
            observed.schedule.as_ref().ok_or_else(|| missing("EtcdBackupSchedule", &named.name))?;
        (&schedule.spec.store, Some(&schedule.spec.cluster_ref.name))
    } else if let Some(named) = &from.backup_ref {
        let backup = observed.backup.as_ref().ok_or_else(|| missing("EtcdBackup", &named.name))?;
        if file.is_none() && !is_point_in_time(from) {
            let made = backup.status.as_ref().and_then(|status| status.last.as_ref()).ok_or_else(|| {
                format!("The EtcdBackup {} has no verified backup. Wait for it, or name its unverified one in spec.from.file", named.name)
            })?;
            file = Some(made.file.clone());
        }
        (&backup.spec.store, Some(&backup.spec.cluster_ref.name))
    } else {
        (from.store.as_ref().ok_or("spec.from names no backup")?, None)
    };
    Ok(StartFrom {
        cluster: from.cluster.clone().or_else(|| if file.is_none() { cluster.cloned() } else { None }),
        cluster_id: from.cluster_id.clone(),
        file,
        revision: from.revision,
        time: from.time.clone(),
        ..in_store(store.clone(), spec)
    })
}

/// The store of the backup, once the objects that name it are observed.
pub fn store_of(restore: &EtcdRestore, observed: &Observed) -> Option<BackupStore> {
    requested_state(&restore.spec, observed).ok()?.store
}

/// Whether the store may still lack writes from before the creation of the EtcdRestore, which asks for the last state.
fn may_lack_last_writes(restore: &EtcdRestore, observed: &Observed, now: Timestamp) -> bool {
    // Without a schedule, it is not known whether changes are written to the store.
    let may_be_followed =
        observed.schedule.as_ref().is_none_or(|schedule| schedule.spec.continuous && !schedule.spec.paused);
    let is_new = restore
        .creation_timestamp()
        .is_some_and(|at| now.duration_since(at.0) < restore_test::CHANGE_STORAGE_DELAY);
    restore.spec.from.is_last_state()
        && may_be_followed
        && is_new
        && observed.cluster.as_ref().is_some_and(is_ready)
}

/// A sentence about what the Pod of the check waits for.
fn describe_wait(pod: &MemberPod, name: &str, missing: &[Missing], now: Timestamp) -> Option<String> {
    if !missing.is_empty() {
        return Some(format!("The Pod cannot start, because {}.", describe_missing(missing)));
    }
    if let Some(what) = pod.awaited() {
        return Some(format!("The Pod {what}."));
    }
    let is_creating = pod.phase == "Pending" && pod.waiting.is_some() && pod.ip.is_none();
    let is_late = pod.created.is_some_and(|created| now.duration_since(created) > POD_START_GRACE);
    (is_creating && is_late)
        .then(|| format!("The Pod waits for its volumes or images; kubectl describe pod {name} shows which."))
}

fn is_point_in_time(from: &RestoreFrom) -> bool {
    from.revision.is_some() || from.time.is_some()
}

/// The next step while the backup or the survivor has not passed the check. An error rejects the EtcdRestore.
fn check_backup(
    restore: &EtcdRestore,
    observed: &Observed,
    test_pod: Option<&RestoreTestPod>,
    installation: &Installation,
    now: Timestamp,
) -> Result<Next, String> {
    let task = restore.task();
    let requested = &restore.spec.from;
    let cluster = target_cluster(restore, observed)?;
    let name = &task.cluster;
    let pod = test_pod_name(&task);
    if cluster.spec.handover.is_some() {
        return Err(format!("{name} has a handover. Finish it, and remove spec.handover"));
    }
    if cluster.spec.paused {
        return Err(format!("{name} is paused. Set its spec.paused to false"));
    }
    let mut members = cluster.status.iter().flat_map(|status| &status.members).map(|member| &member.name);
    if let Some(member) = members.find(|member| observed.deleted_volumes.contains(member)) {
        // Without quorum no member is replaced.
        let remedy = if requested.survivor.is_some() {
            "To do without that volume, delete its Pod"
        } else {
            "Wait until that member is replaced, or delete its Pod"
        };
        return Err(format!(
            "The volume {member} is being deleted and would go when the members stop, so {name} could not wake as it was. {remedy}"
        ));
    }
    if let Some(member) = &requested.survivor {
        return check_survivor(restore, observed, cluster, member, now);
    }
    let from = requested_state(&restore.spec, observed)?;
    let store = from.store.clone().unwrap_or_default();
    let Some(test_pod) = test_pod else {
        let revision = restore.annotations().get(names::AWAIT_REVISION).and_then(|text| text.parse().ok());
        if revision.is_none() && may_lack_last_writes(restore, observed, now) {
            let message = "The check begins when the last writes have reached the store.";
            return Ok(Next::Report(Phase::Checking, message.to_owned()));
        }
        let pods = restore_test::test_pod_manifests(&task, &pod, cluster, installation, &from)
            .ok_or_else(|| format!("The spec of {name} is invalid. Correct it as its status says"))?;
        return Ok(Next::BeginTest(match revision {
            Some(revision) => pods.map(|pod| awaiting_revision(&pod, revision)),
            None => pods,
        }));
    };
    let waits = describe_wait(&test_pod.pod, &pod, &observed.missing, now);
    let checking = Next::Report(
        Phase::Checking,
        match waits {
            // The summary has only the first sentence.
            Some(waits) => format!("{waits} It is to try the backup, and {name} stays as it is."),
            None => format!("etcd tries the backup in the Pod {pod}, and {name} stays as it is."),
        },
    );
    if test_pod.pod.deleting {
        return Ok(checking);
    }
    // The test is repeated if the store of the schedule was edited, or if a drain has ended the Pod before it had a result.
    if test_pod.pod.starts_from != Some(mark(&from)) || (test_pod.pod.disrupted && test_pod.pod.ended()) {
        return Ok(Next::EndTest(test_pod.pod.uid.clone()));
    }
    let Some(result) = restore_test::test_result(test_pod, now) else { return Ok(checking) };
    if let Some(why) = result.problem {
        let why = match observed.missing.as_slice() {
            [] => why,
            missing => format!("{}, and {why}", describe_missing(missing)),
        };
        return Err(describe_unusable_backup(&from, &why));
    }
    let report = test_pod
        .fetch_report()
        .ok_or_else(|| format!("The Pod {pod} does not report which backup was checked"))?;
    Ok(Next::Pin(checked_backup(report, store, now)))
}

/// What a backup holds, without a full stop at the end.
fn describe_backup(backup: &CheckedBackup) -> String {
    let sentences = [&backup.contents].into_iter().chain(&backup.notes);
    sentences.map(|sentence| sentence.trim_end_matches('.')).collect::<Vec<_>>().join(". ")
}

fn describe_unusable_backup(from: &StartFrom, why: &str) -> String {
    let what =
        from.survivor.as_ref().map_or_else(|| "backup".to_owned(), |member| format!("volume {member}"));
    format!("The {what} cannot be restored: {}", why.trim_end_matches('.'))
}

fn checked_backup(report: FetchReport, store: BackupStore, now: Timestamp) -> CheckedBackup {
    let FetchReport { file, revision, contents, notes, .. } = report;
    let contents = contents.trim_end_matches('.').to_owned();
    CheckedBackup { store, file, revision, contents, notes, checked: format!("{now:.0}") }
}

/// The next step after the check. An error makes the EtcdRestore fail.
fn carry_out(
    restore: &EtcdRestore,
    observed: &Observed,
    source: &Source,
    now: Timestamp,
) -> Result<Next, String> {
    let name = &restore.spec.cluster_ref.name;
    let given = &restore.spec.gives_up;
    let uid = restore.uid().unwrap_or_default();
    let stage = observed.order.as_ref().filter(|order| order.uid == uid).map(|order| &order.stage);
    let order = |stage| {
        Next::Order(RestoreOrder {
            name: restore.name_any(),
            uid: uid.clone(),
            stage,
            from: source.from.clone(),
        })
    };
    let restoring = |cluster| {
        report_progress(cluster, Phase::Restoring, format!("{name} restarts from {}.", source.name))
    };
    let has_restarted = |cluster: &&EtcdCluster| {
        let record = cluster.status.as_ref().and_then(|status| status.restore.as_ref());
        cluster.cluster_id() != Some(given.as_str()) && record.is_some_and(|record| record.uid == uid)
    };
    if let Some(cluster) = observed.cluster.as_ref().filter(has_restarted) {
        let mirrors = match observed.mirrors.as_str() {
            "" => "If mirrors use it, check their status.".to_owned(),
            known => format!("Check the status of the EtcdMirrors that use it: {known}."),
        };
        return Ok(match cluster.cluster_id() {
            Some(new) if is_ready(cluster) || cluster.spec.state == ClusterState::Hibernated => Next::Report(
                Phase::Complete,
                format!("{name} is restored, and has the cluster ID {new}. {}. {mirrors}", source.contents),
            ),
            None if observed.order.is_none() => order(RestoreStage::Start),
            // Also if the order has failed: only the next ID shows which data the cluster has.
            Some(_) | None => find_stall(cluster, source).unwrap_or_else(|| restoring(cluster)),
        });
    }
    let cluster = target_cluster(restore, observed)?;
    let has_pods = !observed.members.is_empty();
    let members = observed.members.join(", ");
    let is_late = source.since.is_some_and(|at| now.duration_since(at) > STOP_TIMEOUT);
    match (stage, has_pods) {
        (Some(RestoreStage::Failed(why)), _) => Err(format!(
            "{}. {name} continues with its former data",
            describe_unusable_backup(&source.from, why)
        )),
        (_, true) if is_late => Err(format!(
            "The Pods {members} are still there ten minutes after the check. {name} continues with its former data. Check these Pods and their nodes"
        )),
        // A delayed reconcile may have started a member again.
        (None, _) | (Some(RestoreStage::Start), true) => Ok(order(RestoreStage::Stop)),
        (Some(RestoreStage::Stop), true) => {
            Ok(report_progress(cluster, Phase::Stopping, format!("The members of {name} stop: {members}.")))
        }
        (Some(RestoreStage::Stop), false) => Ok(order(RestoreStage::Start)),
        (Some(RestoreStage::Start), false) => Ok(restoring(cluster)),
    }
}

/// What a user has to solve in a cluster that has restarted from the source.
fn find_stall(cluster: &EtcdCluster, source: &Source) -> Option<Next> {
    let stalled = cluster.status.as_ref()?.conditions.iter().find(|one| one.type_ == STALLED)?;
    let message = format!("{} does not start from {}. {}", cluster.name_any(), source.name, stalled.message);
    Some(Next::Stall(Reason::parse(&stalled.reason)?, message))
}

/// Reports the phase, and what holds the cluster up. The EtcdRestore is not `Stalled` then, since the restore may end that very
/// trouble.
fn report_progress(cluster: &EtcdCluster, phase: Phase, mut message: String) -> Next {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let waits =
        |reason: Reason| reason == Reason::ReconcileError || PENDING_POD.map(Reason::from).contains(&reason);
    let obstacle = conditions.find(|one| {
        one.type_ == STALLED
            || Reason::parse(&one.reason).is_some_and(waits)
            || (one.type_ == PAUSED && cluster.spec.paused)
    });
    if let Some(obstacle) = obstacle {
        // The summary, which a waiting command prints, has only the first sentence.
        message = format!("{}; the EtcdCluster says: {}", message.trim_end_matches('.'), obstacle.message);
    }
    Next::Report(phase, message)
}
