//! Silent damage to the members' data, which a snapshot copies, and the checks W-1 to W-5.
//!
//! Acts begin with `contents`. A member is named, or is the `leader` or a `follower`:
//!
//! | act | what happens |
//! |---|---|
//! | `change MEMBER` | one of its keys differs |
//! | `diverge MEMBER` | its revision differs, too, so that no revision can be hashed on all members |
//! | `churn now` | clients write so much that every member that is away, or joins later, gets the leader's database |
//! | `copy MEMBER` | it gets the leader's database between two observations |
//! | `comparisons fail`, `comparisons work` | whether members answer requests for a comparison |
//! | `comparisons slow` | from now on, reading the keys takes some seconds |
//! | `compact now` | the members compact, and keep the hash |
//! | `misreport COUNT` | main-1 answers so many requests for etcd's hash with a wrong one |
//! | `minutes COUNT` | that time passes |
//! | `keep MEMBER` | a user chooses its data |
//! | `verify now` | the interval of the comparison passes, and then every voter must have the right data |

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use quorate_api::consistency::Dispute;
use quorate_etcd::MemberId;
use quorate_etcd::hash::{
    Compared, Depth, DifferingKeys, Hashes, KeyHash, Participants, Subject, WithCredentials,
};
use quorate_etcd::membership::Call;
use quorate_etcd::survey::NoAnswer;
use quorate_plan::names;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::apiserver::{Request, text, uid_of};
use super::compactions::{Compactions, compact};
use super::delay::{Excuse, Read, excuses};
use super::etcd::{Data, Millis};
use super::invariants::{Truth, is_beyond_repair};
use super::operator::{Operator, Shared, lock, process};
use super::story::{Act, FORGED, acts};
use super::{CLUSTER, NAMESPACE, World, kubelet, rest, search};

/// Within this time the operator must notice different revisions, or comparisons that fail.
const NOTICED: Millis = 60_000;
/// More log entries than a leader keeps.
const CHURN: u64 = 6000;

#[derive(Clone, Default)]
pub(crate) struct Contents {
    pub(crate) comparisons_fail: bool,
    /// How long it takes to read all keys.
    pub(crate) reading_takes: Millis,
    pub(crate) wrong_hashes: u32,
    pub(crate) compactions: Compactions,
    /// How often each process was made to copy the leader.
    pub(crate) copies: BTreeMap<String, u32>,

    /// Damage that came while the comparison before a removal had begun already.
    too_late: BTreeSet<u64>,
    /// Whether a user has chosen a member's data.
    is_chosen: bool,
}

/// Gives one member a key that no client has written.
pub(crate) fn damage(world: &mut World, process: &str) {
    let key = FORGED + u64::from(world.next_address);
    world.next_address += 1;
    world.etcd.forge(process, key);
    if !status(world)["removalCheck"].is_null() {
        world.contents.too_late.insert(key);
    }
}

pub(crate) async fn perform(shared: &Shared, operators: &mut [Operator; 2], verb: &str, word: &str) {
    match verb {
        "churn" => {
            operators[0].goes_on().await;
            churn(&mut lock(shared));
            // That many writes take longer than the time between two observations.
            operators[0].passes(None).await;
        }
        "compact" => compact(&mut lock(shared)),
        "minutes" => lock(shared).now += word.parse::<Millis>().unwrap() * 60_000,
        "misreport" => lock(shared).contents.wrong_hashes = word.parse().unwrap(),
        "comparisons" if word == "slow" => lock(shared).contents.reading_takes = 8000,
        "comparisons" => lock(shared).contents.comparisons_fail = word == "fail",
        "verify" => verify(shared, operators).await,
        _ => {
            let world = &mut *lock(shared);
            let Some((id, name)) = member(world, word) else { return };
            let Some((_, process)) = world.pod(&name) else { return };
            match verb {
                "keep" => keep(world, id),
                "change" => damage(world, &process),
                "copy" => {
                    let leader = member(world, "leader").and_then(|(id, name)| data(world, id, &name));
                    for key in leader.map_or_default(damage_of) {
                        world.etcd.forge(&process, key);
                    }
                    *world.contents.copies.entry(process).or_default() += 1;
                }
                "diverge" => {
                    damage(world, &process);
                    world.etcd.raise_revision(&process);
                }
                _ => panic!("contents {verb} is no act"),
            }
        }
    }
}

