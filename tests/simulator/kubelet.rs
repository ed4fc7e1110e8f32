//! Nodes: scheduling, volumes and containers. The guard's real code decides whether etcd starts.

use std::ffi::OsString;

use quorate_etcd::version::Minor;
use quorate_guard::config::Config;
use quorate_guard::decide::{Decision, decide};
use quorate_guard::durable::Found;
use quorate_guard::identity::{HexId, Identity};
use quorate_guard::mark::Mark;
use quorate_guard::refusal::Refusal;
use quorate_guard::stamp::{Phase, Stamp};
use quorate_guard::volume::{LogFound, Volume};
use quorate_guard::wal::{HardState, Position, Summary};
use quorate_plan::names;
use serde_json::{Value, json};

use super::apiserver::policy::mounts_an_image;
use super::apiserver::{Key, identity, text, uid_of};
use super::etcd::{self, Millis, Start};
use super::{NAMESPACE, World, disruption, illness, invariants, repairs, room, size};

/// How often a kubelet looks at its Pods.
const TICK: Millis = 500;
/// A container that ended is restarted after this time.
const BACK_OFF: Millis = 1000;

/// A Pod whose etcd hangs stays ready for this time.
const PROBES: Millis = 5000;
/// etcd's last log line on a full disk (`tests/fixtures/failures`).
pub(crate) const NO_SPACE: &str = r#"{"level":"fatal","msg":"failed to save Raft hard state and entries","error":"write: no space left on device"}"#;

/// What the container runtime says if it cannot mount an image.
const NOT_MOUNTED: &str = "ImageVolumeMountFailed: no such snapshotter";

pub(crate) const BAD_FLAG: &str = "no-such-flag";

/// What is on a volume.
#[expect(clippy::struct_excessive_bools, reason = "faults that do not depend on each other")]
#[derive(Clone, Default, Debug)]
pub(crate) struct Disk {
    pub(crate) stamp: Option<Stamp>,
    pub(crate) data: etcd::Disk,
    /// Whether the log is unreadable.
    pub(crate) damaged: bool,
    /// Whether etcd crashes on the data with a message that Quorate does not know.
    pub(crate) garbled: bool,
    /// Whether the volume is full: etcd ends at every start.
    pub(crate) full: bool,
    /// The node to which the volume is bound.
    pub(crate) node: Option<String>,
    /// Whether it holds data that this EtcdCluster has not written and that must not be lost.
    pub(crate) foreign: bool,
}

/// A Pod's etcd container, and its emptyDir.
#[derive(Clone, Default, Debug)]
pub(crate) struct Container {
    pub(crate) runs: bool,
    started: bool,
    since: String,
    restarts: u32,
    not_before: Millis,
    /// When its readiness probe last succeeded.
    probed: Millis,
    termination_message: Option<(Value, String)>,
    pub(super) mark: Option<Mark>,
    /// The incarnation for which this Pod has put the old data aside.
    wiped: Option<u32>,
    address: String,
    pub(super) claim: String,
    /// The last report: whether the node is up, whether the Pod is ready, whether etcd runs, the number of
    /// restarts, and whether images can be mounted.
    reported: Option<(bool, bool, bool, u32, bool)>,
}

/// Lets this much time pass, in ticks.
pub(crate) fn wait(world: &mut World, millis: Millis) {
    for _ in 0..millis.div_ceil(TICK) {
        world.now += TICK;
        tick(world);
        if world.violation.is_some() {
            return;
        }
    }
}

pub(crate) fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    conditions.is_some_and(|all| all.iter().any(|one| one["type"] == "Ready" && one["status"] == "True"))
}

fn key(kind: &'static str, name: &str) -> Key {
    (kind, NAMESPACE.to_owned(), name.to_owned())
}

