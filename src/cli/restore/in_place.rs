//! Replaces a cluster's data by an EtcdRestore, for `restore` and `recover`.
//!
//! The EtcdRestore is named after the cluster ID that it discards, so the same command goes on after an interruption.

use std::ops::ControlFlow;
use std::ops::ControlFlow::{Break, Continue};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams, ListParams, PostParams};
use quorate_api::backup::StartFrom;
use quorate_api::cluster::{ClusterState, OnDelete};
use quorate_api::condition::{READY, is_true};
use quorate_api::reason::Reason;
use quorate_api::reference::ClusterRef;
use quorate_api::restore::{EtcdRestoreSpec, RestoreFrom, RestorePhase, RestoreStatus};
use quorate_api::{EtcdCluster, EtcdClusterStatus, EtcdMirror, EtcdRestore};
use quorate_plan::mirror::observed::using;
use serde_json::json;

use super::pod::until_interrupted;
use crate::connect::{Host, Options};
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::{clusters, reach, terminal};

/// Time between two observations.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A restore needs no member, so it does not wait long for their answers.
const ETCD_DEADLINE: Duration = Duration::from_secs(15);

/// A cluster whose data are replaced.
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
        Self::at(connection.open().await?, name, wait, connection, output).await
    }

    /// The same in the namespace of `host`.
    pub(crate) async fn at(
        host: Host,
        name: &str,
        wait: Duration,
        connection: &Options,
        output: Output,
    ) -> anyhow::Result<Self> {
        let found = clusters::parse_cluster(&clusters::read_untyped(&host, name).await?)?;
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

    /// The EtcdMirrors that use the cluster, in words. A missing permission to list them does not hold up a restore.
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

    /// etcd's revision now. The status has one too, but that is not written at every change.
    pub(super) async fn ask_revision(&self) -> anyhow::Result<i64> {
        let members =
            tokio::time::timeout(ETCD_DEADLINE, reach::forward_to_members(&self.host, &self.name)).await;
        let (id, revision) = members.ok().context("its members do not answer")??.head()?;
        anyhow::ensure!(
            self.found.cluster_id() == Some(&id.to_string()),
            "its members have the cluster ID {id} by now"
        );
        Ok(revision)
    }

    /// An EtcdRestore without a name.
    pub(crate) fn object(
        &self,
        from: RestoreFrom,
        gives_up: &str,
        raise_revision_to: Option<i64>,
    ) -> EtcdRestore {
        let cluster_ref = ClusterRef { name: self.name.clone() };
        let gives_up = gives_up.to_owned();
        let spec = EtcdRestoreSpec { cluster_ref, from, gives_up, raise_revision_to };
        EtcdRestore { metadata: kube::api::ObjectMeta::default(), spec, status: None }
    }

    fn object_name(&self, given: &str) -> String {
        format!("{}-{}", self.name, given.to_lowercase())
    }

    /// The EtcdRestore of an earlier run with this cluster ID. Without one, the ID must be the present one.
    pub(crate) async fn earlier(&self, given: &str) -> Result<Option<EtcdRestore>, Problem> {
        if given.len() > 16 || !given.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(wrong_id(&self.name, given));
        }
        match self.get(&self.object_name(given)).await? {
            None if self.found.cluster_id() != Some(given) => Err(wrong_id(&self.name, given)),
            found => Ok(found),
        }
    }

    /// Creates the `wanted` EtcdRestore, unless it is the `earlier` one, and waits until it is complete.
    pub(crate) async fn restore(
        &self,
        mut wanted: EtcdRestore,
        earlier: Option<EtcdRestore>,
    ) -> anyhow::Result<RestoreStatus> {
        let given = wanted.spec.gives_up.clone();
        let object = self.object_name(&given);
        let is_present = self.found.cluster_id() == Some(&given);
        wanted.metadata.name = Some(object.clone());
        match earlier {
            Some(found) if has_ended(&found) && is_present && found.spec.gives_up == given => {
                self.delete(&object).await?;
                self.create(&wanted).await?;
            }
            Some(found) if found.spec == wanted.spec => {
                self.output.sentences(&format!(
                    "The restore of {given} was started already, by the EtcdRestore {object}.\n"
                ))?;
            }
            Some(_) if is_present => {
                let what = format!(
                    "the EtcdRestore {object} restores another state: wait for its end, or delete it to cancel it"
                );
                return Err(Problem::Usage(what).into());
            }
            Some(_) => return Err(wrong_id(&self.name, &given).into()),
            None => drop(self.create(&wanted).await?),
        }
        let place = &self.place;
        let status = self.follow(&object).await.with_context(|| format!(
            "the restore continues without this command. Repeat the command to wait for it, or cancel it with `kubectl delete etcdrestores.quorate.dev {object} {place}`"
        ))?;
        Ok(check_succeeded(status)?)
    }

    /// Waits until the EtcdRestore has ended.
    pub(super) async fn follow(&self, name: &str) -> anyhow::Result<RestoreStatus> {
        let observe = async || {
            let found =
                self.get(name).await?.with_context(|| format!("the EtcdRestore {name} was deleted"))?;
            let status = found.status.unwrap_or_default();
            Ok(if status.phase.is_some_and(RestorePhase::is_over) {
                Break(status)
            } else {
                Continue(status.summary)
            })
        };
        self.wait(&format!("the EtcdRestore {name}"), observe).await
    }

    /// Waits for a restore that `spec.startFrom` asks for, as the commands of earlier releases have written it.
    pub(crate) async fn follow_spec(&self, given: &str, from: &StartFrom) -> anyhow::Result<Exit> {
        let name = &self.name;
        let backup = describe_backup(from);
        self.output.text(&format!("The restore of {given} was started already, from {backup}.\n"))?;
        let observe = async || {
            let cluster = self.cluster().await?;
            let summary = current_status(&cluster).and_then(|status| status.summary.clone());
            Ok(if serves_backup(&cluster, from)? { Break(cluster) } else { Continue(summary) })
        };
        let cluster = self.wait("the restore", observe).await?;
        let new = cluster.cluster_id().unwrap_or_default();
        self.output.sentences(&format!(
            "{name} serves, restored from {backup}. Its cluster ID is {new}. Now remove spec.startFrom.\n"
        ))?;
        self.output.json(&json!({"changed": true, "clusterID": new}))?;
        Ok(Exit::Done)
    }

    /// Prints each new summary until `observe` has a result.
    async fn wait<T>(
        &self,
        what: &str,
        observe: impl AsyncFn() -> anyhow::Result<ControlFlow<T, Option<String>>>,
    ) -> anyhow::Result<T> {
        until_interrupted(async {
            let begun = Instant::now();
            let mut shown = String::new();
            while begun.elapsed() < self.wait {
                match observe().await? {
                    Break(result) => return Ok(result),
                    Continue(Some(summary)) if summary != shown => {
                        terminal::print_error(&terminal::wrap_to_terminal(&summary));
                        shown = summary;
                    }
                    Continue(_) => {}
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Err(Problem::Late(format!("{what} has not ended in {} s", self.wait.as_secs_f64())).into())
        })
        .await
    }

    pub(crate) async fn cluster(&self) -> anyhow::Result<EtcdCluster> {
        let name = &self.name;
        let cluster = clusters::parse_cluster(&clusters::read_untyped(&self.host, name).await?)?;
        anyhow::ensure!(cluster.uid() == self.found.uid(), "{name} was deleted and recreated meanwhile");
        Ok(cluster)
    }

    pub(super) async fn create(&self, object: &EtcdRestore) -> Result<EtcdRestore, Problem> {
        let mut object = object.clone();
        clusters::read_inherited(&self.host, &self.found).await.add_untracked_metadata(&mut object.metadata);
        let create = async |dry_run| {
            let parameters = PostParams { dry_run, ..PostParams::default() };
            let restores = self.host.objects::<EtcdRestore>();
            restores.send("create", None, restores.api.create(&parameters, &object)).await
        };
        let outdated = |what: &str| {
            Problem::Usage(format!(
                "the installed CRD does not know {what}, so nothing was changed: upgrade the operator and its CRDs"
            ))
        };
        // The apiserver silently drops a field that its CRD lacks.
        if object.spec.raise_revision_to.is_some() && create(true).await?.spec.raise_revision_to.is_none() {
            return Err(outdated("--raise-revision-to"));
        }
        match create(false).await {
            Err(Problem::Refused { message, .. })
                if object.spec.from.survivor.is_some() && message.contains("from names one source") =>
            {
                Err(outdated("from.survivor"))
            }
            created => created,
        }
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), Problem> {
        let restores = self.host.objects::<EtcdRestore>();
        restores
            .send("delete", Some(name), restores.api.delete(name, &DeleteParams::background()))
            .await
            .map(drop)
    }

    async fn get(&self, name: &str) -> Result<Option<EtcdRestore>, Problem> {
        self.host.objects().find(name).await
    }
}

/// Beside a cluster that has the ID which it discards, such an EtcdRestore has failed, or was undone since.
pub(crate) fn has_ended(restore: &EtcdRestore) -> bool {
    restore.status.as_ref().and_then(|status| status.phase).is_some_and(RestorePhase::is_over)
}

/// The status of an EtcdRestore that has ended well, or else its message.
pub(super) fn check_succeeded(status: RestoreStatus) -> Result<RestoreStatus, Problem> {
    if matches!(status.phase, Some(RestorePhase::Complete | RestorePhase::Checked)) {
        return Ok(status);
    }
    let ready = status.conditions.iter().find(|one| one.type_ == READY);
    Err(Problem::Other(ready.map(|one| format!("{}: {}", one.reason, one.message)).unwrap_or_default()))
}

pub(crate) fn wrong_id(name: &str, given: &str) -> Problem {
    Problem::Usage(format!(
        "{given} is not the cluster ID of {name}, so nothing was changed: leave --gives-up out to see the plan"
    ))
}

/// The status, unless it is about an earlier spec.
fn current_status(cluster: &EtcdCluster) -> Option<&EtcdClusterStatus> {
    cluster.status.as_ref().filter(|status| status.observed_generation == cluster.metadata.generation)
}

/// The backup on which the operator may act.
pub(crate) fn requested_backup(cluster: &EtcdCluster) -> Option<&StartFrom> {
    if cluster.spec.state == ClusterState::Running { cluster.spec.start_from.as_ref() } else { None }
}

fn describe_backup(from: &StartFrom) -> String {
    let revision = from.revision.map(|revision| format!("revision {revision}"));
    let survivor = from.survivor.as_ref().map(|member| format!("the volume {member}"));
    from.file.clone().or(revision).or(survivor).unwrap_or_else(|| "the backup of spec.startFrom".to_owned())
}

/// The lines of a plan that are the same for every source. `discards` is the line about the writes that are lost, if there is one.
pub(crate) fn describe_consequences(cluster: &EtcdCluster, discards: &str, mirrors: &str) -> String {
    let name = cluster.name_any();
    let present = cluster.cluster_id().unwrap_or_default();
    let kept = if cluster.spec.storage.on_delete == OnDelete::Delete { " for seven days" } else { "" };
    terminal::wrap_to_terminal(&format!(
        "Replaces  the data of {name}: cluster ID {present}\n\
         {discards}\
         Volumes   the old ones are kept{kept}\n\
         Clients   get no answer until the data are restored, because all members stop\n\
         Mirrors   {mirrors}\n"
    ))
}

fn serves_backup(cluster: &EtcdCluster, from: &StartFrom) -> anyhow::Result<bool> {
    let is_kept = requested_backup(cluster) == Some(from);
    anyhow::ensure!(is_kept, "spec.state or spec.startFrom was changed meanwhile, perhaps by a GitOps tool");
    let Some(status) = current_status(cluster) else { return Ok(false) };
    let failures = [Reason::RestoreFailed, Reason::InvalidSpec].map(|reason| reason.to_string());
    if let Some(failure) = status.conditions.iter().find(|one| failures.contains(&one.reason)) {
        anyhow::bail!("{}: {}", failure.reason, failure.message);
    }
    Ok(status.cluster_id.is_some()
        && status.cluster_id != from.gives_up
        && is_true(&status.conditions, READY))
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
    fn a_restore_is_done_when_another_cluster_is_ready() {
        for (id, done) in [(Some("a1"), false), (None, false), (Some("b2"), true)] {
            assert_eq!(serves_backup(&cluster(id, READY, "Healthy"), &from()).unwrap(), done);
        }
        let mut failed = cluster(Some("a1"), "Stalled", "RestoreFailed");
        assert_eq!(serves_backup(&failed, &from()).unwrap_err().to_string(), "RestoreFailed: Why.");
        failed.metadata.generation = Some(4);
        assert!(!serves_backup(&failed, &from()).unwrap(), "that is the failure of an earlier spec");
        failed.spec.start_from = None;
        assert!(serves_backup(&failed, &from()).is_err(), "the spec was reverted");
    }
}
