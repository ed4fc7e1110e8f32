//! What a status takes over from the one before it.

use jiff::SignedDuration;
use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::condition::READY;
use quorate_api::reason::Reason;
use quorate_fixtures::{desired, healthy};
use quorate_plan::actions::finding::Finding;
use quorate_plan::actions::reason::ClusterReason;
use quorate_plan::observed::Observed;
use quorate_plan::status::status;
use serde_json::json;

/// The next status, without its messages: nothing may depend on them.
fn next(
    before: &EtcdClusterStatus,
    observed: &Observed,
    findings: &[Finding],
    seconds: i64,
) -> EtcdClusterStatus {
    let now = observed.now + SignedDuration::from_secs(seconds);
    let mut after = status(before, &desired(&json!({}), &json!({})), observed, findings, now);
    after.summary = None;
    for condition in &mut after.conditions {
        condition.message.clear();
    }
    after
}

fn reason_of_ready(status: &EtcdClusterStatus) -> &str {
    &status.conditions.iter().find(|condition| condition.type_ == READY).unwrap().reason
}

fn without_pods() -> Observed {
    let mut observed = healthy();
    observed.pods.clear();
    observed.survey.clear();
    observed
}

#[test]
fn members_that_wake_have_two_minutes_before_quorum_counts_as_lost() {
    let mut status = EtcdClusterStatus { reason: Some(Reason::Hibernated.to_string()), ..Default::default() };
    for (seconds, reason) in [(0, Reason::Recovering), (119, Reason::Recovering), (120, Reason::QuorumLost)] {
        status = next(&status, &without_pods(), &[], seconds);
        assert_eq!(reason_of_ready(&status), reason.to_string(), "after {seconds} s");
    }
}

#[test]
fn a_cluster_that_recovers_from_something_else_loses_its_quorum_at_once() {
    let mut not_served = healthy();
    not_served.survey.remove("main-2");
    for pod in not_served.pods.values_mut() {
        pod.voter_label = false;
    }
    let mut first_start = without_pods();
    first_start.record.cluster_id = None;
    let member = Some("main-0".to_owned());
    let findings = [Finding { member, ..Finding::waiting(ClusterReason::Recovering, "") }];
    for observed in [not_served, first_start] {
        let before = next(&EtcdClusterStatus::default(), &observed, &findings, 0);
        assert_eq!(reason_of_ready(&before), Reason::Recovering.to_string());
        assert_eq!(reason_of_ready(&next(&before, &without_pods(), &[], 1)), Reason::QuorumLost.to_string());
    }
}

/// A comparison that fails then does not count towards DataNotCompared.
#[test]
fn only_the_pod_of_a_member_that_has_joined_counts_as_lost() {
    let mut observed = quorate_fixtures::healthy();
    assert!(!observed.has_lost_a_pod());
    observed.pods.remove("main-2");
    assert!(observed.has_lost_a_pod());
    observed.record.joining.insert("main-2".to_owned());
    assert!(!observed.has_lost_a_pod());
}