fn tick(world: &mut World) {
    world.etcd.advance(world.now);
    world.etcd.agree_on_format();
    for (process, line, disk) in world.etcd.ended() {
        if super::guests::is_guest(&process) {
            world.guest_disks.insert(process, disk);
            continue;
        }
        ended(world, &process, disk, json!({"exit": 1, "lines": [line]}));
    }
    let now = world.clock();
    world.api.collect_garbage(&now);
    let pods: Vec<(String, String)> = world.api.all("Pod").map(identity).collect();
    for (name, uid) in &pods {
        pod(world, name, uid);
    }
    nodes(world);
    volumes(world);
    disruption::count(world);
    disruption::drain(world);
    size::note_clients(world);
    size::check_service(world);
    invariants::after_time(world);
}

/// The node controller marks nodes as `Unknown` whose kubelet is silent.
fn nodes(world: &mut World) {
    for (name, up) in &world.nodes {
        let word = if *up { "True" } else { "Unknown" };
        let reported =
            world.api.get("Node", name).is_some_and(|node| node["status"]["conditions"][0]["status"] == word);
        if !reported {
            world.api.set_status(&("Node", String::new(), name.clone()), node_status(word));
        }
    }
}

/// A node's status, with this value of its condition `Ready`.
pub(crate) fn node_status(ready: &str) -> Value {
    let info = json!({"operatingSystem": "linux", "kubeletVersion": "v1.36.3", "containerRuntimeVersion": "containerd://2.2.0"});
    json!({"conditions": [{"type": "Ready", "status": ready}], "nodeInfo": info})
}

fn node_of(world: &World, name: &str) -> Option<(String, bool)> {
    let node = text(world.api.get("Pod", name)?, "/spec/nodeName")?;
    let up = world.nodes.get(&node).copied().unwrap_or(false);
    Some((node, up))
}

fn pod(world: &mut World, name: &str, uid: &str) {
    let Some(object) = world.api.get("Pod", name) else { return };
    let deleting = !object["metadata"]["deletionTimestamp"].is_null();
    if world.foreign_objects.contains_key(&key("Pod", name)) {
        return;
    }
    let is_new = matches!(object["status"]["phase"].as_str(), None | Some("Pending"));
    if world.store_is_held
        && starts_from_backup(object)
        && is_new
        && !deleting
        && node_of(world, name).is_some()
    {
        return waits_to_mount(world, name);
    }
    if (name == names::canary_pod(super::CLUSTER) || name == super::restores::POD) && !deleting {
        return run_canary_pod(world, name);
    }
    let node = node_of(world, name);
    if deleting && node.as_ref().is_none_or(|(_, up)| *up) && !illness::cannot_end(world, uid) {
        last_event(world, name, uid);
        stop(world, uid);
        world.containers.remove(uid);
        world.api.remove(&key("Pod", name));
        return;
    }
    match node {
        None => schedule(world, name),
        Some((_, true)) if !deleting => run(world, name, uid),
        Some(_) => {}
    }
    report_status(world, name, uid);
}

/// The status with the guard's last report, which only a watch sees: the Pod is gone right after it.
fn last_event(world: &mut World, name: &str, uid: &str) {
    let (Some(data), Some(pod)) = (world.etcd.data(uid), world.api.get("Pod", name)) else { return };
    let report = json!({"signal": 15, "memberID": data.member.to_string(), "term": data.log.last_term(), "index": data.log.last()});
    let state = json!({"terminated": {"exitCode": 143, "message": report.to_string()}});
    let etcd = json!({"name": "etcd", "ready": false, "restartCount": 0, "image": "", "imageID": "", "state": state});
    let event = json!({"metadata": pod["metadata"], "status": {"containerStatuses": [etcd]}});
    world.last_events.push(event);
}

/// The kubelet says why only in events.
fn waits_to_mount(world: &mut World, name: &str) {
    if world.pod(name).is_some_and(|(pod, _)| pod["status"]["containerStatuses"].is_null()) {
        let waits = |name| json!([{"name": name, "ready": false, "restartCount": 0, "image": "", "imageID": "", "state": {"waiting": {"reason": "PodInitializing"}}}]);
        let conditions =
            json!([{"type": "PodScheduled", "status": "True", "lastTransitionTime": world.clock()}]);
        let status = json!({"phase": "Pending", "conditions": conditions, "initContainerStatuses": waits("restore"), "containerStatuses": waits("etcd")});
        world.api.set_status(&key("Pod", name), status);
    }
}

