//! The reconcile of an EtcdRestore: observe, decide, and one write.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use quorate_api::EtcdRestore;
use quorate_api::condition::{READY, RECONCILING, STALLED};
use quorate_api::reason::Reason;
use quorate_api::restore::{RestorePhase, RestoreStatus};
use quorate_plan::backup::task::HasTask as _;
use quorate_plan::names;
use quorate_plan::restore::plan::{Next, next, test_pod_name};
use quorate_plan::restore::status::{in_phase, with_condition};
use serde_json::{Value, json};

use super::observe::observe_restore;
use crate::backup::metrics::RestoreSample;
use crate::backup::reconcile::{Refused, begin_restore_test, to_refusal};
use crate::change::Watches;
use crate::cluster::restore_order::put_order;
use crate::context::Context;
use crate::failure::ReconcileError;
use crate::reconcile::{Action, Kind, Outcome, write_status};
use crate::scope::Scope;
use crate::watch::{children, objects};
use crate::write::{Notes, delete_pod_at_once};

/// Time until the next observation of the cluster, which is not watched.
const CLUSTER_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time until the next observation while only a user can help.
const STALLED_POLL_INTERVAL: Duration = Duration::from_secs(10);

impl Kind for EtcdRestore {
    type Sample = RestoreSample;
    type Status = RestoreStatus;

    const LABEL: &str = names::RESTORE;
    const MAX_RECONCILES_IN_A_ROW: usize = 4;
    const HAS_RECORD: bool = true;
    const CONDITIONS_WITH_EVENTS: &[&str] = &[READY, STALLED];

    fn smallest_spec() -> Value {
        json!({"clusterRef": {"name": ""}, "from": {}, "givesUp": ""})
    }

    fn status(&self) -> Option<&RestoreStatus> {
        self.status.as_ref()
    }

    fn conditions(status: &RestoreStatus) -> &[Condition] {
        &status.conditions
    }

    fn invalid(&self, why: &dyn Display, now: Timestamp) -> RestoreStatus {
        with_condition(self, STALLED, Reason::InvalidSpec, &why.to_string(), now)
    }

    fn differs(before: &RestoreStatus, after: &RestoreStatus, _: Timestamp) -> bool {
        before != after
    }

    fn events(_: &RestoreStatus, _: &RestoreStatus) -> Notes {
        Notes::new()
    }

    fn update_metrics_of_invalid(&self, _: &Context, _: &RestoreStatus) {}

    async fn reconcile_once(
        &self,
        context: &Context,
        scope: Option<&str>,
    ) -> Result<Outcome, ReconcileError> {
        reconcile_once(context, self, scope).await
    }

    fn watch(scope: &Scope, context: &Arc<Context>) -> Watches<Self> {
        children::<Self, Pod>(objects(scope, &context.client), scope, &context.client).on_demand()
    }
}

async fn reconcile_once(
    context: &Context,
    restore: &EtcdRestore,
    scope: Option<&str>,
) -> Result<Outcome, ReconcileError> {
    let task = restore.task();
    if task.deleting {
        // Kubernetes deletes the Pod, and the reconcile of the cluster removes the order.
        return Ok(Outcome::Done(Action::AwaitChange));
    }
    let observed = observe_restore(context, restore, &task, scope).await?;
    let now = context.now();
    let write_result = match next(restore, &observed, &context.installation, now) {
        Next::Idle => return Ok(Outcome::Done(Action::AwaitChange)),
        Next::Report(phase, message) => {
            write_status(context, restore, in_phase(restore, phase, &message, now)).await?;
            return Ok(Outcome::Done(Action::Wait(CLUSTER_POLL_INTERVAL)));
        }
        Next::Wait(message) => {
            let status = with_condition(restore, RECONCILING, Reason::RestoreRunning, &message, now);
            write_status(context, restore, status).await?;
            return Ok(Outcome::Done(Action::Wait(CLUSTER_POLL_INTERVAL)));
        }
        Next::Pin(backup) => {
            let phase = if restore.spec.gives_up.is_empty() {
                RestorePhase::Checking
            } else {
                RestorePhase::Stopping
            };
            let after = in_phase(restore, phase, "The backup has passed the check.", now);
            write_status(context, restore, RestoreStatus { backup: Some(backup), ..after }).await?;
            Ok(())
        }
        Next::Stall(reason, message) => Err(Refused::NeedsUser((reason, message))),
        Next::BeginTest(pods) => {
            begin_restore_test(context, &task, observed.check.as_ref(), pods).await.map(drop)
        }
        Next::EndTest(uid) => {
            match delete_pod_at_once(context, &task.namespace, &test_pod_name(&task), &uid).await {
                // The refusal is not written to the status, since a final status must stay.
                Err(error) if !error.is_conflict_or_gone() => Err(Refused::Other(error)),
                Ok(()) | Err(_) => Ok(()),
            }
        }
        Next::Order(order) => match &observed.cluster {
            Some(cluster) => put_order(context, cluster, Some(&order)).await.map_err(to_refusal),
            None => Ok(()),
        },
    };
    match write_result {
        Ok(()) => Ok(Outcome::Again),
        Err(Refused::NamespaceTerminating) => Ok(Outcome::Done(Action::AwaitChange)),
        Err(Refused::Other(error)) => Err(error.into()),
        Err(Refused::NeedsUser((reason, message))) => {
            write_status(context, restore, with_condition(restore, STALLED, reason, &message, now)).await?;
            Ok(Outcome::Done(Action::Wait(STALLED_POLL_INTERVAL)))
        }
    }
}
