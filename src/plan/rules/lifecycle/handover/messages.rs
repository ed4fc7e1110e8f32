//! Where a handover stands, and the one next step.

use quorate_api::reason::Reason;

use crate::actions::finding::Finding;
use crate::desired::Desired;
use crate::facts::roster::Guest;
use crate::observed::guests::PodName;

#[derive(Debug, thiserror::Error)]
pub(super) enum Stage<'a> {
    #[error("The keys of the guests and the members are being compared.")]
    Comparing,
    #[error("{} joins as a learner; {guests} guests and {own} members vote.", .name.as_deref().unwrap_or("A member"))]
    Joins { name: Option<String>, own: usize, guests: usize },
    #[error("{name} has made other data of the guests' log, because a newer etcd refuses some requests that theirs has accepted. Empty entries are written until they have discarded that log, and then another member joins from a snapshot.", name = .0)]
    DiscardsLog(&'a str),
    #[error("The leadership moves to a member.")]
    MovesLeader,
    #[error("{0} leaves the cluster.")]
    Leaves(&'a str),
    #[error(r#"Members run beside the guests, which alone keep quorum. To go on: kubectl patch ec {cluster} --type=merge -p '{{"spec":{{"handover":{{"goal":"Take"}}}}}}'. Give calls the handover off."#, cluster = in_namespace(&.0.name, .0))]
    Trying(&'a Desired),
    #[error("Stop {guest}, and no other{}.{}", .command.as_ref().map(|command| format!(": {command}")).unwrap_or_default(), if *.is_last { LAST_GUEST } else { "" })]
    Stop { guest: &'a str, command: Option<String>, is_last: bool },
    #[error("The guest {name} does not serve. It is removed as soon as it has no Pod and the leader does not hear it. If it is starting, wait; otherwise stop it.", name = .0)]
    NotStopped(&'a str),
    #[error(
        "{healthy} of {voters} guests are healthy: add or start the others, one at a time. No member leaves before that."
    )]
    AwaitsGuests { healthy: usize, voters: u8 },
    #[error("The handover waits for the end of an election{}.", cause(*.0))]
    Election(Option<&'a str>),
    #[error("The handover waits for {}, which cannot serve{}. Repair that first.", .0.join(" and "), cause(*.1))]
    Unhealthy(Vec<&'a str>, Option<&'a str>),
    #[error("The etcd has no quorum, or a member that matches none of spec.handover.peers. If guests were stopped, scale their StatefulSet up again or start them on their volumes; no write is lost{}.", cause(*.0))]
    NoQuorum(Option<&'a str>),
    #[error(
        "Another client has removed {name}, such as a hook of helm upgrade or another operator. Turn that off. Then, to continue: kubectl -n {namespace} delete pod,pvc {name}."
    )]
    Removed { name: &'a str, namespace: &'a str },
    #[error(
        "The guests' member list lacks {name}: another client has removed it, or the guests have started again without their data. Check their data first, because the volume {name} may have the only copy. To continue without it: kubectl -n {namespace} delete pod,pvc {name}."
    )]
    Unlisted { name: &'a str, namespace: &'a str },
    #[error(r#"The EtcdCluster is deleted, but its members leave only when spec.handover.voters guests serve: bring them back. To delete it anyway, which may stop the etcd: kubectl patch ec {cluster} --type=merge -p '{{"metadata":{{"finalizers":null}}}}'."#, cluster = in_namespace(&.0.name, .0))]
    DeletionWaits(&'a Desired),
    #[error(
        "The goal is Try, but the guests have no quorum without the members any more. Set spec.handover.goal to Take or Give."
    )]
    Outvoted,
    #[error(r#"No guest is left, but node drains and EtcdUsers wait until spec.handover is removed. Uninstall the old etcd but keep its Services, then: kubectl patch ec {cluster} --type=merge -p '{{"spec":{{"handover":null}}}}'.{}"#, if .0.spec.auth.enabled { NEW_USER } else { "" }, cluster = in_namespace(&.0.name, .0))]
    Taken(&'a Desired),
    #[error("The guests have the cluster, and no member is left. Once no client uses its Service: kubectl delete ec {cluster}.", cluster = in_namespace(&.0.name, .0))]
    Given(&'a Desired),
}

const LAST_GUEST: &str = " It is the last guest: after that the handover cannot be called off.";
const NEW_USER: &str =
    " If that adds the client certificate's user, clients with signed tokens must log in again.";

/// An object as a command names it. In a move both sides may have the same names.
fn in_namespace(name: &str, desired: &Desired) -> String {
    format!("{name} -n {}", desired.namespace)
}

/// The first error of a guest.
fn cause(why: Option<&str>) -> String {
    why.map(|why| format!(" ({why})")).unwrap_or_default()
}

impl From<Stage<'_>> for Finding {
    fn from(stage: Stage) -> Self {
        match stage {
            Stage::Comparing
            | Stage::Joins { .. }
            | Stage::DiscardsLog(_)
            | Stage::MovesLeader
            | Stage::Leaves(_)
            | Stage::Election(_)
            | Stage::Unhealthy(..)
            | Stage::NoQuorum(_)
            | Stage::NotStopped(_) => Self::waiting(Reason::HandingOver, stage),
            Stage::Trying(_) => Self::waiting(Reason::Trying, stage),
            Stage::Outvoted => Self::stalled(Reason::HandoverRefused, stage),
            Stage::Stop { .. } | Stage::DeletionWaits(_) | Stage::AwaitsGuests { .. } => {
                Self::waiting(Reason::WaitingForGuest, stage)
            }
            Stage::Removed { .. } | Stage::Unlisted { .. } => Self::stalled(Reason::RemovedByOthers, stage),
            Stage::Taken(_) | Stage::Given(_) => Self::waiting(Reason::HandedOver, stage),
        }
    }
}

/// The command that stops the last Pod of a StatefulSet. Quorate's own members have none, and leave by the goal Give.
pub(super) fn scale_down(guest: &Guest, own_namespace: &str) -> Option<String> {
    let PodName { pod, service, namespace, domain } =
        PodName::of_url(guest.listed.peer_urls.first()?, own_namespace)?;
    let (set, ordinal) = pod.rsplit_once('-')?;
    let ordinal: u8 = ordinal.parse().ok()?;
    (!domain.is_empty() && service != crate::names::peers(set))
        .then(|| format!("kubectl -n {namespace} scale sts {set} --replicas={ordinal}"))
}
