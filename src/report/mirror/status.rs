//! The content of an agent's `/status`, as JSON.
//!
//! The operator, `--once` and users with `curl` read this status. Unknown values are absent, and readers ignore unknown
//! fields, so operator and agent may have different releases.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::config::{GivesUp, Requests};

/// State of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct AgentStatus {
    /// Fingerprint of the file that the agent runs with.
    #[serde(default)]
    pub fingerprint: String,
    /// What the agent does.
    #[serde(default)]
    pub phase: AgentPhase,
    /// Why the mirror cannot continue, or what else needs a user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
    /// Name of the active site, according to etcd's records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<String>,
    /// Number of the direction; every switch increases it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// What the agent knows of both sites.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<SiteSeen>,
    /// Revision of the source that the target has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint_revision: Option<i64>,
    /// Newest revision of the source, from a linearizable read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_revision: Option<i64>,
    /// Number of source revisions that the target lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_revisions: Option<i64>,
    /// Age in seconds of the newest source state that the target is known to have; it grows during an outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// Whether `lag_seconds` is only a lower bound, because the target has not caught up since the agent started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lag_is_unknown: bool,
    /// Fraction of the source's history that is left between the checkpoint and the compacted revision: 1 is all of it,
    /// at 0 a resync is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_margin: Option<f64>,
    /// Whether the target has ever been equal to the source.
    #[serde(default)]
    pub initial_sync_done: bool,
    /// The current scan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<ScanProgress>,
    /// Number of mirrored keys, as counted in the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// Counters since the agent started.
    #[serde(default)]
    pub counters: Counters,
    /// The last scan that wrote differences.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_resync: Option<Resync>,
    /// A plan that waits for a user's approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<WaitingPlan>,
    /// The last comparison of both sides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
    /// When the agent started. The agent does not remember anything from before that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// The current switch of the sites, or the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<Switch>,
    /// The last requests of the file that were done.
    #[serde(default, skip_serializing_if = "Requests::is_empty")]
    pub done: Requests,
    /// Whether the other agent of the pair copies, and this one only reads the sites' records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub observes: bool,
    /// Whether applications should use no site, although `active` names one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub withdrawn: bool,
    /// What to write into the file if the other site is lost for good.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<GivesUp>,
    /// The last check whether a switch would be refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readiness: Option<Readiness>,
    /// By how much the revision would go back in a switch. With `Rising`: how many revisions are still to be added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision_gap: Option<i64>,
    /// Number of the active site's keys that each `ignore` pattern matches.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ignored: BTreeMap<String, u64>,
    /// Copies in the target that an `ignore` pattern has excluded since they were made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leftovers: Option<Leftovers>,
    /// Why the newest content of the file cannot be read. The agent continues with the last valid one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_error: Option<String>,
}

/// Result of a check whether a switch would be refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Problem>,
    /// What a switchover would do to leased keys and locks, as whole sentences. A warning does not prevent a switchover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// What a user must confirm for a switchover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confirmations: Vec<Confirmation>,
}

/// What a user must confirm where the agent cannot ensure it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Confirmation {
    /// No fence keeps the writers out.
    WritersStopped,
    /// The revision cannot rise.
    ClientsRestart,
}

impl AgentStatus {
    /// The term, if the mirror copies from this site and etcd's records name it active.
    pub fn agreed_term(&self, wished: &str) -> Option<u64> {
        if self.phase.copies() && self.active.as_deref() == Some(wished) { self.term } else { None }
    }
}

/// What an agent does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentPhase {
    /// The agent has not read its records in etcd yet.
    #[default]
    Starting,
    /// The agent makes the first copy.
    InitialSync,
    /// The agent follows the source's changes.
    Streaming,
    /// The agent scans both sides and writes the differences.
    Resyncing,
    /// The agent is paused and writes nothing.
    Paused,
    /// The agent switches the sites.
    Switching,
    /// The agent cannot continue; `problem` has the reason.
    Stopped,
}

impl AgentPhase {
    /// Whether changes of the source reach the target in this phase.
    pub fn copies(self) -> bool {
        match self {
            Self::InitialSync | Self::Streaming | Self::Resyncing => true,
            Self::Starting | Self::Paused | Self::Switching | Self::Stopped => false,
        }
    }
}

/// Why the mirror cannot continue or, in a phase that copies, what else needs a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Stable machine-readable reason.
    pub reason: ProblemReason,
    /// What is wrong and what to do. It contains no changing numbers, so that the status does not change all the time.
    pub message: String,
}

