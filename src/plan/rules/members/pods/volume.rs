//! The volume of a member, and the identity that is stored on it.

use quorate_api::quantity::parse_bytes;
use quorate_etcd::identity::bootstrap_member_id;
use quorate_etcd::{ClusterId, MemberId};

use super::instance::Instance;
use super::messages::MemberState;
use crate::actions::{Ensure, Plan};
use crate::desired::mebibytes;
use crate::facts::owned::{is_labelled, is_ours};
use crate::facts::{quota_growth, replacement};
use crate::kind::ObjectKind;
use crate::manifests::volume as volumes;
use crate::observed::Inputs;
use crate::observed::member_volume::{Volume, VolumeState};

/// Returns the member's volume if it can run a Pod. A missing one is created only during the bootstrap.
pub(crate) fn ensure_volume<'a>(member: &Instance<'a>, plan: &mut Plan) -> Option<&'a Volume> {
    let Inputs { desired, observed } = member.inputs;
    let name = member.name;
    let Some(volume) = member.volume else {
        if member.joins {
            return None; // The member has never voted: the rule `membership` removes it and adds another one.
        }
        if observed.record.cluster_id.is_some() {
            plan.report(MemberState::VolumeGone { name });
        } else {
            let incarnation = observed.record.bootstrap.as_ref().map_or(0, |bootstrap| bootstrap.incarnation);
            plan.ensure.push(Ensure::Create {
                kind: ObjectKind::PersistentVolumeClaim,
                manifest: volumes::volume(desired, name, incarnation, &volumes::VolumeOverrides::default()),
            });
        }
        return None;
    };
    if !is_ours(desired, volume) {
        let owner = volume.cluster_uid.as_deref().unwrap_or("an unknown owner");
        plan.report(MemberState::VolumeForeign { name, owner, uid: &desired.uid });
        return None;
    }
    if volume.deleting && (volume.identity.is_none() || member.joins) {
        plan.report(MemberState::UnusedVolumeDeleting { name });
        return None;
    }
    if volume.deleting {
        plan.report(if observed.record.guests.is_empty() {
            MemberState::VolumeDeleting { name }
        } else {
            MemberState::VolumeDeletingBesideGuests { name }
        });
        return None;
    }
    Some(volume)
}

/// Updates the record on the member's volume: its owner, the member's IDs as soon as the member has reported them,
/// whether it votes, and the requested size.
pub(crate) fn update_volume_record(member: &Instance, volume: &Volume, plan: &mut Plan) {
    let desired = member.inputs.desired;
    let name = member.name;
    let reported = if volume.started { None } else { check_reported_identity(member, plan) };
    // The ID of a new member is recorded at once. If the member is removed before it starts, no other member may use
    // its volume.
    let identity = volume.identity.or(reported).or_else(|| member.listed_identity());
    let started = volume.started || (reported.is_some() && reported == identity);
    let votes = volume.state == VolumeState::Member || member.will_vote(identity);
    let state = if started && votes { VolumeState::Member } else { VolumeState::Joining };
    let size = size_to_request(member.inputs, name, volume, plan);
    let intent =
        member.roster.map_or(volume.intent, |roster| replacement::intent_to_record(roster, name, volume));
    let unchanged = is_labelled(desired, volume)
        && volume.owned == volumes::is_owned(desired, volume)
        && (volume.identity, volume.started) == (identity, started)
        && volume.state == state
        && volume.intent == intent
        && volume.asked.is_some()
        && (volume.metadata == volumes::metadata_hash(desired)
            || volume.metadata.is_some() && desired.spec.storage.metadata.is_none());
    if unchanged && volume.requested == size {
        let patch = volumes::without_former_metadata(member.inputs, name, volume);
        plan.ensure
            .extend(patch.map(|patch| Ensure::Patch { kind: ObjectKind::PersistentVolumeClaim, patch }));
        return;
    }
    // A larger size is requested only when the record is otherwise unchanged, because a quota may refuse it, and the record must be
    // written all the same.
    let grows = unchanged;
    let requested = volume.requested.clone();
    let incarnation = volume.incarnation;
    let delete_after = None;
    let size = if grows { size } else { requested };
    let new_record =
        volumes::VolumeRecord { identity, started, state, size, incarnation, intent, delete_after };
    let manifest = volumes::record(desired, name, volume, &new_record);
    plan.ensure.push(if grows {
        Ensure::Grow { manifest }
    } else {
        Ensure::Apply { kind: ObjectKind::PersistentVolumeClaim, manifest }
    });
}

