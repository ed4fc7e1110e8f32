//! What the status has on record about a cluster and its members.

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::cluster::{
    BootstrapStatus, DefragmentationStatus, EtcdClusterStatus, ForeignMember, MemberStatus,
};
use quorate_api::consistency::{Dispute, RemovalCheck, RemovalCheckState};
use quorate_api::illness::SlowMemberStatus;
use quorate_etcd::version::Version;
use quorate_etcd::{ClusterId, MemberId};

use crate::names;

/// Maximum number of bootstraps. If six have failed, another one would fail, too. When a backup replaces the cluster's data, the
/// bootstraps are counted from the next multiple of this number.
pub const MAX_BOOTSTRAP_ATTEMPTS: i32 = 6;

/// The part of the status that the planner's decisions depend on. The rest only informs users.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Record {
    /// The members of the bootstrap.
    pub bootstrap: Option<BootstrapStatus>,
    /// The cluster ID, once all volumes of the bootstrap have it.
    pub cluster_id: Option<ClusterId>,
    /// The members and their IDs, recorded together with the cluster ID.
    pub members: BTreeMap<String, MemberId>,
    /// Recorded members that do not vote yet.
    pub joining: BTreeSet<String>,
    /// Members that may have copied the leader's data, and were not found equal to the others since.
    pub unverified: BTreeSet<MemberId>,
    pub dispute: Option<Dispute>,
    pub removal_check: Option<RemovalCheck>,
    /// The number of the next new member, above all numbers that were ever used.
    pub next_serial: i32,
    /// High-water marks: (term, applied index) by member.
    pub high_water: BTreeMap<String, (u64, u64)>,
    /// Since when members have been unhealthy.
    pub unhealthy_since: BTreeMap<String, jiff::Timestamp>,
    /// The etcd versions that members run, or ran last.
    pub versions: BTreeMap<String, Version>,
    /// The quota in bytes to which the operator has raised that of the spec.
    pub grown_quota: Option<u64>,
    /// The quota in bytes that the members had last, or a lower one that they were about to get.
    pub member_quota: Option<u64>,
    /// The last settings with which a member has served, as JSON.
    pub proven_settings: Option<String>,
    /// The member that is being defragmented.
    pub defragmentation: Option<DefragmentationStatus>,
    pub slow: Option<SlowMemberStatus>,
    /// When the last defragmentation of each member ended.
    pub defragmented: BTreeMap<String, jiff::Timestamp>,
    /// The guests in etcd's member list, with their client URLs.
    pub guests: BTreeMap<MemberId, Option<String>>,
    /// The members of etcd's list that are neither Quorate's nor guests, so that they can be named when no list can be read.
    pub foreign: Vec<ForeignMember>,
    /// The member whose removal beside guests was decided last.
    pub leaving: Option<MemberId>,
    /// A learner whose data differ from the guests', and the raft index at which that was found.
    pub replay: Option<(MemberId, u64)>,
    /// The port of peer URLs without TLS.
    pub plain_peer_port: Option<u16>,
    /// Services that may have an EndpointSlice of this cluster.
    pub aliases: BTreeSet<String>,
}

