//! The annotation on the Pod of a member that runs and does not serve: the cause, and the order for its guard.

use jiff::Timestamp;
use jiff::fmt::serde::timestamp::second::required as seconds;
use quorate_api::illness::Illness;
use serde::{Deserialize, Serialize};

/// The value of [`crate::names::DISCONNECT`]. The guard reads it, too (`src/guard/disconnect.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SilenceNote {
    pub cause: Illness,
    /// When the operator found the cause. A guard that has started later ignores the order.
    #[serde(with = "seconds")]
    pub since: Timestamp,
    /// When the order expires. Without an order that is `since`.
    #[serde(with = "seconds")]
    pub until: Timestamp,
    /// How long etcd must fail the guard's own check.
    pub check_seconds: u16,
}

impl SilenceNote {
    pub fn text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub fn is_order(&self) -> bool {
        self.until > self.since
    }
}
