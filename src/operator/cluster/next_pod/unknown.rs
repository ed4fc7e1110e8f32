//! Reads that fail. A missing RBAC permission only leaves a part of the check out, and must not prevent a restart.

use std::collections::BTreeSet;

use quorate_client::error::chain;
use quorate_plan::observed::next_pod::{NeededKind, Obstacle};

use crate::failure::ObserveError;

/// The kinds that a check could not read, because the operator lacks the RBAC permission.
pub(in crate::cluster) type Unreadable = BTreeSet<NeededKind>;

/// The answer to a read; `None` if the read is forbidden.
pub(super) fn unless_forbidden<T>(
    answer: Result<T, ObserveError>,
    kind: NeededKind,
    unreadable: &mut Unreadable,
) -> Result<Option<T>, ObserveError> {
    match answer {
        Err(error) if error.is_forbidden() => {
            unreadable.insert(kind);
            Ok(None)
        }
        answer => answer.map(Some),
    }
}

impl From<ObserveError> for Obstacle {
    fn from(error: ObserveError) -> Self {
        if let ObserveError::Read { source: kube::Error::Api(status), .. } = &error {
            return Self::Unchecked(format!("{error}: {}", status.message));
        }
        Self::Unchecked(chain(&error))
    }
}
