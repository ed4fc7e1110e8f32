//! Gathers the evidence: the guard reads each voter's volume in a Pod of its own (`src/guard/inspect.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Api, DeleteParams, ListParams, LogParams};
use kube::{Resource as _, ResourceExt as _};
use quorate_api::EtcdCluster;
use quorate_operator::backup::observed::stuck;
use quorate_plan::manifests::common::{NO_LINKERD, NO_MESH};
use quorate_plan::manifests::guard::PROGRAM;
use quorate_plan::manifests::restore::{SURVIVOR, read_only};
use quorate_plan::names;
use quorate_plan::observed::member_pod::MemberPod;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::plan::{Data, VolumeEvidence, Voter};
use crate::connect::Host;
use crate::problem::{Problem, Request, sentences};
use crate::terminal;

const PAUSE: Duration = Duration::from_millis(250);
/// Exit code of a guard that does not know `inspect`.
const USAGE: i32 = 64;

/// What the Pods of one run share.
struct Inspection<'a> {
    host: &'a Host,
    cluster: &'a EtcdCluster,
    /// A member's Pod. With its user, limits and tolerations, a Pod may run wherever members do.
    model: Value,
    image: String,
    patience: Duration,
}

/// The voters, with their Pods as they are after the volumes were read.
pub(super) async fn members(
    host: &Host,
    cluster: &EtcdCluster,
    image: Option<&str>,
    patience: Duration,
) -> anyhow::Result<Vec<Voter>> {
    let name = cluster.name_any();
    let pod_of = |pods: &[Pod], member: &str| {
        let pod = pods.iter().find(|pod| pod.name_any() == member);
        pod.map(|pod| MemberPod::of(pod, Timestamp::now())).unwrap_or_default()
    };
    let before = member_pods(host, cluster).await?;
    let newest = before.iter().max_by_key(|pod| pod.creation_timestamp().map(|at| at.0)).with_context(|| {
        format!("no member of {name} has a Pod: set spec.state to Running, remove spec.startFrom, and see `kubectl quorate status {name}`")
    })?;
    let image = image.map(str::to_owned).or_else(|| MemberPod::of(newest, Timestamp::now()).guard_image);
    let image = image.context("the members' Pods do not show Quorate's image: name it with --image")?;
    let inspection = Inspection { host, cluster, model: json!(newest), image, patience };
    let all = cluster.status.iter().flat_map(|status| &status.members);
    let voters: Vec<_> = all.filter(|member| !member.joining).collect();
    let read = voters.iter().map(|voter| inspection.volume(&voter.name, pod_of(&before, &voter.name).node));
    let volumes = join_all(read).await;
    let after = member_pods(host, cluster).await?;
    let mut members = Vec::new();
    for (voter, volume) in voters.into_iter().zip(volumes) {
        members.push(Voter { status: voter.clone(), pod: pod_of(&after, &voter.name), volume: volume? });
    }
    Ok(members)
}

pub(crate) async fn member_pods(host: &Host, cluster: &EtcdCluster) -> Result<Vec<Pod>, Problem> {
    let labels = format!("{}={},{}", names::CLUSTER_UID, cluster.uid().unwrap_or_default(), names::MEMBER);
    let selected = ListParams::default().labels(&labels);
    Ok(host.call(request(host, "list", "pods"), pods(host).list(&selected)).await?.items)
}

