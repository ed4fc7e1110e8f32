//! Problems of members and of the cluster, etcd's alarms, and the state of a roll-out.

use std::fmt;

use quorate_api::quantity::format_bytes;
use quorate_api::reason::Reason;
use quorate_etcd::survey::Answer;
use quorate_etcd::{ClusterId, MemberId};

use crate::desired::Desired;
use crate::names;
use crate::observed::Inputs;
use crate::observed::member_pod::GuardReport;
use crate::observed::nat::Translated;
use crate::rules::downgrade::Downgrade;
use crate::rules::finding::IntoFinding;

/// Why a member does not serve. An `error` is that of the request to it, and `None` if its container does not run.
pub(super) enum MemberProblem<'a> {
    GuardRefused(&'a GuardReport),
    BackupMissing {
        why: &'a str,
        has_former_data: bool,
    },
    Unschedulable(&'a str),
    NoDefaultClass,
    EmptyClass,
    Unbound {
        class: &'a str,
    },
    ImagePull {
        waiting: &'a str,
        field: ImageField,
    },
    Stuck(&'a str),
    Exited(&'a GuardReport, Exit),
    NodeSilent {
        error: Option<&'a str>,
        node: &'a str,
    },
    Silent {
        error: Option<&'a str>,
    },
    /// It answers with other IDs than these recorded ones.
    OtherIdentity {
        answer: &'a Answer,
        cluster: ClusterId,
        member: MemberId,
    },
    RefusesPeer(&'a Translated),
}

impl<'a> MemberProblem<'a> {
    pub(super) fn of(self, name: &'a str) -> MemberReport<'a> {
        MemberReport { name, problem: self }
    }
}

pub(super) struct MemberReport<'a> {
    name: &'a str,
    problem: MemberProblem<'a>,
}

impl IntoFinding for MemberReport<'_> {
    fn reason(&self) -> Reason {
        match self.problem {
            MemberProblem::GuardRefused(report) => guard_reason(report),
            MemberProblem::BackupMissing { .. } => Reason::RestoreFailed,
            MemberProblem::Unschedulable(_) => Reason::Unschedulable,
            MemberProblem::NoDefaultClass => Reason::StorageClassMissing,
            MemberProblem::EmptyClass | MemberProblem::Unbound { .. } => Reason::VolumeUnbound,
            MemberProblem::ImagePull { .. } => Reason::ImagePullFailed,
            MemberProblem::Exited(_, Exit::DiskFull) => Reason::VolumeFull,
            MemberProblem::Exited(..) => Reason::EtcdFailed,
            MemberProblem::Stuck(_) | MemberProblem::NodeSilent { .. } | MemberProblem::Silent { .. } => {
                Reason::MemberDown
            }
            MemberProblem::OtherIdentity { .. } => Reason::ClusterIDMismatch,
            MemberProblem::RefusesPeer(_) => Reason::AddressTranslated,
        }
    }

    fn is_stalled(&self) -> bool {
        if let MemberProblem::Exited(_, exit) = self.problem {
            return matches!(exit, Exit::BadFlags | Exit::DiskFull);
        }
        // These need no user: the member returns or is replaced, the other process ends, or DNS answers.
        !matches!(self.reason(), Reason::MemberDown | Reason::VolumeInUse | Reason::NameUnresolved)
    }

    fn member(&self) -> Option<&str> {
        Some(self.name)
    }
}

/// The guard's causes have the names of reasons; an unknown cause is reported as BadConfiguration.
fn guard_reason(report: &GuardReport) -> Reason {
    match report.cause.as_deref().unwrap_or_default() {
        "VolumeInUse" => Reason::VolumeInUse,
        "ForeignVolume" => Reason::ForeignVolume,
        "DataLost" => Reason::DataLost,
        "RolledBack" => Reason::RolledBack,
        "WalDamaged" => Reason::WalDamaged,
        "NameUnresolved" => Reason::NameUnresolved,
        "VolumeUnwritable" => Reason::VolumeUnwritable,
        "RestoreFailed" => Reason::RestoreFailed,
        _ => Reason::BadConfiguration,
    }
}

impl fmt::Display for MemberReport<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        const NOT_RUNNING: &str = "its container does not run";
        let name = self.name;
        match self.problem {
            MemberProblem::GuardRefused(report) => {
                let reason = self.reason();
                write!(
                    formatter,
                    "The guard does not start etcd of {name}: {}. See `kubectl quorate explain {reason}`.",
                    report.sentence().trim_end_matches('.')
                )
            }
            MemberProblem::BackupMissing { why, has_former_data } => {
                let or_back = if has_former_data { ", or remove it to keep the former data" } else { "" };
                write!(
                    formatter,
                    "{name} cannot fetch the backup of spec.startFrom: {why}. The kubelet keeps trying. Correct spec.startFrom or its Secret{or_back}."
                )
            }
            MemberProblem::Unschedulable(why) => write!(
                formatter,
                "{name} finds no node: {why}. It waits for one. Free or add a node, or change spec.placement or spec.resources."
            ),
            MemberProblem::NoDefaultClass => write!(
                formatter,
                "The volume {name} has no storage class, and this Kubernetes has no default one. Set spec.storage.storageClassName to one of `kubectl get storageclasses`, or make one of them the default."
            ),
            MemberProblem::EmptyClass => write!(
                formatter,
                "The volume {name} waits for a PersistentVolume without a storage class, because spec.storage.storageClassName is empty. Create one, or remove storageClassName for the default class."
            ),
            MemberProblem::Unbound { class } => write!(
                formatter,
                "The volume {name} is not bound: its storage class {class} is missing or has made no volume yet. `kubectl describe pvc {name}` says which. Correct the class, or spec.storage.storageClassName."
            ),
            MemberProblem::ImagePull { waiting, field } => write!(
                formatter,
                "The image of {name} cannot be pulled ({waiting}). The kubelet keeps retrying. Correct {field}, let the node reach the registry, or load the image into it."
            ),
            MemberProblem::Stuck(why) => write!(formatter, "{name} does not start: {why}."),
            MemberProblem::Exited(report, Exit::DiskFull) => write!(
                formatter,
                "The volume {name} is full: raise spec.storage.size. {}. {}.",
                Exit::DiskFull.advice(),
                report.sentence().trim_end_matches('.')
            ),
            MemberProblem::Exited(report, exit) => {
                let advice = exit.advice();
                write!(formatter, "{name}: {}. {advice}.", report.sentence().trim_end_matches('.'))
            }
            MemberProblem::NodeSilent { error, node } => {
                let silence = error.unwrap_or(NOT_RUNNING);
                write!(
                    formatter,
                    "{name} does not answer: {silence}, and its node {node} no longer reports its state. The member is replaced as spec.repair says, unless another member is connected with it. Check the node."
                )
            }
            MemberProblem::Silent { error } => {
                let silence = error.unwrap_or(NOT_RUNNING);
                write!(
                    formatter,
                    "{name} does not answer: {silence}. After a start etcd answers only when a majority of the members runs. If the others run, check its log, its node, and that NetworkPolicies let the members reach each other on port 2380."
                )
            }
            MemberProblem::OtherIdentity { answer, cluster, member } => write!(
                formatter,
                "{name} answers as member {} of cluster {}, but its recorded ID is {member} of {cluster}. The operator keeps clients away from it and changes nothing else. Find out which of them has the right data.",
                answer.member_id, answer.cluster_id
            ),
            MemberProblem::RefusesPeer(Translated { by, peer, seen, is }) => write!(
                formatter,
                "{by} refuses {peer}: its connection comes from the address {seen}, but its Pod has {is}. Something on the way translates addresses, such as a mesh's proxy or a masquerading rule. Exclude port 2380 of the members from it."
            ),
        }
    }
}

/// Why etcd has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    BadFlags,
    DiskFull,
    OutOfMemory,
    Other,
}

