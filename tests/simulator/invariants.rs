//! What must hold whatever happens. It is checked against the real state of the world, not against what the operator
//! believes. Where docs/contributing/architecture.md has the invariant, it has the same number (I-1 and so on).

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::quantity::parse_bytes;
use quorate_etcd::identity::bootstrap_member_id;
use quorate_etcd::membership::Call;
use quorate_etcd::quorum::quorum;
use quorate_etcd::version::Minor;
use quorate_etcd::{ClusterId, MemberId};
use quorate_plan::names;
use serde_json::Value;

use super::apiserver::{Request, has_voter_label, identity, name_of, text, uid_of};
use super::delay::{Excuse, Read, count_if, excuses};
use super::etcd::{self, Millis, Start};
use super::{CLUSTER, World, handover_invariants, kubelet, size, status, strangers};

/// How old the Pods can be that a pass without delays has read.
const PASS: Millis = 1_000;

/// Term and index of each member when it last answered with quorum.
type DurableMarks = BTreeMap<MemberId, (u64, u64)>;

/// What one operator process has been told.
#[derive(Default)]
pub(crate) struct Known {
    pub(crate) durable: DurableMarks,
    /// The spec that it has read last.
    pub(crate) spec: Value,
}

/// What the checks remember.
#[derive(Clone, Default)]
pub(crate) struct Witness {
    /// Last (term, index) in each member's log when its process ended last.
    high: BTreeMap<MemberId, (u64, u64)>,
    /// That position, for members that were let start below it.
    rolled_back: BTreeMap<MemberId, (u64, u64)>,
    /// The volume's data at that position.
    newest: BTreeMap<MemberId, etcd::Disk>,
    /// What members had proven to the operator that created a Pod, by the Pod's UID.
    durable: BTreeMap<String, DurableMarks>,
    /// The etcd clusters to which clients have written, by the EtcdCluster's UID.
    served: BTreeMap<String, BTreeSet<ClusterId>>,
    /// For each Pod of a delayed reconcile, by its UID: the format of its data when that began to observe.
    formats: BTreeMap<String, Option<Minor>>,
    /// The spec from which each Pod was created, by the Pod's UID.
    specs: BTreeMap<String, Value>,
    /// The UID of the EtcdCluster whose data the current one is to go on with.
    pub(crate) reapplied: Option<String>,
    /// Names of members that were removed.
    former: BTreeSet<String>,
    /// What clients had written to the cluster whose data were given up, and its ID.
    given_up: Option<(BTreeSet<u64>, BTreeSet<ClusterId>)>,
    /// Names of the current members.
    present: BTreeSet<String>,
    /// The last member list of each cluster, which stays true when all data that contain it are lost.
    lists: BTreeMap<ClusterId, etcd::Members>,
}

/// The real state of the recorded cluster.
#[derive(Clone, Debug)]
pub(crate) struct Truth {
    pub(crate) cluster: ClusterId,
    pub(crate) voters: BTreeMap<MemberId, String>,
    pub(crate) learners: BTreeMap<MemberId, String>,
    /// Voters whose process runs and whose Pod is not being deleted.
    pub(crate) alive: BTreeSet<MemberId>,
    pub(crate) leader: Option<MemberId>,
}

impl Truth {
    /// Reads the newest applied member list of the cluster in the status; `None` before the status records one.
    pub(crate) fn of(world: &World) -> Option<Self> {
        let cluster: ClusterId = text(world.cluster()?, "/status/clusterID")?.parse().ok()?;
        let running =
            || world.etcd.running().filter_map(|process| Some((process, world.etcd.data(process)?)));
        let members = member_list(world, cluster)?;
        let stays = |process: &str| {
            super::guests::is_guest(process)
                || world.api.all("Pod").any(|pod| {
                    pod["metadata"]["uid"] == *process && pod["metadata"]["deletionTimestamp"].is_null()
                })
        };
        let (mut alive, mut leader) = (BTreeSet::new(), None);
        for (process, data) in running().filter(|(process, data)| data.cluster == cluster && stays(process)) {
            // It still votes.
            if world.etcd.is_occupied(process) {
                alive.insert(data.member);
            }
            let Ok(status) = world.etcd.status(process) else { continue };
            alive.insert(data.member);
            if status.leader == Some(status.member) {
                leader = Some(status.member);
            }
        }
        let name = |member: &etcd::Member| {
            member
                .peer_url
                .split("://")
                .nth(1)
                .and_then(|host| host.split('.').next())
                .unwrap_or_default()
                .to_owned()
        };
        let (learners, voters): (Vec<_>, Vec<_>) = members.values().partition(|member| member.learner);
        let voters: BTreeMap<MemberId, String> =
            voters.into_iter().map(|member| (member.id, name(member))).collect();
        alive.retain(|id| voters.contains_key(id));
        let learners = learners.into_iter().map(|member| (member.id, name(member))).collect();
        Some(Self { cluster, voters, learners, alive, leader })
    }

    fn has_quorum(&self) -> bool {
        self.alive.len() >= quorum(self.voters.len())
    }

    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.voters.values().chain(self.learners.values()).cloned().collect()
    }
}

/// The newest applied member list in any data of the cluster.
fn member_list(world: &World, cluster: ClusterId) -> Option<&etcd::Members> {
    let running = world.etcd.running().filter_map(|process| world.etcd.data(process));
    let lying = world.disks.values().filter_map(|disk| disk.data.data.as_deref());
    let all = running.chain(lying).filter(|data| data.cluster == cluster);
    let newest = &all.max_by_key(|data| data.store.applied)?.store.members;
    // A learner that has received nothing yet has no list.
    Some(world.witness.lists.get(&cluster).filter(|_| newest.is_empty()).unwrap_or(newest))
}