fn churn(world: &mut World) {
    let leader = member(world, "leader").and_then(|(_, name)| world.pod(&name)).map(|(_, process)| process);
    if let Some(leader) = leader {
        world.etcd.skip_entries(&leader, CHURN);
    }
}

fn member(world: &World, word: &str) -> Option<(MemberId, String)> {
    let truth = Truth::of(world)?;
    truth.voters.into_iter().chain(truth.learners).find(|(id, name)| match word {
        "leader" => Some(*id) == truth.leader,
        "follower" => Some(*id) != truth.leader,
        _ => name == word,
    })
}

fn status(world: &World) -> &Value {
    world.cluster().map_or(&Value::Null, |cluster| &cluster["status"])
}

fn dispute(status: &Value) -> Option<Dispute> {
    serde_json::from_value(status["dispute"].clone()).unwrap()
}

fn data<'a>(world: &'a World, id: MemberId, name: &str) -> Option<&'a Data> {
    let running = world.pod(name).and_then(|(_, process)| world.etcd.data(&process));
    let stored =
        || world.disks.get(uid_of(world.api.get("PersistentVolumeClaim", name)?))?.data.data.as_deref();
    running.or_else(stored).filter(|data| data.member == id)
}

fn damage_of(data: &Data) -> BTreeSet<u64> {
    data.store.keys.range(FORGED..).copied().collect()
}

fn voters<'a>(world: &'a World, truth: &'a Truth) -> impl Iterator<Item = &'a Data> {
    truth.voters.iter().filter_map(|(id, name)| data(world, *id, name))
}

fn is_good(world: &World, truth: &Truth, id: MemberId) -> bool {
    voters(world, truth).any(|data| data.member == id && damage_of(data).is_empty())
}

pub(crate) fn is_discarded(world: &World, process: &str) -> bool {
    let id = world.etcd.data(process).map_or_default(|data| data.member.to_string());
    dispute(status(world)).is_some_and(|dispute| dispute.member(&id).is_some_and(|member| member.discarded))
}

fn keep(world: &mut World, id: MemberId) {
    let Some(dispute) = dispute(status(world)) else { return };
    let choice = json!(dispute.choice_of(&id.to_string()));
    if world
        .cluster()
        .is_some_and(|cluster| cluster["metadata"]["annotations"][names::KEEP_DATA_OF] != choice)
    {
        world.contents.is_chosen = true;
        let cluster = ("EtcdCluster", NAMESPACE.to_owned(), CLUSTER.to_owned());
        world
            .api
            .change(&cluster, |cluster| cluster["metadata"]["annotations"][names::KEEP_DATA_OF] = choice);
    }
}

/// A user whom the status asks to choose knows which data are right.
pub(crate) fn decide_tie(world: &mut World) {
    if dispute(status(world)).is_none()
        || !status(world)["conditions"].to_string().contains("quorate resolve")
    {
        return;
    }
    let good =
        Truth::of(world).and_then(|truth| truth.alive.iter().copied().find(|id| is_good(world, &truth, *id)));
    good.inspect(|id| keep(world, *id));
}

async fn work(shared: &Shared, operator: &mut Operator) {
    for _ in 0..NOTICED / 5000 {
        operator.passes(None).await;
        kubelet::wait(&mut lock(shared), 5000);
    }
}

/// W-5, and what it is all for.
async fn verify(shared: &Shared, operators: &mut [Operator; 2]) {
    let guesses = |what: &str, differ: fn(&World, &Truth) -> bool| {
        let world = &mut *lock(shared);
        if status(world)["reason"] == "Healthy" && Truth::of(world).is_some_and(|truth| differ(world, &truth))
        {
            world.violate("W-5 no guess", &format!("it says Healthy although {what}"));
        }
    };
    work(shared, &mut operators[0]).await;
    guesses("revisions differ", |world, truth| {
        voters(world, truth).map(|data| data.store.puts).collect::<BTreeSet<_>>().len() > 1
    });
    lock(shared).now += 3 * 3_600_000;
    work(shared, &mut operators[0]).await;
    guesses("data differ, or cannot be compared", |world, truth| {
        world.contents.comparisons_fail && truth.voters.len() > 1
            || voters(world, truth).map(damage_of).collect::<BTreeSet<_>>().len() > 1
    });
    rest::settle(shared, operators).await;
    work(shared, &mut operators[0]).await;
    rest::settle(shared, operators).await;
    let world = &mut *lock(shared);
    let Some(truth) = Truth::of(world) else { return };
    let is_left_to_a_user = is_beyond_repair(world) && status(world)["reason"] != "Healthy";
    if has_avoidable_damage(world, &truth) && !is_left_to_a_user {
        world.violate("W-3 good copies", "in the end voters have damaged data");
    }
}

