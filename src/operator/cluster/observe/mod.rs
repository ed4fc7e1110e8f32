//! Reads Kubernetes and asks the members. Nothing is written. The properties of all nodes are read only every few minutes.

mod aliases;
pub mod certificates;
mod compactions;
mod copies;
pub(crate) mod guest_keys;
pub mod guests;
pub mod hashes;
mod revisions;
mod silence;
pub(crate) mod users_ca;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{ConfigMap, Node, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{ApiResource, DynamicObject, ListParams, LogParams};
use kube::{Api, ResourceExt};
use quorate_api::EtcdMemberReplacement;
use quorate_api::cluster::{EtcdClusterStatus, PlacementSpec};
use quorate_api::replacement::Phase;
use quorate_etcd::address::Address;
use quorate_etcd::flags::CLIENT_PORT;
use quorate_etcd::hash::Subject;
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::Peers;
use quorate_etcd::vitals::PodLimits;
use quorate_plan::desired::Desired;
use quorate_plan::facts::diagnosis::has_been_down_too_long;
use quorate_plan::facts::{illness, rebalance, upgrade_backup};
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::affinity;
use quorate_plan::names;
use quorate_plan::observed::fleet::Fleet;
use quorate_plan::observed::guests::Guests;
use quorate_plan::observed::internal::InternalObservations;
use quorate_plan::observed::member_pod::{MemberPod, spread_restart_requests};
use quorate_plan::observed::member_volume::{Volume, VolumeDetails, volume_after_edits};
use quorate_plan::observed::nat::{Translated, translated};
use quorate_plan::observed::read_limits::{pod_limits, read_limits};
use quorate_plan::observed::record::Record;
use quorate_plan::observed::replacement::Replacement;
use quorate_plan::observed::{Inputs, Inquiry, NodeState, Nodes, Observed, high_water};
use quorate_plan::ownership::{Holder, holder};
use quorate_plan::tls::loaded_files::{LoadedFiles, ObservedFiles};
use serde_json::Value;

use self::certificates::{certificates, inspect, refused_by, tls_failures};
use self::hashes::{spare, verify};
use super::{defragmentation, monitor};
use crate::backup::for_cluster::{awaits_backup, last_revisions};
use crate::cache::Reads;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::lock::lock;
use crate::memory::Question;
use crate::read::{cached, child, get, list, read};

/// Interval of the searches for nodes with room for one of the members that share a node or zone.
const ROOM_PAUSE: jiff::SignedDuration = jiff::SignedDuration::from_mins(10);
/// Maximum number of nodes in such a search.
const MOST_NODES: u32 = 500;
/// After this time without quorum, the log of a running member is read.
const LONELY: jiff::SignedDuration = jiff::SignedDuration::from_secs(10);
/// Interval at which it is read again.
const LOG_PAUSE: jiff::SignedDuration = jiff::SignedDuration::from_secs(30);
/// Deadline for a log. It comes from the kubelet, which may not answer.
const LOG_DEADLINE: std::time::Duration = std::time::Duration::from_secs(2);
/// Maximum number of bytes that are read.
const MOST_OF_A_LOG: i64 = 64 * 1024;
/// A taint counts as a reason to move a member only after this time, because many taints disappear soon.
const TAINT_PAUSE: jiff::SignedDuration = jiff::SignedDuration::from_mins(2);
/// Interval at which all nodes are read.
const FLEET_PAUSE: jiff::SignedDuration = jiff::SignedDuration::from_mins(5);
/// Nodes per request; one has about 15 KiB.
const NODES_IN_A_PAGE: u32 = 200;
/// Maximum number of such requests. They are enough for twice the 5,000 nodes that Kubernetes supports.
const MOST_PAGES: u8 = 50;

/// Reads everything once.
pub async fn observe(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
) -> Result<Observed, ObserveError> {
    observe_with_request(context, desired, status, None).await
}

/// The same with the value of the annotation [`names::COMPARE`].
pub(super) async fn observe_with_request(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    comparison_request: Option<String>,
) -> Result<Observed, ObserveError> {
    let mut record = Record::of(status);
    let ((pods, pod_details), (volumes, volume_details), (children, mut taken), replacements) = tokio::try_join!(
        pods(context, desired),
        volumes(context, desired, &record),
        children(context, desired),
        replacements(context, &desired.namespace, &desired.name)
    )?;
    let replacements: Vec<Replacement> = replacements.iter().map(Replacement::of).collect();
    let roll_out = status.and_then(|status| status.roll_out.clone());
    // An edit may have ended the need for it.
    let is_edited = status.is_some_and(|status| status.observed_generation != Some(desired.generation));
    let may_exist = roll_out.is_some()
        || is_edited
        // A delayed pass of another operator may have created it after the roll-out's end.
        || context.view.reads == Reads::Anew
        || desired.spec.start_from.as_ref().is_some_and(|from| from.gives_up.is_some());
    let trial = if may_exist { trial(context, desired).await? } else { None };
    let ((mut credentials, files), classes, missing_classes, placeless, nodes) = tokio::try_join!(
        certificates(context, desired, &record, &volumes),
        classes(context, desired, &volumes),
        missing_classes(context, desired, &volumes, &replacements),
        placeless(context, desired, &replacements),
        nodes(context, desired, &pods)
    )?;
    let (missing_storage_class, expandable_classes) = classes;
    // All members take plain text until all have certificates.
    credentials.operator.take_if(|_| desired.gains_tls());
    if pods.values().chain(&trial).any(|pod| pod.lacks_guard) {
        context.memory.copy_guard(&desired.namespace);
    }
    taken.extend(
        std::mem::take(&mut credentials.taken)
            .into_iter()
            .map(|(name, holder)| ((ObjectKind::Secret, name), holder)),
    );
    let futile = futile(context, desired, &children);
    let addresses = addresses(desired, &pods);
    // Before the survey, which then sees the new size.
    let defragmentation = defragmentation::state(context, desired, record.defragmentation.as_ref()).await;
    let findings = context.memory.findings(&desired.uid);
    findings.awaits_recovery.store(illness::awaits_recovery(record.slow.as_ref()), Ordering::Relaxed);
    *lock(&findings.pod_limits) = pod_details.limits;
    let mut examination = InternalObservations {
        vitals: lock(&findings.examination).clone(),
        read_limits: pod_details.read_limits,
        files: ObservedFiles { loaded: pod_details.loaded_files, ..files },
        comparison_request,
        volumes: volume_details,
        ..InternalObservations::default()
    };
    let (inspection, survey) = tokio::join!(
        inspect(context, desired, status, &credentials, &addresses),
        monitor::survey(
            &*context.etcd,
            context.view.object.as_ref().map(|object| &object.monitor),
            &addresses,
            credentials.operator.as_ref(),
            (desired.limits(), &findings),
        ),
    );
    (credentials.presented, credentials.auth, credentials.fenced_by) = inspection;
    credentials.awaits_users = context.memory.awaits_users(&desired.uid, record.cluster_id);
    credentials.users_failure = context.memory.users_failure(&desired.uid);
    examination.tls_failures = tls_failures(context, desired, &credentials, &addresses, &survey).await;
    credentials.refused_by = refused_by(desired, &credentials, &examination.tls_failures);
    credentials.acceptance =
        users_ca::ask(context, desired, &credentials, &pods, (&addresses, &survey)).await;
    high_water::raise(&mut record, &pods, &survey, |id, mark| {
        context.memory.raise_mark(&desired.uid, id, mark)
    });
    examination.awaits_backup = awaits_backup(context, desired, &pods).await?;
    let schedules = if upgrade_backup::is_pending(desired, &record) {
        Some(last_revisions(context, desired, &record).await?)
    } else {
        None
    };
    let mut observed = Observed {
        schedules: BTreeMap::new(),
        slot_holders: Vec::new(),
        not_asked: BTreeSet::new(),
        hashes: None,
        compared_by: Subject::History,
        comparison_error: None,
        reads_keys: false,
        guests: Guests::default(),
        aliases: BTreeMap::new(),
        is_not_compared: false,
        defragmentation,
        unheard: BTreeSet::new(),
        copied: BTreeSet::new(),
        silences: BTreeMap::new(),
        examination,
        out_of_sight: BTreeSet::new(),
        homeless: false,
        translated: None,
        peers: BTreeMap::new(),
        record,
        volumes,
        pods,
        roll_out,
        trial,
        credentials,
        children,
        taken,
        futile,
        missing_storage_class,
        missing_classes,
        placeless,
        expandable_classes,
        addresses,
        survey,
        replacements,
        nodes,
        room: BTreeMap::new(),
        zones: fleet(context).await.zones,
        now: context.now(),
    };
    observed.schedules = observed.note(Inquiry::Schedules, schedules);
    (observed.unheard, observed.silences) =
        silence::unheard(context, Inputs { desired, observed: &observed }).await;
    if let Some(name) = defragmentation::working(&observed) {
        spare(&mut observed, name, "it is being defragmented");
    }
    Box::pin(guests::observe(context, desired, &mut observed)).await?;
    observed.guests.without_quorum = guests::without_quorum(context, &observed).await;
    Box::pin(aliases::observe(context, desired, &mut observed)).await?;
    if observed.record.guests.is_empty() {
        verify(context, desired, status, &mut observed).await;
    }
    let capacity = room(context, Inputs { desired, observed: &observed }).await;
    observed.room = observed.note(Inquiry::Capacity, capacity);
    let has_no_node = matches_no_node(context, Inputs { desired, observed: &observed }).await?;
    observed.homeless = observed.note(Inquiry::MatchingNode, has_no_node);
    let silent = out_of_sight(context, Inputs { desired, observed: &observed }).await?;
    observed.out_of_sight = observed.note(Inquiry::SilentNodes, silent);
    observed.peers = peers(context, Inputs { desired, observed: &observed }).await;
    observed.translated = refused_peer(context, Inputs { desired, observed: &observed }).await;
    Ok(observed)
}

/// Reads the log of a member that runs and does not serve, to find out whether it refuses its peers because of their
/// addresses. Nothing depends on that but a message, so a log that cannot be read says nothing.
async fn refused_peer(context: &Context, inputs: Inputs<'_>) -> Option<Translated> {
    let Inputs { desired, observed } = inputs;
    let lonely = |(name, pod): &(&String, &MemberPod)| {
        // A refused member is not ready. One on a node that has just died is, and its log would only time out.
        let since = pod.running_since.filter(|_| pod.running && !pod.ready && !pod.has_fallen_silent());
        let long = since.is_some_and(|since| observed.now.duration_since(since) >= LONELY);
        long && !observed.serves(name)
    };
    let (name, _) = observed.pods.iter().filter(|_| observed.pods.len() > 1 && desired.tls()).find(lonely)?;
    if let Some(known) = context.memory.translated(&desired.uid, LOG_PAUSE) {
        return known;
    }
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let parameters = LogParams {
        container: Some("etcd".to_owned()),
        since_seconds: Some(LONELY.as_secs()),
        limit_bytes: Some(MOST_OF_A_LOG),
        ..LogParams::default()
    };
    let log = tokio::time::timeout(LOG_DEADLINE, api.logs(name, &parameters)).await;
    let found = log.ok()?.ok().and_then(|log| translated(name, &log, &observed.pods));
    context.memory.keep_translated(&desired.uid, found.clone());
    found
}

/// Finds members that would be replaced, but whose kubelet does not report any more.
async fn out_of_sight(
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
        let is_silent = pod.has_fallen_silent() || is_silent(context, pod.node.as_deref()).await?;
        found.get_or_insert_with(BTreeSet::new).extend(is_silent.then(|| name.clone()));
    }
    Ok(found)
}

