//! Reports etcd's alarms, and their remedies.

use quorate_api::quantity::format_bytes;
use quorate_etcd::hash::{Comparison, compare};
use quorate_etcd::survey::Alarm;

use crate::actions::Draft;
use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::cluster::Cluster;
use crate::desired::quota::largest_database;
use crate::facts::quota_growth;
use crate::mode::{Permit, Work};
use crate::observed::Inputs;

/// The member ID in an alarm that etcd raises for no particular member.
const NO_MEMBER: &str = "0";

/// Whether the members will soon have a quota that their databases fit into: a next quota is due, or that of the spec suffices.
fn quota_will_grow(inputs: Inputs) -> bool {
    let largest = largest_database(inputs.observed).unwrap_or_default();
    quota_growth::next_quota(inputs).is_some() || largest < inputs.desired.quota_bytes / 10 * 9
}

/// Reports each alarm. This also runs while the cluster is paused, because it is not Ready under an alarm.
pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    if cluster.mode.permits(Work::Alarms) == Permit::Unneeded {
        return;
    }
    let alarms_deferred_until = cluster.deferred_until(Work::Alarms);
    let mut alarms: Vec<_> = observed.alarms();
    alarms.dedup();
    for (member, _) in &mut alarms {
        let mut guests = cluster.roster.iter().flat_map(|roster| &roster.guests);
        if let Some(guest) = guests.find(|guest| guest.listed.id.to_string() == *member) {
            *member = format!("The guest {}", guest.name);
        }
    }
    let may_grow = desired.spec.maintenance.grow_quota_to.is_some();
    let defragmentation_deferred_until = cluster.deferred_until(Work::Defragmentation);
    let repairs_deferred_until = cluster.deferred_until(Work::Repair);
    let grows = may_grow && quota_will_grow(cluster.inputs);
    let cluster = desired.name.as_str();
    for (member, alarm) in &alarms {
        plan.report(match alarm {
            Alarm::NoSpace if let Some(until) = alarms_deferred_until => {
                AlarmState::QuotaDeferred { member, until }
            }
            Alarm::Corrupt if let Some(until) = alarms_deferred_until => {
                AlarmState::CorruptDeferred { until }
            }
            Alarm::NoSpace if let Some(until) = defragmentation_deferred_until => {
                AlarmState::QuotaByHand { member, cluster, namespace: &desired.namespace, until }
            }
            Alarm::NoSpace if grows => AlarmState::QuotaGrows { member },
            Alarm::NoSpace if may_grow => AlarmState::QuotaAtLimit { member, quota: desired.quota_bytes },
            Alarm::NoSpace => AlarmState::QuotaReached { member },
            Alarm::Corrupt if let Some(until) = repairs_deferred_until => AlarmState::CorruptByHand { until },
            // etcd raises the alarm for no particular member if its own comparison finds no majority (etcdserver/corrupt.go).
            Alarm::Corrupt if member == NO_MEMBER => {
                AlarmState::CorruptUnnamed { cluster, hashes: observed.describe_hashes() }
            }
            Alarm::Corrupt if observed.comparison.hashes.as_ref().map(compare) == Some(Comparison::Equal) => {
                AlarmState::CorruptButEqual { member, cluster }
            }
            Alarm::Corrupt => AlarmState::Corrupt { member },
        });
    }
}