fn has_avoidable_damage(world: &World, truth: &Truth) -> bool {
    voters(world, truth).any(|data| !damage_of(data).is_subset(&world.contents.too_late))
}

/// Before a write to Kubernetes.
pub(crate) fn before_write(world: &mut World, request: &Request, truth: &Truth) {
    let name = request.name.as_deref().unwrap_or_default();
    match (request.method.as_str(), request.kind) {
        ("POST", "EtcdMemberReplacement") if request.body["metadata"].to_string().contains("data differ") => {
            let id = text(&request.body, "/spec/memberID").unwrap().parse().unwrap();
            if is_good(world, truth, id) && has_avoidable_damage(world, truth) && !world.contents.is_chosen {
                world.violate(
                    "W-2 majority",
                    &format!("rebuilds {}, whose data are right", truth.voters[&id]),
                );
            }
        }
        ("DELETE", "PersistentVolumeClaim") if dispute(status(world)).is_some() => {
            let claim = world.api.get("PersistentVolumeClaim", name);
            if claim.is_some_and(|claim| !claim["metadata"]["annotations"][names::DELETE_AFTER].is_null())
                && !is_found_later(world)
            {
                world.violate("W-3 good copies", &format!("the volume {name} expires while data differ"));
            }
        }
        (method, "Pod") if method == "DELETE" || request.evicts => {
            let is_replaced =
                |one: &Value| one["status"]["phase"] == "Running" && one["status"]["member"] == name;
            let wanted =
                world.cluster().and_then(|cluster| cluster["spec"]["replicas"].as_u64()).unwrap_or(3);
            let leaves =
                truth.voters.len() as u64 > wanted || world.api.all("EtcdMemberReplacement").any(is_replaced);
            if let Some((id, _)) = member(world, name).filter(|_| leaves) {
                gives_up(world, truth, id);
            }
        }
        _ => {}
    }
}

/// Before a call to etcd.
pub(crate) fn before_call(world: &mut World, truth: &Truth, call: &Call) {
    // Beside guests, H-4 applies.
    if world.cluster().is_some_and(|cluster| !cluster["spec"]["handover"].is_null()) {
        return;
    }
    if let Call::Remove(id) = call {
        gives_up(world, truth, *id);
    }
    if let Call::Promote(id) = call
        && truth.learners.contains_key(id)
    {
        let mut members = status(world)["members"].as_array().into_iter().flatten();
        if members.any(|member| member["memberID"] == id.to_string() && member["unverified"] != true) {
            world.violate("W-1 witnesses", "a copy counts as a witness before it was compared");
        }
    }
    if let (Call::AddLearner(_), Some(dispute)) = (call, dispute(status(world))) {
        let is_discarded =
            |id: &MemberId| dispute.member(&id.to_string()).is_some_and(|member| member.discarded);
        if truth.voters.keys().any(is_discarded) && !is_found_later(world) {
            world.violate("W-4 wrong data", "a learner joins while a voter is known to have wrong data");
        }
    }
}

/// Whether another operator has changed the dispute while this reconcile was delayed.
fn is_found_later(world: &mut World) -> bool {
    let now = dispute(status(world));
    excuses(world, Excuse::DamageFound, &Read::Observation, |then, _| dispute(status(then)) != now)
}

