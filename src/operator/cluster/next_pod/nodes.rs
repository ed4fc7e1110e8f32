//! Reads the nodes on which the next Pod of a member could run.

use k8s_openapi::api::core::v1::{Node, PodSpec};
use kube::Api;
use kube::api::ListParams;
use quorate_plan::facts::next_pod::nodes;
use quorate_plan::observed::Inputs;
use quorate_plan::observed::next_pod::{Missing, NeededKind, Obstacle, Unfit};

use super::unknown::{Unreadable, unless_forbidden};
use crate::context::Context;
use crate::needs::read_object;
use crate::read::{list, read};

/// Maximum number of nodes that are read when the Pod does not fit its current one.
const MAX_NODES: u32 = 500;

/// Checks that the Pod fits its current node, or else another node that can reach the volume.
pub(super) async fn check_nodes(
    context: &Context,
    inputs: Inputs<'_>,
    member: &str,
    pod: &PodSpec,
    unreadable: &mut Unreadable,
) -> Result<(), Obstacle> {
    let Inputs { desired, observed } = inputs;
    let Some(name) = observed.pods.get(member).and_then(|pod| pod.node.clone()) else { return Ok(()) };
    let api: Api<Node> = Api::all(context.client.clone());
    let current = read(&format!("Node {name}"), api.get_opt(&name)).await;
    let Some(current) = unless_forbidden(current, NeededKind::Node, unreadable)? else { return Ok(()) };
    let Err(why) = current.map_or(Err(Unfit::Gone), |node| nodes::check(&node, pod)) else { return Ok(()) };

    let claim = read_object(context, &desired.namespace, NeededKind::PersistentVolumeClaim, member)
        .await?
        .unwrap_or_default();
    let volume_name = claim.pointer("/spec/volumeName").and_then(|name| name.as_str()).unwrap_or_default();
    let kind = NeededKind::PersistentVolume;
    let volume = read_object(context, &desired.namespace, kind, volume_name).await;
    let Some(volume) = unless_forbidden(volume, kind, unreadable)? else { return Ok(()) };
    let volume =
        volume.ok_or_else(|| Obstacle::Missing(Missing::Object { kind, name: volume_name.to_owned() }))?;
    let reach = nodes::reach_of(&volume);

    let candidates =
        ListParams::default().labels(&nodes::label_selector(pod, reach.as_ref())).limit(MAX_NODES);
    let candidates = list("Nodes", &api, &candidates).await;
    let Some(candidates) = unless_forbidden(candidates, NeededKind::Node, unreadable)? else { return Ok(()) };
    if nodes::has_other_node(inputs, member, pod, reach.as_ref(), &candidates) {
        Ok(())
    } else {
        let command = format!("kubectl quorate replace {} {member}", desired.name).into();
        Err(Obstacle::NoNode { node: name, why, command })
    }
}