/// Whether a node is gone or its lease has expired. Then the last reported state of its Pods stays as it is for ever.
/// If the operator may not read nodes, only [`MemberPod::has_fallen_silent`] shows it.
async fn is_silent(context: &Context, node: Option<&str>) -> Result<bool, ObserveError> {
    let Some(name) = node else { return Ok(false) };
    let api: Api<Node> = Api::all(context.client.clone());
    let node = match self::node(context, &api, name).await {
        Err(error) if error.is_forbidden() => return Ok(false),
        node => node?,
    };
    let conditions = node.and_then(|node| node.status?.conditions);
    let ready = conditions.into_iter().flatten().find(|condition| condition.type_ == "Ready");
    Ok(ready.is_none_or(|ready| ready.status == "Unknown"))
}

/// Reads a node. The list of its images is most of it, and is not kept.
async fn node(context: &Context, api: &Api<Node>, name: &str) -> Result<Option<Node>, ObserveError> {
    let request = async {
        let mut node = read(&format!("Node {name}"), api.get_opt(name)).await?;
        if let Some(status) = node.as_mut().and_then(|node| node.status.as_mut()) {
            status.images = None;
        }
        Ok(node)
    };
    cached(context, "Node", name, request).await
}

/// Asks the serving voters which members they are connected with, if the replacement of a member depends on it.
async fn peers(context: &Context, Inputs { desired, observed }: Inputs<'_>) -> Peers {
    if observed.out_of_sight.is_empty() {
        return Peers::new();
    }
    let members = observed.addresses.iter().filter(|(name, _)| observed.serves(name));
    let members = members.map(|(name, address)| (name.clone(), address.clone())).collect();
    let mut peers = context.etcd.peers(members).await;
    // A member may count a peer as inactive although it is connected (etcd issue 14523). Heartbeats and their answers still arrive.
    let within = silence::listening_time(desired);
    let add_heard = peers.iter_mut().filter_map(|(name, connected)| {
        let (address, connected) = (observed.addresses.get(name)?.clone(), connected.as_mut().ok()?);
        Some(async move { connected.extend(context.etcd.heard(address, within).await.unwrap_or_default()) })
    });
    join_all(add_heard.collect::<Vec<_>>()).await;
    peers
}

