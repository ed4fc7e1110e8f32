//! The reconcile of an EtcdMirror: observe, plan, apply, report.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use quorate_api::condition::{INITIAL_SYNC_COMPLETE, READY, STALLED, VERIFIED, is_true};
use quorate_api::mirror::{EtcdMirror, EtcdMirrorStatus};
use quorate_api::reason::Reason;
use quorate_plan::mirror::desired::Desired;
use quorate_plan::mirror::observed::Observed;
use quorate_plan::mirror::plan::{MirrorFinding, Plan, plan};
use quorate_plan::mirror::status;
use quorate_plan::names;
use serde_json::{Value, json};

use super::apply::apply;
use super::certificates;
use super::metrics::MirrorSample;
use super::observe::observe;
use super::others::{list_others, watched_others};
use super::watch::watch_mirrors;
use crate::change::Watches;
use crate::context::Context;
use crate::failure::{ApplyError, ReconcileError};
use crate::reconcile::{Action, Kind, Outcome, report_invalid, write_status};
use crate::scope::Scope;
use crate::write::{Notes, apiserver_message};

/// Interval at which the agent is asked while nothing happens.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval while the agent starts, or while the sites are switched or one is given up.
const BUSY_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Kind for EtcdMirror {
    type Sample = MirrorSample;
    type Status = EtcdMirrorStatus;

    const LABEL: &str = names::MIRROR;
    // A new EtcdMirror takes two reconciles.
    const MAX_RECONCILES_IN_A_ROW: usize = 6;
    const HAS_RECORD: bool = false;
    const CONDITIONS_WITH_EVENTS: &[&str] = &[READY, STALLED, INITIAL_SYNC_COMPLETE, VERIFIED];

    fn smallest_spec() -> Value {
        json!({"active": "", "sites": []})
    }

    fn status(&self) -> Option<&EtcdMirrorStatus> {
        self.status.as_ref()
    }

    fn conditions(status: &EtcdMirrorStatus) -> &[Condition] {
        &status.conditions
    }

    fn invalid(&self, why: &dyn Display, now: Timestamp) -> EtcdMirrorStatus {
        status::invalid(&self.status.clone().unwrap_or_default(), self, why, now)
    }

    fn differs(before: &EtcdMirrorStatus, after: &EtcdMirrorStatus, now: Timestamp) -> bool {
        status::differs(before, after, now)
    }

    /// New metadata would replace the agent's Pod in the middle of a switchover.
    fn defers_inheritance(&self) -> bool {
        let switch = self.status.as_ref().and_then(|status| status.switch.as_ref());
        switch.is_some_and(|switch| switch.finished_at.is_none())
    }

    fn events(before: &EtcdMirrorStatus, after: &EtcdMirrorStatus) -> Notes {
        let mut notes = Notes::new();
        if let (Some(was), Some(is)) = (&before.source, &after.source)
            && was != is
        {
            let is_lost = after.sites.iter().any(|site| site.name == *was && !site.reachable);
            // An etcd that has lost its data may answer for the old site.
            let was_offered = before.failover.as_ref().is_some_and(|failover| failover.site == *was);
            notes.push(if is_lost || was_offered {
                (
                    Reason::SiteGivenUp,
                    format!("{is} is active without {was}, and lacks any writes that only {was} has"),
                )
            } else {
                (Reason::Switched, format!("{is} is active, and {was} follows it"))
            });
        }
        if before.last_resync != after.last_resync
            && let Some(resync) = after.last_resync.as_ref()
        {
            let puts = quorate_report::counted(resync.puts, "key");
            let deletes = resync.deletes;
            notes.push((Reason::Resynced, format!("{}: {puts} put, {deletes} deleted", resync.reason)));
        }
        notes
    }

    fn update_metrics_of_invalid(&self, context: &Context, status: &EtcdMirrorStatus) {
        update_metrics(context, self, status, None);
    }

    async fn reconcile_once(
        &self,
        context: &Context,
        scope: Option<&str>,
    ) -> Result<Outcome, ReconcileError> {
        reconcile_once(context, self, scope).await
    }

    fn watch(scope: &Scope, context: &Arc<Context>) -> Watches<Self> {
        watch_mirrors(scope, context)
    }
}

async fn reconcile_once(
    context: &Context,
    object: &EtcdMirror,
    scope: Option<&str>,
) -> Result<Outcome, ReconcileError> {
    let before = object.status.clone().unwrap_or_default();
    let desired = match Desired::of(object, &context.installation) {
        Ok(desired) => desired,
        Err(error) => return report_invalid(context, object, &error).await.map(Outcome::Done),
    };
    // Kubernetes deletes the mirror's objects by their owner references. The records in etcd stay, for a new
    // EtcdMirror.
    if desired.deleting {
        return Ok(Outcome::Done(Action::AwaitChange));
    }
    let (observed, mut plan) = observe_and_plan(context, &desired, &before, scope).await?;
    let applied = apply(context, &desired, &observed, &plan).await;
    // Nothing can be created in this namespace any more. A watch reports its end.
    if applied.as_ref().is_err_and(ApplyError::is_namespace_terminating) {
        return Ok(Outcome::Done(Action::AwaitChange));
    }
    if let Err(error @ ApplyError::Refused { .. }) = &applied
        && !error.is_conflict()
    {
        plan.findings.insert(0, MirrorFinding::refused(&apiserver_message(error), &error.remedy()));
    }
    let after = status::status(&before, &desired, &observed, &plan, context.now());
    update_metrics(context, object, &after, Some((&desired, &observed)));
    let pause = poll_interval(&desired, &after);
    write_status(context, object, after).await?;
    Ok(if applied? { Outcome::Again } else { Outcome::Done(Action::Wait(pause)) })
}

/// Plans with the watch's outlines of the other mirrors. If that plan has a write, it is made again after a list of them.
async fn observe_and_plan(
    context: &Context,
    desired: &Desired,
    before: &EtcdMirrorStatus,
    scope: Option<&str>,
) -> Result<(Observed, Plan), ReconcileError> {
    let watched = watched_others(context, desired, scope);
    let is_watched = watched.is_some();
    let mut observed = observe(context, desired, watched.unwrap_or_default()).await?;
    Box::pin(certificates::provide_certificates(context, desired, &mut observed)).await;
    let mut planned = plan(desired, &observed, before);
    if !is_watched || !planned.ensure.is_empty() {
        observed.others = list_others(context, desired, scope).await?;
        planned = plan(desired, &observed, before);
    }
    Ok((observed, planned))
}

fn poll_interval(desired: &Desired, status: &EtcdMirrorStatus) -> Duration {
    let busy_phases = ["Starting", "Switching"].map(Some);
    let gives_up = desired.spec.gives_up.as_ref().is_some_and(|gives_up| Some(gives_up.term) == status.term);
    if busy_phases.contains(&status.phase.as_deref()) || (gives_up && !is_true(&status.conditions, STALLED)) {
        BUSY_POLL_INTERVAL
    } else {
        IDLE_POLL_INTERVAL
    }
}

fn update_metrics(
    context: &Context,
    object: &EtcdMirror,
    status: &EtcdMirrorStatus,
    seen: Option<(&Desired, &Observed)>,
) {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    context.metrics.set_sample(&namespace, &name, &MirrorSample::of(object, status, seen));
}
