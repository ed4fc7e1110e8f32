//! The reconcile of one EtcdCluster: observe, plan, apply, report. It is repeated at once as long as something changes.

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use quorate_api::cluster::{EtcdCluster, EtcdClusterStatus};
use quorate_api::condition::{READY, STALLED};
use quorate_api::reason::Reason;
use quorate_etcd::membership::Call;
use quorate_plan::actions::{Plan, StatusUpdate, Step};
use quorate_plan::desired::quota::fitting;
use quorate_plan::desired::restore_order::{RestoreOrder, RestoreStage};
use quorate_plan::desired::{Desired, InvalidSpec};
use quorate_plan::facts::slot;
use quorate_plan::observed::record::Record;
use quorate_plan::observed::replacement::Replacement;
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::rules::lifecycle::restore;
use quorate_plan::rules::members::replacement_status::without_cluster;
use quorate_plan::{names, status};
use serde_json::{Value, json};

use super::apply::apply;
use super::apply::objects::write_replacement_status;
use super::metrics::ClusterSample;
use super::observe::objects::read_replacements;
use super::observe::observe;
use super::report::{report, report_record, update_metrics};
use super::restore_order::{has_orphaned_order, put_order};
use super::timeouts::ShortTimeout;
use super::watch::watch_clusters;
use super::{events, finalizer, next_pod, planning, slots};
use crate::cache::Reads;
use crate::change::Watches;
use crate::context::Context;
use crate::failure::{ApplyError, ReconcileError};
use crate::reconcile::{Action, Kind, Outcome, report_invalid, write_status};
use crate::scope::Scope;
use crate::write::{Notes, delete_pod_at_once, publish_events};

/// Why a reconcile ends without the time of the next one.
enum EarlyExit {
    /// The reconcile has changed something, or its observation may be outdated. The next reconcile follows at once.
    Repeat,
    Failed(ReconcileError),
}

impl<E: Into<ReconcileError>> From<E> for EarlyExit {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

fn desired_of(context: &Context, object: &EtcdCluster) -> Result<Desired, InvalidSpec> {
    let desired = Desired::of(object, &context.installation)?;
    Ok(Desired {
        is_mirror_site: context.mirror_outlines.has_site(&desired.namespace, &desired.name),
        ..desired
    })
}

/// Reconciles a cluster once. Returns when the next reconcile is due.
async fn reconcile_cluster(context: &Context, object: &EtcdCluster) -> Result<Action, EarlyExit> {
    update_finalizer(context, object).await?;
    let object = &*remove_orphaned_restore_order(context, object).await?;
    let desired = match desired_of(context, object) {
        Ok(desired) => desired,
        Err(error) => return Ok(report_invalid(context, object, &error).await?),
    };

    let (desired, mut observed) = Box::pin(observe_cluster(context, object, desired)).await?;
    let mut plan = Box::pin(take_slot_and_plan(context, object, &desired, &mut observed)).await?;
    // A record is stored before the writes that depend on it, so that a crash between them loses nothing.
    if let Some(record) = plan.record.take() {
        Box::pin(store_record(context, object, &desired, observed, &plan, record)).await?;
        return Err(EarlyExit::Repeat);
    }
    apply_and_report(context, object, Inputs { desired: &desired, observed: &observed }, plan).await
}

async fn update_finalizer(context: &Context, object: &EtcdCluster) -> Result<(), EarlyExit> {
    let is_needed = finalizer::is_needed(object);
    if finalizer::is_set(object) == is_needed {
        return Ok(());
    }
    finalizer::set_or_remove(context, object, is_needed).await?;
    Err(EarlyExit::Repeat)
}

/// Removes the annotation of an EtcdRestore that no longer exists. If that is refused, returns a copy of the object without it.
async fn remove_orphaned_restore_order<'a>(
    context: &Context,
    object: &'a EtcdCluster,
) -> Result<Cow<'a, EtcdCluster>, EarlyExit> {
    if !has_orphaned_order(context, object).await? {
        return Ok(Cow::Borrowed(object));
    }
    match put_order(context, object, None).await {
        Ok(()) => Err(EarlyExit::Repeat),
        // A missing RBAC permission or a policy must not keep the members stopped.
        Err(error) if error.is_refusal() && !error.is_conflict_or_gone() => {
            tracing::warn!(%error, annotation = names::RESTORE_ORDER, "remove the annotation; it is ignored");
            let mut copy = object.clone();
            copy.annotations_mut().remove(names::RESTORE_ORDER);
            Ok(Cow::Owned(copy))
        }
        Err(error) => Err(error.into()),
    }
}

