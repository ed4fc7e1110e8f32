//! Converts the errors of a switch's steps to problems for the status.

use super::status::{Problem, ProblemReason};
use crate::keyspace::InvalidKeyspace;
use crate::switchover::permissions::FenceError;
use crate::switchover::site::RequestError;
use crate::switchover::steps::SwitchError;
use crate::verify::VerifyError;

pub(super) fn refusal_problem(message: String) -> Problem {
    Problem { reason: ProblemReason::SwitchRefused, message }
}

impl From<SwitchError> for Problem {
    fn from(SwitchError(message): SwitchError) -> Self {
        refusal_problem(message)
    }
}

impl From<FenceError> for Problem {
    fn from(error: FenceError) -> Self {
        match error {
            FenceError::Refused(message) => Self { reason: ProblemReason::FenceRefused, message },
            FenceError::Failed(message) => refusal_problem(message),
        }
    }
}

impl From<VerifyError> for Problem {
    fn from(error: VerifyError) -> Self {
        refusal_problem(error.to_string())
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        refusal_problem(error.to_string())
    }
}

impl From<InvalidKeyspace> for Problem {
    fn from(error: InvalidKeyspace) -> Self {
        refusal_problem(error.to_string())
    }
}