impl Inspection<'_> {
    /// A failed request is an error, never a lost volume.
    async fn volume(&self, member: &str, node: Option<String>) -> anyhow::Result<VolumeEvidence> {
        let host = self.host;
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(host.client.clone(), &host.namespace);
        let claim = host.call(request(host, "get", "persistentvolumeclaims"), claims.get_opt(member)).await?;
        let Some(claim) = claim else { return Ok(VolumeEvidence::Useless("its volume is gone")) };
        if claim.labels().get(names::CLUSTER_UID) != self.cluster.metadata.uid.as_ref() {
            return Ok(VolumeEvidence::Useless("its volume belongs to another EtcdCluster"));
        }
        anyhow::ensure!(
            claim.metadata.deletion_timestamp.is_none(),
            "the volume {member} is being deleted, and would go when the members stop. If you need its data, save them first with `kubectl quorate backup save`. Then delete the Pod {member}"
        );
        let [little, larger] = sizes(&self.model).map(|resources| {
            serde_json::from_value::<Pod>(self.manifest(member, node.as_deref(), &resources))
        });
        let name = match host.create_pod(&little?).await {
            Err(Problem::Forbidden(_)) => host.create_pod(&larger?).await?,
            created => created?,
        };
        let volume = tokio::select! {
            volume = self.answer(&name) => volume,
            _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("the command was interrupted")),
        };
        // A dead node confirms no deletion.
        let at_once = DeleteParams::default().grace_period(0);
        let deleted = host.call(request(host, "delete", "pods"), pods(host).delete(&name, &at_once)).await;
        if let Err(problem) = deleted {
            terminal::print_error(&sentences(&problem.into()));
        }
        volume
    }

    async fn answer(&self, name: &str) -> anyhow::Result<VolumeEvidence> {
        let (host, pods) = (self.host, pods(self.host));
        let (begun, mut why) = (Instant::now(), None);
        while begun.elapsed() < self.patience {
            let pod = host.call(request(host, "get", "pods"), pods.get(name)).await?;
            why = stuck(&pod);
            let status = pod.status.unwrap_or_default();
            let end = status.container_statuses.into_iter().flatten().find_map(|one| one.state?.terminated);
            match end.map(|end| (end.exit_code, end.message.or(end.reason))) {
                Some((0, _)) => {
                    let all = LogParams::default();
                    let said = host.call(request(host, "get", "pods/log"), pods.logs(name, &all)).await?;
                    let data: Data = serde_json::from_str(&said)
                        .with_context(|| format!("the answer of the Pod {name} cannot be read"))?;
                    return Ok(VolumeEvidence::of(data, self.cluster.cluster_id()));
                }
                Some((USAGE, _)) => anyhow::bail!(
                    "{} is too old to read a volume: name the operator's image with --image",
                    self.image
                ),
                Some((_, words)) => return Ok(VolumeEvidence::Unread(words.unwrap_or_default())),
                None if status.phase.as_deref() == Some("Failed") => {
                    return Ok(VolumeEvidence::Unread(status.message.unwrap_or_default()));
                }
                None => sleep(PAUSE).await,
            }
        }
        let late = || format!("it was not mounted in {} s (--patience)", self.patience.as_secs());
        Ok(VolumeEvidence::Unread(why.unwrap_or_else(late)))
    }

    /// The Pod runs on the node of the member's own, since most volumes are attached to one node at a time.
    fn manifest(&self, member: &str, node: Option<&str>, resources: &Value) -> Value {
        let (volume, mount) = read_only(member);
        let container = json!({
            "name": "inspect",
            "image": self.image,
            "command": [PROGRAM, "inspect", SURVIVOR],
            "resources": resources,
            "volumeMounts": [mount],
        });
        let seconds = self.patience.as_secs().saturating_add(60);
        let mut pod =
            pod_like(&self.model, self.cluster, &format!("{member}-inspect-"), seconds, container, &[volume]);
        if let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut) {
            spec.insert("nodeName".to_owned(), node.into());
        }
        pod
    }
}

/// A Pod that runs one container for at most so many seconds, wherever the member `model` may run. Its name begins with `name`.
pub(crate) fn pod_like(
    model: &Value,
    cluster: &EtcdCluster,
    name: &str,
    seconds: u64,
    mut container: Value,
    volumes: &[Value],
) -> Value {
    if let Some(container) = container.as_object_mut() {
        container.insert("imagePullPolicy".to_owned(), "IfNotPresent".into());
        container
            .insert("securityContext".to_owned(), json!(model.pointer("/spec/containers/0/securityContext")));
        container.insert("terminationMessagePolicy".to_owned(), "FallbackToLogsOnError".into());
    }
    json!({
        "metadata": {
            "generateName": name,
            "labels": BTreeMap::from(NO_MESH),
            "annotations": BTreeMap::from(NO_LINKERD),
            "ownerReferences": [cluster.owner_ref(&())],
        },
        "spec": {
            "restartPolicy": "Never",
            "activeDeadlineSeconds": seconds,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": model.pointer("/spec/securityContext"),
            "tolerations": model.pointer("/spec/tolerations"),
            "nodeSelector": {"kubernetes.io/os": "linux"},
            "imagePullSecrets": model.pointer("/spec/imagePullSecrets"),
            "volumes": volumes,
            "containers": [container],
        },
    })
}

/// Few requests fit on a full node. Where a LimitRange refuses them, it permits those of the member `model`.
fn sizes(model: &Value) -> [Value; 2] {
    let own = model.pointer("/spec/containers/0/resources").cloned().unwrap_or_default();
    [json!({"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": own.get("limits")}), own]
}

fn pods(host: &Host) -> Api<Pod> {
    Api::namespaced(host.client.clone(), &host.namespace)
}

fn request<'a>(host: &'a Host, verb: &'a str, resource: &'a str) -> Request<'a> {
    Request { verb, resource, name: None, namespace: Some(&host.namespace) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_asks_for_little_and_then_for_what_a_member_has() {
        let own = json!({"requests": {"memory": "1Gi"}, "limits": {"memory": "2Gi"}});
        let [little, larger] = sizes(&json!({"spec": {"containers": [{"resources": own}]}}));
        assert_eq!(little["requests"]["memory"], "64Mi");
        assert_eq!((&little["limits"], &larger), (&own["limits"], &own));
    }
}