#[derive(Debug, thiserror::Error)]
enum AlarmState<'a> {
    #[error(
        "{member} has raised the alarm NOSPACE: the data need more space, and etcd refuses writes. All members get a larger quota, one at a time. Then the operator disarms the alarm."
    )]
    QuotaGrows { member: &'a str },
    #[error("{member} has raised the alarm NOSPACE: the database has reached its quota of {}, the most that spec.maintenance.growQuotaTo allows, and etcd refuses writes. Raise that, or free space: `kubectl quorate du` shows what fills it, and `kubectl quorate explain NoSpaceAlarm` has the commands. The operator disarms the alarm when all databases are below the quota.", format_bytes(*.quota))]
    QuotaAtLimit { member: &'a str, quota: u64 },
    #[error(
        "{member} has raised the alarm NOSPACE: the database has reached spec.quotaBackend, and etcd refuses writes. Raise spec.quotaBackend, or free space: `kubectl quorate du` shows what fills it, and `kubectl quorate explain NoSpaceAlarm` has the commands. The operator disarms the alarm when all databases are below the quota."
    )]
    QuotaReached { member: &'a str },
    #[error(
        "{member} has raised the alarm NOSPACE: the database has reached its quota, and etcd refuses writes. No member is defragmented or gets a larger quota until {until}. Delete keys and compact as `kubectl quorate explain NoSpaceAlarm` shows. Then defragment every guest with etcdctl defrag, and every member with: kubectl quorate ctl {cluster} -n {namespace} --root --member MEMBER -- defrag. The operator disarms the alarm when all databases are below nine tenths of their quota."
    )]
    QuotaByHand { member: &'a str, cluster: &'a str, namespace: &'a str, until: &'a str },
    #[error("etcd has raised the alarm CORRUPT without naming a member, and refuses writes. The operator changes nothing. Hashes of the members' data: {}. If they differ, choose the right data with kubectl quorate resolve. Then disarm the alarm: kubectl quorate ctl {} --root -- alarm disarm.", .hashes, .cluster)]
    CorruptUnnamed { cluster: &'a str, hashes: String },
    #[error("{member} has raised the alarm CORRUPT, and etcd refuses writes, but all members have the same data now (HashKV at one revision). Disarm the alarm: kubectl quorate ctl {} --root -- alarm disarm.", .cluster)]
    CorruptButEqual { member: &'a str, cluster: &'a str },
    #[error(
        "{member} has raised the alarm CORRUPT: the members' data differ, and etcd refuses writes. Quorate compares the data of all voters (HashKV at one revision). If only one member differs from a strict majority, it is replaced, and the alarm is disarmed. Otherwise nothing is changed."
    )]
    Corrupt { member: &'a str },
    #[error(
        "etcd has raised the alarm CORRUPT, and refuses writes. The operator compares and repairs no data until {until}. Find the member or guest whose data differ with etcdctl endpoint hashkv, and replace it; for a member, run kubectl delete pvc MEMBER --wait=false, and then delete its Pod. When it has left, run etcdctl alarm disarm."
    )]
    CorruptByHand { until: &'a str },
    #[error(
        "{member} has raised the alarm NOSPACE, and etcd refuses writes. The operator frees no space and disarms no alarm until {until}."
    )]
    QuotaDeferred { member: &'a str, until: &'a str },
    #[error(
        "etcd has raised the alarm CORRUPT, and refuses writes. The operator repairs no member until {until}."
    )]
    CorruptDeferred { until: &'a str },
}

impl From<AlarmState<'_>> for Finding {
    fn from(state: AlarmState) -> Self {
        match state {
            AlarmState::QuotaGrows { member } => {
                Self::waiting(ClusterReason::NoSpaceAlarm, state).about(member)
            }
            AlarmState::QuotaAtLimit { member, .. }
            | AlarmState::QuotaReached { member }
            | AlarmState::QuotaByHand { member, .. }
            | AlarmState::QuotaDeferred { member, .. } => {
                Self::stalled(ClusterReason::NoSpaceAlarm, state).about(member)
            }
            AlarmState::CorruptUnnamed { .. }
            | AlarmState::CorruptByHand { .. }
            | AlarmState::CorruptDeferred { .. } => Self::stalled(ClusterReason::CorruptAlarm, state),
            AlarmState::CorruptButEqual { member, .. } | AlarmState::Corrupt { member } => {
                Self::stalled(ClusterReason::CorruptAlarm, state).about(member)
            }
        }
    }
}