/// Reads the EtcdMemberReplacements of a cluster, oldest first.
pub(super) async fn replacements(
    context: &Context,
    namespace: &str,
    cluster: &str,
) -> Result<Vec<EtcdMemberReplacement>, ObserveError> {
    let resource = ApiResource::erase::<EtcdMemberReplacement>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), namespace, &resource);
    let request = async {
        let own = ListParams::default().fields(&format!("spec.clusterRef.name={cluster}"));
        let mut found = match list("EtcdMemberReplacements", &api, &own).await {
            // The CRD of an earlier release does not offer this selector.
            Err(ObserveError::Read { source: kube::Error::Api(status), .. }) if status.code == 400 => {
                list("EtcdMemberReplacements", &api, &ListParams::default()).await?
            }
            found => found?,
        };
        found.retain(|one| one.data.pointer("/spec/clusterRef/name").is_some_and(|name| name == cluster));
        Ok(found)
    };
    let found: Vec<DynamicObject> =
        cached(context, ObjectKind::EtcdMemberReplacement.name(), "", request).await?;
    // An object that was stored under another version of the CRD is skipped, and does not hide the others.
    let typed = |object: DynamicObject| {
        let name = object.name_any();
        let parsed = object.try_parse::<EtcdMemberReplacement>();
        let warn = |error| tracing::warn!(name, %error, "cannot read an EtcdMemberReplacement; another version of Quorate may have written it");
        parsed.map_err(warn).ok()
    };
    let mut found: Vec<_> = found.into_iter().filter_map(typed).collect();
    found.sort_by_key(|replacement| (replacement.creation_timestamp(), replacement.name_any()));
    Ok(found)
}

