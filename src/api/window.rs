//! `spec.maintenance.window`: when work that is not urgent may begin.

#![expect(
    unreachable_pub,
    reason = "kube's KubeSchema derive repeats each struct, as pub, inside a function"
)]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{default_time_zone, is_a_time_zone};
use crate::rules;

/// A time of the week.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// Days on which the window opens, such as Saturday. Default: every day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "set", "maxItems" = 7))]
    pub days: Vec<Day>,

    /// Time of day at which it opens, such as "02:00".
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::window_starts_at_a_time())]
    pub start: String,

    /// How long it stays open, from 10m to 24h. Work on a member that has begun is finished.
    #[schemars(length(max = 16))]
    #[x_kube(validation = rules::window_has_a_length())]
    pub duration: String,

    /// Time zone of days and start, such as Europe/Berlin. Default: Etc/UTC.
    #[serde(default = "default_time_zone")]
    #[schemars(length(min = 1, max = 64))]
    #[x_kube(validation = is_a_time_zone())]
    pub time_zone: String,

    /// Whether the restarts and the new volumes for an edit of the spec wait for the window, too. The edit is tried at once, and
    /// kubectl quorate restart does not wait. Default: false.
    #[serde(default)]
    pub roll_outs: bool,
}

/// A day of the week.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Day {
    Monday,
    Tuesday,
    Wednesday,
    Thursday,
    Friday,
    Saturday,
    Sunday,
}
