//! The reconcile of one EtcdCluster: observe, plan, apply, report. It is repeated at once as long as something changes.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use quorate_api::cluster::{EtcdCluster, EtcdClusterStatus, MemberStatus};
use quorate_api::condition::{DATA_CONSISTENT, READY, STALLED};
use quorate_api::reason::Reason;
use quorate_etcd::membership::Call;
use quorate_plan::actions::finding::Finding;
use quorate_plan::actions::{Plan, StatusUpdate, Step};
use quorate_plan::desired::quota::fitting;
use quorate_plan::desired::restore_order::{RestoreOrder, RestoreStage};
use quorate_plan::desired::{Desired, invalid_settings};
use quorate_plan::facts::slot;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::record::Record;
use quorate_plan::observed::replacement::Replacement;
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::rules::lifecycle::restore;
use quorate_plan::rules::members::replacement_status::without_cluster;
use quorate_plan::versions::defects::KnownDefects;
use quorate_plan::{names, status};
use serde_json::{Value, json};

use super::apply::apply;
use super::apply::objects::write_replacement_status;
use super::finalizer;
use super::metrics::{ClusterSample, InternalClusterSample};
use super::observe::{observe_with_request, replacements};
use super::restore_order::{has_orphan, put_order};
use super::timeouts::ShortTimeout;
use super::watch::watch;
use super::{next_pod, planning, slots};
use crate::cache::Reads;
use crate::change::Watches;
use crate::context::Context;
use crate::failure::{ApplyError, ReconcileError};
use crate::lock::lock;
use crate::reconcile::{Action, Kind, Pass, report_invalid, write_status};
use crate::scope::Scope;
use crate::write::{Notes, end_trial, publish};

/// Interval of the observations of a healthy cluster.
const QUIET: Duration = Duration::from_secs(5);
/// Interval while the cluster is not healthy.
const BUSY: Duration = Duration::from_secs(1);
/// Interval while a member starts, because no event tells when it answers or has the data.
const SOON: Duration = Duration::from_millis(250);
/// A member counts as starting for this time.
const STARTING: jiff::SignedDuration = jiff::SignedDuration::from_secs(15);
/// An older stop by a guard gets no event, because the operator that ran before this one has reported it.
const RECENT_STOP: jiff::SignedDuration = jiff::SignedDuration::from_mins(2);

impl Kind for EtcdCluster {
    type Sample = ClusterSample;
    type Status = EtcdClusterStatus;

    const LABEL: &str = names::CLUSTER;
    // A first start takes five.
    const PASSES: usize = 12;
    const HAS_RECORD: bool = true;
    const IS_CACHED: bool = true;
    const TOLD: &[&str] = &[READY, STALLED];

    fn smallest_spec() -> Value {
        json!({})
    }

    fn status(&self) -> Option<&EtcdClusterStatus> {
        self.status.as_ref()
    }

    fn conditions(status: &EtcdClusterStatus) -> &[Condition] {
        &status.conditions
    }

    fn invalid(&self, why: &dyn Display, now: Timestamp) -> EtcdClusterStatus {
        status::invalid(&self.status.clone().unwrap_or_default(), self, why, now)
    }

    fn differs(before: &EtcdClusterStatus, after: &EtcdClusterStatus, _: Timestamp) -> bool {
        status::differs(before, after)
    }

