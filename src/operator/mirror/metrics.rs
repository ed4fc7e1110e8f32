//! The metrics of an EtcdMirror.

use quorate_api::condition::{READY, is_true};
use quorate_api::mirror::{EtcdMirror, EtcdMirrorStatus, MirrorState};
use quorate_plan::mirror::desired::Desired;
use quorate_plan::mirror::observed::Observed;
use quorate_report::mirror::status::AgentPhase;

use crate::metrics::{Amount, ConditionLabels, ObjectGauge, Sample, boolean_series, conditions, labels, one};

/// State of a mirror when it was last observed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorSample {
    /// Whether the mirror's agent copies.
    pub up: bool,
    /// `Running`, `Paused`, `Stopped` or `Switching`.
    pub state: &'static str,
    /// Whether the mirror is Ready.
    pub ready: bool,
    /// Revisions by which the target is behind; absent while unknown, or while nothing should be copied.
    pub lag_revisions: Option<i64>,
    /// Age of the newest state of the source that the target has; absent like `lag_revisions`.
    pub lag_seconds: Option<f64>,
    /// Objective for `lag_seconds`; absent while the spec is invalid.
    pub lag_objective_seconds: Option<i64>,
    /// Fraction of the source's history behind the checkpoint that is not compacted; absent like `lag_revisions`.
    pub history_margin: Option<f64>,
    /// Number of keys that differed at the last comparison; absent before the first one.
    pub mismatched_keys: Option<i64>,
    /// Type, status and reason of each condition.
    pub conditions: Vec<ConditionLabels>,
}

impl Sample for MirrorSample {
    const KIND: &'static str = "EtcdMirror";
    const GAUGES: &'static [ObjectGauge<Self>] = &[
        ("mirror_up", "1 while the mirror's agent copies.", |sample| boolean_series(sample.up)),
        (
            "mirror_state",
            "1 for the desired state: Running, Paused, Stopped or Switching. Alerts about copying fire only while Running.",
            |sample| vec![(vec![("state", sample.state.to_owned())], Amount::Whole(1))],
        ),
        ("mirror_ready", "1 while the mirror is Ready.", |sample| boolean_series(sample.ready)),
        (
            "mirror_lag_revisions",
            "Revisions by which the target is behind. Absent while unknown or not copying, like the lag in seconds and the history margin.",
            |sample| one(sample.lag_revisions.map(Amount::Whole)),
        ),
        ("mirror_lag_seconds", "Age of the newest state of the source that the target holds.", |sample| {
            one(sample.lag_seconds.map(Amount::Part))
        }),
        ("mirror_lag_objective_seconds", "Maximum of quorate_mirror_lag_seconds by the spec.", |sample| {
            one(sample.lag_objective_seconds.map(Amount::Whole))
        }),
        (
            "mirror_history_margin_ratio",
            "Fraction of the source's history that remains before the checkpoint; at 0 a scan is needed.",
            |sample| one(sample.history_margin.map(Amount::Part)),
        ),
        (
            "mirror_mismatched_keys",
            "Keys that differed at the last comparison of both sites. Absent before the first.",
            |sample| one(sample.mismatched_keys.map(Amount::Whole)),
        ),
        ("mirror_condition", "1 for each current condition.", |sample| conditions(&sample.conditions)),
    ];
}

impl MirrorSample {
    /// A mirror that is paused, stopped or switching has no lag.
    pub fn of(object: &EtcdMirror, status: &EtcdMirrorStatus, seen: Option<(&Desired, &Observed)>) -> Self {
        let answer = seen.and_then(|(_, observed)| observed.answer.as_ref()?.as_ref().ok());
        let switching = answer.is_some_and(|answer| answer.phase == AgentPhase::Switching);
        let state = match object.spec.state {
            MirrorState::Running if switching => "Switching",
            MirrorState::Running => "Running",
            MirrorState::Paused => "Paused",
            MirrorState::Stopped => "Stopped",
        };
        let running = if state == "Running" { answer } else { None };
        Self {
            up: answer.is_some_and(|answer| answer.phase.copies()),
            state,
            ready: is_true(&status.conditions, READY),
            lag_revisions: running.and_then(|answer| answer.lag_revisions),
            lag_seconds: running.and_then(|answer| answer.lag_seconds),
            lag_objective_seconds: seen
                .and_then(|(desired, _)| i64::try_from(desired.lag_objective.as_secs()).ok()),
            history_margin: running.and_then(|answer| answer.history_margin),
            mismatched_keys: answer
                .and_then(|answer| i64::try_from(answer.verification.as_ref()?.mismatched()).ok()),
            conditions: labels(&status.conditions),
        }
    }
}
