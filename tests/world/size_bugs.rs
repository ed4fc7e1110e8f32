//! Planners with the faults that show only at real size, or with Pods that outlive their owner. Each breaks an invariant in a
//! scenario that the real planner passes.

use quorate_etcd::membership::Call;
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::Observed;
use quorate_plan::rules::{Ensure, MemberChange, Plan, Planner, Step, plan};

use super::search::scenario;
use super::story::{Act, run_story};

fn takes_the_busy_for_broken(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.pods.values_mut().for_each(|pod| pod.ready_changed = None);
    plan(desired, &seen)
}

fn checks_every_start(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    for ensure in &mut good.ensure {
        if let Ensure::Create { kind: ObjectKind::Pod, manifest } = ensure {
            *manifest = manifest.to_string().replace("QUORATE_CHECKED_BYTES", "FORGOTTEN").parse().unwrap();
        }
    }
    good
}

/// It takes a member that has left the Service for one without clients.
fn defragments_with_clients(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if let Some(begun) = good.record.as_mut().and_then(|record| record.defragmentation.as_mut()) {
        begun.restart_pod_uid = None;
    }
    good
}

fn removes_with_clients(desired: &Desired, observed: &Observed) -> Plan {
    let good = plan(desired, observed);
    let Some(Step::Drain { pod, .. }) = &good.step else { return good };
    let (via, answer) =
        observed.known_answers().find(|(_, answer)| answer.leader == Some(answer.member_id)).unwrap();
    let removal = MemberChange {
        via: via.clone(),
        calls: vec![Call::Remove(observed.record.members[&pod.name])],
        cluster_id: answer.cluster_id,
        members: observed.listed().unwrap().to_vec(),
        leader: answer.leader,
        why: "a bug".to_owned(),
    };
    Plan { step: Some(Step::Change(removal)), ..good }
}

fn bootstraps_beside_orphans(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.pods.values_mut().for_each(|pod| pod.cluster_uid = None);
    let mut good = plan(desired, &seen);
    for ensure in &mut good.ensure {
        if let Ensure::Create { kind: ObjectKind::Service, manifest }
        | Ensure::Apply { kind: ObjectKind::Service, manifest } = ensure
        {
            manifest["spec"]["selector"].as_object_mut().unwrap().remove(names::CLUSTER_UID);
        }
    }
    good
}

#[test]
fn the_faults_of_large_clusters_are_found() {
    let bugs: [(&str, Planner, &str); 5] = [
        ("busy-voter-keeps-its-pod", takes_the_busy_for_broken, "a voter that is only busy"),
        ("large-members-restart-and-are-compared", checks_every_start, "makes its peers read"),
        ("large-members-are-defragmented", defragments_with_clients, "is defragmented while it has clients"),
        ("grow-and-shrink", removes_with_clients, "while its clients are connected"),
        ("orphans-are-ignored", bootstraps_beside_orphans, "leads to two etcd clusters"),
    ];
    for (name, planner, fault) in bugs {
        let mut acts = scenario(format!("{}/../scenarios/{name}.txt", env!("CARGO_MANIFEST_DIR")).as_ref());
        acts.retain(|act| !matches!(act, Act::Expect(..)));
        let violation = run_story(&acts, planner).violation.unwrap_or_default();
        assert!(violation.contains(fault), "{name}: {violation:?}");
    }
}
