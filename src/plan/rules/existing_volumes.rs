//! What a new EtcdCluster does beside the volumes and Pods of an earlier one of its name: after a deletion, or when a tool such as
//! Velero has restored the namespace.
//!
//! **Invariant:** no empty cluster is served beside an earlier one's data before the user has chosen that, and none beside its
//! running Pods. Until then nothing is created or changed, so such Pods go on serving.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorate_api::cluster::{BootstrapStatus, ExistingVolumes};
use quorate_api::reason::Reason;
use quorate_etcd::{ClusterId, MemberId};

use super::deletion::PodDeletion;
use super::finding::{Finding, IntoFinding};
use super::{Ensure, Plan, Step};
use crate::desired::Desired;
use crate::kind::ObjectKind;
use crate::manifests::volume::{VolumeRecord, record};
use crate::observed::Inputs;
use crate::observed::member_pod::{MemberPod, Stamp};
use crate::observed::member_volume::{Volume, VolumeState};
use crate::observed::record::Record;

/// The volumes with data of other EtcdClusters.
fn earlier(Inputs { desired, observed }: Inputs<'_>) -> impl Iterator<Item = (&String, &Volume)> + Clone {
    let is_earlier = |volume: &Volume| {
        volume.identity.is_some() && volume.cluster_uid.as_ref().is_some_and(|uid| *uid != desired.uid)
    };
    observed.volumes.iter().filter(move |(_, volume)| is_earlier(volume))
}

/// Whether Kubernetes deletes a volume of an earlier EtcdCluster by itself.
fn is_going(volume: &Volume) -> bool {
    volume.deleting || volume.owned
}

/// The UIDs of the earlier EtcdClusters whose members have left volumes.
fn candidates(inputs: Inputs<'_>) -> BTreeSet<&String> {
    let members =
        earlier(inputs).filter(|(_, volume)| volume.state == VolumeState::Member && !is_going(volume));
    members.filter_map(|(_, volume)| volume.cluster_uid.as_ref()).collect()
}

/// The UID that `Adopt` means, if there is only one.
pub(super) fn chosen(inputs: Inputs<'_>) -> Option<&String> {
    let mut uids = candidates(inputs);
    let adopts = inputs.desired.spec.storage.existing_volumes == ExistingVolumes::Adopt
        && !inputs.desired.begins_empty;
    uids.pop_first().filter(|_| adopts && uids.is_empty())
}

/// Why the bootstrap does not begin, if nothing is adopted.
pub(crate) fn question(inputs: Inputs) -> Option<Finding> {
    let Inputs { desired, observed } = inputs;
    let given_up =
        desired.spec.start_from.as_ref().and_then(|from| from.gives_up.as_ref()?.parse::<ClusterId>().ok());
    let is_given_up =
        earlier(inputs).any(|(_, volume)| volume.identity.map(|(cluster, _)| cluster) == given_up);
    let kept: Vec<&str> =
        earlier(inputs).filter(|(_, volume)| !is_going(volume)).map(|(name, _)| name.as_str()).collect();
    if !kept.is_empty() && !desired.begins_empty && !is_given_up {
        let uids = candidates(inputs).into_iter().map(String::as_str).collect();
        return Some(Question::Volumes { desired, volumes: kept, uids }.into_finding());
    }
    let orphans = observed.pods.iter().filter(|(_, pod)| {
        pod.owner_uid.is_none()
            && !pod.deleting
            && pod.cluster_uid.as_ref().is_some_and(|uid| *uid != desired.uid)
    });
    let pods: Vec<&str> = orphans.map(|(name, _)| name.as_str()).collect();
    (!pods.is_empty()).then(|| Question::Pods { desired, pods }.into_finding())
}

/// The whole plan while claims of the bootstrap are bound to volumes with an earlier EtcdCluster's data, which only their guards
/// know. To adopt them the UID is recorded, then each claim gets its IDs, and then the Pods that expected empty volumes are deleted.
pub(super) fn pre_bound(inputs: Inputs, bootstrap: &BootstrapStatus) -> Option<Plan> {
    let Inputs { desired, observed } = inputs;
    let names = observed.record.member_names(&desired.name);
    let stamps: BTreeMap<&str, &Stamp> = names
        .iter()
        .filter_map(|name| Some((name.as_str(), observed.pods.get(name)?.refusal()?.stamp.as_ref()?)))
        .filter(|(_, stamp)| identity(stamp).is_some())
        .collect();
    let (_, first) = stamps.first_key_value().filter(|_| !desired.begins_empty)?;
    if bootstrap.adopted.as_ref() == Some(&first.cluster_uid) {
        return Some(adopt(inputs, &stamps));
    }
    let agree = stamps.iter().all(|(name, stamp)| {
        (stamp.member.as_str(), &stamp.cluster_uid, &stamp.cluster_id)
            == (*name, &first.cluster_uid, &first.cluster_id)
    });
    let is_whole = agree && stamps.len() == names.len();
    if is_whole && desired.spec.storage.existing_volumes == ExistingVolumes::Adopt && desired.adopt.is_none()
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
    let is_whole = agree && names.iter().all(may_follow);
    let question = Question::PreBound { claims: stamps.into_keys().collect(), is_whole };
    Some(Plan { findings: vec![question.into_finding()], ..Plan::default() })
}