/// Finds storage classes that do not exist, of those that pending replacements request, and that of the spec if members should
/// move to it.
async fn missing_classes(
    context: &Context,
    desired: &Desired,
    volumes: &BTreeMap<String, Volume>,
    replacements: &[Replacement],
) -> Result<BTreeSet<String>, ObserveError> {
    let waiting = replacements.iter().filter(|replacement| replacement.phase() == Phase::Pending);
    let names =
        waiting.filter_map(|replacement| replacement.spec.storage.as_ref()?.storage_class_name.clone());
    let moves = volumes.values().any(|volume| volume.is_outdated(desired));
    let own = desired.spec.storage.storage_class_name.clone().filter(|class| moves && !class.is_empty());
    let names: BTreeSet<String> = names.chain(own).collect();
    let api: Api<StorageClass> = Api::all(context.client.clone());
    let mut missing = BTreeSet::new();
    for name in names {
        if matches!(storage_class(context, &api, &name).await?, Class::Missing) {
            missing.insert(name);
        }
    }
    Ok(missing)
}

/// Finds pending replacements that request node labels which no node has. If the operator may not read nodes, none is
/// found, and the scheduler reports the problem later.
async fn placeless(
    context: &Context,
    desired: &Desired,
    replacements: &[Replacement],
) -> Result<BTreeSet<String>, ObserveError> {
    let api: Api<Node> = Api::all(context.client.clone());
    let mut found = BTreeSet::new();
    for replacement in replacements.iter().filter(|replacement| replacement.phase() == Phase::Pending) {
        let Some(placement) = replacement.spec.placement.as_ref() else { continue };
        if !has_node(context, &api, desired, &placement.node_selector).await? {
            found.insert(replacement.name.clone());
        }
    }
    Ok(found)
}

