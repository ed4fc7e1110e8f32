//! The result of a plan's writes. A write that the apiserver refuses is reported, and does not end the reconcile.

use std::collections::BTreeSet;

use quorate_api::reason::Reason;
use quorate_client::error::chain;
use quorate_plan::actions::Precondition;
use quorate_plan::actions::finding::Finding;
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;

use super::objects::WriteOutcome;
use crate::context::Context;
use crate::failure::{ApplyError, Verb};
use crate::write::apiserver_message;

/// Result of carrying out a plan.
#[derive(Debug, Default)]
pub struct Applied {
    /// Whether to observe again at once, because something was written, or another client has changed an object.
    pub changed: bool,
    /// Events for users.
    pub notes: Vec<(Reason, String)>,
    /// Why the step or a change of auth was not done: etcd refused it, no member could be asked, or the last check cancelled it.
    pub refused: Option<Finding>,
    /// Writes that the apiserver refuses, with its messages.
    pub refusals: Vec<Finding>,
    /// Whether another client has changed or deleted an object. Then the plan's step, which may delete something, is not done.
    pub(super) has_conflict: bool,
    /// Objects that are missing or incomplete because a write was refused, by kind and name.
    pub(super) incomplete_objects: BTreeSet<(ObjectKind, String)>,
}

/// The object that a write changes.
pub(super) struct Subject {
    kind: ObjectKind,
    name: String,
    /// The changed part of the object, if that part may be refused while other writes to the object are not.
    part: &'static str,
}

impl Subject {
    pub(super) fn of(kind: ObjectKind, name: impl Into<String>) -> Self {
        Self { kind, name: name.into(), part: "" }
    }

    pub(super) fn part(self, part: &'static str) -> Self {
        Self { part, ..self }
    }
}

impl Applied {
    pub(super) fn add(&mut self, other: Self) {
        let Self { changed, notes, refused, refusals, has_conflict, incomplete_objects } = other;
        self.changed |= changed;
        self.notes.extend(notes);
        self.refused = self.refused.take().or(refused);
        self.refusals.extend(refusals);
        self.has_conflict |= has_conflict;
        self.incomplete_objects.extend(incomplete_objects);
    }

    /// Does one write. Returns whether it has succeeded and changed something. A refusal is reported, and the write is
    /// retried later.
    pub(super) async fn attempt_write(
        &mut self,
        context: &Context,
        desired: &Desired,
        subject: Subject,
        work: impl Future<Output = Result<WriteOutcome, ApplyError>>,
    ) -> Result<bool, ApplyError> {
        let Subject { kind, name, part } = subject;
        let what = format!("{kind} {name}{part}");
        let finding = if let Some(finding) = context.memory.standing_refusal(desired, &what) {
            finding
        } else {
            let finding = match work.await {
                Ok(outcome @ (WriteOutcome::Changed | WriteOutcome::Unchanged)) => {
                    context.memory.note_accepted(desired, &what);
                    let changed = matches!(outcome, WriteOutcome::Changed);
                    self.changed |= changed;
                    return Ok(changed);
                }
                Ok(WriteOutcome::Taken(holder)) => Finding::taken(desired, kind, &name, &holder),
                Err(error) if error.is_conflict_or_gone() => {
                    tracing::debug!(error = %chain(&error), "another client has changed an object, starting again");
                    self.has_conflict = true;
                    return Ok(false);
                }
                Err(error) if error.is_refusal() => {
                    context.metrics.refused("EtcdCluster");
                    refused_write(desired, kind, &name, &error)
                }
                Err(error) => return Err(error),
            };
            if context.memory.note_refusal(desired, &what, finding.clone()) {
                self.notes.push((finding.reason.into(), finding.message.clone()));
            }
            finding
        };
        self.refusals.push(finding);
        // If only a part was refused, such as more space or an annotation, the object still has everything that a step
        // needs.
        if part.is_empty() {
            self.incomplete_objects.insert((kind, name));
        }
        Ok(false)
    }

    /// Attempts a deletion. If it succeeds, adds an event with the reason in the precondition that `work` returns.
    pub(super) async fn delete(
        &mut self,
        context: &Context,
        desired: &Desired,
        subject: Subject,
        work: impl Future<Output = Result<Precondition, ApplyError>>,
    ) -> Result<(), ApplyError> {
        let kind = subject.kind;
        let mut deleted = None;
        let work = async {
            deleted = Some(work.await?);
            Ok(WriteOutcome::Changed)
        };
        self.attempt_write(context, desired, subject, work).await?;
        let reason = if kind == ObjectKind::Pod { Reason::PodDeleted } else { Reason::VolumeDeleted };
        self.notes.extend(
            deleted
                .map(|Precondition { name, why, .. }| (reason, format!("{kind} {name} was deleted: {why}"))),
        );
        Ok(())
    }
}

/// The message about a refused write. A Pod that fails Kubernetes' validation does not become valid by waiting.
fn refused_write(desired: &Desired, kind: ObjectKind, name: &str, error: &ApplyError) -> Finding {
    let is_invalid = matches!(
        error,
        ApplyError::Refused { verb: Verb::Create, source: kube::Error::Api(status), .. } if status.code == 422
    );
    Finding {
        stalled: is_invalid && kind == ObjectKind::Pod,
        ..Finding::refused(desired, name, &apiserver_message(error), &error.remedy())
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::installation::Installation;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_invalid_pod_needs_a_user_at_once() {
        let cluster = json!({"metadata": {"name": "main", "namespace": "default", "uid": "uid"}, "spec": {}});
        let desired =
            Desired::of(&serde_json::from_value(cluster).unwrap(), &Installation::of("quorate:1")).unwrap();
        let stalls = |code: u16| {
            let status = json!({"status": "Failure", "code": code, "reason": "", "message": "no"});
            let source = kube::Error::Api(serde_json::from_value(status).unwrap());
            let error = ApplyError::Refused { verb: Verb::Create, what: "Pod main-0".to_owned(), source };
            refused_write(&desired, ObjectKind::Pod, "main-0", &error).stalled
        };
        assert!(stalls(422) && !stalls(403));
    }
}
