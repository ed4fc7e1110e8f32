//! Deletes Pods, volumes and Secrets of members that have left the cluster, or have never completed joining.
//!
//! **Invariant (I-3):** a volume is deleted only while a linearizable member list has no member with its name or its
//! ID; the list is read again directly before the deletion. In addition one of these must be true:
//! - its member never voted, and the volume contains no other data, such as those from before a restore;
//! - the spec has `onDelete: Delete`, and all members are healthy;
//! - its member was replaced, the time of `spec.repair.keepOldData` is over, and all members are healthy.
//!
//! In the last two cases the voters' data must also be known to be equal (W-3).

use jiff::{SignedDuration, Timestamp};
use quorate_api::consistency::RemovalCheckState;

use crate::actions::deletion::{PodDeletion, VolumeDeletion};
use crate::actions::retired::Retired;
use crate::actions::{Draft, Ensure, Plan, Step, Unlisted};
use crate::cluster::Cluster;
use crate::desired::duration_or;
use crate::facts::bootstrap::next_serial_by_volumes;
use crate::facts::owned::{is_labelled, is_ours, owns_pod};
use crate::facts::replacement::{RunningReplacement, awaits_next_incarnation, is_for_running_replacement};
use crate::facts::roster::Roster;
use crate::facts::scaling::Joiners;
use crate::kind::ObjectKind;
use crate::manifests::volume as volumes;
use crate::names;
use crate::observed::Inputs;
use crate::observed::member_volume::{Volume, VolumeState};

/// The data that were discarded for a backup are kept at least this long.
const ROLLBACK_PERIOD: SignedDuration = SignedDuration::from_hours(7 * 24);
/// How long the volume of a replaced member is kept if `spec.repair.keepOldData` is invalid.
const DEFAULT_KEEP_OLD_DATA: SignedDuration = SignedDuration::from_hours(24);

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Some(roster) = cluster.roster_if_changeable() else { return };
    let Inputs { desired, observed } = roster.inputs;
    let joiners = Joiners::of(roster);
    let stays = |name: &String| {
        roster.member(name).is_some()
            || observed.record.members.contains_key(name)
            || joiners.names.contains(name)
            || observed.volumes.get(name).is_some_and(|volume| {
                awaits_next_incarnation(roster, volume) || is_for_running_replacement(observed, volume)
            })
    };
    let leftover_pods = observed.pods.iter().filter(|(name, _)| !stays(name));
    for (name, pod) in leftover_pods {
        if owns_pod(desired, pod) && !pod.deleting {
            let deletion = Step::DeletePod(pod.precondition(name, PodDeletion::MemberLeft));
            // The budget counts such a Pod as missing, and so permits no eviction until the Pod is gone.
            if pod.in_budget && !pod.ready {
                plan.step_before_eviction.get_or_insert(deletion.clone());
            }
            plan.step.get_or_insert(deletion);
        }
    }
    for (name, volume) in
        observed.volumes.iter().filter(|(name, volume)| !stays(name) && is_ours(desired, volume))
    {
        let listed = volume.identity.is_some_and(|(_, id)| roster.lists(id));
        if !listed && !volume.deleting {
            retire_volume(roster, name, volume, plan);
        }
    }
    // With a member's Secret, a client can act as a peer.
    for (member, uid) in &observed.credentials.of_former_members {
        if !stays(member) && !observed.pods.contains_key(member) {
            let name = names::member_certificate(member);
            plan.ensure.push(Ensure::Delete { kind: ObjectKind::Secret, name, uid: uid.clone() });
        }
    }
    record_next_serial(roster, plan);
}

/// Records the next member's number on the voters' volumes. Once the newest volume is deleted, only the status would know that its
/// name was used (I-10), and the status is lost with the EtcdCluster.
fn record_next_serial(roster: &Roster, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    let next_serial = observed.record.next_serial;
    if next_serial <= next_serial_by_volumes(roster.inputs) {
        return;
    }
    for name in roster.voters.iter().map(|voter| &voter.name) {
        if let Some(volume) = observed.volumes.get(name).filter(|volume| is_ours(desired, volume)) {
            let patch = volumes::with_next_serial(name, volume, next_serial);
            plan.ensure.push(Ensure::Patch { kind: ObjectKind::PersistentVolumeClaim, patch });
        }
    }
}