/// Whether a node has these labels and those that `spec.placement` requires; also true if the operator may not read
/// nodes.
async fn has_node(
    context: &Context,
    api: &Api<Node>,
    desired: &Desired,
    labels: &BTreeMap<String, String>,
) -> Result<bool, ObserveError> {
    let PlacementSpec { node_selector, affinity: own, .. } = &desired.spec.placement;
    let mut wanted = node_selector.clone();
    wanted.extend(labels.clone());
    let limit = if affinity::chooses_nodes(own.as_ref()) { MOST_NODES } else { 1 };
    let parameters = labelled(&wanted).limit(limit);
    let request = async {
        let mut nodes = list("Nodes", api, &parameters).await?.into_iter();
        let found = nodes.find(|node| affinity::admits(own.as_ref(), &node.name_any(), node.labels()));
        Ok::<_, ObserveError>(found.map(|_| Node::default()))
    };
    match cached(context, "Node", parameters.label_selector.as_deref().unwrap_or_default(), request).await {
        Err(error) if error.is_forbidden() => Ok(true),
        found => Ok(found?.is_some()),
    }
}

fn labelled(wanted: &BTreeMap<String, String>) -> ListParams {
    let labels: Vec<String> = wanted.iter().map(|(key, value)| format!("{key}={value}")).collect();
    ListParams::default().labels(&labels.join(","))
}

/// Whether a member would be replaced because it finds no node, although the new member would not find one either: no
/// node has the labels of `spec.placement`.
async fn matches_no_node(context: &Context, inputs: Inputs<'_>) -> Result<Option<bool>, ObserveError> {
    let Inputs { desired, observed } = inputs;
    let is_at_stake = |(name, pod): (&String, &MemberPod)| {
        pod.unschedulable.is_some() && has_been_down_too_long(inputs, name)
    };
    let placement = &desired.spec.placement;
    let chooses = !placement.node_selector.is_empty() || affinity::chooses_nodes(placement.affinity.as_ref());
    if !observed.pods.iter().any(is_at_stake) {
        return Ok(None);
    }
    Ok(Some(
        chooses && !has_node(context, &Api::all(context.client.clone()), desired, &BTreeMap::new()).await?,
    ))
}