/// The Pod that tries an edited spec needs no volume, and its etcd is alone.
fn run_canary_pod(world: &mut World, name: &str) {
    let Some(pod) = world.pod(name).map(|(pod, _)| pod.clone()) else { return };
    if node_of(world, name).is_none() {
        let selector = pod["spec"]["nodeSelector"].clone();
        let takes = |node: &&String| {
            let object = world.api.get("Node", node).unwrap_or(&Value::Null);
            let labels = &object["metadata"]["labels"];
            let fits =
                selector.as_object().into_iter().flatten().all(|(label, value)| labels[label] == *value);
            world.nodes[*node]
                && object["spec"]["unschedulable"] != true
                && fits
                && room::has_room(world, node)
        };
        match world.nodes.keys().find(takes).cloned() {
            Some(node) => {
                world.api.change(&key("Pod", name), |pod| pod["spec"]["nodeName"] = node.into());
            }
            None => unscheduled(world, name),
        }
        return;
    }
    let etcd = &pod["spec"]["containers"][0];
    let line = format!("flag provided but not defined: -{BAD_FLAG}");
    if world.backup_is_lost && starts_from_backup(&pod) && pod["status"]["phase"] != "Running" {
        let ended = lost_backup(&world.clock());
        world.api.set_status(&key("Pod", name), json!({"phase": "Failed", "initContainerStatuses": [ended]}));
        return;
    }
    let created: jiff::Timestamp = text(&pod, "/metadata/creationTimestamp").unwrap().parse().unwrap();
    let age = world.timestamp().duration_since(created).as_secs();
    let is_overdue = pod["spec"]["activeDeadlineSeconds"].as_i64().is_some_and(|longest| age >= longest);
    let (phase, state) = if text(etcd, "/image").is_some_and(|image| image.contains("nowhere")) {
        ("Pending", json!({"waiting": {"reason": "ErrImagePull", "message": "there is no such image"}}))
    } else if mounts_an_image(&pod) && !world.mounts_images {
        ("Pending", json!({"waiting": {"reason": "CreateContainerError", "message": NOT_MOUNTED}}))
    } else if etcd["command"].to_string().contains(BAD_FLAG) {
        let message = json!({"exit": 2, "lines": [line]}).to_string();
        ("Failed", json!({"terminated": {"exitCode": 2, "message": message, "finishedAt": world.clock()}}))
    } else if is_overdue {
        let message = json!({"signal": 15}).to_string();
        ("Failed", json!({"terminated": {"exitCode": 143, "message": message, "finishedAt": world.clock()}}))
    } else {
        ("Running", json!({"running": {"startedAt": world.clock()}}))
    };
    if pod["status"]["phase"] != phase {
        let ready = if phase == "Running" { "True" } else { "False" };
        let containers = json!([{"name": "etcd", "ready": ready == "True", "restartCount": 0, "image": "", "imageID": "", "state": state}]);
        let conditions = json!([{"type": "Ready", "status": ready, "lastTransitionTime": world.clock()}]);
        let mut status = json!({"phase": phase, "conditions": conditions, "containerStatuses": containers});
        if name == super::restores::POD {
            let state = json!({"terminated": {"exitCode": 0, "message": super::restores::REPORT}});
            status["initContainerStatuses"] = json!([{"name": "restore", "ready": true, "restartCount": 0, "image": "", "imageID": "", "state": state}]);
        }
        world.api.set_status(&key("Pod", name), status);
    }
}

pub(super) fn starts_from_backup(pod: &Value) -> bool {
    pod["metadata"]["annotations"][names::START_FROM].is_string()
}

/// Whether a member's Pod cannot fetch its backup. An init container that has succeeded does not run again.
fn lacks_backup(world: &World, pod: &Value) -> bool {
    let has_begun = |container: &Container| container.started || container.restarts > 0;
    world.backup_is_lost
        && starts_from_backup(pod)
        && !world.containers.get(uid_of(pod)).is_some_and(has_begun)
}

