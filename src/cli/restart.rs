//! `restart`: requests the restart of members, which the operator does one at a time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use quorate_api::cluster::{EtcdClusterStatus, RepairMode};
use quorate_api::condition::{ALL_MEMBERS_HEALTHY, RECONCILING, STALLED, is_true};
use quorate_plan::names;
use serde_json::json;

use crate::connect::Host;
use crate::exit::Exit;
use crate::problem::Problem;
use crate::{clusters, connect, terminal};

/// Time between two reads of the Pods and the status.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A wait of the operator is printed once it has lasted this long. Shorter waits are part of every restart.
const NOTABLE_WAIT: Duration = Duration::from_secs(15);

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster.
    #[arg(value_name = "CLUSTER", value_parser = crate::object_name::parse_cluster)]
    cluster: String,
    /// Members to restart, such as main-1; default: all.
    #[arg(value_name = "MEMBER", value_parser = crate::object_name::parse_member)]
    members: Vec<String>,
    /// Return when all of them have restarted and every member is healthy, or when this time is over.
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "1h", value_parser = connect::parse_duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    connection: connect::Options,
}

/// Annotates the members' Pods. With `--wait` it returns when the members have restarted.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let host = arguments.connection.open().await?;
    let cluster = clusters::read_cluster(&host, &arguments.cluster).await?;
    let running = read_pod_uids(&host, &cluster.name_any()).await?;
    if running.is_empty() {
        return Err(Problem::Other(format!("{} has no running member", arguments.cluster)).into());
    }
    let unknown = arguments.members.iter().find(|name| !running.contains_key(*name));
    if let Some(unknown) = unknown {
        let names: Vec<&str> = running.keys().map(String::as_str).collect();
        let what =
            format!("{unknown} is not a running member of {}: {}", arguments.cluster, names.join(", "));
        return Err(Problem::Other(what).into());
    }
    let is_meant = |name: &String| arguments.members.is_empty() || arguments.members.contains(name);
    let selected: BTreeMap<String, String> = running.into_iter().filter(|(name, _)| is_meant(name)).collect();
    let objects = host.objects::<Pod>();
    // Each annotation names all selected Pods, so that the operator knows from the first annotation that not only the leader restarts.
    let selected_uids = selected.values().map(String::as_str).collect::<Vec<_>>().join(" ");
    for (name, uid) in &selected {
        let patch = json!({"metadata": {"uid": uid, "annotations": {names::RESTART: selected_uids}}});
        let parameters = PatchParams::default();
        let patch = Patch::Merge(patch);
        let mark = async {
            match objects.api.patch(name, &parameters, &patch).await {
                // The operator has restarted this Pod already, because the annotation of another Pod names it.
                Err(kube::Error::Api(status))
                    if selected.keys().next() != Some(name) && matches!(status.code, 404 | 409 | 422) =>
                {
                    Ok(())
                }
                marked => marked.map(drop),
            }
        };
        objects.send("patch", Some(name), mark).await?;
    }
    let names: Vec<&str> = selected.keys().map(String::as_str).collect();
    let how = match names.len() {
        1 => "restarts as soon as",
        _ => "restart one at a time, the leader last, while",
    };
    terminal::print(&format!("{} {how} all members are healthy\n", names.join(", ")))?;
    if cluster.spec.disruption.surge && cluster.spec.repair.mode == RepairMode::Auto {
        terminal::print("A member that must leave its node, as after a cordon, is replaced instead.\n")?;
    }
    let cluster_arguments = format!("{} {}", arguments.cluster, arguments.connection.arguments(&host));
    let Some(timeout) = arguments.wait else {
        terminal::print(&format!("Watch it with: kubectl get ec {cluster_arguments} --watch\n"))?;
        return Ok(Exit::Done);
    };
    let exit = follow_restarts(&host, &arguments.cluster, selected, timeout).await?;
    if matches!(exit, Exit::Timeout) {
        let seconds = timeout.as_secs_f64();
        terminal::print_error(&format!(
            "not done in {seconds} s; it continues: kubectl quorate status {cluster_arguments}"
        ));
    }
    Ok(exit)
}

