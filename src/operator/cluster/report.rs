//! The last stage of a reconcile: status, events and metrics, and when the cluster is reconciled next.

use std::time::Duration;

use kube::ResourceExt;
use quorate_api::cluster::{EtcdCluster, EtcdClusterStatus};
use quorate_api::reason::Reason;
use quorate_plan::actions::Plan;
use quorate_plan::actions::finding::Finding;
use quorate_plan::desired::invalid_settings;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::record::Record;
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::status;

use super::apply::Applied;
use super::events;
use super::metrics::ClusterSample;
use crate::context::Context;
use crate::failure::ApplyError;
use crate::reconcile::Action;
use crate::write::publish_events;

/// Interval of the observations of a healthy cluster.
const HEALTHY_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval while the cluster is not healthy.
const UNHEALTHY_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval while a member starts, because no event reports when it answers or has the data.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A member counts as starting, or as stopping, for this time.
const STARTUP_PERIOD: jiff::SignedDuration = jiff::SignedDuration::from_secs(15);

/// What a reconcile has to report.
pub(super) struct Report {
    pub(super) status: EtcdClusterStatus,
    /// When the cluster is reconciled next; `None`: at once, because something has changed.
    pub(super) next_action: Option<Action>,
}

/// Updates the metrics, publishes the events, and returns the status to write. `applied` is `None` if the plan has failed.
pub(super) async fn report(
    context: &Context,
    object: &EtcdCluster,
    inputs: Inputs<'_>,
    plan: Plan,
    applied: Option<&Applied>,
) -> Report {
    let Inputs { desired, observed } = inputs;
    let before = object.status.clone().unwrap_or_default();
    let findings = all_findings(object, plan, applied);
    let mut status = status::status(&before, desired, observed, &findings, context.now());
    update_metrics(context, object, &status, Some(inputs));

    let mut events = applied.map_or_default(|applied| applied.notes.clone());
    events.extend(events::new_guard_stops(context, desired, observed));
    publish_events(context, object, events).await;

    let has_changed = applied.is_some_and(|applied| applied.changed);
    // The next reconcile follows at once, so the revision is worth no write in this one. But a restore stops the members, and must
    // start above their last revision.
    if has_changed && desired.restore.is_none() {
        status.revision = before.revision.or(status.revision);
    }
    let next_action = if has_changed || resolved_version_has_changed(&before, &status) {
        None
    } else {
        Some(next_action(inputs, &status, &findings))
    };
    Report { status, next_action }
}

/// The status with a new record. Publishes its events.
pub(super) async fn report_record(
    context: &Context,
    object: &EtcdCluster,
    inputs: Inputs<'_>,
    plan: &Plan,
    record: &Record,
) -> Result<EtcdClusterStatus, ApplyError> {
    context.may_write()?;
    let before = object.status.clone().unwrap_or_default();
    let current = status::before_record(&before, inputs.observed, context.now());
    let mut status = status::recorded(&current, inputs.desired, record);
    status::note_source(&mut status, inputs.observed);
    publish_events(context, object, events::of_new_record(&before, plan, record)).await;
    Ok(status)
}

/// The findings of the plan and of its refused writes. Those that need a user come first.
fn all_findings(object: &EtcdCluster, plan: Plan, applied: Option<&Applied>) -> Vec<Finding> {
    let mut findings = applied.map_or_default(|applied| applied.refusals.clone());
    findings.extend(plan.findings);
    findings.extend(applied.and_then(|applied| applied.refused.clone()));
    // These are added after planning, so that they hold no work up.
    findings.extend(invalid_settings(object).iter().map(Finding::invalid));
    findings.sort_by_key(|finding| !finding.stalled);
    findings
}

fn resolved_version_has_changed(before: &EtcdClusterStatus, after: &EtcdClusterStatus) -> bool {
    let Some(former) = &before.version else { return false };
    after.version.as_ref().map(|version| &version.resolved) != Some(&former.resolved)
}

fn next_action(inputs: Inputs<'_>, status: &EtcdClusterStatus, findings: &[Finding]) -> Action {
    let Inputs { desired, observed } = inputs;
    let has_reason = |reason: Reason| status.reason == Some(reason.to_string());
    let is_hibernated =
        has_reason(Reason::Hibernated) && observed.pods.is_empty() && observed.objects.canary_pod.is_none();
    let has_problems = !findings.is_empty() || !observed.credentials.problems.is_empty();
    if desired.deleting {
        Action::AwaitChange
    } else if is_hibernated || (has_reason(Reason::Healthy) && !has_problems) {
        Action::Quiet(HEALTHY_POLL_INTERVAL)
    } else if has_reason(Reason::Healthy) {
        Action::Wait(HEALTHY_POLL_INTERVAL)
    } else if is_any_pod_starting_or_stopping(observed) {
        Action::Wait(STARTUP_POLL_INTERVAL)
    } else {
        Action::Wait(UNHEALTHY_POLL_INTERVAL)
    }
}

fn is_any_pod_starting_or_stopping(observed: &Observed) -> bool {
    let is_recent = |time: jiff::Timestamp| observed.now.duration_since(time) < STARTUP_PERIOD;
    let is_starting = |(name, pod): (&String, &MemberPod)| {
        let answers = observed.survey.get(name).is_some_and(Result::is_ok);
        pod.running_since.is_some_and(is_recent) && !(answers && pod.ready && pod.voter_label)
    };
    // A member that leaves is removed as soon as it has disconnected its clients.
    let is_stopping = |pod: &MemberPod| pod.running && pod.deleted_at.is_some_and(is_recent);
    let is_canary_starting =
        observed.objects.canary_pod.as_ref().is_some_and(|pod| pod.running && !pod.ready);
    is_canary_starting || observed.pods.values().any(is_stopping) || observed.pods.iter().any(is_starting)
}

pub(super) fn update_metrics(
    context: &Context,
    object: &EtcdCluster,
    status: &EtcdClusterStatus,
    inputs: Option<Inputs<'_>>,
) {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    context.metrics.set_sample(&namespace, &name, &ClusterSample::of(object, status, inputs));
}
