//! Planners with the faults that show only at real size, or with Pods that outlive their owner. Each breaks an invariant in a
//! scenario that the real planner passes (`scripted_bugs.rs`).

use quorate_etcd::membership::Call;
use quorate_plan::actions::{Ensure, MemberChange, Plan, Step};
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::Observed;
use quorate_plan::rules::plan;

pub(crate) fn takes_the_busy_for_broken(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.pods.values_mut().for_each(|pod| pod.ready_changed = None);
    plan(desired, &seen)
}

pub(crate) fn checks_every_start(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    for ensure in &mut good.ensure {
        if let Ensure::Create { kind: ObjectKind::Pod, manifest } = ensure {
            *manifest = manifest.to_string().replace("QUORATE_CHECKED_BYTES", "FORGOTTEN").parse().unwrap();
        }
    }
    good
}

/// It takes a member that has left the Service for one without clients.
pub(crate) fn defragments_with_clients(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if let Some(begun) = good.record.as_mut().and_then(|record| record.defragmentation.as_mut()) {
        begun.restart_pod_uid = None;
    }
    good
}

pub(crate) fn removes_with_clients(desired: &Desired, observed: &Observed) -> Plan {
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

pub(crate) fn bootstraps_beside_orphans(desired: &Desired, observed: &Observed) -> Plan {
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