impl Record {
    /// Reads the record from a status. Invalid IDs count as missing.
    pub fn of(status: Option<&EtcdClusterStatus>) -> Self {
        let Some(status) = status else { return Self::default() };
        let named = |member: &MemberStatus| {
            let id = member.member_id.as_deref()?.parse().ok()?;
            Some((member.name.clone(), id))
        };
        let mark = |member: &MemberStatus| {
            let term = u64::try_from(member.raft_term?).ok()?;
            Some((member.name.clone(), (term, u64::try_from(member.raft_index?).ok()?)))
        };
        let version =
            |member: &MemberStatus| Some((member.name.clone(), member.version.as_deref()?.parse().ok()?));
        let since = |member: &MemberStatus| {
            Some((member.name.clone(), member.unhealthy_since.as_deref()?.parse().ok()?))
        };
        let defragmented = |member: &MemberStatus| {
            Some((member.name.clone(), member.last_defragmentation.as_deref()?.parse().ok()?))
        };
        let handover = status.handover.as_ref();
        let guests = handover.iter().flat_map(|handover| &handover.guests);
        let replay = handover.and_then(|handover| handover.replay.as_ref());
        Self {
            bootstrap: status.bootstrap.clone(),
            guests: guests
                .filter_map(|guest| Some((guest.member_id.parse().ok()?, guest.client_url.clone())))
                .collect(),
            leaving: handover.and_then(|handover| handover.leaving.as_ref()?.parse().ok()),
            replay: replay
                .and_then(|replay| replay.member_id.parse().ok().zip(u64::try_from(replay.raft_index).ok())),
            foreign: status.foreign_members.clone(),
            plain_peer_port: status.plain_peer_port,
            aliases: status.aliases.iter().cloned().collect(),
            defragmentation: status.defragmentation.clone(),
            slow: status.slow_member.clone(),
            defragmented: status.members.iter().filter_map(defragmented).collect(),
            cluster_id: status.cluster_id.as_deref().and_then(|id| id.parse().ok()),
            members: status.members.iter().filter_map(named).collect(),
            joining: status
                .members
                .iter()
                .filter(|member| member.joining)
                .map(|member| member.name.clone())
                .collect(),
            unverified: status
                .members
                .iter()
                .filter(|member| member.unverified)
                .filter_map(named)
                .map(|(_, id)| id)
                .collect(),
            dispute: status.dispute.clone(),
            removal_check: status.removal_check.clone(),
            next_serial: status.next_serial.unwrap_or_default(),
            high_water: status.members.iter().filter_map(mark).collect(),
            unhealthy_since: status.members.iter().filter_map(since).collect(),
            versions: status.members.iter().filter_map(version).collect(),
            proven_settings: status.proven_settings.clone(),
            member_quota: status.member_quota.and_then(|bytes| u64::try_from(bytes).ok()),
            grown_quota: status.grown_quota.and_then(|bytes| u64::try_from(bytes).ok()),
        }
    }

    pub fn has(&self, id: MemberId) -> bool {
        self.members.values().any(|member| *member == id)
    }

    fn voter_ids(&self) -> impl Iterator<Item = MemberId> {
        self.members.iter().filter(|(name, _)| !self.joining.contains(*name)).map(|(_, id)| *id)
    }

    /// Whether a member's data are evidence when data differ: it is a recorded voter, and not `unverified` (W-1).
    pub fn is_witness(&self, id: MemberId) -> bool {
        !self.unverified.contains(&id) && self.voter_ids().any(|voter| voter == id)
    }

    pub fn unverified_voters(&self) -> BTreeSet<MemberId> {
        self.voter_ids().filter(|id| self.unverified.contains(id)).collect()
    }

    /// Whether it is decided that a member's data are wrong.
    pub fn is_discarded(&self, id: MemberId) -> bool {
        self.dispute
            .as_ref()
            .and_then(|dispute| dispute.member(&id.to_string()))
            .is_some_and(|member| member.discarded)
    }

    pub fn is_tie(&self) -> bool {
        self.dispute.as_ref().is_some_and(Dispute::is_tie)
    }

    pub fn removal_state(&self) -> Option<RemovalCheckState> {
        self.removal_check.as_ref().map(|check| check.state)
    }

    /// Whether the comparison before the removal of a healthy voter is over.
    pub(crate) fn is_removal_checked(&self) -> bool {
        self.removal_state().is_some_and(|state| state != RemovalCheckState::Waiting)
    }

    /// Whether the cluster restarts from a backup, in place of data that a user has chosen to discard.
    pub(crate) fn discards_data(&self) -> bool {
        self.cluster_id.is_none()
            && self
                .bootstrap
                .as_ref()
                .is_some_and(|bootstrap| bootstrap.incarnation >= MAX_BOOTSTRAP_ATTEMPTS)
    }

    /// Number of recorded voters; before the cluster is recorded, the number of first members.
    pub fn voters(&self, cluster: &str) -> usize {
        self.member_names(cluster).iter().filter(|name| !self.joining.contains(*name)).count()
    }

    /// Names of the recorded members; before the cluster is recorded, those of the bootstrap.
    pub fn member_names(&self, cluster: &str) -> Vec<String> {
        if self.cluster_id.is_some() {
            return self.members.keys().cloned().collect();
        }
        let serials = self.bootstrap.as_ref().map_or_default(|bootstrap| bootstrap.serials.clone());
        serials.into_iter().map(|serial| names::member(cluster, serial)).collect()
    }
}
