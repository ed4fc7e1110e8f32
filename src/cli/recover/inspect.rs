//! Gathers the evidence: the guard reads each voter's volume in a Pod of its own (`src/guard/inspect.rs`).

use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use kube::api::LogParams;
use quorate_api::EtcdCluster;
use quorate_plan::desired::restore_order::RestoreOrder;
use quorate_plan::inheritance::Inherited;
use quorate_plan::names;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::restore::pods::CommandPodTemplate;
use quorate_plan::restore::recovery::{Data, VolumeEvidence, Voter};

use crate::connect::Host;
use crate::restore::pod::{CommandPod, member_pods, newest_member_pod, pod_phase, terminated_state};

/// Exit code of a guard that does not know `inspect`.
const EXIT_USAGE: i32 = 64;

/// What the Pods of one run share.
struct Inspection<'a> {
    host: &'a Host,
    template: CommandPodTemplate<'a>,
    patience: Duration,
}

/// The voters, with their Pods as they are after the volumes were read.
pub(super) async fn inspect_voters(
    host: &Host,
    cluster: &EtcdCluster,
    image: Option<&str>,
    patience: Duration,
) -> anyhow::Result<Vec<Voter>> {
    let name = cluster.name_any();
    let pod_of = |pods: &[Pod], member: &str| {
        let pod = pods.iter().find(|pod| pod.name_any() == member);
        pod.map_or_default(|pod| MemberPod::of(pod, Timestamp::now()))
    };
    let before = member_pods(host, cluster).await?;
    let newest = newest_member_pod(&before).with_context(|| {
        match RestoreOrder::on(cluster) {
Some(order) => format!("the EtcdRestore {} has stopped the members of {name}: wait for its end, or delete it", order.name),
None => format!("no member of {name} has a Pod: set spec.state to Running, remove spec.startFrom, and see `kubectl quorate status {name}`"), }
    })?;
    let image = image.map(str::to_owned).or_else(|| MemberPod::of(newest, Timestamp::now()).guard_image);
    let image = image.context("the members' Pods do not show Quorate's image: name it with --image")?;
    let template = CommandPodTemplate { cluster, member: newest.spec.clone().unwrap_or_default(), image };
    let inspection = Inspection { host, template, patience };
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

impl Inspection<'_> {
    /// Reads one member's volume. A failed request is an error, never evidence that the volume is lost.
    async fn volume(&self, member: &str, node: Option<String>) -> anyhow::Result<VolumeEvidence> {
        let host = self.host;
        let claim = host.objects::<PersistentVolumeClaim>().find(member).await?;
        let Some(claim) = claim else { return Ok(VolumeEvidence::Useless("its volume is gone")) };
        if claim.labels().get(names::CLUSTER_UID) != self.template.cluster.metadata.uid.as_ref() {
            return Ok(VolumeEvidence::Useless("its volume belongs to another EtcdCluster"));
        }
        anyhow::ensure!(
            claim.metadata.deletion_timestamp.is_none(),
            "the volume {member} is being deleted, and would go when the members stop. If you need its data, save them first with `kubectl quorate backup save`. Then delete the Pod {member}"
        );
        let seconds = i64::try_from(self.patience.as_secs()).unwrap_or(i64::MAX).saturating_add(60);
        let inherited = Inherited::shared_by(&self.template.cluster.metadata, &claim.metadata);
        let pods = self.template.inspection_pod(member, node.as_deref(), seconds);
        let pod = CommandPod::create_smallest(host, pods, &inherited).await?;
        // Without a grace period, because a dead node confirms no deletion.
        pod.run(0, self.answer(&pod)).await
    }

    async fn answer(&self, pod: &CommandPod<'_>) -> anyhow::Result<VolumeEvidence> {
        let ended = |pod: &Pod| match terminated_state(pod) {
            Some(end) => Some((Some(end.exit_code), end.message.or(end.reason))),
            None if pod_phase(pod)? == "Failed" => Some((None, pod.status.as_ref()?.message.clone())),
            None => None,
        };
        let late = || format!("it was not mounted in {} s (--patience)", self.patience.as_secs());
        match pod.wait(self.patience, ended).await? {
            Ok((Some(0), _)) => {
                let logs = self.host.objects::<Pod>().subresource("log");
                let name = &pod.name;
                let answer = logs.send("get", Some(name), logs.api.logs(name, &LogParams::default())).await?;
                let data: Data = serde_json::from_str(&answer)
                    .with_context(|| format!("the answer of the Pod {name} cannot be read"))?;
                Ok(VolumeEvidence::of(data, self.template.cluster.cluster_id()))
            }
            Ok((Some(EXIT_USAGE), _)) => anyhow::bail!(
                "{} is too old to read a volume: name the operator's image with --image",
                self.template.image
            ),
            Ok((_, message)) => Ok(VolumeEvidence::Unread(message.unwrap_or_default())),
            Err(why) => Ok(VolumeEvidence::Unread(why.unwrap_or_else(late))),
        }
    }
}
