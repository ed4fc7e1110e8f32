//! Reads of nodes. The operator may lack the RBAC permission, so each function says what it assumes then.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use quorate_api::cluster::PlacementSpec;
use quorate_api::replacement::Phase;
use quorate_plan::desired::Desired;
use quorate_plan::facts::diagnosis::has_been_down_too_long;
use quorate_plan::facts::rebalance;
use quorate_plan::manifests::affinity;
use quorate_plan::observed::Inputs;
use quorate_plan::observed::fleet::Fleet;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::node::{NodeState, Nodes};
use quorate_plan::observed::replacement::Replacement;

use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{list, read, read_or_use_cache};
use crate::state::Question;

/// Interval of the searches for nodes with capacity for one of the members that share a node or zone.
const CAPACITY_SEARCH_INTERVAL: jiff::SignedDuration = jiff::SignedDuration::from_mins(10);
/// Maximum number of nodes in such a search.
const MAX_CANDIDATE_NODES: u32 = 500;
/// A taint counts as a reason to move a member only after this time, because many taints disappear soon.
const MIN_TAINT_AGE: jiff::SignedDuration = jiff::SignedDuration::from_mins(2);
/// Interval at which all nodes are read.
const FLEET_REFRESH_INTERVAL: jiff::SignedDuration = jiff::SignedDuration::from_mins(5);
/// Nodes per request; one has about 15 KiB.
const NODES_PER_PAGE: u32 = 200;
/// Maximum number of pages. They are enough for twice the 5,000 nodes that Kubernetes supports.
const MAX_NODE_PAGES: u8 = 50;