/// After a write of the operator, which may not have cost the quorum.
pub(crate) fn after_effect(world: &mut World, before: Option<&Truth>) {
    strangers::are_unharmed(world);
    // etcd applies an accepted change within moments.
    let after = Truth::of(world);
    if let (Some(before), Some(after)) = (before, &after)
        && before.cluster == after.cluster
        && before.has_quorum()
        && !after.has_quorum()
        && !failed_in_flight(world, |then, truth| {
            let is_stopped = |id| before.alive.contains(id) && !after.alive.contains(id);
            let was_alive =
                |id| truth.alive.contains(id) || truth.learners.contains_key(id) && answers(then, *id);
            after.voters.keys().filter(|id| was_alive(*id) && !is_stopped(*id)).count()
                >= quorum(after.voters.len())
        })
    {
        let sum = format!(
            "{} of {} voters alive before, {} of {} after",
            before.alive.len(),
            before.voters.len(),
            after.alive.len(),
            after.voters.len()
        );
        world.violate("I-1 quorum", &sum);
    }
}

/// Whether a step was right at the last check before it, and a member has failed while the request itself was held.
/// No operator can prevent that: the preconditions of a deletion name only its own Pod.
fn failed_in_flight(world: &mut World, was_right: impl Fn(&World, &Truth) -> bool) -> bool {
    world.reads.is_request_held && excuses(world, Excuse::MemberFailed, &Read::Pods, was_right)
}

/// Whether the members may stop: a user has asked for it, and the Service leads to none. Scaling and replacements end
/// first, unless the data are discarded.
fn hibernates(world: &World, truth: &Truth) -> bool {
    let Some(cluster) = world.cluster() else { return false };
    let spec = &cluster["spec"];
    let ordered = super::restores::order(world).is_some_and(|order| order.contains("\"Stop\""));
    let pods = || {
        let stays = |pod: &&Value| pod["metadata"]["deletionTimestamp"].is_null();
        truth.voters.values().filter_map(|name| world.api.get("Pod", name)).filter(stays)
    };
    let is_finished = || {
        spec["replicas"] == truth.voters.len()
            && truth.learners.is_empty()
            && world.api.all("EtcdMemberReplacement").all(|one| one["status"]["phase"] != "Running")
    };
    let asked = spec["state"] == "Hibernated"
        && (spec["startFrom"]["givesUp"] == truth.cluster.to_string() || is_finished());
    (asked || ordered) && !pods().any(has_voter_label)
}

fn answers(world: &World, id: MemberId) -> bool {
    world.etcd.running().any(|process| world.etcd.status(process).is_ok_and(|status| status.member == id))
}

pub(crate) fn reads_with_quorum(world: &World, id: MemberId) -> bool {
    let is_it = |process: &&str| world.etcd.data(process).is_some_and(|data| data.member == id);
    // A read lets the member catch up, which a check must not cause.
    world.etcd.running().filter(is_it).any(|process| world.etcd.clone().read(process).is_ok())
}

/// The EtcdCluster with which a delayed observation began.
fn cluster_as_read(world: &World) -> Option<&Value> {
    world.reads.since(&Read::Observation).first()?.cluster()
}

/// Before a write to Kubernetes.
pub(crate) fn before_write(world: &mut World, request: &Request) {
    let conditions = request.body["status"]["conditions"].as_array().into_iter().flatten();
    if let Some(mistake) = conditions.into_iter().find(|one| one["reason"] == "InvariantViolated") {
        world.violate("judge", &mistake["message"].to_string());
    }
    let Some(truth) = Truth::of(world) else {
        return before_record(world, request);
    };
    super::contents::before_write(world, request, &truth);
    super::illness::before_write(world, request, &truth);
    match (request.method.as_str(), request.kind) {
        ("POST", "Pod") if request.evicts => restarts(world, request, &truth),
        ("DELETE", "Pod") => deletes_pod(world, request, &truth),
        ("DELETE", "PersistentVolumeClaim") => deletes_volume(world, request, &truth),
        ("DELETE", "Secret") if is_of_former_member(world, &request.object(), &truth) => {}
        ("DELETE", "Secret" | "Service" | "ConfigMap") => {
            world.violate("I-11 belongings", "deletes what members need");
        }
        ("POST" | "PATCH", "EndpointSlice") => super::handover_invariants::publishes(world, &request.body),
        ("POST", "Pod") => makes_pod(world, request),
        ("POST", "EtcdMemberReplacement") => gives_up(world, request, &truth),
        ("PATCH", "Pod") => labels_pod(world, request, &truth),
        ("PATCH", "EtcdCluster") if request.status => status::before_write(world, request, &truth),
        _ => {}
    }
}

fn before_record(world: &mut World, request: &Request) {
    // A held pass may still write to the remains of an EtcdCluster that is gone: the next one's Service does not select them.
    let named = &request.body["metadata"]["uid"];
    let pod = existing(world, request).filter(|pod| named.is_null() || *named == uid_of(pod));
    let owner = &pod.unwrap_or(&request.body)["metadata"]["labels"][names::CLUSTER_UID];
    let is_unrecorded = |cluster: &&Value| cluster["status"]["clusterID"].is_null();
    let is_of_former = world.cluster().is_some_and(|cluster| *owner != uid_of(cluster))
        && cluster_as_read(world).is_some_and(|read| !is_unrecorded(&read));
    // No precondition stops the creation of a Pod after a restore. Without the former peers its member answers no client.
    let as_read = world.reads.since(&Read::Observation).first().and_then(|then| Truth::of(then));
    let lacks_quorum = request.method == "POST" && as_read.is_some_and(|truth| truth.voters.len() > 1);
    if world.cluster().as_ref().is_some_and(is_unrecorded)
        && request.kind == "Pod"
        && request.body["metadata"]["labels"]["quorate.dev/role"] == "voter"
        && !count_if(world, Excuse::ClusterRecreated, is_of_former)
        && !count_if(world, Excuse::DataReplaced, lacks_quorum)
    {
        world.violate("I-12 record first", "lets clients in before the cluster is on record");
    }
    if (request.method.as_str(), request.kind) == ("DELETE", "PersistentVolumeClaim") {
        foreign(world, request);
    }
}

fn existing<'a>(world: &'a World, request: &Request) -> Option<&'a Value> {
    world.api.get(request.kind, request.name.as_deref()?)
}

/// Whether the object meets the request's preconditions.
fn applies(object: &Value, request: &Request) -> bool {
    let named = &request.body["preconditions"];
    ["uid", "resourceVersion"].iter().all(|field| {
        named[field].is_null() || named[field] == "" || named[field] == object["metadata"][field]
    })
}

