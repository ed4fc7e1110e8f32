//! Carries out a plan. Every write first checks that this replica may still write. A deletion names the UID and the
//! resourceVersion of the observed object, so that the apiserver refuses it if the object has changed.

mod applied;
mod auth;
mod ensure;
mod evidence;
pub mod issue;
mod membership;
pub(crate) mod objects;
mod pods;
mod recheck;
mod revocations;
mod step;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use kube::api::DeleteParams;
use quorate_plan::actions::{Ensure, Plan, Step};
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::{Inputs, Observed};

pub use self::applied::Applied;
use self::applied::Subject;
use self::ensure::apply_ensure;
use self::objects::{WriteOutcome, create_authority, stored_authority, write_replacement_status};
use self::step::{concerns_blocked_member, take_step};
use crate::context::Context;
use crate::failure::{ApplyError, Verb};
use crate::write::{dynamic_api, write};

/// Maximum number of objects that are written at the same time. The writes do not depend on each other.
const MAX_CONCURRENT_WRITES: usize = 8;

/// Carries out the plan: first the writes that delete no member's Pod or volume, then the step. If the apiserver refuses a write, the
/// step is left out only if it needs that write.
pub async fn apply(
    context: &Context,
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
) -> Result<Applied, ApplyError> {
    let inputs = Inputs { desired, observed };
    let mut applied = Applied::default();
    let mut authority = observed.credentials.authority.clone();
    if plan.ensure.contains(&Ensure::Authority) {
        let subject = Subject::of(ObjectKind::Secret, names::authority(&desired.name));
        if applied
            .attempt_write(context, desired, subject, create_authority(context, Inputs { desired, observed }))
            .await?
        {
            // The following certificates are signed by the stored CAs, whichever replica of the operator has created them.
            authority = stored_authority(context, desired).await;
        }
    }
    let mut writes: Vec<BoxFuture<'_, Result<Applied, ApplyError>>> = Vec::new();
    for item in &plan.ensure {
        writes.push(apply_ensure(context, inputs, &authority, item).boxed());
    }
    let mut writes = stream::iter(writes).buffered(MAX_CONCURRENT_WRITES);
    while let Some(write_result) = writes.try_next().await? {
        applied.add(write_result);
    }
    for update in &plan.replacements {
        let subject = Subject::of(ObjectKind::EtcdMemberReplacement, &update.name).part("/status");
        let work = async {
            let mut update = update.clone();
            if let Some(evidence) = Box::pin(evidence::gather(context, inputs, &update)).await {
                update.status.evidence = Some(evidence);
            }
            write_replacement_status(context, &desired.namespace, &update).await?;
            Ok(WriteOutcome::Changed)
        };
        if applied.attempt_write(context, desired, subject, work).await? {
            applied.notes.extend(update.note.clone());
        }
    }
    for name in &plan.old_repairs {
        let subject = Subject::of(ObjectKind::EtcdMemberReplacement, name).part("/deletion");
        let api = dynamic_api(context, &desired.namespace, ObjectKind::EtcdMemberReplacement);
        let parameters = DeleteParams::default();
        let work = async {
            write(
                context,
                Verb::Delete,
                format!("EtcdMemberReplacement {name}"),
                api.delete(name, &parameters),
            )
            .await?;
            Ok(WriteOutcome::Unchanged)
        };
        applied.attempt_write(context, desired, subject, work).await?;
    }
    let may_be_taken = |step: &&Step| {
        !applied.has_conflict && !concerns_blocked_member(step, inputs, &applied.incomplete_objects)
    };
    if let Some(step) = plan.step.as_ref().filter(may_be_taken) {
        take_step(context, inputs, step, &mut applied).await?;
    }
    applied.changed |= applied.has_conflict;
    Ok(applied)
}
