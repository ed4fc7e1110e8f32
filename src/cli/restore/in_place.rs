//! Replaces a cluster's data by the edits of the spec that a user could make: for `recover`, and for a restore that was begun so.
//!
//! All progress is in the EtcdCluster, so the same command goes on after an interruption.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams, Patch, PatchParams};
use quorate_api::backup::StartFrom;
use quorate_api::cluster::{ClusterState, OnDelete};
use quorate_api::condition::{READY, is_true};
use quorate_api::reason::Reason;
use quorate_api::{EtcdCluster, EtcdClusterStatus, EtcdMirror};
use quorate_operator::mirror::observed::using;
use serde_json::{Value, json};

use crate::connect::{Host, Options};
use crate::output::Output;
use crate::problem::{Problem, Request};
use crate::{Exit, git, problem, restart, status, terminal};

/// Time between two looks at the cluster.
pub(super) const LOOK: Duration = Duration::from_millis(500);
/// The members may take so long to stop.
const STOPPING: Duration = Duration::from_mins(10);

/// A cluster whose data are replaced, by this command or by `recover`.
pub(crate) struct InPlace {
    name: String,
    wait: Duration,
    /// The flags that lead another command to the same namespace.
    pub(crate) place: String,
    pub(crate) host: Host,
    pub(crate) output: Output,
    /// The cluster as the command has found it.
    pub(crate) found: EtcdCluster,
}

impl InPlace {
    pub(crate) async fn open(
        name: &str,
        wait: Duration,
        connection: &Options,
        output: Output,
    ) -> anyhow::Result<Self> {
        let host = connection.open().await?;
        let found = status::understand(&status::get(&host, name).await?)?;
        if found.spec.paused {
            return Err(Problem::Other(format!("{name} is paused: set spec.paused to false first")).into());
        }
        Ok(Self { name: name.to_owned(), wait, place: connection.arguments(&host), host, output, found })
    }

    /// The ID of the current data.
    pub(crate) fn present(&self) -> anyhow::Result<&str> {
        let name = &self.name;
        self.found.cluster_id().with_context(|| {
            format!("{name} has no cluster ID yet, so it has no data to replace: see `kubectl quorate status {name}`")
        })
    }

    /// Finishes what an earlier run has begun.
    pub(crate) async fn go_on(&self, given: &str, from: &StartFrom) -> anyhow::Result<Exit> {
        self.output.text(&format!("The restore of {given} was started already, from {}.\n", backup(from)))?;
        self.finish(from).await
    }

    /// The EtcdMirrors that use the cluster, in words. A missing right to list them does not hold up a restore.
    pub(crate) async fn mirrors(&self) -> String {
        let Host { client, namespace, timeout, .. } = &self.host;
        let everywhere = (Api::<EtcdMirror>::all(client.clone()), "");
        let here = (Api::namespaced(client.clone(), namespace), " (other namespaces cannot be listed)");
        for (api, limit) in [everywhere, here] {
            let all = ListParams::default();
            let Ok(Ok(found)) = tokio::time::timeout(*timeout, api.list(&all)).await else { continue };
            let names = using(&found.items, namespace, &self.name);
            return if names.is_empty() {
                format!("none{limit}")
            } else {
                format!("{names}{limit}: check their status afterwards, since the cluster ID changes")
            };
        }
        "not known, because EtcdMirrors cannot be listed".to_owned()
    }