/// The IDs that the member reports, if they are the expected ones: by the hash of the bootstrap, or by the member list. Other IDs
/// are reported as a finding.
fn check_reported_identity(member: &Instance, plan: &mut Plan) -> Option<(ClusterId, MemberId)> {
    let Inputs { desired, observed } = member.inputs;
    let name = member.name;
    let answer = observed.survey.get(name)?.as_ref().ok()?;
    let expected = if observed.record.cluster_id.is_some() {
        member.listed?.id
    } else {
        // `tls.plain` may have been edited since the member started.
        let token = &observed.record.bootstrap.as_ref()?.token;
        let mut ids = desired.peer_urls(name).into_iter().map(|url| bootstrap_member_id(&url, token));
        ids.find(|id| *id == answer.member_id)
            .unwrap_or_else(|| bootstrap_member_id(&desired.peer_url(name), token))
    };
    let another_cluster = observed.record.cluster_id.is_some_and(|cluster| cluster != answer.cluster_id);
    if answer.member_id == expected && !another_cluster {
        return Some((answer.cluster_id, answer.member_id));
    }
    plan.report(MemberState::OtherIdentity { name, answer, expected });
    None
}

/// The size to request: that of the spec or for a larger quota, if the volume can grow to it.
fn size_to_request(inputs: Inputs, name: &str, volume: &Volume, plan: &mut Plan) -> String {
    let Inputs { desired, observed } = inputs;
    let requested_bytes = parse_bytes(&volume.requested).unwrap_or(u64::MAX);
    let of_spec_bytes = parse_bytes(&desired.spec.storage.size).unwrap_or(requested_bytes);
    let needed = of_spec_bytes.max(quota_growth::needed_volume_bytes(inputs).unwrap_or(0));
    if volume.refused_bytes == Some(requested_bytes) && needed <= requested_bytes {
        return size_after_refusal(name, volume, needed, plan);
    }
    let for_quota =
        quota_growth::needed_volume_bytes(inputs).filter(|bytes| *bytes > requested_bytes).map(mebibytes);
    let of_spec = Some(desired.spec.storage.size.clone()).filter(|size| volume.is_smaller_than(size));
    let is_for_quota = for_quota.is_some();
    let bytes_of = |size: &String| parse_bytes(size).unwrap_or_default();
    if !volume.bound {
        return volume.requested.clone();
    }
    let Some(wanted) = for_quota.into_iter().chain(of_spec).max_by_key(bytes_of) else {
        return volume.requested.clone();
    };
    let class = volume.storage_class.as_deref().unwrap_or_default();
    if observed.objects.expandable_classes.contains(class) {
        plan.report(MemberState::VolumeGrows { name, volume, wanted: &wanted });
        return wanted;
    }
    if is_for_quota {
        plan.report(MemberState::VolumeBelowQuota {
            name,
            cluster: &desired.name,
            volume,
            class,
            wanted: &wanted,
        });
        return volume.requested.clone();
    }
    plan.report(MemberState::VolumeBelowSpec { name, volume, class, wanted: &wanted });
    volume.requested.clone()
}

/// The size to request once the storage driver has refused the present request: a lower one, if the spec permits that.
fn size_after_refusal(name: &str, volume: &Volume, needed: u64, plan: &mut Plan) -> String {
    /// Kubernetes accepts a lower request only if it is still above the volume's capacity.
    const SMALLEST_STEP: u64 = 1 << 20;
    let Some(capacity) = volume.capacity else { return volume.requested.clone() };
    let lower = needed.max(capacity.saturating_add(SMALLEST_STEP));
    if parse_bytes(&volume.requested).is_ok_and(|refused| lower < refused) {
        return mebibytes(lower);
    }
    if needed > capacity {
        plan.report(MemberState::ExpansionRefused { name, volume });
    }
    volume.requested.clone()
}