fn identity(stamp: &Stamp) -> Option<(ClusterId, MemberId)> {
    stamp.cluster_id.as_ref()?.parse().ok().zip(stamp.member_id.as_ref()?.parse().ok())
}

fn adopt(Inputs { desired, observed }: Inputs, stamps: &BTreeMap<&str, &Stamp>) -> Plan {
    let mut plan = Plan::default();
    for (name, stamp) in stamps {
        let Some(volume) = observed.volumes.get(*name).filter(|volume| volume.identity.is_none()) else {
            continue;
        };
        let known = VolumeRecord {
            identity: identity(stamp),
            started: true,
            state: VolumeState::Member,
            incarnation: stamp.incarnation,
            ..VolumeRecord::of(volume)
        };
        plan.ensure.push(Ensure::Apply {
            kind: ObjectKind::PersistentVolumeClaim,
            manifest: record(desired, name, volume, &known),
        });
    }
    let mut refused =
        observed.pods.iter().filter(|(name, pod)| stamps.contains_key(name.as_str()) && !pod.deleting);
    if let Some((name, pod)) = refused.next().filter(|_| plan.ensure.is_empty()) {
        plan.step = Some(Step::DeletePod(pod.precondition(name, PodDeletion::Adopted)));
    }
    plan
}

enum Question<'a> {
    /// With the UIDs that could be adopted.
    Volumes {
        desired: &'a Desired,
        volumes: Vec<&'a str>,
        uids: Vec<&'a str>,
    },
    Pods {
        desired: &'a Desired,
        pods: Vec<&'a str>,
    },
    /// `is_whole` if every member that has started has found its own data.
    PreBound {
        claims: Vec<&'a str>,
        is_whole: bool,
    },
}

impl IntoFinding for Question<'_> {
    fn reason(&self) -> Reason {
        Reason::ForeignVolume
    }

    fn is_stalled(&self) -> bool {
        true
    }
}

impl fmt::Display for Question<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        const CHOOSE: &str =
            "set spec.storage.existingVolumes to Adopt to use their data, or to Ignore to start without them";
        const IGNORE: &str = "set spec.storage.existingVolumes to Ignore to start without them";
        match self {
            Self::Volumes { desired, volumes, uids } => {
                let (volumes, name) = (volumes.join(", "), &desired.name);
                match uids.as_slice() {
                    [] => write!(
                        formatter,
                        "The volumes {volumes} have old data of members that had left an earlier EtcdCluster {name}: delete them, or {IGNORE}."
                    ),
                    [_] => write!(
                        formatter,
                        "The volumes {volumes} have the data of an earlier EtcdCluster {name}: {CHOOSE}."
                    ),
                    _ => write!(
                        formatter,
                        "The volumes {volumes} have the data of several earlier EtcdClusters {name}: set the annotation quorate.dev/adopt to one of {}, or {IGNORE}.",
                        uids.join(", ")
                    ),
                }?;
            }
            Self::Pods { desired, pods } => write!(
                formatter,
                "Pods of an earlier EtcdCluster {} still exist, and clients must not reach two clusters: kubectl -n {} delete pod {}.",
                desired.name,
                desired.namespace,
                pods.join(" ")
            )?,
            Self::PreBound { claims, is_whole } => {
                write!(
                    formatter,
                    "The claims {} are bound to volumes with the data of an earlier EtcdCluster",
                    claims.join(", ")
                )?;
                if *is_whole {
                    write!(formatter, ": {CHOOSE}.")?;
                } else {
                    write!(
                        formatter,
                        ", but not every member has found its own: restore the earlier claims with their labels and annotations before you create this EtcdCluster, or {IGNORE}."
                    )?;
                }
            }
        }
        write!(formatter, " No new member serves until then.")
    }
}
