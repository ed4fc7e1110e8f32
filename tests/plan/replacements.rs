//! How EtcdMemberReplacements end, and what the cluster's status reports about repairs.

use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::replacement::Phase;
use quorate_etcd::MemberId;
use quorate_fixtures::{cluster, created, desired, healthy};
use quorate_plan::actions::Plan;
use quorate_plan::kind::ObjectKind;
use quorate_plan::observed::Observed;
use quorate_plan::observed::guard_report::GuardReport;
use quorate_plan::observed::member_volume::Intent;
use quorate_plan::observed::replacement::Replacement;
use quorate_plan::rules::members::replacement_status::without_cluster;
use quorate_plan::rules::plan;
use quorate_plan::status::status;
use serde_json::{Value, json};

pub(crate) fn requested(mut spec: Value) -> Replacement {
    spec["clusterRef"] = json!({"name": "main"});
    Replacement::of(&serde_json::from_value(json!({"metadata": {"name": "asked"}, "spec": spec})).unwrap())
}

fn planned(observed: &Observed) -> Plan {
    plan(&desired(&json!({}), &json!({})), observed)
}

/// Writes the planned statuses, and returns the phases.
fn reconcile(observed: &mut Observed) -> Vec<Phase> {
    for update in planned(observed).replacements {
        observed.objects.replacements.iter_mut().find(|one| one.name == update.name).unwrap().status =
            update.status;
    }
    observed.objects.replacements.iter().map(Replacement::phase).collect()
}

fn reported(before: &EtcdClusterStatus, observed: &Observed) -> EtcdClusterStatus {
    status(before, &desired(&json!({}), &json!({})), observed, &[], observed.now)
}

/// A cluster in which this member has lost its volume, on the node n7.
fn without_volume(member: &str) -> Observed {
    let mut observed = healthy();
    observed.volumes.remove(member);
    observed.survey.remove(member);
    let pod = observed.pods.get_mut(member).unwrap();
    (pod.running, pod.ready, pod.node) = (false, false, Some("n7".to_owned()));
    observed
}

/// The repair that the operator creates, in this minute.
fn repair(observed: &Observed, minute: u8) -> Replacement {
    let mut object = created(&planned(observed), ObjectKind::EtcdMemberReplacement)[0].clone();
    object["metadata"]["creationTimestamp"] = format!("1970-01-01T00:{minute:02}:00Z").into();
    Replacement::of(&serde_json::from_value(object).unwrap())
}

fn started(mut observed: Observed, minute: u8) -> Replacement {
    observed.objects.replacements = vec![repair(&observed, minute)];
    assert_eq!(reconcile(&mut observed), [Phase::Running]);
    observed.objects.replacements.remove(0)
}

fn volume_deleting(member: &str) -> Observed {
    let mut observed = healthy();
    observed.volumes.get_mut(member).unwrap().deleting = true;
    observed
}

fn with_replacements(mut observed: Observed, replacements: Vec<Replacement>) -> Observed {
    observed.objects.replacements = replacements;
    observed
}

#[test]
fn each_failure_counts_once_and_outlasts_its_replacement() {
    let (mut observed, mut status) = (healthy(), EtcdClusterStatus::default());
    for (member, minute, count) in [("main-2", 1, 1), ("main-2", 2, 1), ("main-1", 3, 2)] {
        observed.objects.replacements.push(started(without_volume(member), minute));
        status = reported(&reported(&status, &observed), &observed);
        let repairs = status.repairs.as_ref().unwrap();
        assert_eq!(json!(repairs.counts), json!({"VolumeLost": count}), "in minute {minute}");
        assert_eq!(repairs.last.to_string(), format!("{member} on the node n7 (VolumeLost)"));
    }
    assert_eq!(reported(&status, &healthy()).repairs, status.repairs);
}

#[test]
fn neither_a_move_nor_a_rejected_repair_counts() {
    let mut observed = with_replacements(healthy(), vec![repair(&without_volume("main-1"), 1)]);
    assert_eq!(reconcile(&mut observed), [Phase::Rejected]);
    observed.objects.replacements.push(started(volume_deleting("main-2"), 2));
    assert_eq!(reported(&EtcdClusterStatus::default(), &observed).repairs, None);
}