    fn only_reports(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> bool {
        status::only_reports(before, after)
    }

    fn defers_inheritance(&self) -> bool {
        self.spec.paused
    }

    fn events(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Notes {
        let notes = [leader_change, data_warning, new_repair, restored, fast_again]
            .into_iter()
            .filter_map(|note| note(before, after));
        notes.chain(new_illnesses(before, after)).chain(serving_again(before, after)).collect()
    }

    fn measure_invalid(&self, context: &Context, status: &EtcdClusterStatus) {
        measure(context, self, status, None);
    }

    async fn pass(&self, context: &Context, _: Option<&str>) -> Result<Pass, ReconcileError> {
        pass(context, self).await
    }

    fn watch(scope: &Scope, context: &Arc<Context>) -> Watches<Self> {
        watch(scope, context)
    }

    async fn gone(context: &Context, namespace: &str, name: &str) -> Result<(), ReconcileError> {
        reject_orphans(context, namespace, name).await
    }
}

fn leader_change(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    let (was, is) = (before.leader.as_ref()?, after.leader.as_ref()?);
    let note = || format!("leader {was} -> {is} (term {})", after.raft_term.unwrap_or_default());
    (was != is).then(|| (Reason::LeaderChanged, note()))
}

fn new_illnesses(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Notes {
    let is_new = |member: &&MemberStatus| {
        member.illness.is_some()
            && !before.members.iter().any(|was| (&was.name, &was.illness) == (&member.name, &member.illness))
    };
    after
        .members
        .iter()
        .filter(is_new)
        .filter_map(|member| Some((Reason::MemberIll, member.message.clone()?)))
        .collect()
}

fn fast_again(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    let (was, is) = (before.slow_member.as_ref()?, after.slow_member.as_ref()?);
    let member = after.members.iter().find(|member| member.member_id.as_ref() == Some(&is.member_id))?;
    let has_recovered = was.member_id == is.member_id && was.recovered.is_none() && is.recovered.is_some();
    has_recovered.then(|| (Reason::Healthy, format!("{} is no longer slow.", member.name)))
}

/// The members that did not serve because of an illness, and have recovered from it.
fn serving_again(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Notes {
    let serves = |member: &MemberStatus| member.health == Reason::Healthy.to_string();
    let has_recovered = |member: &&MemberStatus| {
        let was = before.members.iter().find(|was| was.name == member.name);
        serves(member)
            && member.illness.is_none()
            && was.is_some_and(|was| !serves(was) && was.illness.is_some())
    };
    let recovered = after.members.iter().filter(has_recovered);
    recovered.map(|member| (Reason::Healthy, format!("{} serves again.", member.name))).collect()
}

/// The stops of etcd by a guard that have had no event yet. Only the Pods show them, not the status.
fn new_guard_stops(context: &Context, desired: &Desired, observed: &Observed) -> Notes {
    let findings = context.memory.findings(&desired.uid);
    let (mut reported, mut notes) = (lock(&findings.reported_stops), Notes::new());
    for (name, pod) in &observed.pods {
        if let Some(at) = pod.disconnected_at
            && observed.now.duration_since(at) < RECENT_STOP
            && reported.insert(name.clone(), at) != Some(at)
        {
            let note = format!(
                "The guard of {name} has stopped etcd, because it did not serve, so that its clients move to the other members. etcd starts again in the same Pod."
            );
            notes.push((Reason::MemberIll, note));
        }
    }
    notes
}

fn new_repair(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    let repair = &after.repairs.as_ref().filter(|_| after.repairs != before.repairs)?.last;
    let note = format!("{repair} is repaired: {}. Check its disk and node.", repair.message);
    Some((Reason::RepairStarted, note))
}

/// What a cluster has started from. An EtcdRestore is meant to leave later data behind.
fn restored(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    let from = after.restored_from.as_ref().filter(|_| after.restored_from != before.restored_from)?;
    let reason = match from.file {
        None => Reason::StartedEmpty,
        Some(_) if from.left_behind().is_some() && after.restore.is_none() => Reason::OlderStateRestored,
        Some(_) => Reason::RestoreDone,
    };
    Some((reason, from.to_string()))
}

async fn pass(context: &Context, object: &EtcdCluster) -> Result<Pass, ReconcileError> {
    if finalizer::is_set(object) != finalizer::is_needed(object) {
        finalizer::set(context, object, finalizer::is_needed(object)).await?;
        return Ok(Pass::Again);
    }
    let mut without_order = None;
    if has_orphan(context, object).await? {
        match put_order(context, object, None).await {
            Ok(()) => return Ok(Pass::Again),
            // A missing right or a policy must not keep the members stopped.
            Err(error) if error.is_refusal() && !error.is_overtaken() => {
                tracing::warn!(%error, annotation = names::RESTORE_ORDER, "remove the annotation; it is ignored");
                let copy: &mut EtcdCluster = without_order.insert(object.clone());
                copy.metadata.annotations.get_or_insert_default().remove(names::RESTORE_ORDER);
            }
            Err(error) => return Err(error.into()),
        }
    }
    let object = without_order.as_ref().unwrap_or(object);
    let desired = match Desired::of(object, &context.installation) {
        Ok(desired) => desired,
        Err(error) => return report_invalid(context, object, &error).await.map(Pass::Done),
    };
    let has_cached_pods =
        context.view.reads == Reads::Cached && context.cache().is_some_and(|cache| cache.has_any("Pod"));
    let comparison_request = object.annotations().get(names::COMPARE).cloned();
    let mut observed =
        observe_with_request(context, &desired, object.status.as_ref(), comparison_request).await?;
    // A member that does not answer may have a new Pod, of which the watch has not told yet.
    if has_cached_pods && health_has_changed(object, &observed) {
        context.cache().inspect(|cache| cache.forget("Pod"));
        // If none answers, the operator's certificate may have been renewed.
        context
            .cache()
            .filter(|_| observed.survey.values().all(Result::is_err))
            .inspect(|cache| cache.forget("Secret"));
        context.memory.forget_questions(&desired.uid);
        return Ok(Pass::Again);
    }
    let desired = fitting(desired, &observed);
    Box::pin(next_pod::observe(context, &desired, &mut observed)).await;
    if let Some(change) = slot::change(Inputs { desired: &desired, observed: &observed }) {
        match Box::pin(slots::carry_out(context, object, change)).await? {
            slots::Outcome::Written => return Ok(Pass::Again),
            slots::Outcome::Refused(holders) => observed.slot_holders = holders,
        }
    }
    let (mut plan, notes) = Box::pin(planning::plan(context, &desired, &mut observed)).await;
    let tolerated = match &plan.step {
        // The status must not call a member silent before the full deadline has passed.
        None if plan.record.is_none() => ShortTimeout::Silent,
        Some(step) if context.view.reads == Reads::Anew && !is_harmless(step, &observed) => {
            ShortTimeout::None
        }
        Some(_) | None => ShortTimeout::All,
    };
    if context.view.object.as_ref().is_some_and(|object| object.monitor.must_ask_again(tolerated)) {
        context.memory.forget_questions(&desired.uid);
        return Ok(Pass::Again);
    }
    if desired.restore.is_some()
        && let Some((order, why)) = RestoreOrder::on(object).zip(restore::failed(&observed, &plan))
    {
        put_order(context, object, Some(&RestoreOrder { stage: RestoreStage::Failed(why), ..order })).await?;
        // The next EtcdRestore of the same backup would take this failure for its own.
        if let Some(trial) = &observed.trial {
            end_trial(context, &desired.namespace, &names::trial(&desired.name), &trial.uid).await?;
        }
        return Ok(Pass::Again);
    }
    let Some(record) = plan.record.take() else {
        if context.view.reads == Reads::Anew {
            publish(context, object, notes).await;
        }
        return carry_out(context, object, &desired, &observed, plan).await;
    };
    let object =
        store(context, object, Inputs { desired: &desired, observed: &observed }, &plan, &record).await?;
    // During a first start the plan goes on from the same observation, because only this record has changed. A step needs
    // a new one.
    if observed.record.cluster_id.is_none()
        && record.guests.is_empty()
        && let Ok(desired) = Desired::of(&object, &context.installation)
    {
        let mut observed = Observed { record, ..observed };
        let desired = fitting(desired, &observed);
        let (plan, _) = Box::pin(planning::plan(context, &desired, &mut observed)).await;
        if plan.record.is_none() {
            carry_out(context, &object, &desired, &observed, Plan { step: None, ..plan }).await?;
        }
    }
    Ok(Pass::Again)
}

fn data_warning(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> Option<(Reason, String)> {
    let [was, is] =
        [before, after].map(|status| status.conditions.iter().find(|one| one.type_ == DATA_CONSISTENT));
    let is = is.filter(|is| was.is_none_or(|was| was.reason != is.reason))?;
    Some((Reason::parse(&is.reason).filter(|reason| !reason.is_good_news())?, is.message.clone()))
}

/// Whether a step is right also if a silent member is alive after all, so that it need not wait for that member's whole deadline.
fn is_harmless(step: &Step, observed: &Observed) -> bool {
    match step {
        Step::Change(change) => matches!(change.calls.as_slice(), [Call::Nudge(_)]),
        Step::Resign { .. } => true,
        // All other members have answered.
        Step::Restart(pod) => observed.internal().vitals.is_slow(&pod.name),
        Step::DeletePod(_)
        | Step::Drain { .. }
        | Step::Defragment(_)
        | Step::Stop(_)
        | Step::DeleteVolume(..) => false,
    }
}

/// Whether other members serve than the status says.
fn health_has_changed(object: &EtcdCluster, observed: &Observed) -> bool {
    let mut members =
        object.status.iter().flat_map(|status| &status.members).filter(|member| !member.joining);
    members.any(|member| (member.health == Reason::Healthy.to_string()) != observed.serves(&member.name))
}

/// Writes a new record into the status. Returns the object with it.
async fn store(
    context: &Context,
    object: &EtcdCluster,
    inputs: Inputs<'_>,
    plan: &Plan,
    record: &Record,
) -> Result<EtcdCluster, ReconcileError> {
    context.may_write()?;
    let before = object.status.clone().unwrap_or_default();
    let current = status::before_record(&before, inputs.observed, context.now());
    let mut after = status::recorded(&current, inputs.desired, record);
    status::note_source(&mut after, inputs.observed);
    publish(context, object, plan_notes(&before, plan, record)).await;
    let mut object = object.clone();
    object.metadata.resource_version = write_status(context, &object, after.clone()).await?;
    object.status = Some(after);
    Ok(object)
}

/// Carries out a plan without a record, and reports.
async fn carry_out(
    context: &Context,
    object: &EtcdCluster,
    desired: &Desired,
    observed: &Observed,
    plan: Plan,
) -> Result<Pass, ReconcileError> {
    let before = object.status.clone().unwrap_or_default();
    let mut applied = apply(context, desired, observed, &plan).await;
    // The namespace is being deleted, so nothing can be created in it. Its deletion causes an event.
    if applied.as_ref().is_err_and(ApplyError::namespace_ends) {
        if finalizer::is_set(object) {
            finalizer::set(context, object, false).await?;
        }
        return Ok(Pass::Done(Action::AwaitChange));
    }
    // This status would lack the refusals. That is worth it only to tell at once that a member has failed or is back.
    if matches!(applied, Err(ApplyError::Cached)) && !health_has_changed(object, observed) {
        return Err(ApplyError::Cached.into());
    }
    let refusals = applied.as_ref().map(|applied| applied.refusals.clone()).unwrap_or_default();
    let mut findings = [refusals, plan.findings].concat();
    findings.extend(applied.as_ref().ok().and_then(|applied| applied.refused.clone()));
    // These are added after planning, so that they hold no work up.
    findings.extend(invalid_settings(object).iter().map(Finding::invalid));
    findings.sort_by_key(|finding| !finding.stalled);
    let mut after = status::status(&before, desired, observed, &findings, context.now());
    measure(context, object, &after, Some((desired, observed)));
    let hibernated = observed.pods.is_empty()
        && observed.trial.is_none()
        && after.reason == Some(Reason::Hibernated.to_string());
    let is_healthy = after.reason == Some(Reason::Healthy.to_string());
    let action =
        if hibernated || (is_healthy && findings.is_empty() && observed.credentials.problems.is_empty()) {
            Action::Quiet(QUIET)
        } else {
            Action::Wait(if is_healthy { QUIET } else { pause(observed) })
        };
    let notes = applied.as_mut().map(|applied| std::mem::take(&mut applied.notes)).unwrap_or_default();
    publish(context, object, [notes, new_guard_stops(context, desired, observed)].concat()).await;
    let chosen = |status: &EtcdClusterStatus| status.version.as_ref().map(|version| version.resolved.clone());
    let decided = before.version.is_some() && chosen(&before) != chosen(&after);
    // The next pass follows at once, so the revision is worth no write in this one. But a restore stops the members, and must
    // start above their last revision.
    if applied.as_ref().is_ok_and(|applied| applied.changed) && desired.restore.is_none() {
        after.revision = before.revision.or(after.revision);
    }
    write_status(context, object, after).await?;
    if applied?.changed || decided {
        context.view.object.as_ref().inspect(|object| object.has_changed());
        return Ok(Pass::Again);
    }
    Ok(Pass::Done(if desired.deleting { Action::AwaitChange } else { action }))
}

/// Time until the next observation while the cluster is not healthy.
fn pause(observed: &Observed) -> Duration {
    let starts = |(name, pod): (&String, &MemberPod)| {
        let since = pod.running_since.filter(|since| observed.now.duration_since(*since) < STARTING);
        let answers = observed.survey.get(name).is_some_and(Result::is_ok);
        since.is_some() && !(answers && pod.ready && pod.voter_label)
    };
    let tries = observed.trial.as_ref().is_some_and(|pod| pod.running && !pod.ready);
    // A member that leaves is removed as soon as it has sent its clients away.
    let drains = observed.pods.values().any(|pod| {
        pod.running && pod.deleted_at.is_some_and(|at| observed.now.duration_since(at) < STARTING)
    });
    if tries || drains || observed.pods.iter().any(starts) { SOON } else { BUSY }
}

/// Rejects replacements for a cluster that does not exist, because no reconcile of a cluster would do it.
async fn reject_orphans(context: &Context, namespace: &str, cluster: &str) -> Result<(), ReconcileError> {
    for object in replacements(context, namespace, cluster).await? {
        let replacement = Replacement::of(&object);
        let Some(status) = without_cluster(&replacement, context.now()) else { continue };
        let Replacement { name, resource_version, .. } = replacement;
        write_replacement_status(
            context,
            namespace,
            &StatusUpdate { name, resource_version, status, note: None },
        )
        .await?;
    }
    Ok(())
}

fn plan_notes(before: &EtcdClusterStatus, plan: &Plan, record: &Record) -> Notes {
    let mut notes: Notes =
        plan.findings.iter().map(|finding| (finding.reason, finding.message.clone())).collect();
    if let Some(id) = record.cluster_id.filter(|_| before.cluster_id.is_none() && !record.guests.is_empty()) {
        notes.push((
            Reason::HandingOver,
            format!("etcd cluster {id} with {} guests is recorded", record.guests.len()),
        ));
    } else if let Some(id) = record.cluster_id.filter(|_| before.cluster_id.is_none()) {
        let members: Vec<&str> = record.members.keys().map(String::as_str).collect();
        let reason = if before.bootstrap.is_none() { Reason::VolumesAdopted } else { Reason::Bootstrapped };
        notes
            .push((reason, format!("etcd cluster {id} with the members {} is recorded", members.join(", "))));
    }
    notes
}

fn measure(
    context: &Context,
    object: &EtcdCluster,
    status: &EtcdClusterStatus,
    seen: Option<(&Desired, &Observed)>,
) {
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    context.metrics.tell(&namespace, &name, &ClusterSample::of(status, seen));
    context.metrics.tell(
        &namespace,
        &name,
        &InternalClusterSample { defects: KnownDefects::of(&object.spec, status) },
    );
}