/// What the members' Pods show, and the exported [`MemberPod`] has no field for.
pub(super) struct PodDetails {
    limits: BTreeMap<String, PodLimits>,
    read_limits: ReadLimits,
    loaded_files: BTreeMap<String, LoadedFiles>,
}

/// Reads the Pods with names of members.
pub(super) async fn pods(
    context: &Context,
    desired: &Desired,
) -> Result<(BTreeMap<String, MemberPod>, PodDetails), ObserveError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let selector = ListParams::default().labels(&format!("{}={}", names::CLUSTER, desired.name));
    let all = cached(context, "Pod", "", list("Pods", &api, &selector)).await?;
    let now = context.now();
    let members = all.iter().filter(|pod| is_member_name(desired, *pod));
    let mut pods = members.clone().map(|pod| (pod.name_any(), MemberPod::of(pod, now))).collect();
    spread_restart_requests(&mut pods, &all);
    let loaded_files = LoadedFiles::of_pods(members.clone());
    Ok((
        pods,
        PodDetails { limits: pod_limits(members.clone()), read_limits: read_limits(members), loaded_files },
    ))
}

/// Reads the Pod that tries an edited spec.
async fn trial(context: &Context, desired: &Desired) -> Result<Option<MemberPod>, ObserveError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let name = names::trial(&desired.name);
    // It is not watched.
    let pod = read(&format!("Pod {name}"), api.get_opt(&name)).await?;
    let pod = pod.map(|pod| MemberPod::of(&pod, context.now()));
    let Some(mut pod) = pod.filter(|pod| pod.owner_uid.as_ref() == Some(&desired.uid)) else {
        return Ok(None);
    };
    if let Some(ip) = pod.ip.clone().filter(|_| pod.running && !pod.ready && !pod.has_sidecars) {
        pod.ready = context.etcd.is_ready(Address { dial: dial(&ip), name }).await;
    }
    Ok(Some(pod))
}

