//! Condition types, and the function that sets them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::reason::Reason;

/// The cluster serves with quorum: a leader is known and writes are accepted. For a mirror: the target follows the
/// source.
pub const READY: &str = "Ready";
/// Every wanted voter is healthy.
pub const ALL_MEMBERS_HEALTHY: &str = "AllMembersHealthy";
/// All members run the observed spec.
pub const UP_TO_DATE: &str = "UpToDate";
/// One more member may fail without loss of quorum.
pub const QUORUM_SAFE: &str = "QuorumSafe";
/// The last comparison has found the same data on all members (absent with one member).
pub const DATA_CONSISTENT: &str = "DataConsistent";
/// All certificates are valid for longer than their renewal time.
pub const CERTIFICATES_VALID: &str = "CertificatesValid";
/// The target of a mirror was equal to its source at least once.
pub const INITIAL_SYNC_COMPLETE: &str = "InitialSyncComplete";
/// A mirror's lag is within its objective.
pub const IN_SYNC: &str = "InSync";
/// The source of a mirror answers with quorum.
pub const SOURCE_REACHABLE: &str = "SourceReachable";
/// The target of a mirror answers with quorum.
pub const TARGET_REACHABLE: &str = "TargetReachable";
/// The source and the target of a mirror were compared and are equal.
pub const VERIFIED: &str = "Verified";
/// A change of a mirror's active site would succeed.
pub const SWITCHOVER_READY: &str = "SwitchoverReady";
/// The source may compact what a mirror still needs (present only while true).
pub const HISTORY_RISK: &str = "HistoryRisk";
/// A backup of a schedule was restored as a test (present only with `spec.drillEveryDays`, after the first test).
pub const BACKUP_PROVEN: &str = "BackupProven";
/// The last changes are in the store (present only with `spec.continuous`, while the schedule runs).
pub const CHANGES_KEPT: &str = "ChangesKept";
/// The volume of a schedule is too small for the backups that it keeps (present only while true).
pub const STORE_TOO_SMALL: &str = "StoreTooSmall";
/// Work is in progress (present only while true).
pub const RECONCILING: &str = "Reconciling";
/// The user has to act before the work can go on (present only while true).
pub const STALLED: &str = "Stalled";
/// Paused by `spec.paused` of a cluster or `spec.state` of a mirror, or hibernated by `spec.state` of a cluster (present only while
/// true).
pub const PAUSED: &str = "Paused";
/// Volumes of another EtcdCluster of this name exist (present only while true).
pub const FOREIGN_VOLUMES: &str = "ForeignVolumes";
/// Clients that have lost their access may have open watches until members restart (present only while true).
pub const REVOCATION_PENDING: &str = "RevocationPending";

/// The stage of a handover (present only while `spec.handover` is set).
pub const HANDOVER: &str = "Handover";

/// The wanted content of a condition. [`set`] adds the time of its last change.
#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    /// The condition type, such as [`READY`].
    pub type_: &'static str,
    /// True or False.
    pub status: bool,
    /// The reason, which users and scripts can rely on.
    pub reason: Reason,
    /// What was seen, what the operator does next, and what the user can do.
    pub message: String,
}

impl Statement {
    /// This statement as a condition whose status last changed at `since`.
    pub fn condition(&self, generation: Option<i64>, since: Time) -> Condition {
        Condition {
            type_: self.type_.to_owned(),
            status: self.status_text().to_owned(),
            reason: self.reason.to_string(),
            message: self.message.clone(),
            observed_generation: generation,
            last_transition_time: since,
        }
    }

    fn status_text(&self) -> &'static str {
        if self.status { "True" } else { "False" }
    }
}

/// Whether the condition of this type exists and is true.
pub fn is_true(conditions: &[Condition], type_: &str) -> bool {
    conditions.iter().any(|condition| condition.type_ == type_ && condition.status == "True")
}

/// The reason and the summary of a status: the reason and the first sentence of its most serious statement.
pub fn headline(worst: Option<&Statement>) -> (String, String) {
    let Some(statement) = worst else { return ("Healthy".to_owned(), "Healthy".to_owned()) };
    let sentence = statement.message.split_inclusive(". ").next().unwrap_or_default().trim_end();
    (statement.reason.to_string(), format!("{}: {sentence}", statement.reason))
}

/// Turns `statements` into the new conditions. A type without a statement is removed, and the time of a condition
/// changes only with its status.
pub fn set(
    before: &[Condition],
    statements: &[Statement],
    generation: i64,
    now: jiff::Timestamp,
) -> Vec<Condition> {
    statements
        .iter()
        .map(|statement| {
            let status = statement.status_text();
            let since = before
                .iter()
                .find(|condition| condition.type_ == statement.type_ && condition.status == status)
                .map_or(Time(now), |condition| condition.last_transition_time.clone());
            statement.condition(Some(generation), since)
        })
        .collect()
}
