//! The status of an EtcdRestore. Pure: the time is an argument.

use jiff::Timestamp;
use quorate_api::condition::{READY, RECONCILING, STALLED, Statement, headline};
use quorate_api::reason::Reason;
use quorate_api::restore::{RestorePhase as Phase, RestoreStatus};
use quorate_api::{EtcdRestore, condition};

/// The status in a phase.
pub fn in_phase(restore: &EtcdRestore, phase: Phase, message: &str, now: Timestamp) -> RestoreStatus {
    let (type_, reason) = match phase {
        Phase::Checking | Phase::Stopping | Phase::Restoring => (RECONCILING, Reason::RestoreRunning),
        Phase::Complete => (READY, Reason::RestoreDone),
        Phase::Checked => (READY, Reason::RestoreChecked),
        Phase::Rejected => (STALLED, Reason::RestoreRejected),
        Phase::Failed => (STALLED, Reason::RestoreFailed),
    };
    RestoreStatus { phase: Some(phase), ..with_condition(restore, type_, reason, message, now) }
}

/// The status in which the condition `type_` is true. Phase and backup stay.
pub fn with_condition(
    restore: &EtcdRestore,
    type_: &'static str,
    reason: Reason,
    message: &str,
    now: Timestamp,
) -> RestoreStatus {
    let before = restore.status.clone().unwrap_or_default();
    let generation = restore.metadata.generation.unwrap_or_default();
    let statement = |type_, status| Statement { type_, status, reason, message: message.to_owned() };
    let mut statements = vec![statement(type_, true)];
    statements.extend((type_ != READY).then(|| statement(READY, false)));
    let (reason, summary) = headline(statements.first());
    RestoreStatus {
        observed_generation: Some(generation),
        reason: Some(reason),
        summary: Some(summary),
        conditions: condition::set(&before.conditions, &statements, generation, now),
        ..before
    }
}
