//! What must be recorded in the status before anything else happens.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorate_api::cluster::BootstrapStatus;
use quorate_api::reason::Reason;
use quorate_etcd::{ClusterId, MemberId};

use super::finding::IntoFinding;
use super::roster::Roster;
use super::{
    Plan, aliases, existing_volumes, failed_bootstrap, handover, is_ours, quota_growth, restore, scaling,
    witnesses,
};
use crate::desired::Desired;
use crate::names;
use crate::observed::Inputs;
use crate::observed::guests::client_url;
use crate::observed::member_pod::GuardReport;
use crate::observed::member_volume::{Volume, VolumeState};
use crate::observed::record::{INCARNATIONS, Record};

/// A plan that stores the first missing record.
pub(super) fn rule(inputs: Inputs, roster: Option<&Roster>) -> Option<Plan> {
    let observed = inputs.observed;
    let record = &observed.record;
    let Some(bootstrap) = &record.bootstrap else {
        let asked = || Some(Plan { findings: vec![existing_volumes::question(inputs)?], ..Plan::default() });
        let first =
            || if handover::has_not_begun(inputs) { handover::begin(inputs) } else { first_start(inputs) };
        return Some(adopted(inputs).or_else(asked).unwrap_or_else(first));
    };
    if record.cluster_id.is_some() {
        return changed(inputs, roster);
    }
    cancelled_restore(inputs)
        .or_else(|| existing_volumes::pre_bound(inputs, bootstrap))
        .or_else(|| repeated_bootstrap(inputs, bootstrap))
        .or_else(|| formed(inputs))
}

/// A user has taken the backup back before a member has started from it. So the cluster continues with its former data: an empty one
/// in their place was never asked for. A Pod that can fetch the backup counts as a start: its kubelet restores it without the operator.
fn cancelled_restore(inputs: Inputs) -> Option<Plan> {
    let Inputs { desired, observed } = inputs;
    let has_begun = |name: &String| {
        let has_run = |volume: &Volume| volume.started || volume.identity.is_some();
        observed.pods.contains_key(name) || observed.volumes.get(name).is_some_and(has_run)
    };
    let is_back = desired.spec.start_from.is_none()
        && !observed.record.member_names(&desired.name).iter().any(has_begun);
    let gone = || stop(Start::FormerDataGone);
    // The Pod of a failed restore keeps its volume, which would be taken for a former member's.
    let back = || failed_bootstrap::rule(inputs).or_else(|| adopted(inputs)).unwrap_or_else(gone);
    (observed.record.gives_data_up() && is_back).then(back)
}

/// Plans the first start. The members' numbers are above all that were ever used, so that no volume, DNS name or
/// certificate ever belongs to two members. A backup is restored by one member, and the others join it.
fn first_start(inputs: Inputs) -> Plan {
    let desired = inputs.desired;
    let replicas = if desired.spec.start_from.is_some() { 1 } else { desired.replicas };
    let replicas = i32::try_from(replicas).unwrap_or_default();
    store(Record { bootstrap: Some(start(inputs, 0, replicas)), ..Record::default() })
}

/// Plans a first start from a backup in the place of the present data. Those stay on their volumes.
pub(super) fn begin_again(inputs: Inputs) -> Plan {
    let record = &inputs.observed.record;
    let starts = record.bootstrap.as_ref().map_or(0, |bootstrap| bootstrap.incarnation) / INCARNATIONS;
    let bootstrap = start(inputs, (starts + 1) * INCARNATIONS, 1);
    // The backup may need the grown quota, too.
    let grown_quota = record.grown_quota;
    let mut plan = store(Record { bootstrap: Some(bootstrap), grown_quota, ..Record::default() });
    let volumes = record.members.keys().map(String::as_str).collect();
    plan.report(Start::FromBackup { restore: restore::ordered_by(inputs.desired), volumes });
    plan
}