/// The container that brings the backup, after it has failed.
fn lost_backup(at: &str) -> Value {
    json!({
        "name": "restore", "ready": false, "restartCount": 1, "image": "", "imageID": "",
        "state": {"terminated": {"exitCode": 2, "message": "there is no such file", "finishedAt": at}},
    })
}

/// Kills etcd together with its node, so the guard writes no last mark.
pub(crate) fn cut_off(world: &mut World, uid: &str) {
    let mark = world.containers.get(uid).and_then(|container| container.mark);
    stop(world, uid);
    if let Some(container) = world.containers.get_mut(uid) {
        container.mark = mark;
    }
}

/// Kills etcd; what it had on disk stays there.
pub(crate) fn stop(world: &mut World, uid: &str) {
    if let Some(data) = world.etcd.stop(uid) {
        keep(world, uid, data);
    }
    if let Some(container) = world.containers.get_mut(uid) {
        container.runs = false;
    }
}

fn keep(world: &mut World, uid: &str, data: etcd::Disk) {
    let Some(container) = world.containers.get_mut(uid) else { return };
    invariants::process_ended(&mut world.witness, &data);
    // The guard outlives etcd and notes where its log ended. When the whole node dies, it cannot (see `cut_off`).
    container.mark = data.data.as_deref().map(|data| Mark::of(&summary(data))).or(container.mark);
    if let Some(disk) = world.disks.get_mut(&container.claim) {
        disk.data = data;
    }
}

/// A container ends by itself or is killed, and the kubelet restarts it. `message` is null if its memory ran out. Otherwise
/// the guard adds where the log ends.
pub(crate) fn ended(world: &mut World, uid: &str, data: etcd::Disk, mut message: Value) {
    if let (false, Some(data)) = (message.is_null(), data.data.as_deref()) {
        (message["term"], message["index"]) = (data.log.last_term().into(), data.log.last().into());
    }
    keep(world, uid, data);
    let (now, clock) = (world.now, world.clock());
    if let Some(container) = world.containers.get_mut(uid) {
        container.runs = false;
        container.restarts += 1;
        container.not_before = now + BACK_OFF;
        container.termination_message = Some((message, clock));
    }
}

/// The claim that a Pod mounts for etcd's data.
fn claim_of<'a>(world: &'a World, pod: &str) -> Option<&'a Value> {
    let volumes = world.api.get("Pod", pod)?["spec"]["volumes"].as_array()?;
    let data = volumes.iter().find(|volume| volume["name"] == "data")?;
    world.api.get("PersistentVolumeClaim", data["persistentVolumeClaim"]["claimName"].as_str()?)
}

/// A volume is bound to the node where its first Pod ran; a Pod with a new volume goes to the node with the fewest
/// Pods.
fn schedule(world: &mut World, name: &str) {
    let Some((pod, _)) = world.pod(name) else { return };
    let Some(claim) = claim_of(world, name) else { return };
    if !claim["metadata"]["deletionTimestamp"].is_null() {
        return;
    }
    let class = claim["spec"]["storageClassName"].as_str().unwrap_or_default();
    if claim["spec"]["volumeName"].is_null() && world.api.get("StorageClass", class).is_none() {
        return;
    }
    let (claim, claim_uid) = identity(claim);
    let wanted = pod["spec"]["nodeSelector"].as_object().into_iter().flatten();
    let tied = world.disks.get(&claim_uid).and_then(|disk| disk.node.clone());
    let load = |node: &String| world.api.all("Pod").filter(|pod| pod["spec"]["nodeName"] == **node).count();
    let takes = |node: &str| {
        let object = world.api.get("Node", node).unwrap_or(&Value::Null);
        let fits = wanted.clone().all(|(label, value)| object["metadata"]["labels"][label] == *value);
        let fits = fits && !is_full(world, pod, node) && room::has_room(world, node);
        let open = object["spec"]["unschedulable"] != true
            && object["spec"]["taints"].as_array().is_none_or(Vec::is_empty);
        world.nodes.get(node).copied().unwrap_or(false) && open && fits
    };
    let free = world.nodes.keys().filter(|node| takes(node)).min_by_key(|node| load(node)).cloned();
    let chosen = match tied {
        Some(node) => takes(&node).then_some(node),
        None => free,
    };
    let Some(node) = chosen else { return };
    world.disks.entry(claim_uid.clone()).or_default().node = Some(node.clone());
    world.api.change(&key("Pod", name), |pod| pod["spec"]["nodeName"] = node.into());
    bind(world, &claim, &format!("pvc-{claim_uid}"));
}

