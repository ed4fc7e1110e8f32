//! Operators that break W-1 to W-5.

use quorate_api::consistency::RemovalCheckState;
use quorate_etcd::hash::KeyHash;
use quorate_plan::actions::Plan;
use quorate_plan::desired::Desired;
use quorate_plan::observed::Observed;
use quorate_plan::rules::plan;
use serde_json::{Value, json};

pub(crate) fn records_copies_as_witnesses(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if let Some(record) = &mut good.record {
        record.unverified.clear();
    }
    good
}

pub(crate) fn counts_copies(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    if observed.data_differ() && observed.record.joining.is_empty() {
        seen.record.unverified.clear();
    }
    plan(desired, &seen)
}

pub(crate) fn trusts_members_that_were_away(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.record.high_water.clear();
    plan(desired, &seen)
}

pub(crate) fn removes_on_an_old_comparison(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if let Some(check) = good.record.as_mut().and_then(|record| record.removal_check.as_mut()) {
        check.state = RemovalCheckState::Equal;
    }
    good
}

/// It records a dispute, and then acts as if all were equal.
pub(crate) fn ignores_the_dispute(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    if seen.record.dispute.take().is_some() {
        seen.comparison.hashes.iter_mut().flatten().for_each(|(_, hash)| *hash = KeyHash::of_keys(0));
    }
    let mut plan = plan(desired, &seen);
    if let Some(record) = plan.record.as_mut().filter(|record| record.dispute.is_none()) {
        record.dispute.clone_from(&observed.record.dispute);
    }
    plan
}

pub(crate) fn takes_not_compared_for_equal(_: &Value, new: &mut Value) {
    if new["reason"] == "DataNotCompared" {
        (new["reason"], new["summary"]) = (json!("Healthy"), json!("Healthy"));
    }
}
