//! Why a reconcile of any kind has failed, and when it is repeated.

use std::fmt;
use std::time::Duration;

use crate::permit::NotLeader;
use crate::remedy::{lacks_permission, remedy};
use crate::requests::REQUEST_DEADLINE;

/// The pause after a failure doubles, from the first to the longest.
const FIRST_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// Why a reconcile has failed.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// The object could not be read.
    #[error("cannot read the object")]
    Get(#[source] kube::Error),
    /// The apiserver did not answer in time.
    #[error("no answer within {}s when reading the object", REQUEST_DEADLINE.as_secs())]
    Deadline,
    /// Other objects could not be read.
    #[error("cannot read the current state")]
    Observe(#[from] ObserveError),
    /// A write failed.
    #[error("cannot apply a change")]
    Apply(#[from] ApplyError),
    /// A bug of the operator.
    #[error("a bug in the operator: {0}")]
    Panic(String),
}

impl ReconcileError {
    /// The value of the label `result` in the metric of reconciles.
    pub(crate) fn metric_label(&self) -> &'static str {
        match self {
            Self::Get(_) => "get",
            Self::Deadline => "deadline",
            Self::Observe(_) => "observe",
            Self::Apply(error) if error.is_conflict() => "conflict",
            Self::Apply(_) => "apply",
            Self::Panic(_) => "panic",
        }
    }

    /// Whether the reconcile has written something whose watch event triggers the next one, such as a status with the refusal, or
    /// the other parts of the plan. Without a fixed pause it would be repeated at once, without end.
    pub(crate) fn triggers_reconcile(&self) -> bool {
        match self {
            Self::Get(_) | Self::Deadline | Self::Observe(_) => false,
            Self::Apply(_) | Self::Panic(_) => true,
        }
    }
}

/// The pause after a failure: none after a conflict, else longer each time. `jitter` is a number from 0 to 1.
pub(crate) fn pause_after(error: &ReconcileError, failures: u32, jitter: f64) -> Duration {
    let failures = match error {
        ReconcileError::Apply(error) if error.is_conflict() => return Duration::ZERO,
        // A panic has no cause outside, so it would happen again at once.
        ReconcileError::Panic(_) => u32::MAX,
        ReconcileError::Get(_)
        | ReconcileError::Deadline
        | ReconcileError::Observe(_)
        | ReconcileError::Apply(_) => failures,
    };
    FIRST_BACKOFF.saturating_mul(1 << failures.min(10)).min(MAX_BACKOFF).mul_f64(0.5 + jitter / 2.0)
}

/// Kubernetes could not be read. The reconcile ends, because a decision would be a guess.
#[derive(Debug, thiserror::Error)]
pub enum ObserveError {
    /// A request failed.
    #[error("cannot read {what}")]
    Read {
        /// The objects that were to be read.
        what: String,
        source: kube::Error,
    },
    /// A request took too long.
    #[error("no answer within {}s when reading {what}", REQUEST_DEADLINE.as_secs())]
    Deadline {
        /// The objects that were to be read.
        what: String,
    },
}

impl ObserveError {
    /// Whether the object does not exist, or not even its kind.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Read { source: kube::Error::Api(status), .. } if status.code == 404)
    }

    /// Whether the operator lacks the permission for this read.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Read { source: kube::Error::Api(status), .. } if status.code == 403)
    }
}

/// What a write does, as an error names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Annotate,
    Apply,
    Change,
    ChangeFinalizers,
    Create,
    Delete,
    Evict,
    Label,
    Patch,
    PublishEvent,
    Resize,
    WriteStatus,
}

impl fmt::Display for Verb {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Annotate => "annotate",
            Self::Apply => "apply",
            Self::Change => "change",
            Self::ChangeFinalizers => "change the finalizers of",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Evict => "evict",
            Self::Label => "label",
            Self::Patch => "patch",
            Self::PublishEvent => "publish an event of",
            Self::Resize => "resize",
            Self::WriteStatus => "write the status of",
        })
    }
}

