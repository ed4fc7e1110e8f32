//! The result of checking a replacement, and the status that is made from it.

use std::fmt::Display;

use jiff::Timestamp;
use quorate_api::condition;
use quorate_api::condition::{READY, RECONCILING, STALLED, Statement};
use quorate_api::reason::Reason;
use quorate_api::replacement::{
    EtcdMemberReplacementStatus, Phase, ReplacementStrategy, ReplacementVolume, StepStatus,
};
use quorate_etcd::MemberId;

use super::messages::{Outcome, Rejection, Wait};
use crate::facts::owned::is_usable;
use crate::observed::Inputs;
use crate::observed::replacement::{Replacement, WAITING};

/// The result of checking a replacement, from which its status is made.
pub(crate) struct Assessment {
    pub(super) phase: Phase,
    pub(super) step: &'static str,
    pub(super) message: String,
    /// The member to replace, as soon as it is known.
    pub(super) member: Option<(String, MemberId)>,
    /// The resolved values, when the replacement is accepted.
    pub(super) resolved: Option<Resolved>,
    pub(super) new_member: Option<String>,
    pub(super) progress: Option<String>,
    /// A new choice of the volume, such as after the time limit.
    pub(super) volume: Option<ReplacementVolume>,
    /// A new strategy, if the old member has failed meanwhile.
    pub(super) strategy: Option<ReplacementStrategy>,
}

pub(crate) struct Resolved {
    pub(super) strategy: ReplacementStrategy,
    pub(super) volume: ReplacementVolume,
}

impl Assessment {
    pub(super) fn new(phase: Phase, step: &'static str, message: impl Display) -> Self {
        Self {
            phase,
            step,
            message: message.to_string(),
            member: None,
            resolved: None,
            new_member: None,
            progress: None,
            volume: None,
            strategy: None,
        }
    }

    pub(super) fn pending(why: Wait) -> Self {
        Self::new(Phase::Pending, WAITING, why)
    }

    /// A replacement that cannot start. One that has run before is Failed, because Rejected promises that nothing was changed.
    pub(super) fn refused(replacement: &Replacement, why: &Rejection) -> Self {
        if replacement.has_started() {
            Self::new(Phase::Failed, WAITING, Outcome::Interrupted(why))
        } else {
            Self::new(Phase::Rejected, "Preflight", Outcome::Rejected(why))
        }
    }

    /// An event if the phase has changed to another one than Pending.
    pub(super) fn note(&self, replacement: &Replacement) -> Option<(Reason, String)> {
        let has_changed = self.phase != replacement.phase() || replacement.status.phase.is_none();
        (has_changed && self.phase != Phase::Pending)
            .then(|| (reason_for_phase(self.phase), format!("{}: {}", replacement.name, self.message)))
    }
}

fn reason_for_phase(phase: Phase) -> Reason {
    match phase {
        Phase::Pending => Reason::ReplacementPending,
        Phase::Running => Reason::Replacing,
        Phase::Complete => Reason::Replaced,
        Phase::Rejected => Reason::ReplacementRejected,
        Phase::Failed => Reason::ReplacementFailed,
    }
}

/// The status of a replacement after this assessment.
pub(crate) fn new_status(
    replacement: &Replacement,
    assessment: &Assessment,
    now: Timestamp,
) -> EtcdMemberReplacementStatus {
    let time = format!("{now:.0}");
    let mut status = replacement.status.clone();
    status.observed_generation = Some(replacement.generation);
    status.phase = Some(assessment.phase);
    if let Some((name, id)) = &assessment.member {
        status.member = Some(name.clone());
        status.member_id = Some(id.to_string());
    }
    if let Some(resolved) = &assessment.resolved {
        status.strategy = Some(resolved.strategy);
        status.volume = Some(resolved.volume);
        status.started_at = Some(time.clone());
    }
    if assessment.volume.is_some_and(|volume| Some(volume) != status.volume) {
        // The time limit starts again with another volume.
        status.volume = assessment.volume;
        status.started_at = Some(time.clone());
    }
    status.strategy = assessment.strategy.or(status.strategy);
    if assessment.new_member.is_some() {
        status.new_member.clone_from(&assessment.new_member);
    }
    status.progress.clone_from(&assessment.progress);
    if status.step.as_deref() != Some(assessment.step) {
        if let Some(last) = status.steps.last_mut() {
            last.finished_at = Some(time.clone());
        }
        // A step that is repeated with another volume replaces the earlier one of that name.
        status.steps.retain(|step| step.name != assessment.step);
        status.steps.push(StepStatus {
            name: assessment.step.to_owned(),
            started_at: time.clone(),
            finished_at: None,
        });
        status.step = Some(assessment.step.to_owned());
    }
    status.message = Some(assessment.message.clone());
    if assessment.phase.is_over() && status.finished_at.is_none() {
        status.finished_at = Some(time.clone());
        if let Some(last) = status.steps.last_mut() {
            last.finished_at = Some(time.clone());
        }
    }
    status.conditions = condition::set(
        &replacement.status.conditions,
        &kstatus_conditions(assessment),
        replacement.generation,
        now,
    );
    status
}

/// The conditions for kstatus: InProgress, then Current or Failed.
fn kstatus_conditions(assessment: &Assessment) -> Vec<Statement> {
    let statement = |type_, status| Statement {
        type_,
        status,
        reason: reason_for_phase(assessment.phase),
        message: assessment.message.clone(),
    };
    match assessment.phase {
        Phase::Pending | Phase::Running => vec![statement(READY, false), statement(RECONCILING, true)],
        Phase::Complete => vec![statement(READY, true)],
        Phase::Rejected | Phase::Failed => vec![statement(READY, false), statement(STALLED, true)],
    }
}

/// Whether the member's volume can be used again.
pub(crate) fn has_usable_volume(inputs: Inputs, name: &str) -> bool {
    let Inputs { desired, observed } = inputs;
    observed.volumes.get(name).is_some_and(|volume| is_usable(desired, volume))
}