/// The PersistentVolume of a claim. Only its node reaches it.
pub(crate) fn persistent_volume(world: &World, name: &str) -> Value {
    let claim = world.api.all("PersistentVolumeClaim").find(|claim| claim["spec"]["volumeName"] == name);
    let node = claim.and_then(|claim| world.disks.get(uid_of(claim))?.node.as_ref());
    let rule = json!({"key": super::HOSTNAME, "operator": "In", "values": Vec::from_iter(node)});
    let affinity = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}});
    json!({"metadata": {"name": name}, "spec": {"nodeAffinity": affinity}})
}

/// A claim that is bound already keeps its volume.
fn bind(world: &mut World, claim: &str, volume: &str) {
    world.api.change(&key("PersistentVolumeClaim", claim), |claim| {
        if claim["spec"]["volumeName"].is_null() {
            claim["spec"]["volumeName"] = volume.into();
            claim["status"]["phase"] = "Bound".into();
        }
    });
}

fn run(world: &mut World, name: &str, uid: &str) {
    let Some(claim) = claim_of(world, name).map(|claim| identity(claim).1) else {
        return;
    };
    let (now, address) = (world.now, world.next_address);
    let not_before = now + world.attaching;
    let container = world.containers.entry(uid.to_owned()).or_insert_with(|| Container {
        address: format!("10.0.{}.{}", address / 250, address % 250 + 1),
        claim,
        not_before,
        ..Container::default()
    });
    if container.address.ends_with(&format!(".{}", address % 250 + 1)) {
        world.next_address += 1;
    }
    if container.runs {
        container.mark = world.etcd.data(uid).map(|data| Mark::of(&summary(data))).or(container.mark);
        let started = container.since.clone();
        illness::guard(world, name, uid, &started);
    } else if now >= container.not_before
        && let Some(pod) = world.api.get("Pod", name).cloned()
        && (world.mounts_images || !mounts_an_image(&pod))
        && !lacks_backup(world, &pod)
        && text(&pod, "/spec/containers/0/image").is_none_or(|image| !image.contains("nowhere"))
    {
        start(world, uid, &pod);
    }
}

fn summary(data: &etcd::Data) -> Summary {
    Summary {
        identity: Identity { cluster: HexId(data.cluster.0), member: HexId(data.member.0) },
        hard: HardState { term: data.term, vote: data.vote.map_or(0, |id| id.0), commit: data.commit },
        last: Position { term: data.log.last_term(), index: data.log.last() },
    }
}