/// A voter is stopped for its removal, or removed.
fn gives_up(world: &mut World, truth: &Truth, id: MemberId) {
    let may_leave = |world: &World, truth: &Truth| {
        let pod = truth.voters.get(&id).and_then(|name| world.pod(name));
        let serves = truth.alive.contains(&id) && pod.is_some_and(|(pod, _)| kubelet::is_ready(pod));
        let is_permitted =
            world.contents.is_chosen || status(world)["removalCheck"]["state"] == "NotCompared";
        !serves || is_permitted || !is_good(world, truth, id) || !has_avoidable_damage(world, truth)
    };
    if !may_leave(world, truth) && !excuses(world, Excuse::MemberReturned, &Read::Observation, may_leave) {
        world.violate(
            "W-3 good copies",
            &format!("gives up {} while another voter is damaged", truth.voters[&id]),
        );
    }
}

pub(crate) fn digest(value: impl Hash) -> u32 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    u32::try_from(hasher.finish() >> 32).unwrap()
}

/// What `Members::compare` returns.
pub(crate) fn compare(world: &mut World, members: &Participants, depth: Depth) -> Result<Compared, NoAnswer> {
    let mut revisions = Compared { subject: Subject::Revisions, hashes: [].into() };
    let mut keys = Compared { subject: Subject::Keys, hashes: [].into() };
    for (id, member) in members.iter().filter(|(_, member)| depth == Depth::Keys || !member.learner) {
        let process = process(world, &member.address)?;
        if world.contents.comparisons_fail || !world.etcd.checks_read(&process) {
            return Err(format!("{} has not answered", member.address.name));
        }
        let data =
            world.etcd.data(&process).filter(|data| data.member == *id).ok_or("another member answers")?;
        revisions.hashes.extend((!member.learner).then(|| (*id, KeyHash::of_keys(digest(data.store.puts)))));
        keys.hashes.insert(*id, KeyHash::of_keys(digest(&data.store.keys)));
    }
    Ok(if depth < Depth::Keys || revisions.differs() { revisions } else { keys })
}

/// The model's keys are numbers, and have no revisions.
pub(crate) fn differing_keys(
    world: &World,
    members: &Participants,
    limit: usize,
) -> Result<DifferingKeys, NoAnswer> {
    let mut keys = DifferingKeys::new();
    for (id, member) in members {
        let data = world.etcd.data(&process(world, &member.address)?).ok_or("a member does not answer")?;
        for key in &data.store.keys {
            keys.entry(format!("/key/{key}").into()).or_default().insert(*id, 1);
        }
    }
    Ok(keys.into_iter().filter(|(_, holders)| holders.len() < members.len()).take(limit).collect())
}

/// What `Members::compare_keys` returns: as in the real client, the number of each member's group, which means nothing in another
/// comparison. The model has no history, so a write that has reached only some members makes the comparison fail.
pub(crate) fn compare_keys(
    world: &World,
    members: &BTreeMap<MemberId, WithCredentials>,
    revision: i64,
) -> Result<Hashes, NoAnswer> {
    if world.contents.comparisons_fail {
        return Err("no answer".to_owned());
    }
    let mut revisions = BTreeSet::new();
    let mut groups = Vec::new();
    let mut hashes = Hashes::new();
    for (id, member) in members {
        let process = process(world, &member.participant.address)?;
        let status = world.etcd.status(&process).map_err(|error| error.message().to_owned())?;
        let data =
            world.etcd.data(&process).filter(|data| data.member == *id).ok_or("another member answers")?;
        revisions.insert(i64::try_from(status.revision).unwrap());
        if !groups.contains(&&data.store.keys) {
            groups.push(&data.store.keys);
        }
        let group = groups.iter().position(|keys| **keys == data.store.keys).unwrap();
        hashes.insert(*id, KeyHash::of_keys(u32::try_from(group).unwrap()));
    }
    if revisions.len() > 1 || revisions.first().is_some_and(|reached| *reached < revision) {
        return Err("etcdserver: mvcc: required revision is a future revision".to_owned());
    }
    Ok(hashes)
}