/// Reads the nodes of the Pods. If the operator may not read nodes, no member is moved off them.
async fn nodes(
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
        match node(context, &api, name).await {
            Ok(node) => found.extend(node.map(|node| {
                let mut state = NodeState::of(&node);
                state.taints = context.memory.lasting(name, state.taints, TAINT_PAUSE);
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

/// Reads nodes that may have room for one of the members that share a node or zone. If the operator may not read nodes,
/// the members stay where they are.
async fn room(context: &Context, inputs: Inputs<'_>) -> Option<BTreeMap<String, NodeState>> {
    let desired = inputs.desired;
    if !rebalance::is_wanted(inputs) || !context.memory.is_due(&desired.uid, Question::Room, ROOM_PAUSE) {
        return None;
    }
    let api: Api<Node> = Api::all(context.client.clone());
    let parameters = labelled(&desired.spec.placement.node_selector).limit(MOST_NODES);
    let nodes = read("Nodes", api.list(&parameters)).await.map(|nodes| nodes.items).unwrap_or_default();
    Some(nodes.iter().map(|node| (node.name_any(), NodeState::of(node))).collect())
}

/// Properties of all nodes, as of the last read. If the operator may not read nodes, they count as unknown.
async fn fleet(context: &Context) -> Fleet {
    if let Some(known) = context.memory.fleet(FLEET_PAUSE) {
        return known;
    }
    let _alone = context.memory.reading_nodes.lock().await;
    // Another reconcile may have read them meanwhile.
    if let Some(known) = context.memory.fleet(FLEET_PAUSE) {
        return known;
    }
    match all_nodes(context).await {
        Ok(fleet) => context.memory.keep_fleet(fleet),
        Err(error) if error.is_forbidden() => context.memory.keep_fleet(Fleet::default()),
        // If reading fails, the previous result still counts.
        Err(_) => context.memory.fleet(jiff::SignedDuration::MAX).unwrap_or_default(),
    }
}

async fn all_nodes(context: &Context) -> Result<Fleet, ObserveError> {
    let api: Api<Node> = Api::all(context.client.clone());
    let mut fleet = Fleet::new();
    let mut page = ListParams::default().limit(NODES_IN_A_PAGE);
    for _ in 0..MOST_PAGES {
        let nodes = read("Nodes", api.list(&page)).await?;
        nodes.items.iter().for_each(|node| fleet.add(node));
        match nodes.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => page = page.continue_token(&token),
            None => break,
        }
    }
    Ok(fleet)
}

/// Reads the volumes with names of members: also those without the label, which are foreign, but not those of all the other clusters.
async fn volumes(
    context: &Context,
    desired: &Desired,
    record: &Record,
) -> Result<(BTreeMap<String, Volume>, BTreeMap<String, VolumeDetails>), ObserveError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &desired.namespace);
    let claims = async |what: &str, parameters: ListParams| {
        let request = async {
            let mut claims = list("PersistentVolumeClaims", &api, &parameters).await?;
            claims.retain(|claim| is_member_name(desired, claim));
            Ok::<_, ObserveError>(claims)
        };
        let claims = cached(context, ObjectKind::PersistentVolumeClaim.name(), what, request).await?;
        Ok::<BTreeMap<_, _>, ObserveError>(
            claims.into_iter().map(|claim| (claim.name_any(), claim)).collect(),
        )
    };
    let (own, foreign) = (format!("{}={}", names::CLUSTER, desired.name), format!("!{}", names::CLUSTER));
    let labelled = |selector: &str| ListParams::default().labels(selector);
    let (own, mut found) =
        tokio::try_join!(claims(&own, labelled(&own)), claims(&foreign, labelled(&foreign)))?;
    found.extend(own);
    // A volume whose label was changed may be in neither list, and must count neither as gone nor as a free name.
    for name in
        record.member_names(&desired.name).into_iter().chain(context.memory.taken_claims(&desired.uid))
    {
        if !found.contains_key(&name) {
            found
                .extend(claims(&name, ListParams::default().fields(&format!("metadata.name={name}"))).await?);
        }
    }
    let read = |(name, claim): (String, PersistentVolumeClaim)| {
        ((name.clone(), volume_after_edits(&claim, desired)), (name, VolumeDetails::of(&claim)))
    };
    Ok(found.into_iter().map(read).unzip())
}

pub(crate) fn is_member_name<K: ResourceExt>(desired: &Desired, object: &K) -> bool {
    names::serial(&desired.name, &object.name_any()).is_some()
}

/// The cluster's objects, and the owners of other objects with the same names.
type Children = (BTreeMap<(ObjectKind, String), Value>, BTreeMap<(ObjectKind, String), Holder>);

async fn children(context: &Context, desired: &Desired) -> Result<Children, ObserveError> {
    let namespace = &desired.namespace;
    let found = tokio::try_join!(
        child::<Service>(context, namespace, ObjectKind::Service, desired.name.clone()),
        child::<Service>(context, namespace, ObjectKind::Service, names::peers(&desired.name)),
        child::<PodDisruptionBudget>(
            context,
            namespace,
            ObjectKind::PodDisruptionBudget,
            desired.name.clone()
        ),
        child::<ConfigMap>(context, namespace, ObjectKind::ConfigMap, names::connection(&desired.name)),
        async {
            let name = names::revocations(&desired.name);
            if desired.tls() {
                child::<ConfigMap>(context, namespace, ObjectKind::ConfigMap, name).await
            } else {
                Ok(None)
            }
        },
    )?;
    let (mut ours, mut taken) = Children::default();
    for (key, metadata, object) in [found.0, found.1, found.2, found.3, found.4].into_iter().flatten() {
        let holder = holder(&desired.name, &desired.uid, &metadata);
        if holder == Holder::Cluster {
            ours.insert(key, object);
        } else {
            taken.insert(key, holder);
        }
    }
    Ok((ours, taken))
}

/// Finds manifests that were applied without effect to the current version of an object.
fn futile(
    context: &Context,
    desired: &Desired,
    children: &BTreeMap<(ObjectKind, String), Value>,
) -> BTreeMap<(ObjectKind, String), u64> {
    let known = |(key, object): (&(ObjectKind, String), &Value)| {
        let version = object.pointer("/metadata/resourceVersion")?.as_str()?;
        Some((key.clone(), context.memory.futile(&desired.uid, key, version)?))
    };
    children.iter().filter_map(known).collect()
}

/// Whether a storage class exists and allows expansion.
enum Class {
    Missing,
    Fixed,
    Expandable,
}

/// If the operator may not read storage classes, the class counts as expandable: the apiserver refuses the expansion if
/// the class does not allow it, and the scheduler reports a class that does not exist.
async fn storage_class(
    context: &Context,
    api: &Api<StorageClass>,
    name: &str,
) -> Result<Class, ObserveError> {
    Ok(match get(context, api, name).await {
        Ok(None) => Class::Missing,
        Ok(Some(class)) if class.allow_volume_expansion == Some(true) => Class::Expandable,
        Ok(Some(_)) => Class::Fixed,
        Err(error) if error.is_forbidden() => Class::Expandable,
        Err(error) => return Err(error),
    })
}

/// Finds a storage class that does not exist, and the classes that allow expansion. They are read only while a volume
/// is unbound or should grow, so that a healthy cluster does not need the right to read them.
async fn classes(
    context: &Context,
    desired: &Desired,
    volumes: &BTreeMap<String, Volume>,
) -> Result<(Option<String>, BTreeSet<String>), ObserveError> {
    let (mut missing, mut expandable) = (None, BTreeSet::new());
    let (storage, maintenance) = (&desired.spec.storage, &desired.spec.maintenance);
    let grows = maintenance.grow_quota_to.is_some() || desired.grown_quota().is_some();
    let of_interest = |volume: &&Volume| !volume.bound || volume.is_smaller_than(&storage.size) || grows;
    let names = volumes.values().filter(of_interest).filter_map(|volume| volume.storage_class.clone());
    let names: BTreeSet<String> = names.filter(|class| !class.is_empty()).collect();
    let api: Api<StorageClass> = Api::all(context.client.clone());
    for name in names {
        match storage_class(context, &api, &name).await? {
            Class::Missing => {
                let waits = |volume: &Volume| !volume.bound && volume.storage_class.as_ref() == Some(&name);
                if volumes.values().any(waits) {
                    missing = Some(name);
                }
            }
            Class::Expandable => drop(expandable.insert(name)),
            Class::Fixed => {}
        }
    }
    Ok((missing, expandable))
}

pub(super) fn addresses(desired: &Desired, pods: &BTreeMap<String, MemberPod>) -> BTreeMap<String, Address> {
    let address = |name: &String, pod: &MemberPod| {
        let ip = pod.ip.clone().filter(|_| pod.running)?;
        Some((name.clone(), Address { dial: dial(&ip), name: desired.address(name) }))
    };
    pods.iter()
        .filter(|(_, pod)| pod.owner_uid.as_deref() == Some(desired.uid.as_str()))
        .filter_map(|(name, pod)| address(name, pod))
        .collect()
}

fn dial(ip: &str) -> String {
    if ip.contains(':') { format!("[{ip}]:{CLIENT_PORT}") } else { format!("{ip}:{CLIENT_PORT}") }
}
