//! Deletes the Pods and empty volumes of a failed bootstrap. Once the cluster is recorded, nothing here applies.

use crate::actions::deletion::{PodDeletion, VolumeDeletion};
use crate::actions::retired::Retired;
use crate::actions::{Ensure, Plan, Step};
use crate::facts::owned::{is_labelled, owns_pod};
use crate::kind::ObjectKind;
use crate::manifests::volume as volumes;
use crate::observed::Inputs;
use crate::observed::member_volume::{Volume, VolumeState};

pub(crate) fn rule(inputs: Inputs) -> Option<Plan> {
    let Inputs { desired, observed } = inputs;
    if observed.record.cluster_id.is_some() {
        return None;
    }
    let wanted = observed.record.member_names(&desired.name);
    let pod = observed
        .pods
        .iter()
        .find(|(name, pod)| !wanted.contains(name) && owns_pod(desired, pod) && !pod.deleting);
    if let Some((name, pod)) = pod {
        return Some(plan_with_step(Step::DeletePod(pod.precondition(name, PodDeletion::FailedBootstrap))));
    }
    // A volume with an identity is kept, because users need it to find out why the bootstrap has failed.
    let is_left_over = |(name, volume): &(&String, &Volume)| {
        !wanted.contains(name)
            && is_labelled(desired, volume)
            && volume.identity.is_none()
            && volume.state != VolumeState::Retired
            && !volume.deleting
    };
    let (name, volume) = observed.volumes.iter().find(is_left_over)?;
    if !volume.is_known_to_be_ours() {
        let retired =
            volumes::VolumeRecord { state: VolumeState::Retired, ..volumes::VolumeRecord::of(volume) };
        let manifest = volumes::record(desired, name, volume, &retired);
        let finding = Retired::MayHoldOtherData(name).into();
        let ensure = vec![Ensure::Apply { kind: ObjectKind::PersistentVolumeClaim, manifest }];
        return Some(Plan { ensure, findings: vec![finding], ..Plan::default() });
    }
    Some(plan_with_step(Step::DeleteVolume(volume.precondition(name, VolumeDeletion::FailedBootstrap), None)))
}

fn plan_with_step(step: Step) -> Plan {
    Plan { step: Some(step), ..Plan::default() }
}