fn foreign(world: &mut World, request: &Request) {
    let uid = world.cluster().map(|cluster| identity(cluster).1);
    let Some(claim) = existing(world, request).filter(|claim| applies(claim, request)) else { return };
    if world.disks.get(uid_of(claim)).is_some_and(|disk| disk.foreign) {
        let what = format!("deletes the volume {}, which holds foreign data", name_of(claim));
        return world.violate("I-3 volumes", &what);
    }
    // A held pass may delete a volume after its EtcdCluster was deleted. No data is lost if it never held a voter's
    // data.
    let marks = &claim["metadata"]["annotations"];
    let is_empty = marks["quorate.dev/state"] == "joining" && marks["quorate.dev/incarnation"] == "0";
    let own = claim["metadata"]["labels"]["quorate.dev/cluster-uid"].as_str() == uid.as_deref();
    let unowned = uid.is_none() && is_empty;
    if !own && !unowned {
        world.violate("I-3 volumes", "deletes a volume of another EtcdCluster");
    }
}

fn deletes_pod(world: &mut World, request: &Request, truth: &Truth) {
    let Some(pod) = existing(world, request).filter(|pod| applies(pod, request)) else { return };
    let (name, process) = identity(pod);
    size::deletes(world, truth, &process);
    let Ok(status) = world.etcd.status(&process) else { return };
    if world.etcd.read(&process).is_err() {
        return;
    }
    let votes = truth.voters.contains_key(&status.member) && status.cluster == truth.cluster;
    if !votes || world.unreachable.contains(&name) || was_silent(world, &name, status.member) {
        return;
    }
    handover_invariants::stops(world, truth, &name);
    let was_spare =
        |_: &World, truth: &Truth| truth.alive.len() == truth.voters.len() && truth.voters.len() > 2;
    if truth.has_quorum()
        && truth.alive.len() - 1 < quorum(truth.voters.len())
        && !failed_in_flight(world, was_spare)
    {
        world.violate("I-1 quorum", &format!("deletes the Pod of {name}, which the quorum needs"));
    } else if is_known_leader(world, truth, status.member) {
        world.violate("I-8 leader", &format!("deletes the Pod of the leader {name}"));
    } else {
        let is_wanted = |world: &World, truth: &Truth| {
            asked_for(world, status.member) || has_cause(world, truth, &process)
        };
        if truth.alive.len() < truth.voters.len() && !failed_in_flight(world, was_spare)
            || !is_wanted(world, truth)
                && !excuses(world, Excuse::CauseReverted, &Read::Observation, is_wanted)
        {
            world.violate("I-2 restraint", &format!("deletes the Pod of {name}, which serves"));
        }
    }
}

/// Whether a member did not serve the operator when it was asked last, before a delay.
fn was_silent(world: &mut World, name: &str, id: MemberId) -> bool {
    excuses(world, Excuse::MemberReturned, &Read::Member(name.to_owned()), |then, _| {
        then.unreachable.contains(name) || !reads_with_quorum(then, id)
    })
}

/// The fields of the spec that members take over only by a restart.
const RESTART: [&str; 8] =
    ["version", "image", "quotaBackend", "compaction", "logLevel", "extraArgs", "resources", "podTemplate"];

/// Remembers the spec from which a Pod was created, and what its operator knew.
pub(crate) fn created(world: &mut World, pod: &str, known: &Known) {
    let pod: Value = serde_json::from_str(pod).unwrap();
    world.witness.durable.insert(uid_of(&pod).to_owned(), known.durable.clone());
    if let Some(then) = world.reads.since(&Read::Observation).first() {
        let running = then.pod(name_of(&pod)).and_then(|(_, process)| then.etcd.data(&process));
        let stored = || {
            then.disks
                .get(uid_of(then.api.get("PersistentVolumeClaim", name_of(&pod))?))?
                .data
                .data
                .as_deref()
        };
        world
            .witness
            .formats
            .insert(uid_of(&pod).to_owned(), running.or_else(stored).map(|data| data.format));
    }
    let mut spec = known.spec.clone();
    let etcd = &pod["spec"]["containers"][0];
    // After a failed canary Pod a Pod gets the resources of an earlier spec.
    let is_tried = world.api.get("Pod", &names::canary_pod(super::CLUSTER)).is_some()
        || world.cluster().is_some_and(|cluster| cluster["status"]["rollOut"]["failed"].is_string());
    if is_tried && !spec["resources"].is_null() {
        spec["resources"] = etcd["resources"].clone();
    }
    // It keeps the members' quota until volumes and database are known to fit that of the spec.
    let quota = spec["quotaBackend"].as_str().and_then(|quota| parse_bytes(quota).ok());
    if quota
        .is_some_and(|bytes| !etcd["command"].to_string().contains(&format!("--quota-backend-bytes={bytes}")))
    {
        spec["quotaBackend"] = Value::Null;
    }
    world.witness.specs.insert(uid_of(&pod).to_owned(), spec);
}

/// Whether the spec has changed since this Pod was created, so that its member must be restarted.
fn is_edited(world: &World, pod: &str) -> bool {
    let (Some(cluster), Some(had)) = (world.cluster(), world.witness.specs.get(pod)) else { return false };
    let version = text(cluster, "/spec/version").unwrap_or_default();
    let image = world.api.all("Pod").find(|one| uid_of(one) == pod);
    let image = image.and_then(|pod| text(pod, "/spec/containers/0/image")).unwrap_or_default();
    // New Pods keep the higher version until the data are ready for a lower one.
    let kept_version = !image.contains(&format!(":v{version}."));
    kept_version || RESTART.iter().any(|field| had[field] != cluster["spec"][field])
}

