//! The condition DataConsistent. Only a comparison that has found all voters equal makes it true (W-5).

use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::condition::{DATA_CONSISTENT, Statement};
use quorate_api::consistency::RemovalCheckState;
use quorate_api::reason::Reason;

use crate::facts::witnesses::messages::{Disputed, removal_waits};
use crate::names::COMPARE;
use crate::observed::EarlyComparison;
use crate::observed::Inputs;

pub(crate) fn consistency_condition(before: &EtcdClusterStatus, inputs: Inputs) -> Option<Statement> {
    let Inputs { desired, observed } = inputs;
    let record = &observed.record;
    let condition_with = |reason, message| {
        Some(Statement { type_: DATA_CONSISTENT, status: reason == Reason::Healthy, reason, message })
    };
    if let Some(dispute) = &record.dispute {
        return condition_with(Reason::DataDiffer, Disputed { inputs, dispute }.to_string());
    }
    if record.members.len() < 2 {
        return None;
    }
    // A difference can exist without a dispute, because none is recorded while the cluster is paused.
    if observed.data_differ() {
        let subject = observed.comparison.subject;
        let cluster = &desired.name;
        return condition_with(
            Reason::DataDiffer,
            format!(
                "The members' {subject} differ. See how with `kubectl quorate diff {cluster} --members`."
            ),
        );
    }
    if observed.comparison.is_not_compared
        && let Some(error) = observed.comparison.error.as_ref()
    {
        return condition_with(
            Reason::DataNotCompared,
            format!(
                "The members' data could not be compared: {error}. The operator tries again, and until it succeeds damage is not detected and no old data expire. Check the members' load and the network between them and the operator."
            ),
        );
    }
    // Results are kept in memory only, so the last report holds until there is a new one.
    let last = before.conditions.iter().find(|condition| condition.type_ == DATA_CONSISTENT);
    let last_was = |reason: Reason| {
        last.filter(|last| observed.comparison.hashes.is_none() && last.reason == reason.to_string())
    };
    if let Some(last) = last_was(Reason::DataNotCompared) {
        return condition_with(Reason::DataNotCompared, last.message.clone());
    }
    if record.removal_state() == Some(RemovalCheckState::Waiting) {
        return condition_with(Reason::ComparingData, removal_waits().message);
    }
    let unverified = record.members.iter().filter(|(_, id)| record.unverified.contains(id));
    let unverified: Vec<&str> = unverified.map(|(name, _)| name.as_str()).collect();
    if !unverified.is_empty() {
        let names = unverified.join(", ");
        return condition_with(
            Reason::ComparingData,
            format!(
                "The data of {names} are not verified yet. They are compared with the others' while all voters serve, and restarts wait for that."
            ),
        );
    }
    if let Some(cause) = observed.comparison.early {
        return condition_with(Reason::ComparingData, early_comparison(cause));
    }
    if let Some(last) = last_was(Reason::Healthy) {
        return condition_with(Reason::Healthy, last.message.clone());
    }
    if observed.are_equal(record.members.values().copied()) {
        let mut message = "The last comparison has found the same data on all members.".to_owned();
        if let Some(request) = &observed.comparison.request {
            message.push_str(&format!(" It began after the request {:?}.", format!("{request:.64}")));
        }
        return condition_with(Reason::Healthy, message);
    }
    condition_with(Reason::ComparingData, "The members' data have not been compared yet.".to_owned())
}

fn early_comparison(cause: EarlyComparison) -> String {
    match cause {
        EarlyComparison::Requested => format!(
            "The annotation {COMPARE} has requested a comparison of the members' data. It needs all voters, and takes up to a few minutes for each GiB."
        ),
        EarlyComparison::Suspicion(revision) => format!(
            "The members have different hashes for the compaction to revision {revision}, so all their data are being compared."
        ),
    }
}