    /// Restores, and after any failure says where that leaves the cluster.
    pub(crate) async fn finish(&self, from: &StartFrom) -> anyhow::Result<Exit> {
        let restored = tokio::select! {
            restored = self.restore(from) => restored,
            _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("the command was interrupted")),
        };
        match restored {
            Ok(cluster) => {
                let (name, new, backup) =
                    (cluster.name_any(), cluster.cluster_id().unwrap_or_default(), backup(from));
                self.output
                    .text(&format!("{name} serves, restored from {backup}. Its cluster ID is {new}.\n"))?;
                if from.survivor.is_some() {
                    self.output.text("Its members have new names, and the old volumes are kept. Now remove spec.startFrom, and resume GitOps.\n")?;
                }
                self.output.json(&json!({"changed": true, "clusterID": new}))?;
                Ok(Exit::Done)
            }
            Err(error) => {
                terminal::print_error(&problem::sentences(&error));
                let now = self.cluster().await.ok();
                terminal::print_error(&recovery_advice(&self.name, now.as_ref(), from, &self.place));
                Ok(problem::exit(&error))
            }
        }
    }

    async fn restore(&self, from: &StartFrom) -> anyhow::Result<EtcdCluster> {
        let Self { name, wait, .. } = self;
        // The check may have taken minutes.
        let runs = !restart::pods(&self.host, name).await?.is_empty();
        let cluster = self.cluster().await?;
        let has_former_data = cluster.cluster_id() == from.gives_up.as_deref();
        if requested(&cluster) != Some(from) || (has_former_data && runs) {
            anyhow::ensure!(has_former_data, "the cluster ID of {name} has changed meanwhile");
            if let Some(warning) = git::warning(&cluster.metadata, &edit("Running", from)) {
                terminal::print_error(warning.trim_end());
            }
            self.patch(&edit("Hibernated", from)).await?;
            self.follow("the members have not stopped", STOPPING.min(*wait), sleeps).await?;
            self.patch(&edit("Running", from)).await?;
        }
        self.follow("the restore has not ended", *wait, |cluster, _| serves(cluster, from)).await
    }

    /// Tells each new summary until the cluster has reached a state. `reached` is also told whether a member has a Pod.
    async fn follow(
        &self,
        late: &str,
        longest: Duration,
        reached: impl Fn(&EtcdCluster, bool) -> anyhow::Result<bool>,
    ) -> anyhow::Result<EtcdCluster> {
        let (begun, mut shown) = (Instant::now(), String::new());
        while begun.elapsed() < longest {
            let cluster = self.cluster().await?;
            let runs = !restart::pods(&self.host, &self.name).await?.is_empty();
            if reached(&cluster, runs)? {
                return Ok(cluster);
            }
            let summary = current(&cluster).and_then(|status| status.summary.clone());
            if let Some(summary) = summary.filter(|summary| *summary != shown) {
                // Not on standard output: a closed pipe must not leave the cluster asleep.
                terminal::print_error(&summary);
                shown = summary;
            }
            tokio::time::sleep(LOOK).await;
        }
        Err(Problem::Late(format!("{late} in {} s", longest.as_secs())).into())
    }

    pub(crate) async fn cluster(&self) -> anyhow::Result<EtcdCluster> {
        let name = &self.name;
        let cluster = status::understand(&status::get(&self.host, name).await?)?;
        anyhow::ensure!(cluster.uid() == self.found.uid(), "{name} was deleted and recreated meanwhile");
        Ok(cluster)
    }

    async fn patch(&self, spec: &Value) -> Result<(), Problem> {
        let (host, name) = (&self.host, self.name.as_str());
        let api: Api<EtcdCluster> = Api::namespaced(host.client.clone(), &host.namespace);
        let patch = Patch::Merge(json!({"metadata": {"uid": self.found.uid()}, "spec": spec}));
        let request = Request {
            verb: "patch",
            resource: status::RESOURCE,
            name: Some(name),
            namespace: Some(&host.namespace),
        };
        host.call(request, api.patch(name, &PatchParams::default(), &patch)).await?;
        Ok(())
    }
}

pub(crate) fn wrong_id(name: &str, given: &str) -> Problem {
    Problem::Usage(format!(
        "{given} is not the cluster ID of {name}, so nothing was changed: leave --gives-up out to see the plan"
    ))
}

/// The status, unless it tells of an earlier spec.
fn current(cluster: &EtcdCluster) -> Option<&EtcdClusterStatus> {
    cluster.status.as_ref().filter(|status| status.observed_generation == cluster.metadata.generation)
}

/// The backup on which the operator may act.
pub(super) fn requested(cluster: &EtcdCluster) -> Option<&StartFrom> {
    cluster.spec.start_from.as_ref().filter(|_| cluster.spec.state == ClusterState::Running)
}

fn backup(from: &StartFrom) -> String {
    let revision = from.revision.map(|revision| format!("revision {revision}"));
    let survivor = from.survivor.as_ref().map(|member| format!("the volume {member}"));
    from.file.clone().or(revision).or(survivor).unwrap_or_else(|| "the backup of spec.startFrom".to_owned())
}

/// The lines of a plan that are the same for every source.
pub(crate) fn consequences(cluster: &EtcdCluster, mirrors: &str) -> String {
    let (name, present) = (cluster.name_any(), cluster.cluster_id().unwrap_or_default());
    let revision = cluster.status.as_ref().and_then(|status| status.revision);
    let revision = revision.map(|revision| format!(", last seen at revision {revision}")).unwrap_or_default();
    let kept = if cluster.spec.storage.on_delete == OnDelete::Delete { " for seven days" } else { "" };
    format!(
        "Replaces  the data of {name}: cluster ID {present}{revision}\n\
         Volumes   the old ones are kept{kept}\n\
         Clients   get no answer until the data are restored, because all members stop\n\
         Mirrors   {mirrors}\n"
    )
}

/// An edit of the spec. Its nulls remove what an earlier `startFrom` has left.
fn edit(state: &str, from: &StartFrom) -> Value {
    const FIELDS: [&str; 10] = [
        "survivor",
        "file",
        "revision",
        "time",
        "cluster",
        "clusterID",
        "dropLeases",
        "memberFile",
        "orEmpty",
        "store",
    ];
    let mut start = json!(from);
    for (at, fields) in [("", FIELDS.as_slice()), ("/store", &["url", "secretRef", "claimName"])] {
        if let Some(object) = start.pointer_mut(at).and_then(Value::as_object_mut) {
            for field in fields {
                object.entry(*field).or_insert(Value::Null);
            }
        }
    }
    json!({"state": state, "startFrom": start})
}