impl Exit {
    fn advice(self) -> &'static str {
        match self {
            Self::BadFlags => "Correct spec.extraArgs; then its Pod is recreated",
            Self::DiskFull => "The kubelet keeps restarting etcd until there is space",
            Self::OutOfMemory => {
                "It has run out of memory: raise the memory in spec.resources. The kubelet keeps restarting it"
            }
            Self::Other => "The kubelet restarts it. See `kubectl quorate explain EtcdFailed`",
        }
    }
}

/// Where users set an image.
#[derive(Clone, Copy)]
pub(super) enum ImageField {
    Guard,
    Etcd,
}

impl fmt::Display for ImageField {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(match self {
            Self::Guard => "the value `image` of Quorate's chart, from which the guard comes",
            Self::Etcd => "spec.version or spec.image",
        })
    }
}

pub(super) enum ClusterProblem<'a> {
    ClassMissing(&'a str),
    QuorumCannotReturn {
        desired: &'a Desired,
        lost: Vec<&'a str>,
        voters: usize,
    },
    /// The smallest volume is too small for the quota of the spec.
    VolumeBelowQuota {
        desired: &'a Desired,
        name: &'a str,
        bytes: u64,
        grows: bool,
    },
    QuotaBelowData(&'a Desired),
    VolumesGrowing {
        cluster: &'a str,
        growing: Vec<String>,
    },
    UnknownMembers {
        cluster: &'a str,
        ids: &'a [MemberId],
    },
}

impl IntoFinding for ClusterProblem<'_> {
    fn reason(&self) -> Reason {
        match self {
            Self::ClassMissing(_) => Reason::StorageClassMissing,
            Self::QuorumCannotReturn { .. } => Reason::QuorumLost,
            Self::VolumeBelowQuota { grows: true, .. } | Self::VolumesGrowing { .. } => Reason::VolumeGrowing,
            Self::VolumeBelowQuota { grows: false, .. } => Reason::VolumeCannotGrow,
            Self::QuotaBelowData(_) => Reason::RollOutStopped,
            Self::UnknownMembers { .. } => Reason::UnknownMember,
        }
    }

    fn is_stalled(&self) -> bool {
        self.reason() != Reason::VolumeGrowing
    }
}