pub(super) fn start(inputs: Inputs, incarnation: i32, replicas: i32) -> BootstrapStatus {
    let Inputs { desired, observed } = inputs;
    let used = observed.volumes.keys().chain(observed.pods.keys());
    let first =
        used.filter_map(|name| names::serial(&desired.name, name)).max().map_or(0, |highest| highest + 1);
    let first = first.max(observed.record.next_serial);
    let of_earlier = |volume: &Volume| {
        volume.identity.is_some() && volume.cluster_uid.as_deref().is_some_and(|uid| uid != desired.uid)
    };
    let beside = observed.volumes.iter().filter(|(_, volume)| of_earlier(volume));
    BootstrapStatus {
        incarnation,
        serials: (first..first + replicas).collect(),
        token: token(desired, incarnation),
        beside: beside.map(|(name, _)| name.clone()).collect(),
        adopted: observed.record.bootstrap.as_ref().and_then(|bootstrap| bootstrap.adopted.clone()),
    }
}

/// The token of a first start. etcd computes the IDs of cluster and members from peer URLs and token, without a time.
/// So each attempt needs another token to become another cluster (I-5).
fn token(desired: &Desired, incarnation: i32) -> String {
    let token = format!("{}/{}/{}", desired.namespace, desired.name, desired.uid);
    if incarnation == 0 { token } else { format!("{token}/{incarnation}") }
}

pub(super) fn store(record: Record) -> Plan {
    Plan { record: Some(record), ..Plan::default() }
}

fn stop(why: Start) -> Plan {
    Plan { findings: vec![why.into_finding()], ..Plan::default() }
}

/// Adopts existing volumes if no first start is recorded: those that the user has chosen, or this cluster's
/// own if the status was lost. Their members are the members of the cluster.
fn adopted(inputs: Inputs) -> Option<Plan> {
    let Inputs { desired, observed } = inputs;
    // Members that have left the cluster, or have never voted in it, do not count.
    let is_member = |volume: &Volume| match volume.state {
        VolumeState::Member => true,
        VolumeState::Joining => volume.identity.is_none(),
        VolumeState::Retired => false,
    };
    let of = |uid: &str| -> BTreeMap<&String, &Volume> {
        let of_uid = |volume: &Volume| volume.cluster_uid.as_deref() == Some(uid);
        observed.volumes.iter().filter(|(_, volume)| of_uid(volume) && is_member(volume)).collect()
    };
    let own: BTreeMap<_, _> =
        of(&desired.uid).into_iter().filter(|(_, volume)| volume.identity.is_some()).collect();
    let (uid, volumes) = match desired
        .adopt
        .as_ref()
        .or_else(|| existing_volumes::chosen(inputs).filter(|_| observed.record.bootstrap.is_none()))
    {
        _ if !own.is_empty() => (&desired.uid, own),
        Some(adopt) => (adopt, of(adopt)),
        None => return None,
    };
    if volumes.is_empty() {
        return Some(stop(Start::NothingToAdopt { cluster: &desired.name, uid }));
    }
    let members: BTreeMap<String, MemberId> =
        volumes.iter().filter_map(|(name, volume)| Some(((*name).clone(), volume.identity?.1))).collect();
    let clusters: BTreeSet<ClusterId> =
        volumes.values().filter_map(|volume| Some(volume.identity?.0)).collect();
    let cluster_id = clusters.iter().next().copied();
    if members.len() != volumes.len() || clusters.len() != 1 {
        let volumes = volumes.keys().map(|name| name.as_str()).collect();
        return Some(stop(Start::MixedVolumes { volumes, uid }));
    }
    let serials = members.keys().filter_map(|name| names::serial(&desired.name, name)).collect();
    let record = &observed.record;
    let incarnation = record.bootstrap.as_ref().map_or(0, |bootstrap| bootstrap.incarnation);
    let token = token(desired, incarnation);
    let adopted = Some(uid).filter(|uid| **uid != desired.uid).or(desired.adopt.as_ref()).cloned();
    let bootstrap = BootstrapStatus { incarnation, serials, token, beside: Vec::new(), adopted };
    let grown_quota = record.grown_quota;
    Some(store(Record { bootstrap: Some(bootstrap), cluster_id, members, grown_quota, ..Record::default() }))
}