#[test]
fn a_repair_waits_briefly_while_a_crash_looping_pod_does_not_report_its_failure() {
    let mut restarting = healthy();
    restarting.survey.remove("main-1");
    let pod = restarting.pods.get_mut("main-1").unwrap();
    (pod.ready, pod.kubelet_said_ready) = (false, false);
    let mut failed = restarting.clone();
    failed.pods.get_mut("main-1").unwrap().last_exit =
        Some(GuardReport { cause: Some("DataLost".to_owned()), ..GuardReport::default() });

    restarting.objects.replacements = vec![Replacement { created: failed.now, ..repair(&failed, 0) }];
    assert_eq!(reconcile(&mut restarting), [Phase::Pending]);
    failed.objects.replacements.clone_from(&restarting.objects.replacements);
    assert_eq!(reconcile(&mut failed), [Phase::Running]);
    restarting.now += jiff::SignedDuration::from_secs(30);
    assert_eq!(reconcile(&mut restarting), [Phase::Rejected]);
}

#[test]
fn a_cluster_is_not_healthy_during_a_repair_although_all_members_answer() {
    let reason = |observed: &Observed| reported(&EtcdClusterStatus::default(), observed).reason.unwrap();
    let mut observed = healthy();
    assert_eq!(reason(&observed), "Healthy");
    observed.volumes.get_mut("main-1").unwrap().intent = Some(Intent::Compare(MemberId(1)));
    assert_eq!(reason(&observed), "Recovering");
    for replacement in [repair(&without_volume("main-1"), 1), started(without_volume("main-1"), 1)] {
        assert_eq!(reason(&with_replacements(healthy(), vec![replacement])), "Replacing");
    }
}

#[test]
fn a_replacement_does_not_give_way_to_the_repair_of_its_own_member() {
    let mut observed = without_volume("main-2");
    observed.objects.replacements = vec![requested(json!({"member": "main-2"}))];
    assert_eq!(reconcile(&mut observed), [Phase::Running]);
    observed.objects.replacements.push(repair(&observed, 1));
    assert_eq!(reconcile(&mut observed), [Phase::Running, Phase::Pending]);
    let mut after = with_replacements(cluster(&[0, 1, 3], &[]), observed.objects.replacements);
    assert_eq!(reconcile(&mut after), [Phase::Complete, Phase::Complete]);
    assert_eq!(reported(&EtcdClusterStatus::default(), &after).repairs.unwrap().last.member, "main-2");
}

#[test]
fn an_interrupted_replacement_fails_and_does_not_delay_the_repair_of_its_member() {
    let mut observed = without_volume("main-1");
    observed.objects.replacements = vec![started(volume_deleting("main-2"), 0), repair(&observed, 0)];
    assert_eq!(reconcile(&mut observed), [Phase::Pending, Phase::Pending]);
    observed.objects.replacements.truncate(1);
    let mut later = with_replacements(without_volume("main-2"), observed.objects.replacements);
    assert_eq!(reconcile(&mut later), [Phase::Failed]);
    assert_eq!(repair(&later, 1).name, "main-2-r2");
}

#[test]
fn a_replacement_by_id_waits_for_its_cluster_and_is_complete_without_its_member() {
    let mut observed = healthy();
    let mut replacement = requested(json!({"memberID": "abc"}));
    replacement.status = without_cluster(&replacement, observed.now).unwrap();
    assert_eq!(replacement.phase(), Phase::Pending);
    assert_eq!(without_cluster(&replacement, observed.now), None, "each write causes another reconcile");
    observed.objects.replacements = vec![replacement];
    assert_eq!(reconcile(&mut observed), [Phase::Complete]);
    observed.objects.replacements = vec![requested(json!({"member": "main-9"}))];
    assert_eq!(reconcile(&mut observed), [Phase::Rejected]);
}