/// UIDs of the members' Pods, by name.
pub(crate) async fn read_pod_uids(host: &Host, cluster: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let found =
        host.objects::<Pod>().labelled(&format!("{}={cluster},{}", names::CLUSTER, names::MEMBER)).await?;
    found.into_iter().map(|pod| Ok((pod.name_any(), pod.uid().context("a Pod has no UID")?))).collect()
}

/// Prints each member that has restarted, and what may hold up the others, until all have and are healthy.
async fn follow_restarts(
    host: &Host,
    cluster: &str,
    mut waiting: BTreeMap<String, String>,
    timeout: Duration,
) -> anyhow::Result<Exit> {
    let begun = Instant::now();
    let mut reported = None;
    let mut wait = ReconcilingMessage::default();
    while begun.elapsed() < timeout {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current_uids = read_pod_uids(host, cluster).await?;
        let has_new_pod =
            |name: &String, uid: &mut String| current_uids.get(name).is_some_and(|current| current != uid);
        let restarted: Vec<String> = waiting.extract_if(.., has_new_pod).map(|(name, _)| name).collect();
        for name in restarted {
            terminal::print(&format!("{name} has a new Pod\n"))?;
        }
        let object = clusters::read_cluster(host, cluster).await?;
        let EtcdClusterStatus { members, conditions, .. } = object.status.unwrap_or_default();
        let has_left = |name: &String, _: &mut String| {
            !members.is_empty() && members.iter().all(|member| member.name != *name)
        };
        let left: Vec<String> = waiting.extract_if(.., has_left).map(|(name, _)| name).collect();
        for name in left {
            terminal::print(&format!("{name} has left the cluster, so it needs no restart\n"))?;
        }
        if waiting.is_empty() && is_true(&conditions, ALL_MEMBERS_HEALTHY) {
            terminal::print("all members are healthy\n")?;
            return Ok(Exit::Done);
        }
        let find_true =
            |type_: &str| conditions.iter().find(|one| one.type_ == type_ && one.status == "True");
        let reconciling = find_true(RECONCILING);
        if let Some(message) =
            wait.take_if_lasting(reconciling.map(|one| one.message.as_str()), Instant::now())
        {
            terminal::print(&format!("{cluster} waits: {message}\n"))?;
        }
        let stalled = find_true(STALLED);
        if let Some(new) = stalled.filter(|one| reported.as_ref() != Some(&one.reason)) {
            terminal::print(&format!("{cluster} is Stalled ({}): {}\n", new.reason, new.message))?;
        }
        reported = stalled.map(|one| one.reason.clone());
    }
    Ok(Exit::Timeout)
}

/// The message of the condition Reconciling, and since when it has been unchanged.
#[derive(Default)]
struct ReconcilingMessage {
    message: Option<String>,
    /// `None` once the message was returned.
    since: Option<Instant>,
}

impl ReconcilingMessage {
    /// Returns each message once, when it has lasted for [`NOTABLE_WAIT`].
    fn take_if_lasting(&mut self, message: Option<&str>, now: Instant) -> Option<&str> {
        if self.message.as_deref() != message {
            *self = Self { message: message.map(str::to_owned), since: Some(now) };
        }
        self.since.take_if(|since| now.duration_since(*since) >= NOTABLE_WAIT)?;
        self.message.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_wait_is_printed_and_only_once() {
        let mut wait = ReconcilingMessage::default();
        let begun = Instant::now();
        let mut observe = |message, seconds| {
            wait.take_if_lasting(Some(message), begun + Duration::from_secs(seconds)).is_some()
        };
        let printed = [("canary", 0), ("quota", 10), ("quota", 20), ("quota", 25), ("quota", 60)]
            .map(|(message, seconds)| observe(message, seconds));
        assert_eq!(printed, [false, false, false, true, false]);
    }
}