/// Repeats a bootstrap that has failed before the cluster was recorded. The new members are created beside the old
/// ones. No write was acknowledged, because no Pod had the label by which clients reach it.
fn repeated_bootstrap(inputs: Inputs, bootstrap: &BootstrapStatus) -> Option<Plan> {
    let Inputs { desired, observed } = inputs;
    let names = observed.record.member_names(&desired.name);
    let refusal = names.iter().find_map(|name| {
        let pod = observed.pods.get(name)?;
        let report = pod.fatal_failure().and(pod.last_exit.as_ref())?;
        Some(BootstrapFailure::Member(name, report))
    });
    let clusters: BTreeSet<ClusterId> = names
        .iter()
        .filter_map(|name| {
            Some(observed.volumes.get(name).filter(|volume| is_ours(desired, volume))?.identity?.0)
        })
        .collect();
    let ends = || {
        // A volume that was never bound had no member. `members` recreates it if the spec has another storage class.
        let gone = |name: &&String| {
            observed.volumes.get(*name).is_some_and(|volume| volume.deleting && volume.bound)
        };
        names.iter().find(gone).map(|name| BootstrapFailure::VolumeDeleting(name))
    };
    let why = refusal
        .or_else(ends)
        .or_else(|| (clusters.len() > 1).then_some(BootstrapFailure::ClusterIdsDiffer))?;
    if (bootstrap.incarnation + 1) % INCARNATIONS == 0 {
        return Some(stop(Start::FailedTooOften(why)));
    }
    let replicas = i32::try_from(bootstrap.serials.len()).unwrap_or_default();
    let bootstrap = start(inputs, bootstrap.incarnation + 1, replicas);
    let mut plan = store(Record { bootstrap: Some(bootstrap), ..Record::default() });
    plan.report(Start::Repeated(why));
    Some(plan)
}

/// Records the cluster when all volumes of the first start have the same cluster ID.
fn formed(inputs: Inputs) -> Option<Plan> {
    let Inputs { desired, observed } = inputs;
    let mut members = BTreeMap::new();
    let mut cluster_id = None;
    for name in observed.record.member_names(&desired.name) {
        let volume = observed.volumes.get(&name).filter(|volume| is_ours(desired, volume))?;
        let (cluster, member) = volume.identity?;
        cluster_id = Some(cluster);
        members.insert(name, member);
    }
    cluster_id?;
    let next_serial = next_serial(inputs, &members);
    Some(store(Record { cluster_id, members, next_serial, ..observed.record.clone() }))
}

/// The number of the next new member, above all numbers that are known to be used.
pub(super) fn next_serial(inputs: Inputs, members: &BTreeMap<String, MemberId>) -> i32 {
    let Inputs { desired, observed } = inputs;
    let used = observed.volumes.keys().chain(observed.pods.keys()).chain(members.keys());
    let highest = used.filter_map(|name| names::serial(&desired.name, name)).max();
    observed.record.next_serial.max(highest.map_or(0, |highest| highest + 1))
}

/// Records changes of etcd's member list and of the used numbers, before anything else is done about them.
fn changed(inputs: Inputs, roster: Option<&Roster>) -> Option<Plan> {
    let observed = inputs.observed;
    let record = &observed.record;
    let mut new = record.clone();
    if let Some(roster) =
        roster.filter(|roster| roster.unknown_ids.is_empty() && handover::removed_by_others(roster).is_none())
    {
        new.guests = roster.guests.iter().map(|guest| (guest.listed.id, client_url(guest.listed))).collect();
        new.plain_peer_port = plain_peer_port(roster);
        new.members = roster.members().map(|member| (member.name.clone(), member.id)).collect();
        new.joining = roster.learners.iter().map(|member| member.name.clone()).collect();
        // A new member has no high-water mark yet, even if its name was used before.
        new.high_water.retain(|name, _| new.members.get(name) == record.members.get(name));
    }
    if let Some(roster) = roster {
        witnesses::record(roster, scaling::removal(roster), &mut new);
    }
    new.next_serial = next_serial(inputs, &new.members);
    new.grown_quota = quota_growth::recorded(inputs);
    new.aliases = aliases::recorded(inputs);
    (new != *record).then(|| store(new))
}