fn sleeps(cluster: &EtcdCluster, runs: bool) -> anyhow::Result<bool> {
    let is_kept = cluster.spec.state == ClusterState::Hibernated;
    anyhow::ensure!(is_kept, "spec.state was reverted meanwhile, perhaps by a GitOps tool");
    Ok(!runs && current(cluster).is_some())
}

fn serves(cluster: &EtcdCluster, from: &StartFrom) -> anyhow::Result<bool> {
    let is_kept = requested(cluster) == Some(from);
    anyhow::ensure!(is_kept, "spec.state or spec.startFrom was changed meanwhile, perhaps by a GitOps tool");
    let Some(status) = current(cluster) else { return Ok(false) };
    let failures = [Reason::RestoreFailed, Reason::InvalidSpec].map(|reason| reason.to_string());
    if let Some(failure) = status.conditions.iter().find(|one| failures.contains(&one.reason)) {
        anyhow::bail!("{}: {}", failure.reason, failure.message);
    }
    Ok(status.cluster_id.is_some()
        && status.cluster_id != from.gives_up
        && is_true(&status.conditions, READY))
}

/// The state after a failure, and the command that wakes the cluster with its former data while there is one.
fn recovery_advice(name: &str, cluster: Option<&EtcdCluster>, from: &StartFrom, place: &str) -> String {
    let summary = cluster.and_then(|cluster| cluster.status.as_ref()?.summary.as_deref());
    let state = format!("State of {name}: {}\n", summary.unwrap_or("not known"));
    let limit = match cluster.and_then(EtcdCluster::cluster_id) {
        Some(now) if from.gives_up.as_deref() == Some(now) => "It still has its data, and this",
        Some(now) => {
            return format!(
                "{state}It has the new cluster ID {now} already. See:\n  kubectl quorate status {name} {place}"
            );
        }
        None => {
            "Unless a new member has begun to restore the backup (if its Pod cannot start, delete that afterwards), this"
        }
    };
    let patch = r#"{"spec":{"state":"Running","startFrom":null}}"#;
    format!(
        "{state}{limit} restarts the cluster with its former data:\n  kubectl patch etcdclusters.quorate.dev {name} {place} --type=merge -p '{patch}'\n\
         To continue the restore instead, repeat your command."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from() -> StartFrom {
        serde_json::from_value(json!({"store": {"claimName": "backups"}, "file": "main.db", "givesUp": "a1"}))
            .unwrap()
    }

    fn cluster(id: Option<&str>, condition: &str, reason: &str) -> EtcdCluster {
        serde_json::from_value(json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster",
            "metadata": {"name": "main", "generation": 3}, "spec": {"startFrom": from()},
            "status": {"observedGeneration": 3, "clusterID": id, "revision": 9, "conditions": [{
                "type": condition, "status": "True", "reason": reason, "message": "Why.",
                "lastTransitionTime": "2026-12-24T03:00:00Z",
            }]},
        }))
        .unwrap()
    }

    #[test]
    fn no_field_of_an_earlier_start_stays() {
        let patch = edit("Running", &from());
        for field in ["revision", "time", "survivor", "store/url", "store/secretRef"] {
            assert_eq!(patch.pointer(&format!("/startFrom/{field}")), Some(&Value::Null), "{field}");
        }
        assert_eq!(
            (&patch["startFrom"]["file"], &patch["startFrom"]["givesUp"]),
            (&json!("main.db"), &json!("a1"))
        );
    }

    #[test]
    fn a_restore_is_done_when_another_cluster_is_ready() {
        for (id, done) in [(Some("a1"), false), (None, false), (Some("b2"), true)] {
            assert_eq!(serves(&cluster(id, READY, "Healthy"), &from()).unwrap(), done);
        }
        let mut failed = cluster(Some("a1"), "Stalled", "RestoreFailed");
        assert_eq!(serves(&failed, &from()).unwrap_err().to_string(), "RestoreFailed: Why.");
        failed.metadata.generation = Some(4);
        assert!(!serves(&failed, &from()).unwrap(), "that is the failure of an earlier spec");
        failed.spec.start_from = None;
        assert!(
            serves(&failed, &from()).is_err() && sleeps(&failed, false).is_err(),
            "the spec was reverted"
        );
    }

    #[test]
    fn the_way_back_is_offered_until_the_cluster_has_a_new_id() {
        for (id, offered) in [(Some("a1"), true), (None, true), (Some("b2"), false)] {
            let said =
                recovery_advice("main", Some(&cluster(id, "Stalled", "RestoreFailed")), &from(), "-n prod");
            assert_eq!(said.contains("main -n prod --type=merge"), offered, "{said}");
        }
    }
}
