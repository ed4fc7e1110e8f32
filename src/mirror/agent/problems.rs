//! Converts the errors of a switch's steps to problems for the status.

use super::status::{Problem, ProblemReason};
use crate::switchover::permissions::FenceError;
use crate::switchover::steps::SwitchError;
use crate::verify::VerifyError;

pub(super) fn refused(message: String) -> Problem {
    Problem { reason: ProblemReason::SwitchRefused, message }
}

impl From<SwitchError> for Problem {
    fn from(SwitchError(message): SwitchError) -> Self {
        refused(message)
    }
}

impl From<FenceError> for Problem {
    fn from(error: FenceError) -> Self {
        match error {
            FenceError::Refused(message) => Self { reason: ProblemReason::FenceRefused, message },
            FenceError::Failed(message) => refused(message),
        }
    }
}

impl From<VerifyError> for Problem {
    fn from(error: VerifyError) -> Self {
        refused(error.to_string())
    }
}