/// Reads the nodes of the Pods. If the operator may not read nodes, no member is moved off them.
pub(super) async fn read_nodes_of_pods(
    context: &Context,
    desired: &Desired,
    pods: &BTreeMap<String, MemberPod>,
) -> Result<Nodes, ObserveError> {
    let mut found = BTreeMap::new();
    if !desired.spec.disruption.surge {
        return Ok(Ok(found));
    }
    let api: Api<Node> = Api::all(context.client.clone());
    let names: BTreeSet<&String> = pods.values().filter_map(|pod| pod.node.as_ref()).collect();
    for name in names {
        match read_node(context, &api, name).await {
            Ok(node) => found.extend(node.map(|node| {
                let mut state = NodeState::of(&node);
                state.taints = context.memory.lasting_taints(name, state.taints, MIN_TAINT_AGE);
                (name.clone(), state)
            })),
            Err(ObserveError::Read { source: kube::Error::Api(status), .. }) if status.code == 403 => {
                return Ok(Err(status.message.clone()));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Ok(found))
}

/// Reads a node, without the list of its images, which is most of its size.
async fn read_node(context: &Context, api: &Api<Node>, name: &str) -> Result<Option<Node>, ObserveError> {
    let request = async {
        let mut node = read(&format!("Node {name}"), api.get_opt(name)).await?;
        if let Some(status) = node.as_mut().and_then(|node| node.status.as_mut()) {
            status.images = None;
        }
        Ok(node)
    };
    read_or_use_cache(context, "Node", name, request).await
}

/// Finds members that would be replaced, but whose kubelet does not report any more. `None` if no member would be replaced.
pub(super) async fn find_members_on_silent_nodes(
    context: &Context,
    inputs: Inputs<'_>,
) -> Result<Option<BTreeSet<String>>, ObserveError> {
    let observed = inputs.observed;
    let mut found = None;
    for (name, pod) in observed
        .pods
        .iter()
        .filter(|(name, _)| !observed.serves(name) && has_been_down_too_long(inputs, name))
    {
        let is_silent = pod.has_fallen_silent() || is_node_silent(context, pod.node.as_deref()).await?;
        found.get_or_insert_with(BTreeSet::new).extend(is_silent.then(|| name.clone()));
    }
    Ok(found)
}

/// Whether a node is gone or its lease has expired. Then the last reported state of its Pods stays as it is for ever.
/// If the operator may not read nodes, only [`MemberPod::has_fallen_silent`] shows it.
async fn is_node_silent(context: &Context, node: Option<&str>) -> Result<bool, ObserveError> {
    let Some(name) = node else { return Ok(false) };
    let api: Api<Node> = Api::all(context.client.clone());
    let node = match read_node(context, &api, name).await {
        Err(error) if error.is_forbidden() => return Ok(false),
        node => node?,
    };
    let conditions = node.and_then(|node| node.status?.conditions);
    let ready = conditions.into_iter().flatten().find(|condition| condition.type_ == "Ready");
    Ok(ready.is_none_or(|ready| ready.status == "Unknown"))
}

/// Finds pending replacements that request node labels which no node has. If the operator may not read nodes, none is
/// found, and the scheduler reports the problem later.
pub(super) async fn replacements_without_node(
    context: &Context,
    desired: &Desired,
    replacements: &[Replacement],
) -> Result<BTreeSet<String>, ObserveError> {
    let api: Api<Node> = Api::all(context.client.clone());
    let mut found = BTreeSet::new();
    for replacement in replacements.iter().filter(|replacement| replacement.phase() == Phase::Pending) {
        let Some(placement) = replacement.spec.placement.as_ref() else { continue };
        if !has_matching_node(context, &api, desired, &placement.node_selector).await? {
            found.insert(replacement.name.clone());
        }
    }
    Ok(found)
}

/// Whether no node has the labels of `spec.placement`, so that a new member would be unschedulable, too. `None` unless a member would be
/// replaced for being unschedulable.
pub(super) async fn matches_no_node(
    context: &Context,
    inputs: Inputs<'_>,
) -> Result<Option<bool>, ObserveError> {
    let Inputs { desired, observed } = inputs;
    let would_be_replaced = |(name, pod): (&String, &MemberPod)| {
        pod.unschedulable.is_some() && has_been_down_too_long(inputs, name)
    };
    let placement = &desired.spec.placement;
    let restricts_nodes =
        !placement.node_selector.is_empty() || affinity::chooses_nodes(placement.affinity.as_ref());
    if !observed.pods.iter().any(would_be_replaced) {
        return Ok(None);
    }
    Ok(Some(
        restricts_nodes
            && !has_matching_node(context, &Api::all(context.client.clone()), desired, &BTreeMap::new())
                .await?,
    ))
}

/// Whether a node has these labels and those that `spec.placement` requires; also true if the operator may not read
/// nodes.
async fn has_matching_node(
    context: &Context,
    api: &Api<Node>,
    desired: &Desired,
    labels: &BTreeMap<String, String>,
) -> Result<bool, ObserveError> {
    let PlacementSpec { node_selector, affinity: own_affinity, .. } = &desired.spec.placement;
    let mut wanted = node_selector.clone();
    wanted.extend(labels.clone());
    let limit = if affinity::chooses_nodes(own_affinity.as_ref()) { MAX_CANDIDATE_NODES } else { 1 };
    let parameters = with_labels(&wanted).limit(limit);
    let request = async {
        let mut nodes = list("Nodes", api, &parameters).await?.into_iter();
        let found =
            nodes.find(|node| affinity::admits(own_affinity.as_ref(), &node.name_any(), node.labels()));
        Ok::<_, ObserveError>(found.map(|_| Node::default()))
    };
    match read_or_use_cache(
        context,
        "Node",
        parameters.label_selector.as_deref().unwrap_or_default(),
        request,
    )
    .await
    {
        Err(error) if error.is_forbidden() => Ok(true),
        found => Ok(found?.is_some()),
    }
}

fn with_labels(wanted: &BTreeMap<String, String>) -> ListParams {
    let labels: Vec<String> = wanted.iter().map(|(key, value)| format!("{key}={value}")).collect();
    ListParams::default().labels(&labels.join(","))
}

/// Reads nodes that may have capacity for one of the members that share a node or zone. If the operator may not read nodes,
/// the members stay where they are.
pub(super) async fn list_candidate_nodes(
    context: &Context,
    inputs: Inputs<'_>,
) -> Option<BTreeMap<String, NodeState>> {
    let desired = inputs.desired;
    if !rebalance::is_wanted(inputs)
        || !context.memory.is_due(&desired.uid, Question::Capacity, CAPACITY_SEARCH_INTERVAL)
    {
        return None;
    }
    let api: Api<Node> = Api::all(context.client.clone());
    let parameters = with_labels(&desired.spec.placement.node_selector).limit(MAX_CANDIDATE_NODES);
    let nodes = read("Nodes", api.list(&parameters)).await.map_or_default(|nodes| nodes.items);
    Some(nodes.iter().map(|node| (node.name_any(), NodeState::of(node))).collect())
}

/// Properties of all nodes, as of the last read. If the operator may not read nodes, they count as unknown.
pub(super) async fn read_fleet(context: &Context) -> Fleet {
    if let Some(known) = context.memory.cached_fleet(FLEET_REFRESH_INTERVAL) {
        return known;
    }
    let _only_reader = context.memory.reading_nodes.lock().await;
    // Another reconcile may have read them meanwhile.
    if let Some(known) = context.memory.cached_fleet(FLEET_REFRESH_INTERVAL) {
        return known;
    }
    match list_all_nodes(context).await {
        Ok(fleet) => context.memory.store_fleet(fleet),
        Err(error) if error.is_forbidden() => context.memory.store_fleet(Fleet::default()),
        // If reading fails, the previous result still counts.
        Err(_) => context.memory.cached_fleet(jiff::SignedDuration::MAX).unwrap_or_default(),
    }
}

async fn list_all_nodes(context: &Context) -> Result<Fleet, ObserveError> {
    let api: Api<Node> = Api::all(context.client.clone());
    let mut fleet = Fleet::new();
    let mut page = ListParams::default().limit(NODES_PER_PAGE);
    for _ in 0..MAX_NODE_PAGES {
        let nodes = read("Nodes", api.list(&page)).await?;
        nodes.items.iter().for_each(|node| fleet.add(node));
        match nodes.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => page = page.continue_token(&token),
            None => break,
        }
    }
    Ok(fleet)
}
