//! Records the steps of a switch for the status.

use jiff::Timestamp;

use super::report::AgentFacts;
use super::run::Agent;
use super::status::{Switch, SwitchResult, SwitchStep};

/// Steps kept in the status; older steps of a switch that is retried for long are dropped.
const MAX_KEPT_STEPS: usize = 24;

/// A step of a switchover, a failover, a return or a realignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Verify,
    Fence,
    Drain,
    Compare,
    Promote,
    Reverse,
    /// Lists the changes that only a returned site has.
    List,
    Abort,
}

impl Step {
    /// The name in the status.
    fn name(self) -> &'static str {
        match self {
            Self::Verify => "Verify",
            Self::Fence => "Fence",
            Self::Drain => "Drain",
            Self::Compare => "Compare",
            Self::Promote => "Promote",
            Self::Reverse => SwitchStep::REVERSE,
            Self::List => "List",
            Self::Abort => "Abort",
        }
    }
}

impl Agent {
    /// Records the start of a switch, or its continuation.
    pub(super) fn begin(&self, from: &str, to: &str) {
        let switch = self.state().known.switch.clone();
        match switch {
            Some(switch) if switch.to == to && switch.result.is_none() => self.state().known.switching = true,
            Some(_) | None => self.begin_anew(from, to),
        }
    }

    /// Records the start of a switch, in the place of any earlier one.
    pub(super) fn begin_anew(&self, from: &str, to: &str) {
        let mut state = self.state();
        state.known.switching = true;
        state.known.notice = None;
        let switch = Switch { from: from.to_owned(), to: to.to_owned(), ..Switch::default() };
        state.known.switch = Some(switch);
    }

    /// Ends the current step, and begins the next one.
    pub(super) fn step(&self, step: Step) {
        let name = step.name();
        tracing::info!(step = name, "a step of the switch begins");
        let mut state = self.state();
        let Some(switch) = &mut state.known.switch else { return };
        let now = Timestamp::now();
        switch.end_step(now);
        switch.steps.push(SwitchStep { name: name.to_owned(), started_at: now, finished_at: None });
        let surplus = switch.steps.len().saturating_sub(MAX_KEPT_STEPS);
        switch.steps.drain(..surplus);
    }

    /// Records that the switch is done. `lost` describes the writes that it has lost, if any.
    pub(super) fn finish(&self, lost: Option<String>) {
        let mut state = self.state();
        state.known.switching = false;
        let Some(switch) = &mut state.known.switch else { return };
        switch.end(Timestamp::now(), SwitchResult::Done);
        switch.lost = lost;
    }
}

/// Marks the switchover in the status as ended: another agent may have finished it, or it was cancelled.
pub(super) fn close_finished_switchover(known: &mut AgentFacts, active: &str) {
    known.switching = false;
    if let Some(switch) = known.switch.as_mut().filter(|switch| switch.result.is_none()) {
        let done = switch.to == active;
        let result = if done { SwitchResult::Done } else { SwitchResult::Aborted };
        switch.end(Timestamp::now(), result);
    }
}