/// Observes the cluster. Also returns the desired state, whose quota depends on the observed volumes.
async fn observe_cluster(
    context: &Context,
    object: &EtcdCluster,
    desired: Desired,
) -> Result<(Desired, Observed), EarlyExit> {
    let has_cached_pods =
        context.view.reads == Reads::Cached && context.cache().is_some_and(|cache| cache.has_any("Pod"));
    let comparison_request = object.annotations().get(names::COMPARE).cloned();
    let mut observed = observe(context, &desired, object.status.as_ref(), comparison_request).await?;
    // A member that does not answer may have a new Pod, which the watch has not reported yet.
    // When a zone fails, a list of Pods for each cluster would delay all reports, so the watch is trusted while some member answers.
    let has_answer = observed.survey.values().any(Result::is_ok);
    if has_cached_pods && health_has_changed(object, &observed) && !(context.view.is_crowded && has_answer) {
        if let Some(cache) = context.cache() {
            cache.forget("Pod");
            // If no member answers, the operator's certificate may have been renewed.
            if !has_answer {
                cache.forget("Secret");
            }
        }
        return Err(discard_observation(context, &desired));
    }
    let desired = fitting(desired, &observed);
    Box::pin(next_pod::add_to_observation(context, &desired, &mut observed)).await;
    Ok((desired, observed))
}

/// Ends the reconcile. The next observation asks again what is otherwise asked only every few minutes.
fn discard_observation(context: &Context, desired: &Desired) -> EarlyExit {
    context.memory.reset_question_timers(&desired.uid);
    EarlyExit::Repeat
}

/// Returns a plan that may be carried out now.
async fn take_slot_and_plan(
    context: &Context,
    object: &EtcdCluster,
    desired: &Desired,
    observed: &mut Observed,
) -> Result<Plan, EarlyExit> {
    if let Some(change) = slot::change(Inputs { desired, observed }) {
        match Box::pin(slots::carry_out(context, object, change)).await? {
            slots::Outcome::Written => return Err(EarlyExit::Repeat),
            slots::Outcome::Refused(holders) => observed.checks.slot_holders = holders,
        }
    }
    let (plan, events) = Box::pin(planning::plan_with_checks(context, desired, observed)).await;
    if needs_full_timeouts(context, &plan, observed) {
        return Err(discard_observation(context, desired));
    }
    end_failed_restore(context, object, Inputs { desired, observed }, &plan).await?;
    if plan.record.is_none() && context.view.reads == Reads::Anew {
        publish_events(context, object, events).await;
    }
    Ok(plan)
}

/// Whether the observation has waited for a member only briefly, and the plan must not rest on that.
fn needs_full_timeouts(context: &Context, plan: &Plan, observed: &Observed) -> bool {
    let tolerated = match &plan.step {
        // The status must not call a member silent before the full deadline has passed.
        None if plan.record.is_none() => ShortTimeout::Silent,
        Some(step) if context.view.reads == Reads::Anew && !is_harmless(step, observed) => ShortTimeout::None,
        Some(_) | None => ShortTimeout::All,
    };
    context.view.object.as_ref().is_some_and(|object| object.monitor.must_ask_again(tolerated))
}

/// Whether a step is right also if a silent member is alive after all, so that it need not wait for that member's whole deadline.
fn is_harmless(step: &Step, observed: &Observed) -> bool {
    match step {
        Step::Change(change) => matches!(change.calls.as_slice(), [Call::Nudge(_)]),
        Step::Resign { .. } => true,
        // All other members have answered.
        Step::Restart(pod) => observed.members.vitals.is_slow(&pod.name),
        // No member runs in a Pod without a node.
        Step::DeletePod(pod) => {
            observed.pods.get(&pod.name).is_some_and(|pod| pod.node.is_none())
                && observed.record.joining.contains(&pod.name)
        }
        Step::Drain { .. } | Step::Defragment(_) | Step::Stop(_) | Step::DeleteVolume(..) => false,
    }
}

/// If the canary Pod of an EtcdRestore has failed, writes that into the annotation, where the EtcdRestore reads it.
async fn end_failed_restore(
    context: &Context,
    object: &EtcdCluster,
    Inputs { desired, observed }: Inputs<'_>,
    plan: &Plan,
) -> Result<(), EarlyExit> {
    if desired.restore.is_none() {
        return Ok(());
    }
    let (Some(order), Some(why)) = (RestoreOrder::on(object), restore::failed(observed, plan)) else {
        return Ok(());
    };
    put_order(context, object, Some(&RestoreOrder { stage: RestoreStage::Failed(why), ..order })).await?;
    // The next EtcdRestore of the same backup would take this failure for its own.
    if let Some(canary) = &observed.objects.canary_pod {
        delete_pod_at_once(context, &desired.namespace, &names::canary_pod(&desired.name), &canary.uid)
            .await?;
    }
    Err(EarlyExit::Repeat)
}

