//! Each reason for which a cluster can be stalled, against each remedy: the remedy runs, or the status names what blocks it.

use std::time::Duration;

use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::replacement::Phase;
use quorate_etcd::MemberId;
use quorate_etcd::survey::Alarm;
use quorate_etcd::vitals::{Bottleneck, Slow};
use quorate_fixtures::desired;
use quorate_plan::actions::finding::Finding;
use quorate_plan::actions::reason::ClusterReason;
use quorate_plan::actions::{Ensure, Step};
use quorate_plan::desired::{Desired, settings};
use quorate_plan::invariants::violation;
use quorate_plan::kind::ObjectKind;
use quorate_plan::observed::Observed;
use quorate_plan::rules::{plan, plan_with_findings};
use quorate_plan::status::status;
use quorate_plan::tls::credentials::SecretProblem;
use serde_json::json;

use crate::loaded_files::with_expiring_ca;
use crate::replacements::requested;
use crate::rollout::{fragmented, running};

type Setup = fn() -> (Desired, Observed);

fn full(mut observed: Observed) -> Observed {
    for answer in observed.survey.values_mut().flatten() {
        answer.quorum.as_mut().unwrap().alarms = vec![(MemberId(1), Alarm::NoSpace)];
    }
    observed
}

fn with_free_pages() -> (Desired, Observed) {
    (desired(&json!({}), &json!({})), full(fragmented(2048, 1700)))
}

/// The first member has the larger quota already.
fn with_raised_quota() -> (Desired, Observed) {
    let (desired, mut observed) =
        (desired(&json!({}), &json!({"quotaBackend": "3Gi"})), full(fragmented(2048, 2048)));
    observed.pods.values_mut().for_each(|pod| pod.quota = Some(2 << 30));
    observed.pods.get_mut("main-2").unwrap().settings = Some(settings::hash(&desired));
    (desired, observed)
}

fn with_slow_member() -> (Desired, Observed) {
    let (desired, mut observed) = (desired(&json!({}), &json!({})), running());
    let (own, others) = (Duration::from_millis(200), Duration::from_millis(2));
    observed.members.vitals.slow =
        Some(Slow { member: "main-1".to_owned(), bottleneck: Bottleneck::Disk, own, others });
    observed.pods.values_mut().for_each(|pod| pod.takes_orders = true);
    (desired, observed)
}

/// Stores the records and the objects that the first plans write, except the record of a defragmentation.
fn prepared((desired, mut observed): (Desired, Observed)) -> (Desired, Observed) {
    for _ in 0..3 {
        let plan = plan(&desired, &observed);
        observed.record =
            plan.record.filter(|record| record.defragmentation.is_none()).unwrap_or(observed.record);
        for ensure in plan.ensure {
            if let Ensure::Apply { kind, manifest } | Ensure::Create { kind, manifest } = ensure
                && !matches!(kind, ObjectKind::Pod | ObjectKind::PersistentVolumeClaim)
            {
                let name = manifest["metadata"]["name"].as_str().unwrap().to_owned();
                observed.objects.children.insert((kind, name), manifest);
            }
        }
    }
    (desired, observed)
}

#[test]
fn beside_each_stalled_reason_a_remedy_runs_or_the_status_names_the_blocker() {
    let cases: [(&str, Setup); 4] = [
        ("a full database with free pages", with_free_pages),
        ("a full database with a raised quota", with_raised_quota),
        ("an expiring CA", with_expiring_ca),
        ("a slow member", with_slow_member),
    ];
    for (case, setup) in cases {
        let (desired, observed) = prepared(setup());
        let mut blockers = Vec::new();
        for reason in ClusterReason::ALL.iter().copied() {
            let problem = Finding::stalled(reason, "A problem.");
            let plan = plan_with_findings(&desired, &observed, vec![problem]);
            assert_eq!(violation(&desired, &observed, &plan), None, "{case}, {reason}");
            let defragments = plan.record.as_ref().is_some_and(|record| record.defragmentation.is_some());
            if defragments || matches!(plan.step, Some(Step::Restart(_))) {
                continue;
            }
            let status =
                status(&EtcdClusterStatus::default(), &desired, &observed, &plan.findings, observed.now);
            let named = format!("waits, because it could make the problem {reason} worse");
            assert!(
                status.conditions.iter().any(|one| one.message.contains(&named)),
                "{case}, {reason}: {plan:#?}"
            );
            blockers.push(reason);
        }
        println!(
            "{case}: {} of {} reasons block the remedy: {blockers:?}",
            blockers.len(),
            ClusterReason::ALL.len()
        );
        assert!(blockers.contains(&ClusterReason::ClusterIDMismatch), "{case}");
        for harmless in [
            ClusterReason::OthersBehindAlias,
            ClusterReason::RepairRefused,
            ClusterReason::NoSpaceAlarm,
            ClusterReason::RollOutStopped,
        ] {
            assert!(!blockers.contains(&harmless), "{case}, {harmless}");
        }
    }
}

#[test]
fn a_broken_secret_for_applications_blocks_no_restart() {
    let (desired, observed) = prepared(with_expiring_ca());
    let secrets = desired.secrets().unwrap();
    for (secret, restarts) in [(secrets.client.clone().unwrap(), true), (secrets.peer.clone(), false)] {
        let mut observed = observed.clone();
        observed.credentials.problems.push(SecretProblem {
            secret,
            what: "does not exist".to_owned(),
            ends: None,
        });
        let plan = plan(&desired, &observed);
        assert!(
            plan.findings.iter().any(|finding| finding.reason == ClusterReason::SecretDamaged),
            "{plan:#?}"
        );
        assert_eq!(matches!(plan.step, Some(Step::Restart(_))), restarts, "{plan:#?}");
    }
}

#[test]
fn a_slow_member_is_not_restarted_by_the_plan_that_begins_its_replacement() {
    let (desired, mut observed) = prepared(with_slow_member());
    assert!(matches!(plan(&desired, &observed).step, Some(Step::Restart(_))));

    observed.objects.replacements = vec![requested(json!({"member": "main-1"}))];
    let plan = plan(&desired, &observed);
    assert_eq!(plan.replacements[0].status.phase, Some(Phase::Running));
    assert!(!matches!(plan.step, Some(Step::Restart(_))), "{plan:#?}");
}