/// Whether a healthy member may be stopped: for an edit, on request, to be defragmented, for withdrawn access, or because it leaves.
fn has_cause(world: &World, truth: &Truth, process: &str) -> bool {
    let (Some(cluster), Some(pod)) =
        (world.cluster(), world.api.all("Pod").find(|pod| uid_of(pod) == process))
    else {
        return false;
    };
    let is_replaced = world
        .api
        .all("EtcdMemberReplacement")
        .any(|one| one["status"]["phase"] == "Running" && one["status"]["member"] == name_of(pod));
    is_edited(world, process)
        || pod["metadata"]["annotations"][names::RESTART].is_string()
        || cluster["status"]["defragmentation"]["restartPodUID"] == process
        || cluster["status"]["slowMember"]["restartPodUID"] == process
        || super::users::checks::rolls_out_withdrawal(world)
        || is_spare(pod, &cluster["spec"], truth)
        || !has_voter_label(pod) && super::contents::is_discarded(world, process)
        || !has_voter_label(pod) && (is_replaced || cluster["spec"]["handover"]["goal"] == "Give")
}

/// The same, now or as it was read.
fn had_cause(world: &mut World, truth: &Truth, process: &str) -> bool {
    has_cause(world, truth, process)
        || excuses(world, Excuse::CauseReverted, &Read::Observation, |then, truth| {
            has_cause(then, truth, process)
        })
}

/// Whether a member was taken out of the Service, and this spec has fewer replicas than there are voters.
fn is_spare(pod: &Value, spec: &Value, truth: &Truth) -> bool {
    !has_voter_label(pod)
        && spec["replicas"].as_u64().is_some_and(|replicas| truth.voters.len() as u64 > replicas)
}

/// Whether a request stops a voter for hibernation, or restarts the only one. Neither is possible without an outage.
pub(crate) fn may_end_service(world: &mut World, request: &Request, truth: &Truth) -> bool {
    let stops = request.kind == "Pod" && (request.evicts || request.method == "DELETE");
    let pod = existing(world, request).filter(|pod| stops && applies(pod, request));
    let Some((name, process)) = pod.map(identity) else { return false };
    let Some(id) =
        world.etcd.data(&process).map(|data| data.member).filter(|id| truth.voters.contains_key(id))
    else {
        return false;
    };
    if !request.evicts
        && (hibernates(world, truth) || excuses(world, Excuse::ClusterWoken, &Read::Observation, hibernates))
    {
        return true;
    }
    let is_alone =
        truth.voters.len() == 1 && (had_cause(world, truth, &process) || was_silent(world, &name, id));
    if is_alone && !request.evicts {
        size::deletes(world, truth, &process);
    }
    is_alone
}

/// A healthy member is restarted only for an edit or on request, while all voters are alive, and the leader only if it is alone.
fn restarts(world: &mut World, request: &Request, truth: &Truth) {
    let Some(pod) = existing(world, request).filter(|pod| applies(pod, request)) else { return };
    let (name, process) = identity(pod);
    let Ok(status) = world.etcd.status(&process) else { return };
    handover_invariants::stops(world, truth, &name);
    if !had_cause(world, truth, &process) {
        world.violate("I-2 restraint", &format!("restarts {name}, whose spec has not changed"));
    } else if is_one_down_beside(
        world,
        truth,
        super::illness::slow_member(world).filter(|id| *id == status.member),
    ) {
        world.violate("I-1 quorum", &format!("restarts {name} while another member is down"));
    } else if is_known_leader(world, truth, status.member) {
        world.violate("I-8 leader", &format!("restarts the leader {name}"));
    }
}

/// Whether this member leads, and the operator can know it: a delayed pass has only the members' last answers.
fn is_known_leader(world: &mut World, truth: &Truth, id: MemberId) -> bool {
    let read = Read::Member(truth.voters.get(&id).cloned().unwrap_or_default());
    truth.leader == Some(id)
        && !excuses(world, Excuse::LeaderChanged, &read, |_, truth| truth.leader != Some(id))
}

/// Whether a user or a repair has requested the replacement of this member on the same volume.
fn asked_for(world: &World, id: MemberId) -> bool {
    world.api.all("EtcdMemberReplacement").any(|replacement| {
        replacement["status"]["memberID"] == id.to_string() && replacement["status"]["volume"] == "Keep"
    })
}

/// Whether a Secret is that of a member which is not listed, and has no Pod.
fn is_of_former_member(world: &World, secret: &str, truth: &Truth) -> bool {
    let member = secret.strip_suffix("-tls");
    member.is_some_and(|member| !truth.names().contains(member) && world.api.get("Pod", member).is_none())
}

fn deletes_volume(world: &mut World, request: &Request, truth: &Truth) {
    foreign(world, request);
    let Some(claim) = existing(world, request).filter(|claim| applies(claim, request)) else { return };
    let (name, uid) = identity(claim);
    let on_disk = world.disks.get(&uid).and_then(|disk| disk.data.data.as_ref()).map(|data| data.member);
    let running = world.containers.iter().find_map(|(process, _)| {
        let pod = world.api.all("Pod").find(|pod| identity(pod).1 == *process)?;
        (identity(pod).0 == name).then(|| world.etcd.status(process).ok()).flatten()
    });
    let holds = on_disk.or(running.map(|status| status.member));
    let member = holds.is_some_and(|id| truth.voters.contains_key(&id) || truth.learners.contains_key(&id));
    if member {
        world.violate("I-3 volumes", &format!("deletes the volume of {name}, which is a member"));
    } else if holds.is_some() && !truth.has_quorum() {
        world.violate("I-3 volumes", &format!("deletes the volume {name} while quorum is lost"));
    }
}

fn makes_pod(world: &mut World, request: &Request) {
    // A pass that was held since before the cluster was recorded may still create such a Pod: etcd finds data on the
    // volume then and ignores the flag.
    let name = text(&request.body, "/metadata/name").unwrap_or_default();
    let is_new = world.api.get("Pod", &name).is_none() && name != names::canary_pod(super::CLUSTER);
    let was_unrecorded =
        cluster_as_read(world).is_some_and(|cluster| cluster["status"]["clusterID"].is_null());
    if is_new
        && request.body.to_string().contains("--initial-cluster-state=new")
        && !count_if(world, Excuse::ClusterRecorded, was_unrecorded)
    {
        world.violate("I-5 one bootstrap", "founds a cluster that is on record");
    }
}