impl fmt::Display for ClusterProblem<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::QuorumCannotReturn { desired, lost, voters } => write!(
                formatter,
                "Quorum cannot return: {} of {voters} members have lost their data ({}). Delete no volume. This shows how to rebuild it, and changes nothing: kubectl quorate recover {} -n {}.",
                lost.len(),
                lost.join(", "),
                desired.name,
                desired.namespace
            ),
            Self::ClassMissing(class) => write!(
                formatter,
                "The storage class {class} does not exist, and volumes wait for it. Create it, or change spec.storage.storageClassName."
            ),
            Self::VolumeBelowQuota { desired, name, bytes, grows } => {
                write!(
                    formatter,
                    "The members keep a quota of {}: the volume {name} has {}, which is too little for spec.quotaBackend ({}).",
                    desired.quota(),
                    format_bytes(*bytes),
                    desired.spec.quota_backend
                )?;
                if *grows {
                    return write!(formatter, " They get that when it has grown.");
                }
                let (cluster, size) = (&desired.name, &desired.spec.storage.size);
                write!(
                    formatter,
                    " Give the member a larger volume: kubectl quorate replace {cluster} {name} --size {size}."
                )
            }
            Self::QuotaBelowData(desired) => write!(
                formatter,
                "The members keep a quota of {}: the database needs more than nine tenths of spec.quotaBackend ({}), and etcd refuses writes at the quota. Raise spec.quotaBackend, or free space: `kubectl quorate du` shows what fills it, and `kubectl quorate explain NoSpaceAlarm` has the commands.",
                desired.quota(),
                desired.spec.quota_backend
            ),
            Self::VolumesGrowing { cluster, growing } => write!(
                formatter,
                "The storage driver has not enlarged these volumes yet: {}. If that lasts, `kubectl describe pvc` says why; a member gets a new volume by kubectl quorate replace {cluster} MEMBER.",
                growing.join(", ")
            ),
            Self::UnknownMembers { cluster, ids } => {
                let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
                write!(
                    formatter,
                    "etcd's member list has members that Quorate did not add: {}. Quorate adds, promotes and removes no member while they are there. Remove them: kubectl quorate ctl {cluster} --root -- member remove ID.",
                    ids.join(", ")
                )
            }
        }
    }
}

/// What follows from an alarm of etcd.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AlarmState {
    QuotaGrows,
    QuotaAtLimit,
    QuotaReached,
    CorruptUnnamed,
    CorruptButEqual,
    Corrupt,
}

impl AlarmState {
    pub(super) fn of<'a>(self, inputs: Inputs<'a>, member: &'a str) -> AlarmReport<'a> {
        AlarmReport { inputs, member, state: self }
    }
}

pub(super) struct AlarmReport<'a> {
    inputs: Inputs<'a>,
    member: &'a str,
    state: AlarmState,
}

