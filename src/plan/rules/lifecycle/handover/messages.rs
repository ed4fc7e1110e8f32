//! Where a handover stands, and the one next step.

use crate::actions::finding::{Finding, Rank};
use crate::actions::reason::ClusterReason;
use crate::desired::Desired;
use crate::facts::roster::Guest;
use crate::observed::guests::PodName;

#[derive(Debug, thiserror::Error)]
pub(super) enum Stage<'a> {
    #[error("The keys of the guests and the members are being compared.")]
    Comparing,
    #[error(
        "The keys of the guests and the members could not be compared: {0}. The handover waits, and the operator tries again. Check the guests' load, the network, and that the operator's user may read all keys."
    )]
    NotCompared(&'a str),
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
    #[error("Stop {guest}, and no other{}.{}", .command.as_ref().map_or_default(|command| format!(": {command}")), if *.is_last { LAST_GUEST_WARNING } else { "" })]
    Stop { guest: &'a str, command: Option<String>, is_last: bool },
    #[error(
        "The next guest is named when DNS has the members under the name {0}, which takes up to a minute because of caches. If it takes much longer, DNS ignores EndpointSlices, as kube-dns does: give the clients the Service's name in place of the Pods' names, and remove hostnames from spec.access.aliases."
    )]
    AwaitsAlias(String),
    #[error("The guest {guest} does not serve. It is removed as soon as it has no Pod and the leader does not hear it. If it is starting, wait; otherwise stop it.{}", if *.is_last { LAST_GUEST_WARNING } else { "" })]
    NotStopped { guest: &'a str, is_last: bool },
    #[error(
        "{healthy} of {voters} guests are healthy: add or start the others, one at a time. No member leaves before that. A guest that was removed needs an empty volume, the cluster state existing, and etcdctl member add, unless its start script does that."
    )]
    AwaitsGuests { healthy: usize, voters: u8 },
    #[error("The handover waits for the end of an election{}.", first_guest_error(*.0))]
    Election(Option<&'a str>),
    #[error("The handover waits for {}, which cannot serve{}. If that lasts, find the cause and repair it.", .0.join(" and "), first_guest_error(*.1))]
    Unhealthy(Vec<&'a str>, Option<&'a str>),
    #[error("The etcd has no quorum, or a member that matches none of spec.handover.peers. If guests were stopped, scale their StatefulSet up again or start them on their volumes; no write is lost{}.", first_guest_error(*.0))]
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
    #[error("No guest is left, but node drains and EtcdUsers wait until spec.handover is removed. First remove the old etcd so that it cannot return, but keep its Services and Secrets. This prints the steps: kubectl quorate adopt {cluster} --follow.{}", if .0.wants_auth { NEW_USER_WARNING } else { "" }, cluster = in_namespace(&.0.name, .0))]
    Taken(&'a Desired),
    #[error("The guests have the cluster, and no member is left. Once no client uses its Service: kubectl delete ec {cluster}.", cluster = in_namespace(&.0.name, .0))]
    Given(&'a Desired),
}

const LAST_GUEST_WARNING: &str = " It is the last guest: after that the handover cannot be called off.";
const NEW_USER_WARNING: &str =
    " If the last one adds the client certificate's user, clients with signed tokens must log in again.";

/// An object's name with its namespace, as arguments of kubectl. In a move, the old and the new cluster may have the same name.
fn in_namespace(name: &str, desired: &Desired) -> String {
    format!("{name} -n {}", desired.namespace)
}

/// The first error of a guest in parentheses, or nothing.
fn first_guest_error(why: Option<&str>) -> String {
    why.map_or_default(|why| format!(" ({why})"))
}

impl From<Stage<'_>> for Finding {
    fn from(stage: Stage) -> Self {
        match stage {
            Stage::Comparing
            | Stage::Joins { .. }
            | Stage::DiscardsLog(_)
            | Stage::MovesLeader
            | Stage::AwaitsAlias(_)
            | Stage::Leaves(_)
            | Stage::Election(_)
            | Stage::Unhealthy(..)
            | Stage::NoQuorum(_)
            | Stage::NotStopped { .. } => Self::waiting(ClusterReason::HandingOver, stage),
            Stage::Trying(_) => Self::waiting(ClusterReason::Trying, stage),
            Stage::NotCompared(_) | Stage::Outvoted => Self::stalled(ClusterReason::HandoverRefused, stage),
            Stage::Stop { .. } | Stage::DeletionWaits(_) | Stage::AwaitsGuests { .. } => {
                Self::waiting(ClusterReason::WaitingForGuest, stage)
            }
            Stage::Removed { .. } | Stage::Unlisted { .. } => {
                Self::stalled(ClusterReason::RemovedByOthers, stage).ranked(Rank::LostMembers)
            }
            Stage::Taken(_) | Stage::Given(_) => Self::waiting(ClusterReason::HandedOver, stage),
        }
    }
}

/// The command that stops a guest that is the last Pod of a StatefulSet. `None` for other guests, such as the members of another
/// EtcdCluster, which leave by the goal Give.
pub(super) fn scale_down(guest: &Guest, own_namespace: &str) -> Option<String> {
    let PodName { pod, service, namespace, domain } =
        PodName::of_url(guest.listed.peer_urls.first()?, own_namespace)?;
    let (set, ordinal) = pod.rsplit_once('-')?;
    let ordinal: u8 = ordinal.parse().ok()?;
    // A name without a domain may be that of a host, unless there is such a Pod.
    let is_pod = !domain.is_empty() || guest.asked.is_some_and(|asked| asked.pod.is_some());
    (is_pod && service != crate::names::peers(set))
        .then(|| format!("kubectl -n {namespace} scale sts {set} --replicas={ordinal}"))
}