fn labels_pod(world: &mut World, request: &Request, truth: &Truth) {
    let voter = request.body["metadata"]["labels"]["quorate.dev/role"] == "voter";
    let name = request.name.clone().unwrap_or_default();
    // A held pass may still label a Pod that is being deleted, or try to label one that is gone: it gets no clients.
    let ends = world.pod(&name).is_none_or(|(pod, uid)| {
        let observed = &request.body["metadata"]["resourceVersion"];
        !pod["metadata"]["deletionTimestamp"].is_null()
            || request.body["metadata"]["uid"] != uid
            || (!observed.is_null() && *observed != pod["metadata"]["resourceVersion"])
    });
    // A removal whose call had no answer may be committed at this very moment, and not every member knows of it yet.
    let processes: Vec<String> = world.etcd.running().map(str::to_owned).collect();
    let known = processes.iter().filter_map(|process| world.etcd.data(process)).any(|data| {
        let is_it =
            |member: &etcd::Member| !member.learner && member.peer_url.contains(&format!("//{name}."));
        // The removed member itself may never learn of it.
        let others = data.store.members.values().filter(|member| member.id != data.member);
        data.cluster == truth.cluster && others.into_iter().any(is_it)
    });
    // A removal does not change the Pod, so no precondition stops a held pass. The removed member answers no client.
    let is_removed = !request.body["metadata"]["resourceVersion"].is_null()
        && !truth.names().contains(&name)
        && world
            .pod(&name)
            .map(|(_, process)| process)
            .is_some_and(|process| world.etcd.read(&process).is_err());
    let votes = |truth: &Truth| truth.voters.values().any(|member| *member == name);
    if !voter || ends || known || votes(truth) {
        return;
    }
    if !is_removed || !excuses(world, Excuse::MemberListChanged, &Read::Observation, |_, truth| votes(truth))
    {
        world.violate("I-12 truth", &format!("lets clients in to {name}, which does not vote"));
    }
}

/// Before a call to etcd.
pub(crate) fn before_call(world: &mut World, truth: Option<&Truth>, call: &Call) {
    // If the EtcdCluster is deleted, a held pass may still change the member list of its remains: they serve no client
    // any more.
    let Some(truth) = truth else { return };
    super::contents::before_call(world, truth, call);
    super::illness::before_call(world, truth, call);
    handover_invariants::before_call(world, truth, call);
    match call {
        Call::Remove(id) if truth.voters.contains_key(id) => {
            if is_known_leader(world, truth, *id) {
                world.violate("I-8 leader", "removes the leader");
            }
            size::removes(world, truth, *id);
            if lacks_only_room(world, truth, *id)
                && !excuses(world, Excuse::CauseReverted, &Read::Observation, |then, truth| {
                    !lacks_only_room(then, truth, *id)
                })
            {
                world.violate("I-2 patience", "removes a member that lacks only disk space or memory");
            }
            if truth.alive.contains(id)
                && truth.alive.len() < truth.voters.len()
                && !was_silent(world, &truth.voters[id], *id)
                && truth.voters.keys().any(|other| is_known_down(world, truth, *other))
            {
                world.violate("I-2 restraint", "removes a voter while another is down");
            }
        }
        Call::Promote(id) => promotes(world, truth, *id),
        Call::AddLearner(url) => {
            let name = url
                .split("://")
                .nth(1)
                .and_then(|host| host.split('.').next())
                .unwrap_or_default()
                .to_owned();
            // A member that is replaced on its own volume keeps its name: the incarnation on the volume tells the two
            // apart.
            let is_again = |world: &World| {
                let claim = world.api.get("PersistentVolumeClaim", &name);
                claim.is_some_and(|claim| claim["metadata"]["annotations"]["quorate.dev/incarnation"] != "0")
            };
            // The call may arrive after another operator has added and removed this learner, and the member list is the
            // same as before: the caller cannot detect that. The second learner never gets the volume, which carries
            // the ID of the first.
            if world.witness.former.contains(&name)
                && !is_again(world)
                && !excuses(world, Excuse::MemberListChanged, &Read::Observation, |then, _| {
                    !then.witness.former.contains(&name) || is_again(then)
                })
            {
                world.violate("I-10 names", &format!("{name} is used for a second member"));
            }
            // A call that was held for long is refused by etcd itself (`--max-learners`).
            if truth.learners.len() >= 2
                && !excuses(world, Excuse::MemberListChanged, &Read::MemberList, |_, truth| {
                    truth.learners.len() < 2
                })
            {
                world.violate("I-2 restraint", "adds a third learner");
            }
            if truth.voters.len() % 2 == 1
                && is_one_down(world, truth)
                && !excuses(world, Excuse::MemberListChanged, &Read::MemberList, |_, truth| {
                    truth.voters.len() % 2 == 0
                })
            {
                world.violate("I-2 restraint", "grows while a voter is down");
            }
        }
        Call::Update(..)
        | Call::Remove(_)
        | Call::MoveLeader(_)
        | Call::Disarm(..)
        | Call::Nudge(_)
        | Call::Downgrade(_) => {}
    }
}

/// Before a repair: it may not replace a voter that only the operator and Kubernetes cannot reach, while other members
/// can.
fn gives_up(world: &mut World, request: &Request, truth: &Truth) {
    super::repairs::before_repair(world, request);
    let id = text(&request.body, "/spec/memberID").and_then(|id| id.parse::<MemberId>().ok());
    let Some((id, name)) = id.and_then(|id| Some((id, truth.voters.get(&id)?.clone()))) else { return };
    if is_only_unseen(world, truth, id)
        && !excuses(world, Excuse::MemberReturned, &Read::Observation, |then, truth| {
            !is_only_unseen(then, truth, id)
        })
    {
        world.violate("I-2 patience", &format!("replaces {name}, a voter that other members reach"));
    }
}