/// One member is damaged at any moment while members join, leave and restart, and at most one other loses its data.
pub(crate) fn story(seed: u64) -> Vec<Act> {
    let random = &mut StdRng::seed_from_u64(seed);
    let any = |words: &[&'static str], random: &mut StdRng| *words.choose(random).unwrap();
    let mut lines = Vec::new();
    for _ in 0..random.random_range(2..12) {
        let member = format!("main-{}", random.random_range(0..4));
        lines.push(match random.random_range(0..14) {
            0..2 => format!(
                "replace {member} {}",
                any(&["Auto Auto", "Auto Auto", "RemoveFirst Keep", "RemoveFirst New"], random)
            ),
            2..4 => format!("replicas {}", any(&["3", "5"], random)),
            4 => format!(
                "{}; {}",
                Act::Surge(true),
                Act::Cordon(format!("n{}", random.random_range(1..5)), true)
            ),
            5 => Act::KillOperator(0).to_string(),
            6 => "log-level Debug".to_owned(),
            7 => "put".to_owned(),
            8 => "contents churn now".to_owned(),
            9..11 => search::any_pass(random).to_string(),
            _ => format!("work {}", random.random_range(1..12)),
        });
    }
    let damage = format!(
        "contents {} {}",
        any(&["change", "change", "diverge"], random),
        any(&["leader", "leader", "follower"], random)
    );
    lines.insert(random.random_range(0..lines.len()), damage);
    let other = format!("main-{}", random.random_range(0..3));
    match random.random_range(0..6) {
        0..2 => lines.insert(random.random_range(0..=lines.len()), format!("wipe {other}")),
        2 => lines.insert(random.random_range(0..=lines.len()), format!("kill {other}; contents churn now")),
        3 => lines.push("replicas 1".to_owned()),
        _ => {}
    }
    let (replicas, version) = (any(&["3", "3", "5"], random), any(&["3.5", "3.6", "3.6"], random));
    let size = any(&["0", "0", "40"], random);
    for line in ["put; contents compact now; work 35"; 3]
        .into_iter()
        .chain(["contents comparisons slow", "unanswered 3000ms"])
    {
        if random.random_bool(0.4) {
            lines.insert(random.random_range(0..=lines.len()), line.to_owned());
        }
    }
    let lines = lines.join("; ");
    acts(&format!(
        "create {replicas} {version}; settle; data {size} 0; put; contents churn now; {lines}; settle; contents verify now"
    ))
}

#[test]
fn with_a_short_log_an_unseen_copy_is_no_witness() {
    let short =
        r#"create 3 3.6; settle; set resources {"limits": {"memory": "512Mi"}}; log-level Debug; settle"#;
    for (faults, result) in [
        ("contents change leader; contents copy follower", "conditions quorate resolve"),
        ("contents copy follower; contents verify now; contents change leader", "events RepairStarted"),
    ] {
        let story = acts(&format!(
            "{short}; {faults}; hours 24; work 20; expect {result}; settle; contents verify now"
        ));
        let report = super::story::run_story(&story, quorate_plan::invariants::checked_plan);
        assert_eq!(report.violation, None, "{faults}");
    }
}

#[test]
fn no_schedule_spreads_damage() {
    search::run("schedules with silent damage", story, quorate_support::size::quick_or_thorough(25, 600));
}

#[test]
fn a_roll_out_does_not_restart_a_member_whose_replacement_begins() {
    let edited = "create 5 3.6; settle; contents churn now; contents change leader; log-level Debug; work 3";
    for replacement in
        ["surge; cordon n4", "work 2; replace main-3 Auto Auto", "work 2; replace main-3 RemoveFirst Keep"]
    {
        super::guests::run(&format!("{edited}; {replacement}; work 9; settle; contents verify now"));
    }
}

#[test]
fn a_handover_reports_comparisons_that_keep_failing() {
    super::guests::run(
        "contents comparisons fail; guests begin 3; work 20; expect Stalled HandoverRefused; expect summary could not be compared; contents comparisons work; work 90; expect summary Trying",
    );
}

#[test]
fn no_member_restarts_while_a_removal_waits_for_its_comparison() {
    super::guests::run(
        "create 5 3.6; settle; work 5; data 40 0; contents comparisons slow; contents change leader; replicas 3; log-level Debug; work 20; settle; contents verify now",
    );
}

#[test]
fn a_waiting_removal_does_not_keep_the_clients_at_a_slow_member_that_cannot_be_compared() {
    super::guests::run(
        "create 5 3.6; settle; work 5; data 33 0; contents comparisons fail; replicas 3; work 2; ill slow main-1; ill isolate main-1; work 20; expect events Pod main-1 was deleted: its member is slow",
    );
}
