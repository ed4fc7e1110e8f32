//! The checks directly before a step, and the findings about a step that is not done.

use std::collections::BTreeMap;

use futures::future::join_all;
use kube::Api;
use quorate_api::EtcdCluster;
use quorate_etcd::error::MemberError;
use quorate_etcd::membership::{Call, ChangeError};
use quorate_plan::actions::Unlisted;
use quorate_plan::actions::finding::Finding;
use quorate_plan::actions::reason::ClusterReason;
use quorate_plan::facts::safety;
use quorate_plan::facts::safety::DisruptionBlocker;
use quorate_plan::observed::record::Record;
use quorate_plan::observed::{Inputs, Observed};

use crate::cluster::observe::guests;
use crate::cluster::observe::objects::read_pods;
use crate::context::Context;
use crate::read::read;

/// Checks that the Pod may still be deleted; the observation may be half a minute old. If the member served then, all
/// members that answered are asked again, because the others must have quorum without it. If it did not serve, it keeps
/// its Pod if it serves now, or if it may still vote and the others have changed. All other reasons for a deletion are
/// visible in the Pod itself, whose resourceVersion must be the observed one.
pub(super) async fn check_still_expendable(
    context: &Context,
    inputs: Inputs<'_>,
    member: &str,
) -> Result<(), Finding> {
    let observed = inputs.observed;
    if safety::silent(&observed.survey, member).is_err() {
        return check_same_answers(context, inputs).await;
    }
    let Some(address) = observed.addresses.get(member) else { return Ok(()) };
    let members = BTreeMap::from([(member.to_owned(), address.clone())]);
    let answers = context.etcd.survey(members, observed.credentials.operator.clone()).await;
    safety::silent(&answers, member).map_err(cancellation_finding)?;
    // The member may still vote: it also fails a read during an election, or if only the operator and its kubelet are cut off from it.
    let may_vote = observed.pods.get(member).is_some_and(|pod| pod.running);
    if may_vote { check_same_answers(context, inputs).await } else { Ok(()) }
}

/// Checks that the EtcdCluster still has the observed record, for steps that no member list confirms. The EtcdCluster was read before
/// its Pods and volumes, so in a delayed reconcile these may belong to a later bootstrap.
pub(super) async fn check_same_record(context: &Context, inputs: Inputs<'_>) -> Result<(), Finding> {
    let Inputs { desired, observed } = inputs;
    let clusters = Api::<EtcdCluster>::namespaced(context.client.clone(), &desired.namespace);
    let is_same = read("the EtcdCluster", clusters.get(&desired.name)).await.is_ok_and(|cluster| {
        let Record { bootstrap, cluster_id, defragmentation, .. } = Record::of(cluster.status.as_ref());
        bootstrap == observed.record.bootstrap
            && cluster_id == observed.record.cluster_id
            && defragmentation == observed.record.defragmentation
    });
    if is_same { Ok(()) } else { Err(cancellation_finding(DisruptionBlocker::RecordChanged)) }
}

/// Reads the member list again, to check that it still does not contain the volume's member.
pub(super) async fn check_still_unlisted(
    context: &Context,
    observed: &Observed,
    evidence: &Unlisted,
) -> Result<(), Finding> {
    let Some(address) = observed.addresses.get(&evidence.via) else {
        return Err(unreachable_finding(&evidence.via));
    };
    let identity = observed.credentials.operator.clone();
    let roll = context.etcd.roll(address.clone(), identity).await.map_err(|error| refusal_finding(&error))?;
    let is_listed = roll
        .members
        .iter()
        .any(|member| Some(member.id) == evidence.id || member.peer_urls.contains(&evidence.peer_url));
    let is_same_cluster = observed.record.cluster_id == Some(roll.cluster_id);
    if is_same_cluster && !is_listed { Ok(()) } else { Err(changed_meanwhile()) }
}

/// Reads the Pods again, and asks all members that answered, because the other writes of this reconcile have taken time.
pub(super) async fn check_same_answers(context: &Context, inputs: Inputs<'_>) -> Result<(), Finding> {
    let observed = inputs.observed;
    check_same_pods(context, inputs).await.map_err(cancellation_finding)?;
    let answered = |name: &String| observed.survey.get(name).is_some_and(Result::is_ok);
    let members = observed.addresses.iter().filter(|(name, _)| answered(name));
    let members: BTreeMap<_, _> = members.map(|(name, address)| (name.clone(), address.clone())).collect();
    // Silent guests are asked too, because one that has returned must not be removed.
    let guests = observed.guests.asked.keys().filter_map(|id| Some((observed.route(&id.to_string())?, *id)));
    let guests = join_all(guests.map(async |(route, id)| {
        (id.to_string(), guests::ask_listed(context.etcd.as_ref(), route, id).await)
    }));
    let (mut answers, guests) =
        tokio::join!(context.etcd.survey(members, observed.credentials.operator.clone()), guests);
    answers.extend(guests);
    safety::check_same_answers(observed, &answers).map_err(cancellation_finding)
}

async fn check_same_pods(context: &Context, inputs: Inputs<'_>) -> Result<(), DisruptionBlocker> {
    let pods = read_pods(context, inputs.desired).await.map_err(|_| DisruptionBlocker::PodsUnknown)?;
    safety::check_same_pods(inputs.observed, &pods)
}

/// Whether each of these members commits an entry now, and no Pod was deleted since the observation. An etcd still commits for
/// some seconds after the eviction of its Pod.
pub(super) async fn all_commit(context: &Context, inputs: Inputs<'_>, members: &[String]) -> bool {
    let observed = inputs.observed;
    let commits = async |name: &String| {
        let Some(address) = observed.addresses.get(name) else { return false };
        context
            .etcd
            .change(address.clone(), observed.credentials.operator.clone(), Call::Nudge(1))
            .await
            .is_ok()
    };
    join_all(members.iter().map(commits)).await.into_iter().all(|commits| commits)
        && check_same_pods(context, inputs).await.is_ok()
}

pub(super) fn refusal_finding(error: &ChangeError) -> Finding {
    let message = match error {
        ChangeError::Wait(_) => format!("{error}. The operator retries every second."),
        ChangeError::Refused(_) => {
            format!("{error}. The operator reads the member list again and decides again.")
        }
        ChangeError::Unknown(_) => {
            format!(
                "{error}. It is not known whether the change was made, so the operator reads the member list again first."
            )
        }
    };
    Finding::waiting(ClusterReason::MembershipRefused, message)
}

/// The finding about a change that the operator has postponed without asking etcd.
pub(super) fn wait_finding(why: String) -> Finding {
    refusal_finding(&ChangeError::Wait(MemberError::other(why)))
}

pub(super) fn unreachable_finding(member: &str) -> Finding {
    wait_finding(format!("{member} cannot be asked, because its Pod has no IP address"))
}

fn cancellation_finding(why: DisruptionBlocker) -> Finding {
    wait_finding(format!("it was not asked, because {why}"))
}

pub(super) fn changed_meanwhile() -> Finding {
    wait_finding("it was not asked, because the members or the leader have changed meanwhile".to_owned())
}