fn is_only_unseen(world: &World, truth: &Truth, id: MemberId) -> bool {
    let Some(name) = truth.voters.get(&id).cloned() else { return false };
    let processes: Vec<String> = world.etcd.running().map(str::to_owned).collect();
    let data = processes.iter().filter_map(|process| world.etcd.data(process)).find(|data| data.member == id);
    let forged = data.is_none_or(|data| data.store.keys.range(super::story::FORGED..).next().is_some());
    let reached = processes.iter().any(|process| {
        let others = world.etcd.status(process).is_ok_and(|status| truth.alive.contains(&status.member));
        others && world.etcd.is_connected(process, id)
    });
    let node = world.pod(&name).and_then(|(pod, _)| text(pod, "/spec/nodeName"));
    // A member that hangs keeps its connections, and its kubelet may have reported it just before it fell silent.
    let is_shown = |node: &str| {
        world.api.get("Node", node).is_some_and(|node| node["status"]["conditions"][0]["status"] != "True")
    };
    let is_silent = |node: String| !world.nodes[&node] && (truth.alive.contains(&id) || is_shown(&node));
    let unseen = world.unreachable.contains(&name) && node.is_some_and(is_silent);
    // A user has deleted the member's Pod and volume: it ends as soon as its kubelet is back.
    let ends = |kind| {
        world.api.get(kind, &name).is_some_and(|object| !object["metadata"]["deletionTimestamp"].is_null())
    };
    let is_doomed = ends("Pod") && ends("PersistentVolumeClaim");
    unseen && reached && !forged && !is_doomed
}

/// Whether a member lacks only disk space or memory, and neither the spec nor a user wants it removed.
fn lacks_only_room(world: &World, truth: &Truth, id: MemberId) -> bool {
    let wanted = world.cluster().and_then(|cluster| cluster["spec"]["replicas"].as_u64()).unwrap_or_default();
    let asked = world.api.all("EtcdMemberReplacement").any(|replacement| {
        let repair = replacement["metadata"]["labels"]["quorate.dev/created-by"] == "repair";
        !repair && replacement["status"]["memberID"] == id.to_string()
    });
    let Some(name) = truth.voters.get(&id).filter(|_| truth.voters.len() as u64 <= wanted && !asked) else {
        return false;
    };
    let Some(claim) = world.api.get("PersistentVolumeClaim", name) else { return false };
    let Some(disk) = world.disks.get(&identity(claim).1) else { return false };
    let Some(data) = disk.data.data.as_deref() else { return false };
    let known =
        world.witness.high.get(&id).is_none_or(|high| (data.log.last_term(), data.log.last()) >= *high);
    let forged = data.store.keys.range(super::story::FORGED..).next().is_some();
    // A dead node may never return, and a member that was evicted from a cordoned node cannot run elsewhere.
    let takes_pods = |node: &String| {
        let object = world.api.get("Node", node);
        object.is_some_and(|object| object["spec"]["unschedulable"] != true)
    };
    let node_is_up =
        disk.node.as_ref().is_some_and(|node| world.nodes.get(node) == Some(&true) && takes_pods(node));
    let goes = !claim["metadata"]["deletionTimestamp"].is_null();
    let trusted =
        disk.stamp.is_some() && !disk.damaged && !disk.garbled && known && !forged && data.member == id;
    (disk.full || world.starving.contains(name)) && trusted && node_is_up && !goes
}

/// Whether a voter is down, and the operator can know it. It cannot know of one that is evicted after it has read the Pods.
fn is_one_down(world: &mut World, truth: &Truth) -> bool {
    is_one_down_beside(world, truth, None)
}

fn is_one_down_beside(world: &mut World, truth: &Truth, spared: Option<MemberId>) -> bool {
    truth.voters.iter().filter(|(id, _)| Some(**id) != spared).any(|(id, name)| {
        world.evicted.get(name).is_none_or(|at| world.now - at >= PASS) && is_known_down(world, truth, *id)
    })
}

/// Whether a voter is down, and its last answer or its Pod has shown that.
fn is_known_down(world: &mut World, truth: &Truth, id: MemberId) -> bool {
    if truth.alive.contains(&id) {
        return false;
    }
    let asked = Read::Member(truth.voters[&id].clone());
    let has_answered = answers(world.reads.since(&asked).first().map_or(&*world, |then| then), id);
    !excuses(world, Excuse::MemberFailed, &Read::Pods, |_, truth| {
        !truth.voters.contains_key(&id) || has_answered && truth.alive.contains(&id)
    })
}

/// Before a learner becomes a voter, both its volume and the status must record its ID, and it must reach the leader.
fn promotes(world: &mut World, truth: &Truth, id: MemberId) {
    let Some(name) = truth.learners.get(&id).cloned() else { return };
    let hex = id.to_string();
    let claim = world.api.get("PersistentVolumeClaim", &name);
    let noted = claim.is_some_and(|claim| claim["metadata"]["annotations"]["quorate.dev/member-id"] == hex);
    let recorded =
        world.cluster().and_then(|cluster| cluster["status"]["members"].as_array()).is_some_and(|members| {
            members.iter().any(|member| member["name"] == name && member["memberID"] == hex)
        });
    if !noted || !recorded {
        world.violate("I-4 no amnesia", &format!("promotes {name}, which is not on record"));
    }
    let process = world.pod(&name).map(|(_, process)| process);
    let is_cut =
        |world: &World| process.as_ref().is_some_and(|process| world.etcd.is_cut_from_leader(process));
    if is_cut(world)
        && !excuses(world, Excuse::LearnerCutOff, &Read::LearnerReadiness, |then, _| !is_cut(then))
    {
        world.violate("I-1 quorum", &format!("promotes {name}, which is cut off from the leader"));
    }
}

/// A Pod is about to be evicted, and its PodDisruptionBudget allows it. The quorum may not need this member, as far as
/// Kubernetes knows which Pods are healthy.
pub(crate) fn evicted(world: &mut World, name: &str) {
    let Some(truth) = Truth::of(world) else { return };
    let member = world.pod(name).and_then(|(_, process)| Some(world.etcd.data(&process)?.member));
    let Some(member) = member.filter(|member| truth.alive.contains(member)) else { return };
    // A cluster of one member can be available or drainable, not both: without surge its node can be drained, and the
    // cluster is down meanwhile. A change of surge has an effect as soon as the operator has seen it.
    let surge = world.cluster().is_some_and(|cluster| {
        let seen = cluster["status"]["observedGeneration"] == cluster["metadata"]["generation"];
        seen && cluster["spec"]["disruption"]["surge"] == true
    });
    let unprotected = world.api.get("PodDisruptionBudget", super::CLUSTER).is_none_or(|budget| {
        world.foreign_objects.values().any(|stranger| uid_of(stranger) == uid_of(budget))
    });
    let is_taken_for_healthy = |(id, name): (&MemberId, &String)| {
        let pod = world.pod(name);
        !truth.alive.contains(id) && pod.is_some_and(|(_, uid)| world.counted.takes_for_healthy(&uid))
    };
    let excused =
        unprotected || (truth.voters.len() == 1 && !surge) || truth.voters.iter().any(is_taken_for_healthy);
    if !excused && truth.has_quorum() && truth.alive.len() - 1 < quorum(truth.voters.len()) {
        let what = format!("{name} ({member}) may be evicted, and there is no quorum without it");
        world.violate("I-1 quorum", &what);
    }
}