/// Declares the reasons, and the list of all of them.
macro_rules! reasons {
    ($($(#[$text:meta])* $reason:ident,)*) => {
        /// Reasons of problems.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum ProblemReason {
            $($(#[$text])* $reason,)*
        }

        impl ProblemReason {
            /// All reasons, for tests and documentation.
            pub const ALL: &[Self] = &[$(Self::$reason,)*];
        }
    };
}

reasons! {
    /// Source and target are the same cluster.
    SameCluster,
    /// Mappings overlap.
    MappingInvalid,
    /// An ignore pattern is not a regular expression, or is too large.
    PatternInvalid,
    /// `active` names no site.
    UnknownSite,
    /// No endpoint of the source answers a linearizable read.
    SourceUnreachable,
    /// No endpoint of the target answers a linearizable read.
    TargetUnreachable,
    /// A server's or the client's certificate is rejected.
    CertificateRefused,
    /// etcd rejects the user or its password.
    CredentialsRefused,
    /// The user's roles lack a permission.
    PermissionDenied,
    /// Before the first sync the target has keys that differ from the source, or that the source lacks.
    TargetDiffers,
    /// The source is empty, but the target has many keys.
    SourceEmpty,
    /// The source is a different cluster than before.
    SourceChanged,
    /// The source was restored to an older state.
    SourceRewound,
    /// Another mirror writes to an overlapping key range.
    ClaimOverlaps,
    /// Mirrors form a replication loop.
    MirrorLoop,
    /// etcd's records name another active site than the file, and no switch was requested.
    ActiveMismatch,
    /// The target rejects a value because of its size.
    ValueTooLarge,
    /// The target's database is full.
    TargetNoSpace,
    /// The target allows too few operations in a transaction.
    TooFewOperations,
    /// Mirrored keys have more leases than one mirror can keep alive.
    TooManyLeases,
    /// The checkpoint cannot be read, or was edited.
    CheckpointDamaged,
    /// A resync would delete more keys than allowed without approval.
    PruneRefused,
    /// No fence is possible, and the user has not confirmed that the writers are stopped.
FenceMissing,
/// The revision cannot rise, and the user has not confirmed that all clients restart.
RestartUnconfirmed,
    /// The fence cannot keep the writers out.
    FenceRefused,
    /// The sites cannot be switched now.
    SwitchRefused,
    /// A site was promoted, but the former active site does not follow it yet.
    SwitchUnfinished,
    /// Writers of the active site are still fenced.
    WritersKeptOut,
    /// A site has returned after the other one was promoted without it.
    SiteReturned,
    /// Another agent has taken over.
    AnotherAgent,
    /// Another client writes mirrored keys in the target.
    ForeignWrites,
    /// `givesUp` is not carried out.
    FailoverRefused,
    /// This agent's site is given up, and the other site does not answer.
    SiteGivenUp,
    /// The other declaration of a pair is missing, or differs from this one.
    PairIncomplete,
    /// The endpoints of one site belong to different clusters.
    EndpointsDisagree,
}

impl ProblemReason {
    /// Whether the problem may end by itself: a site is unreachable, or another agent has taken over.
    pub fn may_pass(self) -> bool {
        matches!(self, Self::SourceUnreachable | Self::TargetUnreachable | Self::AnotherAgent)
    }

    /// Whether the problem means that the writers of a site cannot or must not write.
    pub fn keeps_writers_out(self) -> bool {
        matches!(self, Self::WritersKeptOut | Self::SiteGivenUp | Self::SiteReturned)
    }

    /// Whether the problem keeps a switchover from ending. The agent retries such a switchover.
    pub fn is_of_switch(self) -> bool {
        matches!(self, Self::SwitchRefused | Self::SwitchUnfinished | Self::WritersKeptOut)
    }
}

impl std::fmt::Display for ProblemReason {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Conditions, metrics and the manual use the variant's name.
        write!(formatter, "{self:?}")
    }
}

/// State of one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteSeen {
    /// Name of the site.
    pub name: String,
    /// etcd's cluster ID in hex.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Whether the site answers linearizable reads.
    #[serde(default)]
    pub reachable: bool,
    /// Whether a fence keeps writers out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fenced: bool,
    /// Error message of the site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Progress of a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanProgress {
    /// Keys scanned.
    pub done: u64,
    /// Estimated total number of keys.
    pub total: u64,
}

/// Counters since the agent started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Counters {
    /// Keys put.
    pub puts: u64,
    /// Keys deleted.
    pub deletes: u64,
    /// Events of ignored keys.
    pub ignored: u64,
    /// Bytes of written keys and values.
    pub bytes: u64,
    /// Resyncs begun.
    pub resyncs: u64,
    /// Other clients' writes to mirrored keys in the target.
    pub foreign_writes: u64,
}

