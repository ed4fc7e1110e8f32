//! Where a handover stands, and the one next step.

use std::fmt;

use quorate_api::reason::Reason;

use crate::observed::guests::PodName;
use crate::rules::finding::IntoFinding;
use crate::rules::roster::Guest;

pub(super) enum Stage<'a> {
    Comparing,
    Joins {
        name: Option<String>,
        own: usize,
        guests: usize,
    },
    DiscardsLog(&'a str),
    MovesLeader,
    Leaves(&'a str),
    /// With the name of the EtcdCluster.
    Trying(&'a str),
    Stop {
        guest: &'a Guest<'a>,
        is_last: bool,
        namespace: &'a str,
    },
    NotStopped(&'a str),
    AwaitsGuests {
        healthy: usize,
        voters: u8,
    },
    /// With the first error of a guest.
    Unhealthy(Vec<&'a str>, Option<&'a str>),
    NoQuorum(Option<&'a str>),
    Removed {
        name: &'a str,
        is_told: bool,
    },
    DeletionWaits(&'a str),
    Outvoted,
    Taken {
        cluster: &'a str,
        has_auth: bool,
    },
    Given(&'a str),
}

impl IntoFinding for Stage<'_> {
    fn reason(&self) -> Reason {
        match self {
            Self::Comparing
            | Self::Joins { .. }
            | Self::DiscardsLog(_)
            | Self::MovesLeader
            | Self::Leaves(_)
            | Self::Unhealthy(..)
            | Self::NoQuorum(_)
            | Self::NotStopped(_) => Reason::HandingOver,
            Self::Trying(_) => Reason::Trying,
            Self::Outvoted => Reason::HandoverRefused,
            Self::Stop { .. } | Self::DeletionWaits(_) | Self::AwaitsGuests { .. } => Reason::WaitingForGuest,
            Self::Removed { .. } => Reason::RemovedByOthers,
            Self::Taken { .. } | Self::Given(_) => Reason::HandedOver,
        }
    }

    fn is_stalled(&self) -> bool {
        matches!(self, Self::Removed { .. } | Self::Outvoted)
    }
}

impl fmt::Display for Stage<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let cause = |why: Option<&str>| why.map(|why| format!(" ({why})")).unwrap_or_default();
        match self {
            Self::Comparing => {
                write!(formatter, "The keys of the guests and the members are being compared.")
            }
            Self::Joins { name, own, guests } => write!(
                formatter,
                "{} joins as a learner; {guests} guests and {own} members vote.",
                name.as_deref().unwrap_or("A member")
            ),
            Self::DiscardsLog(name) => write!(
                formatter,
                "{name} has made other data of the guests' log, because a newer etcd refuses some requests that theirs has accepted. Empty entries are written until they have discarded that log, and then another member joins from a snapshot."
            ),
            Self::MovesLeader => write!(formatter, "The leadership moves to a member."),
            Self::Leaves(name) => write!(formatter, "{name} leaves the cluster."),
            Self::Trying(cluster) => write!(
                formatter,
                r#"Members run beside the guests, which alone keep quorum. To go on: kubectl patch ec {cluster} --type=merge -p '{{"spec":{{"handover":{{"goal":"Take"}}}}}}'. Give calls the handover off."#
            ),
            Self::Stop { guest, is_last, namespace } => {
                write!(formatter, "Stop {}, and no other", guest.name)?;
                if let Some(command) = scale_down(guest, namespace) {
                    write!(formatter, ": {command}")?;
                }
                formatter.write_str(if *is_last {
                    ". It is the last guest: after that the handover cannot be called off."
                } else {
                    "."
                })
            }
            Self::NotStopped(name) => write!(
                formatter,
                "The guest {name} does not serve. It is removed as soon as it has no Pod and the leader does not hear it. If it is starting, wait; otherwise stop it."
            ),
            Self::AwaitsGuests { healthy, voters } => write!(
                formatter,
                "{healthy} of {voters} guests are healthy: add or start the others, one at a time. No member leaves before that."
            ),
            Self::Unhealthy(names, why) if names.is_empty() => {
                write!(formatter, "The handover waits for the end of an election{}.", cause(*why))
            }
            Self::Unhealthy(names, why) => write!(
                formatter,
                "The handover waits for {}, which cannot serve{}. Repair that first.",
                names.join(" and "),
                cause(*why)
            ),
            Self::NoQuorum(why) => write!(
                formatter,
                "The etcd has no quorum, or a member that matches none of spec.handover.peers. If guests were stopped, scale their StatefulSet up again or start them on their volumes; no write is lost{}.",
                cause(*why)
            ),
            Self::Removed { name, is_told: true } => write!(
                formatter,
                "Another client has removed {name}, such as a hook of helm upgrade or another operator. Turn that off. Then, to continue: kubectl delete pod,pvc {name}."
            ),
            Self::Removed { name, is_told: false } => write!(
                formatter,
                "The guests' member list lacks {name}: another client has removed it, or the guests have started again without their data. Check their data first, because the volume {name} may have the only copy. To continue without it: kubectl delete pod,pvc {name}."
            ),
            Self::DeletionWaits(cluster) => write!(
                formatter,
                r#"The EtcdCluster is deleted, but its members leave only when spec.handover.voters guests serve: bring them back. To delete it anyway, which may stop the etcd: kubectl patch ec {cluster} --type=merge -p '{{"metadata":{{"finalizers":null}}}}'."#
            ),
            Self::Outvoted => write!(
                formatter,
                "The goal is Try, but the guests have no quorum without the members any more. Set spec.handover.goal to Take or Give."
            ),
            Self::Taken { cluster, has_auth } => write!(
                formatter,
                r#"No guest is left, but node drains and EtcdUsers wait until spec.handover is removed. Uninstall the old etcd but keep its Services, then: kubectl patch ec {cluster} --type=merge -p '{{"spec":{{"handover":null}}}}'.{}"#,
                if *has_auth {
                    " If that adds the client certificate's user, clients with signed tokens must log in again."
                } else {
                    ""
                }
            ),
            Self::Given(cluster) => write!(
                formatter,
                "The guests have the cluster, and no member is left. Once no client uses its Service: kubectl delete ec {cluster}."
            ),
        }
    }
}

/// The command that stops the last Pod of a StatefulSet. Quorate's own members have none, and leave by the goal Give.
fn scale_down(guest: &Guest, own_namespace: &str) -> Option<String> {
    let PodName { pod, service, namespace, domain } =
        PodName::of_url(guest.listed.peer_urls.first()?, own_namespace)?;
    let (set, ordinal) = pod.rsplit_once('-')?;
    let ordinal: u8 = ordinal.parse().ok()?;
    (!domain.is_empty() && service != crate::names::peers(set))
        .then(|| format!("kubectl -n {namespace} scale sts {set} --replicas={ordinal}"))
}