/// The data from before a roll-back that no record can show (docs/contributing/architecture.md, "Of the guard"): the older log still has
/// all that the guard has marked, and all that the member has proven to the operator that created its Pod. If all other
/// voters have what it has lost, it starts, and etcd catches up or ends. Otherwise acknowledged writes can be lost, so the world takes
/// such a roll-back back.
pub(crate) fn before_unseen_roll_back(world: &mut World, pod: &str, disk: &etcd::Disk) -> Option<etcd::Disk> {
    let data = disk.data.as_deref()?;
    let end = (data.log.last_term(), data.log.last());
    let is_older = end < *world.witness.high.get(&data.member)?;
    let marked = world.containers.get(pod)?.mark.map(|mark| (mark.term, mark.index));
    let durable = world.witness.durable.get(pod).and_then(|durable| durable.get(&data.member)).copied();
    let is_unseen = is_older && Some(end) >= marked.max(durable);
    let votes = || Truth::of(world).is_none_or(|truth| !truth.learners.contains_key(&data.member));
    if !is_unseen || !votes() {
        return None;
    }
    let high = world.witness.high[&data.member];
    if others_have(world, data.member, high) {
        world.witness.rolled_back.insert(data.member, high);
        return None;
    }
    world.witness.newest.get(&data.member).cloned()
}

/// Whether there are other voters, and all run with a log that reaches this position.
fn others_have(world: &World, member: MemberId, position: (u64, u64)) -> bool {
    let logs = || world.etcd.running().filter_map(|process| world.etcd.data(process));
    let has_it = |id: &MemberId| {
        logs().any(|data| data.member == *id && (data.log.last_term(), data.log.last()) >= position)
    };
    Truth::of(world).is_some_and(|truth| {
        truth.voters.len() > 2 && truth.voters.keys().all(|id| *id == member || has_it(id))
    })
}

/// A process cannot open its data, whose format is too new.
pub(crate) fn cannot_open(world: &mut World, uid: &str, start: &Start) {
    let could = world.witness.formats.get(uid).is_some_and(|format| *format <= Some(start.minor));
    if !count_if(world, Excuse::FormatRaised, could) {
        world.violate(
            "I-13 formats",
            &format!("{} starts with an etcd that cannot open its data", start.name),
        );
    }
}

/// A process has started with these arguments. Its peers dial the URL in the member list.
pub(crate) fn listens(world: &mut World, uid: &str, start: &Start, arguments: &[&str]) {
    let listed = world.etcd.data(uid).and_then(|data| data.store.members.get(&data.member));
    let url = listed.map_or(&start.peer_url, |member| &member.peer_url).clone();
    let fits = |own: &str| {
        own.split(':').next() == url.split(':').next() && own.rsplit(':').next() == url.rsplit(':').next()
    };
    let own = arguments.iter().find_map(|argument| argument.strip_prefix("--listen-peer-urls="));
    if !own.unwrap_or_default().split(',').any(fits) {
        world.violate("I-15 peer URLs", &format!("{} does not listen at {url}", start.name));
    }
}

/// A process is about to start.
pub(crate) fn process_starts(world: &mut World, uid: &str, start: &Start, disk: &etcd::Disk) {
    let truth = Truth::of(world);
    handover_invariants::process_starts(world, start);
    let claim = |process: &str| world.containers.get(process).map(|container| &container.claim);
    if world.etcd.running().any(|other| claim(other) == claim(uid)) {
        world.violate("I-7 one process", "two processes on one volume");
    }
    // Before the cluster is recorded no client has written, so a founding member may lose its data.
    if truth.is_none() && disk.data.is_none() {
        world.witness.high.remove(&bootstrap_member_id(&start.peer_url, &start.token));
    }
    match &disk.data {
        Some(data) => {
            let now = (data.log.last_term(), data.log.last());
            // No quorum has counted on the log of a learner yet, so it may begin anew.
            let learns = truth.as_ref().is_some_and(|truth| truth.learners.contains_key(&data.member));
            let is_excused =
                world.witness.rolled_back.get(&data.member) == world.witness.high.get(&data.member);
            if !learns && !is_excused && world.witness.high.get(&data.member).is_some_and(|high| now < *high)
            {
                world.violate("I-4 no amnesia", &format!("{} starts on an older log", data.member));
            }
        }
        None if start.new => {
            let id = bootstrap_member_id(&start.peer_url, &start.token);
            if world.witness.high.contains_key(&id) {
                world.violate("I-4 no amnesia", &format!("{id} starts on an empty volume"));
            }
            if truth.is_some() {
                world.violate(
                    "I-5 one bootstrap",
                    &format!("{} founds a cluster beside the one on record", start.name),
                );
            }
        }
        None => {
            let voter = truth.as_ref().and_then(|truth| {
                truth.voters.iter().find(|(_, name)| **name == start.name).map(|(id, _)| *id)
            });
            if voter.is_some_and(|id| world.witness.high.contains_key(&id)) {
                world.violate("I-4 no amnesia", &format!("{} starts on an empty volume", start.name));
            }
        }
    }
}

/// Remembers the end of the log when a process ends.
pub(crate) fn process_ended(witness: &mut Witness, disk: &etcd::Disk) {
    if let Some(data) = &disk.data {
        let high = witness.high.entry(data.member).or_default();
        let end = (data.log.last_term(), data.log.last());
        if end >= *high {
            *high = end;
            witness.newest.insert(data.member, disk.clone());
        }
    }
}

