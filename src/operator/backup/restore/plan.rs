//! What an EtcdRestore does next. Pure: the time is an argument.

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use quorate_api::backup::{BackupStore, StartFrom};
use quorate_api::cluster::ClusterState;
use quorate_api::condition::{PAUSED, READY, STALLED, is_true};
use quorate_api::reason::Reason;
use quorate_api::restore::{CheckedBackup, EtcdRestoreSpec, RestoreFrom, RestorePhase as Phase};
use quorate_api::{EtcdBackup, EtcdBackupSchedule, EtcdCluster, EtcdRestore};
use quorate_backup::fetched::{FetchReport, Fetched};
use quorate_plan::desired::restore_order::{RestoreOrder, RestoreStage};
use quorate_plan::facts::canary::failure;
use quorate_plan::installation::Installation;
use quorate_plan::manifests::backup_store::mark;
use quorate_plan::manifests::common::is_controlled_by;
use serde_json::Value;

use crate::backup::drill;
use crate::backup::observed::DrillPod;
use crate::backup::task::{Asks as _, Task};

/// The members may take so long to stop.
const STOPPING: SignedDuration = SignedDuration::from_mins(10);

/// Everything that a decision depends on.
#[derive(Debug, Default)]
pub(super) struct Observed {
    pub(super) cluster: Option<EtcdCluster>,
    /// The order on the cluster, if its EtcdRestore runs.
    pub(super) order: Option<RestoreOrder>,
    /// The members that have a Pod.
    pub(super) members: Vec<String>,
    /// During the check: the volumes that go as soon as no Pod uses them.
    pub(super) deleted_volumes: Vec<String>,
    /// Once the cluster has a new ID: the EtcdMirrors that are known to use it.
    pub(super) mirrors: String,
    pub(super) backup: Option<EtcdBackup>,
    pub(super) schedule: Option<EtcdBackupSchedule>,
    /// The Pod with the name of the one that checks the backup.
    pub(super) check: Option<DrillPod>,
    /// Once etcd serves there, unless the Pod has a report: the log of the container that has fetched the backup, or why it cannot be read.
    pub(super) log: Option<Result<String, String>>,
}

/// The one write of a pass.
#[derive(Debug, PartialEq)]
pub(super) enum Next {
    /// Creates the Pod that checks the backup, in one of two sizes.
    Check([Value; 2]),
    /// Deletes that Pod, which has this UID.
    EndCheck(String),
    /// Stores which backup has passed the check.
    Pin(CheckedBackup),
    Order(RestoreOrder),
    Report(Phase, String),
    /// Tells what a user has to solve; then the restore goes on.
    Stall(Reason, String),
    Rest,
}

/// Name of the Pod that checks the backup.
pub(super) fn pod_name(task: &Task) -> String {
    format!("{}-restore", task.name)
}

pub(super) fn next(
    restore: &EtcdRestore,
    observed: &Observed,
    installation: &Installation,
    now: Timestamp,
) -> Next {
    let (task, status) = (restore.task(), restore.status.clone().unwrap_or_default());
    let is_over = status.phase.is_some_and(Phase::is_over);
    let own = observed.check.as_ref().filter(|check| is_controlled_by(&task.uid, &check.found));
    if let Some(check) = own.filter(|check| !check.pod.deleting && (is_over || status.backup.is_some())) {
        return Next::EndCheck(check.pod.uid.clone());
    }
    match &status.backup {
        _ if is_over => Next::Rest,
        None => check(restore, observed, own, installation, now).unwrap_or_else(|why| {
            Next::Report(
                Phase::Rejected,
                format!("{why}. Nothing was changed. To try again, repeat the command or create the EtcdRestore again."),
            )
        }),
        Some(backup) if restore.spec.gives_up.is_empty() => Next::Report(
            Phase::Checked,
            format!(
                "The backup can be restored. {}. Nothing was changed, because spec.givesUp is not set.",
                described(backup)
            ),
        ),
        Some(backup) => carry_out(restore, observed, backup, now).unwrap_or_else(|why| {
            Next::Report(Phase::Failed, format!("{why}. To try again, repeat the command or create the EtcdRestore again."))
        }),
    }
}

/// The cluster, if it has the data that are given up and no other restore.
fn target<'a>(restore: &EtcdRestore, observed: &'a Observed) -> Result<&'a EtcdCluster, String> {
    let (name, given) = (&restore.spec.cluster_ref.name, &restore.spec.gives_up);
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
    Ok(cluster)
}