/// Writes a new record into the status.
async fn store_record(
    context: &Context,
    object: &EtcdCluster,
    desired: &Desired,
    observed: Observed,
    plan: &Plan,
    record: Record,
) -> Result<(), EarlyExit> {
    let status =
        report_record(context, object, Inputs { desired, observed: &observed }, plan, &record).await?;
    let mut object = object.clone();
    object.metadata.resource_version = write_status(context, &object, status.clone()).await?;
    object.status = Some(status);

    // A bootstrap goes on from the same observation, because only this record has changed. A step needs a new observation.
    let is_bootstrapping = observed.record.cluster_id.is_none() && record.guests.is_empty();
    if is_bootstrapping && let Ok(desired) = desired_of(context, &object) {
        let mut observed = Observed { record, ..observed };
        let desired = fitting(desired, &observed);
        let (plan, _) = Box::pin(planning::plan_with_checks(context, &desired, &mut observed)).await;
        if plan.record.is_none() {
            let inputs = Inputs { desired: &desired, observed: &observed };
            apply_and_report(context, &object, inputs, Plan { step: None, ..plan }).await?;
        }
    }
    Ok(())
}

/// Carries out a plan that has no record. The status is written also if that fails.
async fn apply_and_report(
    context: &Context,
    object: &EtcdCluster,
    inputs: Inputs<'_>,
    plan: Plan,
) -> Result<Action, EarlyExit> {
    let applied = apply(context, inputs.desired, inputs.observed, &plan).await;
    // The namespace is being deleted, so nothing can be created in it. Its deletion causes an event.
    if applied.as_ref().is_err_and(ApplyError::is_namespace_terminating) {
        if finalizer::is_set(object) {
            finalizer::set_or_remove(context, object, false).await?;
        }
        return Ok(Action::AwaitChange);
    }
    // This status would lack the refusals. That is worth it only to report at once that a member has failed or is back.
    if matches!(applied, Err(ApplyError::Cached)) && !health_has_changed(object, inputs.observed) {
        return Err(ApplyError::Cached.into());
    }

    let report = report(context, object, inputs, plan, applied.as_ref().ok()).await;
    write_status(context, object, report.status).await?;
    applied?;
    if let Some(action) = report.next_action {
        return Ok(action);
    }
    if let Some(tracked) = &context.view.object {
        tracked.mark_changed();
    }
    Err(EarlyExit::Repeat)
}

/// Whether the members that serve differ from those that the status calls healthy.
fn health_has_changed(object: &EtcdCluster, observed: &Observed) -> bool {
    let mut members =
        object.status.iter().flat_map(|status| &status.members).filter(|member| !member.joining);
    members.any(|member| (member.health == Reason::Healthy.to_string()) != observed.serves(&member.name))
}

/// Rejects replacements for a cluster that does not exist, because no reconcile of a cluster would do it.
async fn reject_orphaned_replacements(
    context: &Context,
    namespace: &str,
    cluster: &str,
) -> Result<(), ReconcileError> {
    for object in read_replacements(context, namespace, cluster).await? {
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

impl Kind for EtcdCluster {
    type Sample = ClusterSample;
    type Status = EtcdClusterStatus;

    const LABEL: &str = names::CLUSTER;
    // A bootstrap takes five.
    const MAX_RECONCILES_IN_A_ROW: usize = 12;
    const HAS_RECORD: bool = true;
    const IS_CACHED: bool = true;
    const CONDITIONS_WITH_EVENTS: &[&str] = &[READY, STALLED];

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
        events::of_status_change(before, after)
    }

    fn update_metrics_of_invalid(&self, context: &Context, status: &EtcdClusterStatus) {
        update_metrics(context, self, status, None);
    }

    async fn reconcile_once(&self, context: &Context, _: Option<&str>) -> Result<Outcome, ReconcileError> {
        match reconcile_cluster(context, self).await {
            Ok(action) => Ok(Outcome::Done(action)),
            Err(EarlyExit::Repeat) => Ok(Outcome::Again),
            Err(EarlyExit::Failed(error)) => Err(error),
        }
    }

    fn watch(scope: &Scope, context: &Arc<Context>) -> Watches<Self> {
        watch_clusters(scope, context)
    }

    async fn gone(context: &Context, namespace: &str, name: &str) -> Result<(), ReconcileError> {
        reject_orphaned_replacements(context, namespace, name).await
    }
}