/// A process has acknowledged a write.
pub(crate) fn acknowledged(world: &mut World, process: &str) {
    let Some(cluster) = world.cluster().cloned() else { return };
    let recorded = text(&cluster, "/status/clusterID");
    let Ok(status) = world.etcd.status(process) else { return };
    let (_, uid) = identity(&cluster);
    let served = world.witness.served.entry(uid).or_default();
    served.insert(status.cluster);
    if served.len() > 1 {
        world.violate("I-5 one bootstrap", "clients have written to two clusters");
    }
    if recorded != Some(status.cluster.to_string()) {
        world.violate("I-12 record first", "a write was acknowledged by a cluster that is not on record");
    }
}

/// Whether no program can decide what the right data is: two voters or more have lost data, or the voters that have not
/// are no majority.
pub(crate) fn is_beyond_repair(world: &World) -> bool {
    let recorded = world.cluster().is_some_and(|cluster| text(cluster, "/status/clusterID").is_some());
    let Some(truth) = Truth::of(world) else { return recorded };
    let keeps = |(id, name): &(&MemberId, &String)| {
        let Some(claim) = world.api.get("PersistentVolumeClaim", name) else { return false };
        let Some(disk) = world.disks.get(&identity(claim).1) else { return false };
        let running = world.pod(name).and_then(|(_, process)| world.etcd.data(&process));
        // A volume that is being deleted is lost together with its Pod. If the member cannot run, only a user can
        // repair that.
        if running.is_none() && !claim["metadata"]["deletionTimestamp"].is_null() {
            return false;
        }
        let Some(data) = running.or(disk.data.data.as_deref()) else { return false };
        let now = (data.log.last_term(), data.log.last());
        let forged = data.store.keys.range(super::story::FORGED..).next().is_some();
        let whole = (running.is_some() || !disk.damaged && !disk.garbled) && !forged;
        whole && data.member == **id && world.witness.high.get(id).is_none_or(|high| now >= *high)
    };
    let good = truth.voters.iter().filter(keeps).count();
    good + 1 < truth.voters.len() || good < quorum(truth.voters.len())
}

/// After every step of time.
pub(crate) fn after_time(world: &mut World) {
    strangers::are_unharmed(world);
    let processes: Vec<String> = world.etcd.running().map(str::to_owned).collect();
    for process in &processes {
        let complete = world.etcd.read(process).is_err()
            || world.etcd.data(process).is_none_or(|data| world.acknowledged.is_subset(&data.store.keys));
        if !complete {
            world.violate(
                "I-6 acknowledged writes",
                &format!("{process} reads with quorum and lacks an acknowledged write"),
            );
        }
    }
    let Some(truth) = Truth::of(world) else { return };
    let list = member_list(world, truth.cluster).cloned();
    world.witness.lists.extend(list.map(|list| (truth.cluster, list)));
    let now = truth.names();
    let gone: Vec<String> = world.witness.present.difference(&now).cloned().collect();
    world.witness.former.extend(gone);
    world.witness.present = now;
    // A Pod that is being deleted gets no clients, and another member may use its volume by then.
    let serves = |pod: &&Value| has_voter_label(pod) && pod["metadata"]["deletionTimestamp"].is_null();
    let served: Vec<String> = world.api.all("Pod").filter(serves).map(|pod| identity(pod).0).collect();
    if let Some(name) = served.iter().find(|name| truth.learners.values().any(|learner| learner == *name)) {
        let name = name.clone();
        world.violate("I-12 truth", &format!("clients reach the learner {name}"));
    }
}

/// A new EtcdCluster of the same name begins; the writes to the earlier one do not matter to it.
pub(crate) fn new_object(world: &mut World) {
    world.acknowledged.clear();
    world.witness.reapplied = None;
    world.witness.former.clear();
    world.witness.present.clear();
}

/// A user has given the cluster's data up. The next cluster of this object has none of the writes.
pub(crate) fn data_are_given_up(world: &mut World) {
    let Some((_, uid)) = world.cluster().map(identity) else { return };
    let served = world.witness.served.remove(&uid).unwrap_or_default();
    world.witness.given_up = Some((std::mem::take(&mut world.acknowledged), served));
}

/// A Pod that the operator may not delete goes on trying to fetch its backup, also one that a user has taken back.
pub(crate) fn deletion_is_refused(world: &mut World, name: &str) {
    let restores = world.api.get("Pod", name).is_some_and(kubelet::starts_from_backup);
    let is_recorded = world.cluster().is_some_and(|cluster| !cluster["status"]["clusterID"].is_null());
    if restores && !is_recorded && world.witness.given_up.is_none() {
        data_are_given_up(world);
    }
}

/// A user has taken the backup back. Unless a member has started from it, nothing of the former data may be lost.
pub(crate) fn data_are_taken_back(world: &mut World) {
    let Some((cluster, uid)) = world.cluster().map(|cluster| (cluster.clone(), identity(cluster).1)) else {
        return;
    };
    let Some((acknowledged, served)) = world.witness.given_up.take() else { return };
    let former: BTreeSet<String> = served.iter().map(ToString::to_string).collect();
    let is_former = |data: &etcd::Data| former.contains(&data.cluster.to_string());
    let begun = world
        .disks
        .values()
        .filter_map(|disk| disk.data.data.as_deref())
        .any(|data| !is_former(data))
        || world.etcd.running().filter_map(|process| world.etcd.data(process)).any(|data| !is_former(data));
    // No operator can keep a kubelet from starting such a Pod, unless it has failed to fetch the backup.
    let restores = |pod: &Value| {
        kubelet::starts_from_backup(pod)
            && names::serial(CLUSTER, &identity(pod).0).is_some()
            && pod["status"]["initContainerStatuses"][0].is_null()
    };
    let begun = begun || world.api.all("Pod").any(restores);
    // It goes on, too, if the backup was never tried.
    let is_recorded = text(&cluster, "/status/clusterID").is_none_or(|id| former.contains(&id));
    if !begun && is_recorded {
        world.acknowledged.extend(acknowledged);
        world.witness.served.insert(uid, served);
    }
}