/// A write has failed. Earlier writes remain, and all of them can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// The lease is lost.
    #[error("not written")]
    NotLeader(#[from] NotLeader),
    /// The observation came from the cache. The reconcile is repeated without it.
    #[error("not written, because the observation came from the cache")]
    Cached,
    /// The request has failed: the apiserver has refused it, or could not be reached. [`Self::is_refusal`] distinguishes the two.
    #[error("cannot {verb} {what}")]
    Refused {
        verb: Verb,
        /// The object.
        what: String,
        source: kube::Error,
    },
    /// The apiserver did not answer, so it is unknown whether the write took effect.
    #[error("no answer within {}s when trying to {verb} {what}", REQUEST_DEADLINE.as_secs())]
    Deadline {
        verb: Verb,
        /// The object.
        what: String,
    },
    /// A certificate could not be created.
    #[error("cannot create a certificate")]
    Issue(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl ApplyError {
    /// Whether another client has changed the object first, so that the reconcile must start again at once.
    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused { source: kube::Error::Api(status), .. } if status.code == 409)
    }

    /// Whether the object was changed or deleted meanwhile, so that the reconcile must start again at once.
    pub(crate) fn is_conflict_or_gone(&self) -> bool {
        let Self::Refused { verb, source: kube::Error::Api(status), .. } = self else { return false };
        let is_deleted = status.code == 404 && *verb != Verb::Create;
        self.is_conflict() || is_deleted
    }

    /// Whether a PodDisruptionBudget does not permit an eviction now.
    pub(crate) fn is_blocked_by_budget(&self) -> bool {
        matches!(self, Self::Refused { source: kube::Error::Api(status), .. } if status.code == 429)
    }

    /// Whether the apiserver can never do this request: it does not know the request, the operator lacks the RBAC permission, or
    /// validation forbids the change.
    pub(crate) fn is_impossible(&self) -> bool {
        matches!(self, Self::Refused { source: kube::Error::Api(status), .. }
            if matches!(status.code, 404 | 405 | 422) || lacks_permission(status))
    }

    /// Whether the apiserver has refused only this write, so that other writes may succeed.
    pub fn is_refusal(&self) -> bool {
        match self {
            Self::Refused { source: kube::Error::Api(_), .. } | Self::Issue(_) => {
                !self.is_namespace_terminating()
            }
            Self::NotLeader(_) | Self::Cached | Self::Refused { .. } | Self::Deadline { .. } => false,
        }
    }

    /// Advice for the user.
    pub fn remedy(&self) -> String {
        match self {
            Self::Refused { source: kube::Error::Api(status), .. } => remedy(status),
            Self::NotLeader(_)
            | Self::Cached
            | Self::Refused { .. }
            | Self::Deadline { .. }
            | Self::Issue(_) => String::new(),
        }
    }

    /// Whether the namespace is being deleted. Then nothing can be created in it, and the object will be deleted as
    /// well.
    pub(crate) fn is_namespace_terminating(&self) -> bool {
        let Self::Refused { source: kube::Error::Api(status), .. } = self else { return false };
        let causes = status.details.iter().flat_map(|details| &details.causes);
        causes.into_iter().any(|cause| cause.reason == "NamespaceTerminating")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_off_grows_to_its_limit_and_is_never_the_same_for_all() {
        let error = ReconcileError::Deadline;
        let shortest = |failures| pause_after(&error, failures, 0.0).as_secs_f64();
        let longest = |failures| pause_after(&error, failures, 1.0).as_secs_f64();
        let pauses: Vec<f64> = (0..8).map(longest).collect();
        assert_eq!(pauses, [0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0]);
        for failures in [0, 3, 7, 100, u32::MAX] {
            assert!((longest(failures) - 2.0 * shortest(failures)).abs() < 1e-9);
        }
        assert!((longest(u32::MAX) - 30.0).abs() < 1e-9);
    }

    #[test]
    fn a_mistake_of_ours_is_not_made_again_soon() {
        let error = ReconcileError::Panic("index out of bounds".to_owned());
        assert_eq!(pause_after(&error, 0, 1.0), MAX_BACKOFF);
    }
}
