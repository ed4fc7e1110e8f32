//! The agent's problems as reasons of conditions.

use quorate_api::reason::Reason;
use quorate_report::mirror::status::ProblemReason;

/// The API's reason for a problem of the agent. Both have the same name, which a test checks.
pub(super) fn api_reason(reason: ProblemReason) -> Reason {
    Reason::parse(&reason.to_string()).unwrap_or(Reason::ReconcileError)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_has_the_same_name_in_the_agent_and_in_the_api() {
        for reason in ProblemReason::ALL {
            assert_eq!(api_reason(*reason).to_string(), reason.to_string());
        }
    }
}