/// Lets the guard decide on what it would find on the volume, and does what it decides.
fn start(world: &mut World, uid: &str, pod: &Value) {
    let etcd = &pod["spec"]["containers"][0];
    let config = configuration(etcd);
    let claim = world.containers[uid].claim.clone();
    let disk = world.disks.entry(claim.clone()).or_default().clone();
    let found = |stamp: &Option<Stamp>| stamp.clone().map_or(Found::Nothing, Found::Value);
    let log = disk.data.data.as_deref().map(summary);
    let volume = Volume {
        stamp: found(&disk.stamp),
        mark: world.containers[uid].mark.map_or(Found::Nothing, Found::Value),
        note: world.containers[uid]
            .wiped
            .map_or(Found::Nothing, |incarnation| Found::Value(quorate_guard::volume::Note { incarnation })),
        log: match log {
            Some(_) if disk.damaged => LogFound::Damaged("crc mismatch".to_owned()),
            log => log.map_or(LogFound::Absent, LogFound::Whole),
        },
        database: log.is_some(),
        database_bytes: 0,
        data: log.is_some() || disk.foreign,
        discarded: false,
        last_backup: 0,
        free_bytes: u64::MAX,
    };
    let decision = decide(&config, &volume);
    if disk.foreign && !matches!(decision, Decision::Refuse(_)) {
        world.violate("I-3 volumes", "etcd starts on a volume with foreign data");
    }
    let stamp = match decision {
        Decision::Start(stamp) => stamp,
        Decision::StartAfterCleaning(stamp) => {
            world.disks.entry(claim.clone()).or_default().data = etcd::Disk::default();
            stamp
        }
        Decision::Wipe(stamp) => {
            let disk = world.disks.entry(claim.clone()).or_default();
            (disk.data, disk.damaged, disk.garbled) = (etcd::Disk::default(), false, false);
            if let Some(container) = world.containers.get_mut(uid) {
                (container.wiped, container.mark) = (Some(stamp.incarnation), None);
            }
            stamp
        }
        Decision::Refuse(refusal) => {
            return refuse(
                world,
                uid,
                &refusal,
                disk.stamp.as_ref().filter(|stamp| stamp.cluster_uid != config.cluster_uid),
            );
        }
    };
    if disk.full {
        return ended(world, uid, disk.data, json!({"exit": 1, "lines": [NO_SPACE]}));
    }
    if text(pod, "/metadata/name").is_some_and(|name| world.starving.contains(&name)) {
        return ended(world, uid, disk.data, Value::Null);
    }
    let unknown_flag = etcd["command"].to_string().contains(BAD_FLAG);
    if unknown_flag {
        let line = format!("flag provided but not defined: -{BAD_FLAG}");
        return ended(world, uid, disk.data, json!({"exit": 2, "lines": [line]}));
    }
    let data = &world.disks[&claim];
    if data.garbled && data.data.data.is_some() || repairs::crashes_everywhere(world, etcd) {
        let data = data.data.clone();
        return ended(world, uid, data, json!({"exit": 2, "lines": [repairs::UNKNOWN_PANIC]}));
    }
    let arguments: Vec<&str> = etcd["command"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
    let start = flags(&arguments);
    let data = world.disks[&claim].data.clone();
    let data = invariants::before_unseen_roll_back(world, uid, &data).unwrap_or(data);
    if let Some(format) = data.data.as_ref().map(|data| data.format).filter(|format| *format > start.minor) {
        invariants::cannot_open(world, uid, &start);
        let line = format!(
            r#"{{"level":"fatal","msg":"discovery failed","error":"cannot detect storage schema version: version \"{}.0\" is not supported"}}"#,
            format.text()
        );
        return ended(world, uid, data, json!({"exit": 1, "lines": [line]}));
    }
    invariants::process_starts(world, uid, &start, &data);
    if let Err((line, data)) = world.etcd.start(world.now, uid.to_owned(), &start, data) {
        return ended(world, uid, data, json!({"exit": 1, "lines": [line]}));
    }
    invariants::listens(world, uid, &start, &arguments);
    let command = config.command_for(world.sizes.used);
    size::started(
        world,
        uid,
        &command.into_iter().map(|argument| argument.into_string().unwrap()).collect::<Vec<_>>(),
    );
    let ids = world.etcd.data(uid).map(|data| (HexId(data.cluster.0), HexId(data.member.0)));
    let (cluster_id, member_id) = (ids.map(|ids| ids.0), ids.map(|ids| ids.1));
    let stamp = Stamp { phase: Phase::Started, cluster_id, member_id, ..stamp };
    world.disks.entry(claim).or_default().stamp = Some(stamp);
    let now = world.clock();
    if let Some(container) = world.containers.get_mut(uid) {
        (container.runs, container.started) = (true, true);
        container.since = now;
    }
}

fn refuse(world: &mut World, uid: &str, refusal: &Refusal, stamp: Option<&Stamp>) {
    let message =
        json!({"cause": format!("{:?}", refusal.cause), "message": refusal.sentence, "stamp": stamp});
    let (now, clock) = (world.now, world.clock());
    if let Some(container) = world.containers.get_mut(uid) {
        container.restarts += 1;
        container.not_before = now + BACK_OFF;
        container.termination_message = Some((message, clock));
    }
}

fn configuration(container: &Value) -> Config {
    let variable = |name: &str| {
        let all = container["env"].as_array()?;
        let value = all.iter().find(|one| one["name"] == name)?;
        let of_pod = if name == "QUORATE_POD_IP" { "10.0.0.1" } else { "1073741824" };
        Some(OsString::from(value["value"].as_str().unwrap_or(of_pod)))
    };
    let command: Vec<OsString> = container["command"]
        .as_array()
        .unwrap()
        .iter()
        .skip(2)
        .filter_map(Value::as_str)
        .map(OsString::from)
        .collect();
    Config::read(&variable, &command).expect("the operator gives the guard what it needs")
}

fn flags(arguments: &[&str]) -> Start {
    let value = |name: &str| {
        let prefix = format!("--{name}=");
        arguments.iter().find_map(|argument| argument.strip_prefix(&prefix)).unwrap_or_default()
    };
    let initial = value("initial-cluster").split(',').filter_map(|member| member.split_once('='));
    let learners = value("max-learners").parse().unwrap_or(1);
    Start {
        name: value("name").to_owned(),
        peer_url: value("initial-advertise-peer-urls").to_owned(),
        initial_cluster: initial.map(|(name, url)| (name.to_owned(), url.to_owned())).collect(),
        new: value("initial-cluster-state") == "new",
        token: value("initial-cluster-token").to_owned(),
        max_learners: learners,
        minor: if learners == 1 { Minor::V3_5 } else { Minor::V3_6 },
    }
}

/// The Pod's status as its kubelet reports it. A dead node reports nothing; after a while its Pods are marked as not
/// ready.
fn report_status(world: &mut World, name: &str, uid: &str) {
    let Some((_, up)) = node_of(world, name) else { return unscheduled(world, name) };
    let Some(container) = world.containers.get_mut(uid) else { return };
    // Five probes in a row must fail.
    let was_ready = container.runs
        && container
            .reported
            .is_some_and(|(_, ready, runs, restarts, _)| ready && runs && restarts == container.restarts);
    let is_probed = world.etcd.status(uid).is_ok_and(|status| status.leader.is_some());
    if is_probed {
        container.probed = world.now;
    }
    let ready = up
        && container.runs
        && (is_probed
            || was_ready && world.etcd.status(uid).is_err() && world.now - container.probed < PROBES);
    let reported = Some((up, ready, container.runs, container.restarts, world.mounts_images || !up));
    if container.reported == reported {
        return;
    }
    container.reported = reported;
    let container = container.clone();
    let mounts = world.api.get("Pod", name).is_some_and(mounts_an_image);
    let state = if container.runs {
        json!({"running": {"startedAt": container.since}})
    } else if mounts && !world.mounts_images {
        json!({"waiting": {"reason": "CreateContainerError", "message": NOT_MOUNTED}})
    } else if container.restarts == 0 && !container.started && world.now < container.not_before {
        json!({"waiting": {"reason": "ContainerCreating"}})
    } else if container.termination_message.is_some() || container.started {
        json!({"waiting": {"reason": "CrashLoopBackOff"}})
    } else {
        json!({"waiting": {"reason": "ImagePullBackOff", "message": "there is no such image"}})
    };
    let last = container.termination_message.map_or(json!({}), |(message, at)| {
        if message.is_null() {
            // The guard is killed together with etcd and leaves no termination message.
            return json!({"terminated": {"exitCode": 137, "reason": "OOMKilled", "finishedAt": at}});
        }
        json!({"terminated": {"exitCode": 1, "message": message.to_string(), "finishedAt": at}})
    });
    let word = |yes: bool| if yes { "True" } else { "False" };
    let now = world.clock();
    let lacks = world.api.get("Pod", name).is_some_and(|pod| lacks_backup(world, pod));
    let before_etcd = if lacks { json!([lost_backup(&now)]) } else { json!([]) };
    // What a node reported of its containers before it died stays in the status.
    let before = world.api.get("Pod", name).map(|pod| pod["status"]["containerStatuses"][0]["ready"] == true);
    let last_called = if up { ready } else { before.unwrap_or_default() };
    world.api.change(&key("Pod", name), |pod| {
        let since = |type_: &str, status: &str| {
            let before = pod["status"]["conditions"].as_array().and_then(|all| {
                all.iter().find(|one| one["type"] == type_ && one["status"] == status)
            });
            before.map_or_else(|| now.clone().into(), |one| one["lastTransitionTime"].clone())
        };
        let conditions = json!([
            {"type": "Ready", "status": word(ready), "lastTransitionTime": since("Ready", word(ready))},
            {"type": "PodScheduled", "status": "True", "lastTransitionTime": since("PodScheduled", "True")},
        ]);
        pod["status"] = json!({
            "phase": "Running",
            "podIP": container.address,
            "conditions": conditions,
            "initContainerStatuses": before_etcd,
            "containerStatuses": [{
                "name": "etcd", "ready": last_called, "restartCount": container.restarts, "image": "", "imageID": "",
                "state": state, "lastState": last,
            }],
        });
    });
}

fn unscheduled(world: &mut World, name: &str) {
    if world.pod(name).is_some_and(|(pod, _)| pod["status"]["phase"].is_null()) {
        let condition = json!({"type": "PodScheduled", "status": "False", "message": "0/4 nodes are available", "lastTransitionTime": world.clock()});
        world.api.set_status(&key("Pod", name), json!({"phase": "Pending", "conditions": [condition]}));
    }
}

/// Binds a restored volume as soon as there is a claim of its name, even before a Pod uses it (`FindMatchingVolume` in
/// pkg/volume/util). In Kubernetes this takes milliseconds, so no pass can come in between.
pub(crate) fn restored(world: &mut World) {
    for (name, disk) in std::mem::take(&mut world.restored) {
        let waits = |claim: &&Value| {
            claim["spec"]["volumeName"].is_null() && claim["metadata"]["deletionTimestamp"].is_null()
        };
        let claim = world.api.get("PersistentVolumeClaim", &name).filter(waits);
        if let Some(uid) = claim.map(|claim| identity(claim).1) {
            world.disks.insert(uid, disk);
            bind(world, &name, &format!("restored-{name}"));
        } else {
            world.restored.insert(name, disk);
        }
    }
}

/// Removes a volume that is being deleted once no Pod uses it. A Pod that is not scheduled does not count (`podUsesPVC`
/// in pkg/controller/volume/pvcprotection).
fn volumes(world: &mut World) {
    let deleting: Vec<(String, String)> = world
        .api
        .all("PersistentVolumeClaim")
        .filter(|claim| !claim["metadata"]["deletionTimestamp"].is_null())
        .map(identity)
        .collect();
    for (name, uid) in deleting {
        if world.api.get("Pod", &name).is_none_or(|pod| pod["spec"]["nodeName"].is_null()) {
            world.api.remove(&key("PersistentVolumeClaim", &name));
            if world.disks.remove(&uid).is_some_and(|disk| disk.foreign) {
                world.violate("I-3 volumes", &format!("the foreign data on {name} are gone with the claim"));
            }
        }
    }
}

/// Whether a spread constraint over nodes keeps the Pod off this one. Quorate's has a `minDomains` that makes `maxSkew` a limit.
fn is_full(world: &World, pod: &Value, node: &str) -> bool {
    let constraints = pod["spec"]["topologySpreadConstraints"].as_array().into_iter().flatten();
    constraints.filter(|rule| rule["topologyKey"] == super::HOSTNAME).any(|rule| {
        let leaver = &rule["labelSelector"]["matchExpressions"][0]["values"][0];
        let counts = |other: &&Value| {
            let member = &other["metadata"]["labels"]["quorate.dev/member"];
            other["spec"]["nodeName"] == node && member.is_string() && member != leaver
        };
        world.api.all("Pod").filter(counts).count() as u64 >= rule["maxSkew"].as_u64().unwrap()
    })
}