/// A scan that wrote differences.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resync {
    /// Why the scan was made.
    pub reason: String,
    /// Keys put.
    pub puts: u64,
    /// Keys deleted.
    pub deletes: u64,
    /// When the scan ended.
    pub time: Timestamp,
}

/// A plan that waits for approval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingPlan {
    /// Hash of the plan; approval requires it, and applies to this plan only.
    pub hash: String,
    /// Keys that the target lacks.
    pub adds: u64,
    /// Keys that differ.
    pub overwrites: u64,
    /// Keys that only the target has.
    pub deletes: u64,
    /// Names of the first keys in the target. Those that lose a value come first. `/status` has only their parent prefixes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
}

/// Copies that the mirror no longer updates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leftovers {
    /// Number of copies at the last scan.
    pub keys: u64,
    /// A resync that is requested with this hash deletes the copies.
    pub hash: String,
}

/// Result of a comparison of both sides, each at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// When the comparison ended.
    pub time: Timestamp,
    /// Revision of the source.
    pub revision: i64,
    /// Number of compared keys.
    pub keys: u64,
    /// Keys that the target lacks.
    pub missing: u64,
    /// Keys that only the target has.
    pub extra: u64,
    /// Keys with different values or leases.
    pub different: u64,
}

impl Verification {
    /// Number of keys that are not equal on both sides.
    pub fn mismatched(&self) -> u64 {
        self.missing.saturating_add(self.extra).saturating_add(self.different)
    }
}

/// A switch of the sites.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Switch {
    /// The site that was active before.
    pub from: String,
    /// The site that becomes active.
    pub to: String,
    /// Steps so far. The last one is running unless the switch has ended.
    #[serde(default)]
    pub steps: Vec<SwitchStep>,
    /// When the switchover ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
    /// How the switchover ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<SwitchResult>,
    /// Writes to the old site that the new one may lack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<String>,
}

impl Switch {
    /// Whether the promotion is done and only the reversal is left.
    pub fn is_promoted(&self) -> bool {
        self.result.is_none() && self.steps.last().is_some_and(|step| step.name == SwitchStep::REVERSE)
    }

    /// Ends the current step.
    pub fn end_step(&mut self, now: Timestamp) {
        if let Some(last) = self.steps.last_mut() {
            last.finished_at.get_or_insert(now);
        }
    }

    /// Ends the switch.
    pub fn end(&mut self, now: Timestamp, result: SwitchResult) {
        self.end_step(now);
        self.finished_at = Some(now);
        self.result = Some(result);
    }
}

/// One step of a switch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SwitchStep {
    /// Verify, Fence, Drain, Compare, Promote, Reverse or Abort; List for a returned site.
    pub name: String,
    /// When the step began.
    pub started_at: Timestamp,
    /// When the next step began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
}

impl SwitchStep {
    /// Name of the step that follows the promotion.
    pub const REVERSE: &str = "Reverse";
}

/// How a switch ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SwitchResult {
    /// The new site is active and the old one follows it.
    Done,
    /// The switchover was cancelled before the promotion.
    Aborted,
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn an_agent_that_knows_nothing_yet_says_little() {
        let text = serde_json::to_string(&AgentStatus::default()).unwrap();
        expect![[r#"{"fingerprint":"","phase":"Starting","initialSyncDone":false,"counters":{"puts":0,"deletes":0,"ignored":0,"bytes":0,"resyncs":0,"foreignWrites":0}}"#]].assert_eq(&text);
        assert_eq!(serde_json::from_str::<AgentStatus>("{}").unwrap(), AgentStatus::default());
    }

    #[test]
    fn unknown_fields_of_a_newer_agent_are_ignored() {
        let status: AgentStatus =
            serde_json::from_str(r#"{"phase": "Streaming", "lagSeconds": 0.5, "news": [1]}"#).unwrap();
        assert_eq!((status.phase, status.lag_seconds), (AgentPhase::Streaming, Some(0.5)));
    }

    #[test]
    fn every_reason_is_listed_under_its_own_name() {
        for reason in ProblemReason::ALL {
            let json = serde_json::to_string(reason).unwrap();
            assert_eq!(json, format!("\"{reason}\""));
        }
    }
}