fn retire_volume(roster: &Roster, name: &str, volume: &Volume, plan: &mut Plan) {
    let Inputs { desired, observed } = roster.inputs;
    // A wiped volume still contains the old data of its former member, and one that existed before its claim may
    // contain any data. A learner from before a restore may have the only copy of the last writes.
    let may_have_member_data = volume.state != VolumeState::Joining
        || volume.incarnation > 0
        || (volume.started && is_of_former_cluster(roster.inputs, volume));
    let kept = may_have_member_data || !volume.is_known_to_be_ours();
    let owned = volumes::is_owned(desired, volume);
    let due = volume.delete_after.is_some_and(|at| at <= observed.now);
    let may_delete = !kept || (due && is_fully_redundant(roster));
    let retired = volume.state == VolumeState::Retired;
    // A retired volume gets this cluster's UID, too. With the UID from before an adoption it would be reported as foreign, and the
    // next adoption would lose it.
    if kept && !(retired && is_labelled(desired, volume) && volume.owned == owned) {
        let new_record = volumes::VolumeRecord {
            state: VolumeState::Retired,
            intent: None,
            // This time is set only once, so that a user can remove it to keep the volume.
            delete_after: if retired {
                volume.delete_after
            } else {
                delete_after(roster.inputs, volume, owned)
            },
            ..volumes::VolumeRecord::of(volume)
        };
        let manifest = volumes::record(desired, name, volume, &new_record);
        plan.ensure.push(Ensure::Apply { kind: ObjectKind::PersistentVolumeClaim, manifest });
        plan.report(match new_record.delete_after {
            Some(at) if at > observed.now => Retired::KeptUntil(name, at),
            Some(_) if retired => Retired::Expired(name),
            Some(_) => Retired::Deleted(name),
            None if !may_have_member_data => Retired::MayHoldOtherData(name),
            None => Retired::Kept(name),
        });
    } else if !is_labelled(desired, volume) {
        // An adopted volume gets this cluster's UID before it is deleted (I-11).
        let manifest = volumes::record(desired, name, volume, &volumes::VolumeRecord::of(volume));
        plan.ensure.push(Ensure::Apply { kind: ObjectKind::PersistentVolumeClaim, manifest });
    } else if may_delete
        && !observed.pods.contains_key(name)
        && let Some(endpoint) = roster.member_to_ask()
    {
        let why = if kept { VolumeDeletion::Expired } else { VolumeDeletion::NeverVoted };
        plan.step.get_or_insert(Step::DeleteVolume(
            volume.precondition(name, why),
            Some(Unlisted {
                via: endpoint.name.clone(),
                peer_url: desired.peer_url(name),
                id: volume.identity.map(|(_, id)| id),
            }),
        ));
    }
}

fn is_of_former_cluster(inputs: Inputs, volume: &Volume) -> bool {
    volume.identity.is_some_and(|(cluster, _)| Some(cluster) != inputs.observed.record.cluster_id)
}

/// When the volume of a member that has left is deleted; `None` if only a user may delete it.
fn delete_after(inputs: Inputs, volume: &Volume, owned: bool) -> Option<Timestamp> {
    let Inputs { desired, observed } = inputs;
    let replaced = volume.identity.is_some_and(|(_, id)| {
        observed.volumes.values().any(|other| other.replaces == Some(id))
            || RunningReplacement::of(observed).is_some_and(|replacement| replacement.id == id)
    });
    if is_of_former_cluster(inputs, volume) {
        return if owned { observed.now.checked_add(ROLLBACK_PERIOD).ok() } else { None };
    }
    if observed.record.removal_state() == Some(RemovalCheckState::NotCompared) {
        return None;
    }
    if !replaced {
        return owned.then_some(observed.now);
    }
    observed.now.checked_add(duration_or(&desired.spec.repair.keep_old_data, DEFAULT_KEEP_OLD_DATA)).ok()
}

/// Whether the old volume of a replaced member is no longer needed, because all voters exist, are healthy and have the same data.
fn is_fully_redundant(roster: &Roster) -> bool {
    let Inputs { desired, observed } = roster.inputs;
    let are_equal = observed.record.dispute.is_none()
        && !observed.comparison.is_not_compared
        && roster.has_equal_voters();
    are_equal && roster.all_healthy() && roster.voters.len() >= desired.replicas
}
