//! The conditions of an EtcdCluster. Each has one file, and is a function of the mode, the observation and the findings.

mod all_members_healthy;
mod certificates_valid;
mod data_consistent;
mod foreign_volumes;
mod progress;
mod quorum_safe;
mod ready;
mod revocation_pending;
mod up_to_date;

use jiff::Timestamp;
use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::condition;
use quorate_api::condition::{
    ALL_MEMBERS_HEALTHY, DATA_CONSISTENT, HANDOVER, PAUSED, READY, RECONCILING, STALLED, Statement,
};
use quorate_api::reason::Reason;

pub(super) use self::all_members_healthy::lists_unhealthy_members;
use self::all_members_healthy::{all_members, with_warning};
use self::certificates_valid::certificates_condition;
use self::foreign_volumes::foreign_volumes;
use self::progress::{progress_condition, stalled_condition};
use self::quorum_safe::quorum_safe;
use self::ready::ready_condition;
use self::revocation_pending::revocation_pending;
use self::up_to_date::up_to_date;
use super::summary::{SERVING_MEMBER_WARNINGS, Summary, condition_from_finding};

pub(super) fn all_conditions(
    before: &EtcdClusterStatus,
    summary: &Summary,
    now: Timestamp,
) -> Vec<Statement> {
    let ready = ready_condition(before, summary, now);
    let members = all_members(summary);
    let progress = stalled_condition(before, summary)
        .or_else(|| progress_condition(before, summary, &ready, &members, now));
    let quorum_safe = quorum_safe(summary, &ready);
    let all = [
        // A cluster that is stopped on purpose has no condition Ready: it is not in trouble, and kstatus would wait while Ready is False.
        if summary.why_fully_stopped().is_none() { Some(ready) } else { None },
        Some(with_warning(summary, members)),
        Some(up_to_date(summary)),
        Some(quorum_safe),
        // While there are guests, the handover compares the keys, and members are not compared with each other.
        if summary.quorum_with_guests().is_none() {
            data_consistent::consistency_condition(before, summary.inputs)
        } else {
            None
        },
        certificates_condition(summary),
        revocation_pending(summary),
        foreign_volumes(summary.inputs),
        summary.handover_stage().map(|stage| condition_from_finding(HANDOVER, true, stage)),
        progress,
    ];
    all.into_iter().flatten().collect()
}

/// Sets `status.summary` and `status.reason` from the headline.
pub(crate) fn set_summary(status: &mut EtcdClusterStatus, headline: Option<&Statement>) {
    let (reason, summary) = condition::headline(headline);
    status.reason = Some(reason);
    status.summary = Some(summary);
}

/// The most serious statement, if there is a problem.
pub(crate) fn worst_condition(statements: &[Statement]) -> Option<&Statement> {
    let of = |type_: &str| statements.iter().find(|statement| statement.type_ == type_);
    of(PAUSED)
        .or_else(|| of(STALLED))
        .or_else(|| of(READY).filter(|ready| !ready.status))
        .or_else(|| of(RECONCILING))
        .or_else(|| of(DATA_CONSISTENT).filter(|data| !data.status && data.reason != Reason::ComparingData))
        .or_else(|| of(HANDOVER))
        .or_else(|| {
            of(ALL_MEMBERS_HEALTHY)
                .filter(|members| SERVING_MEMBER_WARNINGS.map(Reason::from).contains(&members.reason))
        })
}