impl IntoFinding for AlarmReport<'_> {
    fn reason(&self) -> Reason {
        match self.state {
            AlarmState::QuotaGrows | AlarmState::QuotaAtLimit | AlarmState::QuotaReached => {
                Reason::NoSpaceAlarm
            }
            AlarmState::CorruptUnnamed | AlarmState::CorruptButEqual | AlarmState::Corrupt => {
                Reason::CorruptAlarm
            }
        }
    }

    fn is_stalled(&self) -> bool {
        self.state != AlarmState::QuotaGrows
    }

    fn member(&self) -> Option<&str> {
        (self.state != AlarmState::CorruptUnnamed).then_some(self.member)
    }
}

impl fmt::Display for AlarmReport<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let Self { inputs: Inputs { desired, observed }, member, state } = self;
        match state {
            AlarmState::QuotaGrows => write!(
                formatter,
                "{member} has raised the alarm NOSPACE: the data need more space, and etcd refuses writes. All members get a larger quota, one at a time. Then the operator disarms the alarm."
            ),
            AlarmState::QuotaAtLimit => write!(
                formatter,
                "{member} has raised the alarm NOSPACE: the database has reached its quota of {}, the most that spec.maintenance.growQuotaTo allows, and etcd refuses writes. Raise that, or free space: `kubectl quorate du` shows what fills it, and `kubectl quorate explain NoSpaceAlarm` has the commands. The operator disarms the alarm when all databases are below the quota.",
                format_bytes(desired.quota_bytes)
            ),
            AlarmState::QuotaReached => write!(
                formatter,
                "{member} has raised the alarm NOSPACE: the database has reached spec.quotaBackend, and etcd refuses writes. Raise spec.quotaBackend, or free space: `kubectl quorate du` shows what fills it, and `kubectl quorate explain NoSpaceAlarm` has the commands. The operator disarms the alarm when all databases are below the quota."
            ),
            AlarmState::CorruptUnnamed => write!(
                formatter,
                "etcd has raised the alarm CORRUPT without naming a member, and refuses writes. The operator changes nothing. Hashes of the members' data: {}. If they differ, choose the right data with kubectl quorate resolve. Then disarm the alarm: kubectl quorate ctl {} --root -- alarm disarm.",
                observed.holdings(),
                desired.name
            ),
            AlarmState::CorruptButEqual => write!(
                formatter,
                "{member} has raised the alarm CORRUPT, and etcd refuses writes, but all members have the same data now (HashKV at one revision). Disarm the alarm: kubectl quorate ctl {} --root -- alarm disarm.",
                desired.name
            ),
            AlarmState::Corrupt => write!(
                formatter,
                "{member} has raised the alarm CORRUPT: the members' data differ, and etcd refuses writes. Quorate compares the data of all voters (HashKV at one revision). If only one member differs from a strict majority, it is replaced, and the alarm is disarmed. Otherwise nothing is changed."
            ),
        }
    }
}

/// What is left to do until all members run the spec. `edited` of the `members` do not run it yet.
pub(super) enum RollOut<'a> {
    TrialRuns {
        cluster: &'a str,
    },
    TrialFailed {
        cluster: &'a str,
        why: String,
        remedy: TrialRemedy,
    },
    TrialEnds {
        cluster: &'a str,
    },
    TrialAwaitsNode {
        cluster: &'a str,
        why: &'a str,
    },
    AwaitsWindow {
        cluster: &'a str,
        opens: Option<jiff::Timestamp>,
    },
    Downgrade(Downgrade),
    /// `why` is the kubelet's message, and may be empty.
    ResizePending {
        cluster: &'a str,
        name: &'a str,
        why: &'a str,
    },
    Restarts {
        edited: usize,
        members: usize,
        names: Vec<&'a str>,
    },
    Resizes {
        edited: usize,
        members: usize,
        names: Vec<&'a str>,
    },
    LastRestart(&'a str),
    NewVolumes(Vec<&'a str>),
    EditedBefore {
        cluster: &'a str,
        older: Vec<&'a str>,
    },
}

impl IntoFinding for RollOut<'_> {
    fn reason(&self) -> Reason {
        if self.is_stalled() {
            Reason::RollOutStopped
        } else if matches!(self, Self::EditedBefore { .. } | Self::AwaitsWindow { .. }) {
            Reason::RollOutPending
        } else {
            Reason::RollingOut
        }
    }

    fn is_stalled(&self) -> bool {
        matches!(
            self,
            Self::TrialFailed { .. }
                | Self::AwaitsWindow { opens: None, .. }
                | Self::Downgrade(Downgrade::Unsafe { .. })
        )
    }
}

