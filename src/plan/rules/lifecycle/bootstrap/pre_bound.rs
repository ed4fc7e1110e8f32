//! Claims of a bootstrap that Kubernetes has bound to volumes with an earlier EtcdCluster's data.

use std::collections::BTreeMap;

use quorate_api::cluster::{BootstrapStatus, ExistingVolumes};
use quorate_etcd::{ClusterId, MemberId};

use crate::actions::deletion::PodDeletion;
use crate::actions::{Ensure, Plan, Step};
use crate::facts::existing_volumes::Question;
use crate::kind::ObjectKind;
use crate::manifests::volume::{VolumeRecord, record};
use crate::observed::Inputs;
use crate::observed::guard_report::Stamp;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::VolumeState;
use crate::observed::record::Record;

/// The whole plan while claims of the bootstrap are bound to volumes with an earlier EtcdCluster's data, which only their guards
/// know. To adopt them the UID is recorded, then each claim gets its IDs, and then the Pods that expected empty volumes are deleted.
pub(crate) fn pre_bound(inputs: Inputs, bootstrap: &BootstrapStatus) -> Option<Plan> {
    let Inputs { desired, observed } = inputs;
    let names = observed.record.member_names(&desired.name);
    let stamps: BTreeMap<&str, &Stamp> = names
        .iter()
        .filter_map(|name| Some((name.as_str(), observed.pods.get(name)?.refusal()?.stamp.as_ref()?)))
        .filter(|(_, stamp)| stored_identity(stamp).is_some())
        .collect();
    if desired.ignores_existing_volumes {
        return None;
    }
    let (_, first) = stamps.first_key_value()?;
    if bootstrap.adopted.as_ref() == Some(&first.cluster_uid) {
        return Some(adopt_pre_bound_volumes(inputs, &stamps));
    }
    let stamps_agree = stamps.iter().all(|(name, stamp)| {
        (stamp.member.as_str(), &stamp.cluster_uid, &stamp.cluster_id)
            == (*name, &first.cluster_uid, &first.cluster_id)
    });
    let is_complete = stamps_agree && stamps.len() == names.len();
    if is_complete
        && desired.spec.storage.existing_volumes == ExistingVolumes::Adopt
        && desired.adopt.is_none()
    {
        let bootstrap =
            Some(BootstrapStatus { adopted: Some(first.cluster_uid.clone()), ..bootstrap.clone() });
        return Some(Plan {
            record: Some(Record { bootstrap, ..observed.record.clone() }),
            ..Plan::default()
        });
    }
    let has_not_started = |pod: &MemberPod| !pod.running && pod.last_exit.is_none();
    let may_follow = |name: &String| {
        stamps.contains_key(name.as_str()) || observed.pods.get(name).is_some_and(has_not_started)
    };
    let may_be_complete = stamps_agree && names.iter().all(may_follow);
    let claims = stamps.into_keys().collect::<Vec<_>>().join(", ");
    let question =
        if may_be_complete { Question::PreBound(claims) } else { Question::PreBoundToOthers(claims) };
    Some(Plan { findings: vec![question.into()], ..Plan::default() })
}

fn stored_identity(stamp: &Stamp) -> Option<(ClusterId, MemberId)> {
    stamp.cluster_id.as_ref()?.parse().ok().zip(stamp.member_id.as_ref()?.parse().ok())
}

fn adopt_pre_bound_volumes(Inputs { desired, observed }: Inputs, stamps: &BTreeMap<&str, &Stamp>) -> Plan {
    let mut plan = Plan::default();
    for (name, stamp) in stamps {
        let Some(volume) = observed.volumes.get(*name).filter(|volume| volume.identity.is_none()) else {
            continue;
        };
        let adopted = VolumeRecord {
            identity: stored_identity(stamp),
            started: true,
            state: VolumeState::Member,
            incarnation: stamp.incarnation,
            ..VolumeRecord::of(volume)
        };
        plan.ensure.push(Ensure::Apply {
            kind: ObjectKind::PersistentVolumeClaim,
            manifest: record(desired, name, volume, &adopted),
        });
    }
    let mut refused =
        observed.pods.iter().filter(|(name, pod)| stamps.contains_key(name.as_str()) && !pod.deleting);
    if let Some((name, pod)) = refused.next()
        && plan.ensure.is_empty()
    {
        plan.step = Some(Step::DeletePod(pod.precondition(name, PodDeletion::Adopted)));
    }
    plan
}