/// A store, with what the spec says about the data.
fn in_store(store: BackupStore, spec: &EtcdRestoreSpec) -> StartFrom {
    StartFrom {
        drop_leases: spec.from.drop_leases,
        member_file: spec.from.member_file,
        raise_revision_to: spec.raise_revision_to,
        ..drill::backup(store, None)
    }
}

/// The state that the spec asks for.
fn source(spec: &EtcdRestoreSpec, observed: &Observed) -> Result<StartFrom, String> {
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
        if file.is_none() && !is_moment(from) {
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
        cluster: from.cluster.clone().or_else(|| cluster.filter(|_| file.is_none()).cloned()),
        cluster_id: from.cluster_id.clone(),
        file,
        revision: from.revision,
        time: from.time.clone(),
        ..in_store(store.clone(), spec)
    })
}

fn is_moment(from: &RestoreFrom) -> bool {
    from.revision.is_some() || from.time.is_some()
}

/// Until the backup has passed the check.
fn check(
    restore: &EtcdRestore,
    observed: &Observed,
    own: Option<&DrillPod>,
    installation: &Installation,
    now: Timestamp,
) -> Result<Next, String> {
    let (task, asked, cluster) = (restore.task(), &restore.spec.from, target(restore, observed)?);
    let (name, pod) = (&task.cluster, pod_name(&task));
    if cluster.spec.handover.is_some() {
        return Err(format!("{name} has a handover. Finish it, and remove spec.handover"));
    }
    if cluster.spec.paused {
        return Err(format!("{name} is paused. Set its spec.paused to false"));
    }
    let mut members = cluster.status.iter().flat_map(|status| &status.members).map(|member| &member.name);
    if let Some(member) = members.find(|member| observed.deleted_volumes.contains(member)) {
        return Err(format!(
            "The volume {member} is being deleted and would go when the members stop, so {name} could not wake as it was. Wait until that member is replaced, or delete its Pod"
        ));
    }
    let from = source(&restore.spec, observed)?;
    let store = from.store.clone().unwrap_or_default();
    let Some(own) = own else {
        let pods = drill::pods(&task, &pod, cluster, installation, &from);
        return pods
            .map(Next::Check)
            .ok_or_else(|| format!("The spec of {name} is invalid. Correct it as its status says"));
    };
    let waits =
        failure(&own.pod).map(|why| format!(" It waits: {}.", why.trim_end_matches('.'))).unwrap_or_default();
    let tries = Next::Report(
        Phase::Checking,
        format!("etcd tries the backup in the Pod {pod}, and {name} stays as it is.{waits}"),
    );
    if own.pod.deleting {
        return Ok(tries);
    }
    // The store of a schedule can be edited.
    if own.pod.starts_from != Some(mark(&from)) {
        return Ok(Next::EndCheck(own.pod.uid.clone()));
    }
    let Some(shown) = drill::shown(own, now) else { return Ok(tries) };
    if let Some(why) = shown.problem {
        return Err(unusable(&why));
    }
    if let Some(report) = own.fetch_report() {
        return Ok(Next::Pin(checked(report, store, now)));
    }
    let unknown = format!("The log of the Pod {pod} does not say which backup was checked");
    match &observed.log {
        None => Ok(tries),
        Some(Err(why)) => {
            Ok(Next::Stall(Reason::ReconcileError, format!("{unknown}: {why}. It is read again.")))
        }
        Some(Ok(log)) => {
            let fetched = Fetched::read(log, is_moment(asked)).ok_or(unknown)?;
            Ok(Next::Pin(checked(fetched.into(), store, now)))
        }
    }
}

/// What a backup holds, without a stop at the end.
fn described(backup: &CheckedBackup) -> String {
    let sentences = [&backup.contents].into_iter().chain(&backup.notes);
    sentences.map(|sentence| sentence.trim_end_matches('.')).collect::<Vec<_>>().join(". ")
}

fn unusable(why: &str) -> String {
    format!("The backup cannot be restored: {}", why.trim_end_matches('.'))
}

fn checked(report: FetchReport, store: BackupStore, now: Timestamp) -> CheckedBackup {
    let FetchReport { file, revision, contents, notes, .. } = report;
    let contents = contents.trim_end_matches('.').to_owned();
    CheckedBackup { store, file, revision, contents, notes, checked: now.to_string() }
}