/// The port at which members of a cluster with TLS must still listen without it (I-15).
fn plain_peer_port(roster: &Roster) -> Option<u16> {
    let Inputs { desired, observed } = roster.inputs;
    if !desired.tls() {
        return observed.record.plain_peer_port;
    }
    let own = roster.listed.iter().filter(|entry| desired.member_of(&entry.peer_urls).is_some());
    let urls = own.flat_map(|entry| &entry.peer_urls).filter(|url| url.starts_with("http://"));
    urls.filter_map(|url| url.rsplit_once(':')?.1.parse().ok()).min().or(desired.wanted_plain_port())
}

/// What users read about the start of a cluster.
enum Start<'a> {
    /// With the name of the EtcdRestore that asks for it, and the volumes with the former data.
    FromBackup {
        restore: Option<&'a str>,
        volumes: Vec<&'a str>,
    },
    FormerDataGone,
    NothingToAdopt {
        cluster: &'a str,
        uid: &'a str,
    },
    MixedVolumes {
        volumes: Vec<&'a str>,
        uid: &'a str,
    },
    Repeated(BootstrapFailure<'a>),
    FailedTooOften(BootstrapFailure<'a>),
}

impl IntoFinding for Start<'_> {
    fn reason(&self) -> Reason {
        match self {
            Self::FromBackup { .. } => Reason::VolumeRetired,
            Self::FormerDataGone => Reason::RestoreFailed,
            Self::NothingToAdopt { .. } => Reason::NothingToAdopt,
            Self::MixedVolumes { .. } => Reason::ForeignVolume,
            Self::Repeated(_) | Self::FailedTooOften(_) => Reason::BootstrapRestarted,
        }
    }

    fn is_stalled(&self) -> bool {
        !matches!(self, Self::FromBackup { .. } | Self::Repeated(_))
    }
}

impl fmt::Display for Start<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::FromBackup { restore, volumes } => {
                let source = restore
                    .map_or_else(|| "spec.startFrom".to_owned(), |name| format!("the EtcdRestore {name}"));
                write!(
                    formatter,
                    "The cluster restarts from the backup of {source}. Its former data are kept on the volumes {}.",
                    volumes.join(", ")
                )
            }
            Self::FormerDataGone => write!(
                formatter,
                "spec.startFrom was removed, but the volumes with the former data are gone. Nothing is started empty. Name a backup in spec.startFrom again; for an empty cluster, delete and recreate the EtcdCluster."
            ),
            Self::NothingToAdopt { cluster, uid } => write!(
                formatter,
                "No volume of {cluster} has the UID {uid} of the annotation quorate.dev/adopt. No member is started. Correct the annotation, or remove it to start an empty cluster."
            ),
            Self::MixedVolumes { volumes, uid } => write!(
                formatter,
                "The volumes {} with the UID {uid} do not all have the ID of the same etcd cluster. No member is started. Delete the volumes that do not belong to it.",
                volumes.join(", ")
            ),
            Self::Repeated(why) => write!(
                formatter,
                "The bootstrap has failed ({why}). It is repeated with new members. No data are lost, because no client was served yet."
            ),
            Self::FailedTooOften(why) => write!(
                formatter,
                "The bootstrap has failed {INCARNATIONS} times. The last cause: {why}. It is not repeated. Remove the cause, then delete and recreate the EtcdCluster."
            ),
        }
    }
}

enum BootstrapFailure<'a> {
    Member(&'a str, &'a GuardReport),
    VolumeDeleting(&'a str),
    ClusterIdsDiffer,
}

impl fmt::Display for BootstrapFailure<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Member(name, report) => write!(formatter, "{name}: {}", report.sentence()),
            Self::VolumeDeleting(name) => write!(formatter, "the volume {name} is being deleted"),
            Self::ClusterIdsDiffer => write!(formatter, "members report different cluster IDs"),
        }
    }
}
