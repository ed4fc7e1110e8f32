//! `adopt --follow`: shows where a handover stands, and prints or runs the step that it waits for.

use std::time::{Duration, Instant};

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service};
use kube::ResourceExt as _;
use quorate_api::EtcdCluster;
use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::condition::{HANDOVER, STALLED, is_true};
use quorate_api::handover::{Goal, GuestStatus, HandoverStatus};
use quorate_api::reason::Reason;
use quorate_plan::names;
use quorate_plan::observed::alias::selects_stateful_set;
use quorate_plan::observed::guests::PodName;

use super::release::Release;
use super::source::Arguments;
use super::steps::{Step, removal_steps};
use crate::connect::{Host, Options};
use crate::exit::Exit;
use crate::problem::Problem;
use crate::style::strip_control_characters;
use crate::terminal;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The apiserver's code for an object that was changed since it was read.
const CONFLICT: u16 = 409;

pub(super) async fn follow_handover(host: &Host, arguments: &Arguments) -> anyhow::Result<Exit> {
    let kubectl = format!("kubectl {}", arguments.connection.for_kubectl(host));
    let mut shown_heading = String::new();
    let mut shown_steps = Vec::new();
    let mut last_progress = Instant::now();
    let mut claims = Vec::new();
    while last_progress.elapsed() < arguments.patience {
        let cluster = host.objects::<EtcdCluster>().find(&arguments.name).await?.ok_or_else(|| {
            Problem::Other(format!(
                "there is no EtcdCluster {} in namespace {}; apply the manifest that adopt has printed, or choose the namespace with -n",
                arguments.name, host.namespace
            ))
        })?;
        let status = cluster
            .status
            .as_ref()
            .filter(|status| status.observed_generation == cluster.metadata.generation);
        let Some(status) = status else {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        };
        let old_stateful_sets = old_sets(host, &cluster).await?;
        claims.extend(
            old_stateful_sets
                .iter()
                .flat_map(claim_prefixes)
                .filter(|prefix| !claims.contains(prefix))
                .collect::<Vec<_>>(),
        );
        let steps = next_steps(host, &cluster, status, &old_stateful_sets, &arguments.connection).await?;
        let heading = if steps.is_empty() {
            describe_progress(host, &cluster, status, &old_stateful_sets, &kubectl)
        } else {
            steps_heading(&steps)
        };
        if heading != shown_heading || steps != shown_steps {
            last_progress = Instant::now();
            terminal::print(&format!("{}\n", strip_control_characters(&heading)))?;
            for step in &steps {
                terminal::print(&format!(
                    "  {}\n",
                    strip_control_characters(&step.command(&kubectl, &arguments.name))
                ))?;
            }
            shown_heading = heading;
            shown_steps.clone_from(&steps);
        }
        let is_given_back =
            cluster.spec.handover.as_ref().is_some_and(|handover| handover.goal == Goal::Give)
                && has_stage(status, Reason::HandedOver);
        if is_given_back
            || cluster.spec.handover.is_none()
                && steps.is_empty()
                && status.reason == Some(Reason::Healthy.to_string())
        {
            terminal::print("The handover has ended.\n")?;
            if is_given_back {
                terminal::print(&advice_after_give(&kubectl, &cluster, &old_stateful_sets))?;
            } else {
                report_leftovers(host, &kubectl, &claims).await?;
            }
            return Ok(Exit::Done);
        }
        if arguments.run {
            for step in &steps {
                match step.run(host, &cluster).await {
                    Ok(false) => {
                        report_leftovers(
                            host,
                            &kubectl,
                            if status.handover.is_some() { &[] } else { &claims },
                        )
                        .await?;
                        terminal::print_error("That step is left to you. Then run this command again.");
                        return Ok(Exit::Degraded);
                    }
                    Ok(true) | Err(Problem::Refused { code: CONFLICT, .. }) => {}
                    Err(problem) => return Err(problem.into()),
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Problem::Late(format!(
        "the handover has made no progress; see `kubectl quorate status {} -n {}`",
        arguments.name, host.namespace
    ))
    .into())
}

/// Describes what the operator is doing. Its status asks for a guest's stop until it has observed the stop. So once the
/// StatefulSet is scaled down, this reports that the guest stops instead.
fn describe_progress(
    host: &Host,
    cluster: &EtcdCluster,
    status: &EtcdClusterStatus,
    old: &[StatefulSet],
    kubectl: &str,
) -> String {
    let is_stopped = |guest: &&GuestStatus| {
        old.iter().any(|set| guest_ordinal(host, guest, set) == Some(replica_count(set)))
    };
    let guests = status.handover.iter().flat_map(|handover| &handover.guests);
    let is_goal_take = cluster.spec.handover.as_ref().is_some_and(|handover| handover.goal == Goal::Take);
    let is_taking_normally = is_goal_take
        && [Reason::HandingOver, Reason::WaitingForGuest]
            .iter()
            .any(|reason| status.reason == Some(reason.to_string()));
    if let [guest] = guests.clone().filter(is_stopped).collect::<Vec<_>>()[..]
        && is_taking_normally
        && guests.filter(|other| !other.healthy).all(|other| other == guest)
    {
        return format!("The guest {} stops, and is then removed from the member list.", guest.name);
    }
    if let Some(set) = old.iter().find(|set| has_pods(set) && replica_count(set) > 0)
        && status.reason == Some(Reason::OthersBehindAlias.to_string())
        && status.foreign_members.is_empty()
        && status.handover.is_none()
    {
        let name = set.name_any();
        return format!(
            "The StatefulSet {name} has Pods that are not in the member list. If no client needs their data: {kubectl} scale sts {name} --replicas=0"
        );
    }
    let mut stages = status.conditions.iter().filter(|one| one.type_ == HANDOVER);
    let stage = stages.find(|one| Some(&one.reason) == status.reason.as_ref());
    stage.map(|stage| stage.message.clone()).or_else(|| status.summary.clone()).unwrap_or_default()
}

/// The ordinal of a guest's Pod, if the Pod belongs to this StatefulSet.
fn guest_ordinal(host: &Host, guest: &GuestStatus, set: &StatefulSet) -> Option<i32> {
    let name = PodName::of_url(guest.client_url.as_ref()?, &host.namespace)
        .filter(|name| name.namespace == host.namespace)?;
    name.pod.strip_prefix(&set.name_any())?.strip_prefix('-')?.parse().ok()
}

fn steps_heading(steps: &[Step]) -> String {
    match steps.first() {
        Some(Step::Take) => "Members run beside the guests. To go on:",
        Some(Step::Scale { replicas: 0, .. }) => {
            "Stop the last guest. After that the handover cannot be called off:"
        }
        Some(Step::Scale { .. }) => "Stop the next guest, and no other:",
        Some(Step::HoldUpdates(_)) => {
            "Keep a pending roll-out from restarting the other guests, and stop the next one:"
        }
        Some(Step::Finish) => "The old etcd is gone. End the handover:",
        Some(Step::Manual(_)) => "Bring the next guest back with an empty volume:",
        Some(
            Step::KeepService(_) | Step::KeepSecret(_) | Step::ForgetRelease(_) | Step::DeleteStatefulSet(_),
        )
        | None => {
            "No guest is left. Remove the old etcd so that it cannot return; its Services and Secrets stay:"
        }
    }
    .to_owned()
}

fn has_stage(status: &EtcdClusterStatus, reason: Reason) -> bool {
    status.conditions.iter().any(|one| one.type_ == HANDOVER && one.reason == reason.to_string())
}

/// The StatefulSets behind the aliases.
async fn old_sets(host: &Host, cluster: &EtcdCluster) -> Result<Vec<StatefulSet>, Problem> {
    let mut services = Vec::new();
    for alias in cluster.spec.access.iter().flat_map(|access| &access.aliases) {
        services.extend(host.objects::<Service>().find(&alias.service).await?);
    }
    let mut sets: Vec<StatefulSet> = host.objects().labelled("").await?;
    sets.retain(|set| services.iter().any(|service| selects_stateful_set(service, set)));
    Ok(sets)
}

fn replica_count(set: &StatefulSet) -> i32 {
    set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)
}

async fn next_steps(
    host: &Host,
    cluster: &EtcdCluster,
    status: &EtcdClusterStatus,
    old: &[StatefulSet],
    options: &Options,
) -> Result<Vec<Step>, Problem> {
    let goal = cluster.spec.handover.as_ref().map(|handover| handover.goal);
    let is_stalled =
        is_true(&status.conditions, STALLED) && status.reason != Some(Reason::OthersBehindAlias.to_string());
    if is_stalled
        || cluster.spec.paused
        || cluster.metadata.deletion_timestamp.is_some()
        || !status.foreign_members.is_empty()
    {
        return Ok(Vec::new());
    }
    Ok(match (goal, &status.handover) {
        (Some(Goal::Try), Some(_)) if has_stage(status, Reason::Trying) => vec![Step::Take],
        (Some(Goal::Take), Some(handover)) => {
            old.iter().find_map(|set| steps_to_stop_guest(host, handover, set)).unwrap_or_default()
        }
        (Some(Goal::Give), Some(handover)) => {
            let voters = cluster.spec.handover.as_ref().map_or(0, |handover| i32::from(handover.voters));
            let lacks_next_guest = |set: &&StatefulSet| {
                replica_count(set) < voters
                    && usize::try_from(replica_count(set)) == Ok(handover.guests.len())
            };
            if let Some(set) = old.iter().find(lacks_next_guest)
                && handover.guests.iter().all(|guest| guest.healthy)
            {
                steps_to_return_guest(set, &format!("kubectl {}", options.for_kubectl(host)))
            } else {
                Vec::new()
            }
        }
        (Some(Goal::Try | Goal::Take), None) if !has_stage(status, Reason::HandedOver) => Vec::new(),
        (Some(Goal::Try | Goal::Take) | None, None) => match old.first() {
            Some(set) => steps_when_empty(host, options, set).await?,
            None => goal.map(|_| Step::Finish).into_iter().collect(),
        },
        (Some(Goal::Try) | None, Some(_)) | (Some(Goal::Give), None) => Vec::new(),
    })
}

/// The steps that scale a StatefulSet so that only the guest in `handover.stop` stops. An upgrade of the chart may have raised
/// the replicas, and left a pending roll-out that would then restart the other guests.
fn steps_to_stop_guest(host: &Host, handover: &HandoverStatus, set: &StatefulSet) -> Option<Vec<Step>> {
    let numbered =
        handover.guests.iter().filter_map(|guest| Some((guest_ordinal(host, guest, set)?, &guest.member_id)));
    let (last_ordinal, id) = numbered.max()?;
    if handover.stop.as_ref() != Some(id) || last_ordinal >= replica_count(set) {
        return None;
    }
    let has_update = set.status.as_ref().is_some_and(|status| {
        status.current_revision != status.update_revision
            || status.observed_generation != set.metadata.generation
    });
    let hold =
        (has_update && last_ordinal > 0 && !has_updates_held(set)).then(|| Step::HoldUpdates(set.name_any()));
    Some(hold.into_iter().chain([Step::Scale { set: set.name_any(), replicas: last_ordinal }]).collect())
}

fn has_updates_held(set: &StatefulSet) -> bool {
    set.spec.as_ref().and_then(|spec| spec.update_strategy.as_ref()?.type_.as_deref()) == Some("OnDelete")
}

/// The steps that remove a StatefulSet after the last guest has left. There are none while it has Pods: those are not members,
/// so they may be another etcd with clients of its own.
async fn steps_when_empty(host: &Host, options: &Options, set: &StatefulSet) -> Result<Vec<Step>, Problem> {
    if has_pods(set) || set.metadata.deletion_timestamp.is_some() {
        return Ok(Vec::new());
    }
    removal_steps(host, options, set, Release::read(host, set).await?.as_ref()).await
}

fn has_pods(set: &StatefulSet) -> bool {
    set.status.as_ref().is_some_and(|status| status.replicas > 0)
}

/// The commands that bring the next guest back. The start scripts of some charts neither discard the data of a removed member,
/// nor join while the cluster state is `new`. Without `OnDelete` the new variable would restart the remaining guests.
fn steps_to_return_guest(set: &StatefulSet, kubectl: &str) -> Vec<Step> {
    let name = set.name_any();
    let ordinal = replica_count(set);
    let state = [
        Step::HoldUpdates(name.clone()).command(kubectl, ""),
        format!("{kubectl} set env sts {name} ETCD_INITIAL_CLUSTER_STATE=existing"),
    ];
    let claims = claim_prefixes(set)
        .into_iter()
        .map(|prefix| format!("{kubectl} delete pvc {prefix}{ordinal} --ignore-not-found"));
    let start = format!("{kubectl} scale sts {name} --replicas={}", ordinal + 1);
    state.into_iter().chain(claims).chain([start]).map(Step::Manual).collect()
}

fn advice_after_give(kubectl: &str, cluster: &EtcdCluster, old: &[StatefulSet]) -> String {
    const ROLLING: &str = r#"{"spec":{"updateStrategy":{"type":"RollingUpdate"}}}"#;
    let volumes = format!(
        "To delete the EtcdCluster and its volumes:\n  {kubectl} delete ec {name}\n  {kubectl} delete pvc -l {}={name}\n",
        names::CLUSTER,
        name = cluster.name_any()
    );
    // No command is printed, because a Secret of such a name may be the user's own.
    let secrets = proposed_secrets(cluster).join(", ");
    let secrets = (!secrets.is_empty()).then(|| {
        format!("Then delete each of these Secrets that nothing else uses, because they give access to the etcd: {secrets}.\n")
    });
    let held = old.iter().filter(|set| has_updates_held(set)).map(|set| {
        format!(
            "The StatefulSet {name} has the update strategy OnDelete. If you have set that for the handover, this sets it back and restarts the Pods; the next upgrade by Helm 4 needs --force-conflicts:\n  {kubectl} patch sts {name} --type=merge -p '{ROLLING}'\n",
            name = set.name_any()
        )
    });
    [volumes].into_iter().chain(secrets).chain(held).collect()
}

/// The Secrets of the spec that have the names which `adopt` proposes. Any other may belong to the old etcd.
fn proposed_secrets(cluster: &EtcdCluster) -> Vec<&str> {
    let spec = &cluster.spec;
    let name = cluster.name_any();
    let login = spec.handover.as_ref().and_then(|handover| handover.auth_secret_ref.as_ref());
    let tls = spec.tls.secrets.as_ref();
    [
        ("guests", login.map(|secret| &secret.name)),
        ("jwt", spec.auth.jwt.as_ref().map(|jwt| &jwt.secret_ref.name)),
        ("server", tls.map(|secrets| &secrets.server)),
        ("peer", tls.map(|secrets| &secrets.peer)),
        ("operator", tls.map(|secrets| &secrets.operator)),
    ]
    .into_iter()
    .filter_map(|(suffix, secret)| secret.filter(|secret| **secret == format!("{name}-{suffix}")))
    .map(String::as_str)
    .collect()
}

/// The prefixes of the names of a StatefulSet's claims: all but the ordinal.
fn claim_prefixes(set: &StatefulSet) -> Vec<String> {
    let templates = set.spec.iter().flat_map(|spec| spec.volume_claim_templates.iter().flatten());
    templates.map(|claim| format!("{}-{}-", claim.name_any(), set.name_any())).collect()
}

async fn report_leftovers(host: &Host, kubectl: &str, prefixes: &[String]) -> anyhow::Result<()> {
    let is_old = |name: &String| {
        prefixes
            .iter()
            .any(|prefix| name.strip_prefix(prefix).is_some_and(|ordinal| ordinal.parse::<u32>().is_ok()))
    };
    let claims: Vec<PersistentVolumeClaim> = host.objects().labelled("").await?;
    let old: Vec<String> = claims.iter().map(kube::ResourceExt::name_any).filter(is_old).collect();
    if !old.is_empty() {
        terminal::print(&format!(
            "The old volumes are not used any more. To delete them: {kubectl} delete pvc {}\n",
            old.join(" ")
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::advice_after_give;

    fn advice(spec: &Value) -> String {
        let cluster = json!({"metadata": {"name": "main"}, "spec": spec});
        advice_after_give("kubectl", &serde_json::from_value(cluster).unwrap(), &[])
    }

    #[test]
    fn the_advice_after_a_give_names_only_the_secrets_that_adopt_has_proposed() {
        let secrets = json!({"server": "main-server", "peer": "etcd-certs", "operator": "main-operator"});
        let spec = json!({"tls": {"mode": "Secrets", "secrets": secrets}, "auth": {"jwt": {"secretRef": {"name": "main-jwt"}}}});
        assert!(advice(&spec).ends_with(": main-jwt, main-server, main-operator.\n"));
        assert!(!advice(&json!({})).contains("Secret"));
    }
}