/// After the backup has passed the check.
fn carry_out(
    restore: &EtcdRestore,
    observed: &Observed,
    backup: &CheckedBackup,
    now: Timestamp,
) -> Result<Next, String> {
    let (name, given, uid) =
        (&restore.spec.cluster_ref.name, &restore.spec.gives_up, restore.uid().unwrap_or_default());
    let stage = observed.order.as_ref().filter(|order| order.uid == uid).map(|order| &order.stage);
    let order = |stage| {
        let (file, revision, gives_up) = (backup.file.clone(), backup.revision, Some(given.clone()));
        let from = StartFrom { file, revision, gives_up, ..in_store(backup.store.clone(), &restore.spec) };
        Next::Order(RestoreOrder { name: restore.name_any(), uid: uid.clone(), stage, from })
    };
    let restoring =
        |cluster| progress(cluster, Phase::Restoring, format!("{name} restarts from the backup."));
    let has_begun = |cluster: &&EtcdCluster| {
        let record = cluster.status.as_ref().and_then(|status| status.restore.as_ref());
        cluster.cluster_id() != Some(given.as_str()) && record.is_some_and(|record| record.uid == uid)
    };
    if let Some(cluster) = observed.cluster.as_ref().filter(has_begun) {
        let serves = cluster.status.as_ref().is_some_and(|status| is_true(&status.conditions, READY));
        let mirrors = match observed.mirrors.as_str() {
            "" => "If mirrors use it, check their status.".to_owned(),
            known => format!("Check the status of the EtcdMirrors that use it: {known}."),
        };
        return Ok(match cluster.cluster_id() {
            Some(new) if serves || cluster.spec.state == ClusterState::Hibernated => Next::Report(
                Phase::Complete,
                format!("{name} is restored, and has the cluster ID {new}. {}. {mirrors}", described(backup)),
            ),
            None if observed.order.is_none() => order(RestoreStage::Start),
            // Also if the order has failed: only the next ID shows which data the cluster has.
            Some(_) | None => stall(cluster).unwrap_or_else(|| restoring(cluster)),
        });
    }
    let cluster = target(restore, observed)?;
    let (runs, members) = (!observed.members.is_empty(), observed.members.join(", "));
    let is_late = backup.checked.parse::<Timestamp>().is_ok_and(|at| now.duration_since(at) > STOPPING);
    match (stage, runs) {
        (Some(RestoreStage::Failed(why)), _) => {
            Err(format!("{}. {name} continues with its former data", unusable(why)))
        }
        (_, true) if is_late => Err(format!(
            "The Pods {members} are still there ten minutes after the check. {name} continues with its former data. Check these Pods and their nodes"
        )),
        // A delayed pass may have started a member again.
        (None, _) | (Some(RestoreStage::Start), true) => Ok(order(RestoreStage::Stop)),
        (Some(RestoreStage::Stop), true) => {
            Ok(progress(cluster, Phase::Stopping, format!("The members of {name} stop: {members}.")))
        }
        (Some(RestoreStage::Stop), false) => Ok(order(RestoreStage::Start)),
        (Some(RestoreStage::Start), false) => Ok(restoring(cluster)),
    }
}

/// What a user has to solve in a cluster that has begun anew.
fn stall(cluster: &EtcdCluster) -> Option<Next> {
    let stalled = cluster.status.as_ref()?.conditions.iter().find(|one| one.type_ == STALLED)?;
    let message = format!("{} does not start from the backup. {}", cluster.name_any(), stalled.message);
    Some(Next::Stall(Reason::parse(&stalled.reason)?, message))
}

/// Tells the phase, and what holds the cluster up. That is not `Stalled`, since it may be the very trouble that the restore ends.
fn progress(cluster: &EtcdCluster, phase: Phase, mut message: String) -> Next {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let refused = Reason::ReconcileError.to_string();
    let obstacle = conditions.find(|one| {
        one.type_ == STALLED || one.reason == refused || (one.type_ == PAUSED && cluster.spec.paused)
    });
    if let Some(obstacle) = obstacle {
        message.push_str(&format!(" The EtcdCluster says: {}", obstacle.message));
    }
    Next::Report(phase, message)
}