impl fmt::Display for RollOut<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::TrialRuns { cluster } => {
                let trial = names::trial(cluster);
                write!(
                    formatter,
                    "The Pod {trial} tries this spec, because members that are restarted take it over."
                )
            }
            Self::TrialFailed { cluster, why, remedy } => {
                let trial = names::trial(cluster);
                write!(
                    formatter,
                    "etcd does not start with this spec: {}. It was tried in the Pod {trial}, and no member was restarted for it. {remedy}, or revert the edit.",
                    why.trim_end_matches('.')
                )
            }
            Self::TrialAwaitsNode { cluster, why } => write!(
                formatter,
                "The Pod {}, which tries this spec, finds no node yet: {}. No member is restarted before it has run.",
                names::trial(cluster),
                why.trim_end_matches('.')
            ),
            Self::AwaitsWindow { cluster, opens: Some(opens) } => write!(
                formatter,
                "The edit waits for spec.maintenance.window, which opens at {opens}. To roll it out now, set rollOuts of the window to false, or restart the members: kubectl quorate restart {cluster}."
            ),
            Self::AwaitsWindow { opens: None, .. } => write!(
                formatter,
                "The edit waits for spec.maintenance.window, whose time zone the operator does not know. Choose another one."
            ),
            Self::TrialEnds { cluster } => {
                let trial = names::trial(cluster);
                write!(formatter, "All members run this spec. The Pod {trial} is deleted.")
            }
            Self::Downgrade(downgrade) => downgrade.fmt(formatter),
            Self::ResizePending { cluster, name, why } => {
                let why =
                    if why.is_empty() { String::new() } else { format!(" ({})", why.trim_end_matches('.')) };
                write!(
                    formatter,
                    "{name} does not have the resources of the spec yet{why}. If its node lacks the capacity, request less, or let the member look for another node: kubectl quorate restart {cluster} {name}."
                )
            }
            Self::Restarts { edited, members, names } => {
                let why = match edited {
                    0 => "A user has requested a restart".to_owned(),
                    _ => format!("The roll-out has reached {} of {members} members", members - edited),
                };
                let asked = names.join(", ");
                write!(
                    formatter,
                    "{why}. Still to restart, one at a time, the leader last, and only while all members are healthy: {asked}."
                )
            }
            Self::Resizes { edited, members, names } => write!(
                formatter,
                "{} of {members} members have the resources of the spec. The others get them one at a time, without a restart where Kubernetes can resize them: {}.",
                members - edited,
                names.join(", ")
            ),
            Self::LastRestart(name) => write!(formatter, "{name} is the last member that restarts."),
            Self::NewVolumes(names) => write!(
                formatter,
                "spec.storage asks for another storage class or access mode. Still to be replaced by members with new volumes, one at a time, and only while all members are healthy: {}.",
                names.join(", ")
            ),
            Self::EditedBefore { cluster, older } => write!(
                formatter,
                "{} run an older spec: it was edited before Quorate was upgraded, and an upgrade restarts no member. Restart them: kubectl quorate restart {cluster}.",
                older.join(", ")
            ),
        }
    }
}

/// What users can do about a failed trial.
pub(super) enum TrialRemedy {
    Capacity,
    Image(ImageField),
    Placement,
    Events,
    Memory,
    Flags,
    Unknown,
}

impl fmt::Display for TrialRemedy {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Capacity => write!(
                formatter,
                "That Pod needs capacity beside the members. Free a node, request less in spec.resources, edit spec.resources alone first (members get them while they run)"
            ),
            Self::Image(field) => write!(formatter, "Correct {field}"),
            Self::Placement => write!(formatter, "Correct spec.placement"),
            Self::Events => write!(formatter, "Correct what its events name"),
            Self::Memory => write!(formatter, "Correct the memory in spec.resources"),
            Self::Flags => write!(formatter, "Correct spec.extraArgs"),
            Self::Unknown => write!(formatter, "Correct spec.image, spec.extraArgs or spec.podTemplate"),
        }
    }
}
