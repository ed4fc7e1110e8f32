//! Members that run, but are slow or do not serve, and the guard that stops them by the operator's order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_etcd::MemberId;
use quorate_etcd::membership::Call;
use quorate_etcd::quorum::quorum;
use quorate_etcd::vitals::{Bottleneck, Examination, Slow};
use quorate_guard::disconnect::Order;
use quorate_plan::actions::{Plan, Step};
use quorate_plan::desired::Desired;
use quorate_plan::names;
use quorate_plan::observed::Observed;
use quorate_plan::observed::silence::SilenceNote;
use quorate_plan::rules::plan;
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::apiserver::{Request, name_of, text, uid_of};
use super::delay::{Excuse, Read, excuses};
use super::etcd::Millis;
use super::guests::run;
use super::invariants::Truth;
use super::story::{Act, acts};
use super::{World, kubelet, search};

/// The time for which a member is avoided.
pub(crate) const PROBATION: Millis = 600_000;

#[derive(Clone, Default)]
pub(crate) struct Illnesses {
    /// Processes whose disk does not answer.
    stalled: BTreeSet<String>,
    /// The member whose disk is slow.
    slow: Option<String>,
    /// Whether it is so slow that no member answers the operator in time while it leads.
    crawls: bool,
    /// The members without clients. All others have some.
    unused: BTreeSet<String>,
    /// Whether the operator has no samples, as after its start.
    is_unmeasured: bool,
    /// Processes whose raft messages the operator cannot count, although it gets their connections.
    uncounted: BTreeSet<String>,
    /// Since when processes with an order have failed the guard's check.
    failing: BTreeMap<String, Millis>,
    /// Processes that have closed their ports, and end when their disk answers.
    stopping: BTreeSet<String>,
}

pub(crate) fn perform(world: &mut World, verb: &str, member: &str) {
    let Some((_, process)) = world.pod(member) else { return };
    match verb {
        "stall" => {
            world.etcd.stall(&process);
            world.illnesses.stalled.insert(process);
        }
        "isolate" => {
            for other in
                world.etcd.running().filter(|other| *other != process).map(str::to_owned).collect::<Vec<_>>()
            {
                world.etcd.cut(&process, &other);
                world.etcd.cut(&other, &process);
            }
        }
        "slow" | "crawl" => {
            (world.illnesses.slow, world.illnesses.crawls) = (Some(member.to_owned()), verb == "crawl");
        }
        "uncounted" => drop(world.illnesses.uncounted.insert(process)),
        "unused" => drop(world.illnesses.unused.insert(member.to_owned())),
        "used" => drop(world.illnesses.unused.remove(member)),
        "unmeasured" | "measured" => world.illnesses.is_unmeasured = verb == "unmeasured",
        "cure" => {
            world.etcd.resume(&process);
            world.etcd.heal_all();
            world.illnesses.slow.take_if(|slow| slow == member);
        }
        _ => panic!("no member is ill by {verb}"),
    }
}

impl Illnesses {
    pub(crate) fn cure(&mut self) {
        (self.slow, self.is_unmeasured) = (None, false);
    }
}

/// Whether a process waits for its disk, so that its Pod cannot end.
pub(crate) fn cannot_end(world: &World, process: &str) -> bool {
    world.illnesses.stalled.contains(process) && world.etcd.is_paused(process)
}

/// Whether reads take longer than the operator waits.
pub(crate) fn leader_crawls(world: &World) -> bool {
    let slow = world.illnesses.slow.as_ref().filter(|_| world.illnesses.crawls);
    let status = slow.and_then(|slow| world.etcd.status(&world.pod(slow)?.1).ok());
    status.is_some_and(|status| status.leader == Some(status.member) && examination(world).slow.is_some())
}

/// What the operator's samples would say.
pub(crate) fn examination(world: &World) -> Examination {
    if world.illnesses.is_unmeasured {
        return Examination::default();
    }
    let runs = |pod: &&Value| world.etcd.status(uid_of(pod)).is_ok();
    let (slow, fast): (BTreeSet<String>, _) =
        (world.api.all("Pod").filter(runs).map(|pod| name_of(pod).to_owned()))
            .partition(|name| Some(name) == world.illnesses.slow.as_ref());
    let (own, others) = (Duration::from_millis(200), Duration::from_millis(2));
    let slow = slow.into_iter().next().filter(|_| fast.len() > 1);
    let slow = slow.map(|member| Slow { member, bottleneck: Bottleneck::Disk, own, others });
    Examination { slow, fast, without_clients: world.illnesses.unused.clone(), ..Examination::default() }
}

/// The members from which a process receives raft messages, by its metrics; `None` if it hangs.
pub(crate) fn received(world: &World, process: &str) -> Option<Result<BTreeSet<MemberId>, String>> {
    if world.illnesses.stopping.contains(process) {
        return Some(Err("connection refused".to_owned()));
    }
    if world.illnesses.uncounted.contains(process) {
        return None;
    }
    if !world.etcd.is_paused(process) {
        return Some(Ok(world.etcd.heard(process)));
    }
    let leader = Truth::of(world).and_then(|truth| truth.leader);
    world.illnesses.stalled.contains(process).then(|| Ok(leader.into_iter().collect()))
}

/// What the guard of a running etcd does about an order.
pub(crate) fn guard(world: &mut World, name: &str, process: &str, started: &str) {
    let annotation =
        world.api.get("Pod", name).and_then(|pod| pod["metadata"]["annotations"][names::DISCONNECT].as_str());
    let seconds = |time: jiff::Timestamp| time.as_second().cast_unsigned();
    let order = annotation.and_then(|text| {
        Order::valid(text.as_bytes(), seconds(started.parse().ok()?), seconds(world.timestamp()))
    });
    if let Some(order) = order.filter(|_| !world.etcd.checks_read(process)) {
        let since = *world.illnesses.failing.entry(process.to_owned()).or_insert(world.now);
        if Duration::from_millis(world.now - since) >= order.check_time()
            && world.illnesses.stopping.insert(process.to_owned())
        {
            world.note(&format!("the guard of {name} stops etcd"));
        }
    } else {
        world.illnesses.failing.remove(process);
    }
    if !world.etcd.is_paused(process) {
        world.illnesses.stalled.remove(process);
    }
    if !world.illnesses.stalled.contains(process)
        && world.illnesses.stopping.remove(process)
        && let Some(disk) = world.etcd.stop(process)
    {
        kubelet::ended(world, process, disk, json!({"signal": 15, "disconnected": true}));
    }
}

pub(crate) fn slow_member(world: &World) -> Option<MemberId> {
    let record = &world.cluster()?["status"]["slowMember"];
    text(record, "/memberID").filter(|_| record["recovered"].is_null())?.parse().ok()
}

pub(crate) fn before_write(world: &mut World, request: &Request, truth: &Truth) {
    let note = request.body["metadata"]["annotations"][names::DISCONNECT].as_str();
    let note = note.and_then(|note| serde_json::from_str::<SilenceNote>(note).ok());
    if note.is_some_and(|note| note.is_order() && note.until > world.timestamp()) {
        let name = request.object();
        if !is_expendable(world, truth, &name)
            && !excuses(world, Excuse::MemberReturned, &Read::Observation, |then, truth| {
                is_expendable(then, truth, &name)
            })
        {
            world.violate(
                "I-16 ill members",
                &format!("orders that {name} is stopped, although it votes or is needed"),
            );
        }
    }
    let stored = world.cluster().map(|cluster| &cluster["status"]["slowMember"]).filter(|_| request.status);
    let [was, is] =
        [stored, Some(&request.body["status"]["slowMember"])].map(|record| text(record?, "/memberID"));
    let since = stored.and_then(|stored| text(stored, "/since")?.parse::<jiff::Timestamp>().ok());
    let is_new = since.is_some_and(|since| world.timestamp().duration_since(since).as_mins() < 9);
    let stays = was.as_ref().is_some_and(|was| truth.voters.keys().any(|id| id.to_string() == *was));
    let is_current = world.cluster().is_some_and(|cluster| {
        cluster["metadata"]["resourceVersion"] == request.body["metadata"]["resourceVersion"]
    });
    if stays && is_new && is_current && is.is_some() && was != is {
        world.violate("I-17 slow members", "avoids a second member within ten minutes");
    }
}

/// Whether a member does not vote, or is slow and not ready, and the others are a quorum.
fn is_expendable(world: &World, truth: &Truth, name: &str) -> bool {
    let Some((id, _)) = truth.voters.iter().find(|(_, voter)| *voter == name) else { return true };
    let leads = |process: &&str| {
        world
            .etcd
            .status(process)
            .is_ok_and(|status| status.leader == Some(status.member) && status.member != *id)
    };
    let is_unheard = world.etcd.running().filter(leads).any(|leader| !world.etcd.heard(leader).contains(id));
    let is_down =
        slow_member(world) == Some(*id) && !world.api.get("Pod", name).is_some_and(kubelet::is_ready);
    (is_unheard || is_down)
        && truth.alive.iter().filter(|other| *other != id).count() >= quorum(truth.voters.len())
}

pub(crate) fn before_call(world: &mut World, truth: &Truth, call: &Call) {
    let Call::MoveLeader(id) = call else { return };
    let is_wrong = |world: &World, truth: &Truth| {
        let is_calm = world.api.all("EtcdMemberReplacement").next().is_none()
            && world.cluster().is_some_and(|cluster| {
                cluster["spec"]["replicas"] == truth.voters.len() && cluster["status"]["dispute"].is_null()
            });
        let all_serve = truth.voters.keys().all(|id| super::invariants::reads_with_quorum(world, *id))
            && world.unreachable.is_empty();
        slow_member(world) == Some(*id) && is_calm && all_serve && !world.api.all("Pod").any(was_disconnected)
    };
    if is_wrong(world, truth)
        && !excuses(world, Excuse::CauseReverted, &Read::Observation, |then, truth| !is_wrong(then, truth))
    {
        world.violate("I-17 slow members", "moves the leadership to the slow member");
    }
}

fn was_disconnected(pod: &Value) -> bool {
    pod["status"]["containerStatuses"][0]["lastState"].to_string().contains("disconnected")
}

/// A planted bug: it takes every member that does not answer for one that does not vote.
pub(crate) fn stops_a_busy_member(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    let silent = observed.record.members.keys().filter(|name| !observed.serves(name));
    seen.inquiries
        .unheard
        .get_or_insert_default()
        .causes
        .extend(silent.map(|name| (name.clone(), quorate_api::illness::Illness::Disk)));
    plan(desired, &seen)
}

/// A planted bug: it forgets the slow member as soon as another one is found.
pub(crate) fn follows_every_verdict(desired: &Desired, observed: &Observed) -> Plan {
    let mut seen = observed.clone();
    seen.record.slow.iter_mut().for_each(|slow| slow.since = jiff::Timestamp::MIN.to_string());
    let good = plan(desired, &seen);
    if good.record.as_ref().is_some_and(|record| {
        record.slow.as_ref().map(|slow| &slow.member_id)
            != seen.record.slow.as_ref().map(|slow| &slow.member_id)
    }) {
        return good;
    }
    plan(desired, observed)
}

/// A planted bug: it chooses the next leader without regard to its speed.
pub(crate) fn prefers_the_slow_member(desired: &Desired, observed: &Observed) -> Plan {
    let mut good = plan(desired, observed);
    if let (Some(Step::Change(change)), Some(slow)) = (&mut good.step, &observed.record.slow)
        && let [Call::MoveLeader(id)] = change.calls.as_mut_slice()
    {
        *id = slow.member_id.parse().unwrap();
    }

    good
}

fn story(seed: u64) -> Vec<Act> {
    let (mut acts, random) = (search::story(seed), &mut StdRng::seed_from_u64(!seed));
    for _ in 0..random.random_range(2..6) {
        let verb = *["stall", "stall", "isolate", "slow", "crawl", "cure"].choose(random).unwrap();
        let member = format!("main-{}", random.random_range(0..3));
        let at = random.random_range(acts.len().min(4) - 1..acts.len());
        acts.splice(
            at..at,
            [Act::Wait(4000), Act::Ill(verb.to_owned(), member), Act::Work(random.random_range(0..10))],
        );
    }
    acts
}

#[test]
fn no_schedule_with_ill_members_breaks_an_invariant() {
    search::run("schedules with ill members", story, quick_or_thorough(40, 1_000));
}

const SERVING: &str = "create 3 3.6; settle; set repair {}; put; work 5";

#[test]
fn a_member_that_does_not_serve_loses_its_clients_and_the_cause_is_named() {
    for member in ["main-0", "main-1", "main-2"] {
        for (fault, cause) in [
            ("ill stall", "its disk on the node"),
            ("ill isolate", "the network does not"),
            ("stop", "answers neither"),
        ] {
            let others = ["main-0", "main-1", "main-2"]
                .into_iter()
                .filter(|other| *other != member)
                .collect::<Vec<_>>()
                .join(" ");
            run(&format!(
                "{SERVING}; {fault} {member}; work 8; expect events the guard of {member} stops etcd; expect events MemberIll: {member}; \
                 expect events {cause}; ill cure {member}; work 15; expect summary Healthy; expect in-service {others}; \
                 hours 1; work 2; expect in-service main-0 main-1 main-2"
            ));
        }
    }
}

#[test]
fn no_member_is_stopped_without_need() {
    let all_stall = "ill stall main-0; ill stall main-1; ill stall main-2";
    let never = r#"set repair {"disconnectAfter": "Never"}; ill stall main-1"#;
    for fault in [
        "blind main-1",
        "occupy main-1 60",
        all_stall,
        "kill main-0; starve main-0; ill stall main-1",
        never,
        "set paused true; ill stall main-1",
    ] {
        let acts = acts(&format!("{SERVING}; {fault}; work 30"));
        let report = super::story::run_story(&acts, quorate_plan::invariants::checked_plan);
        assert_eq!(report.violation, None);
        assert!(!report.journal.iter().any(|line| line.contains("stops etcd")), "{fault}");
    }
}

#[test]
fn a_member_that_was_disconnected_returns_to_the_service_when_another_one_fails() {
    run(&format!(
        "{SERVING}; ill isolate main-1; work 8; ill cure main-1; work 15; expect in-service main-0 main-2; starve main-2; kill main-2; \
         work 8; expect conditions run out of memory; put; feed main-2; work 1; expect events PATCH Pod main-1; settle"
    ));
}

#[test]
fn a_slow_member_loses_the_leadership_and_its_clients_and_an_edit_still_reaches_all() {
    for member in ["main-0", "main-1", "main-2"] {
        run(&format!(
            "{SERVING}; ill slow {member}; work 20; expect AllMembersHealthy MemberSlow; expect summary a sync of its disk takes 200 ms; \
             expect events Pod {member} was deleted: its member is slow; log-level Debug; work 60; expect log-levels debug debug debug; \
             ill cure {member}; work 2; expect summary Healthy; hours 1; work 2; expect in-service main-0 main-1 main-2"
        ));
    }
}

/// The number of lines with this text in the journal of a story.
fn count_in_journal(story: &str, text: &str) -> usize {
    let report = super::story::run_story(&acts(story), quorate_plan::invariants::checked_plan);
    assert_eq!(report.violation, None, "{story}\n{}", report.journal.join("\n"));
    report.journal.iter().filter(|line| !line.contains("  > ") && line.contains(text)).count()
}

const RESTARTED: &str = "PodDeleted: Pod main-1 was deleted: its member is slow";

#[test]
fn a_slow_member_is_restarted_only_when_it_has_clients() {
    let unused = format!(
        "{SERVING}; ill unused main-1; ill slow main-1; work 20; hours 1; work 5; \
         expect conditions It has no clients, so it is not restarted; expect in-service main-0 main-2"
    );
    assert_eq!(count_in_journal(&unused, RESTARTED), 0);
    let used = format!("{unused}; ill used main-1; work 30; expect conditions It has restarted");
    assert_eq!(count_in_journal(&used, RESTARTED), 1);
}

#[test]
fn a_slow_member_with_a_large_database_is_restarted_only_after_the_time_of_a_start() {
    let slow = format!(
        "{SERVING}; data 1024 0; work 5; ill slow main-1; work 60; expect conditions only when it has been slow for 2m 4s"
    );
    assert_eq!(count_in_journal(&format!("{slow}; ill cure main-1; work 90"), RESTARTED), 0);
    assert_eq!(count_in_journal(&format!("{slow}; work 90"), RESTARTED), 1);
}

#[test]
fn an_old_record_of_a_slow_member_causes_nothing_until_samples_confirm_it() {
    let unmeasured = format!(
        r#"{SERVING}; set repair {{"slowMembers": "Replace"}}; ill unused main-1; ill slow main-1; work 20; ill unmeasured main-1; ill used main-1; hours 1; work 60; expect members main-0 main-1 main-2"#
    );
    assert_eq!(count_in_journal(&unmeasured, RESTARTED), 0);
    run(&format!("{unmeasured}; ill measured main-1; work 90; expect members main-0 main-2 main-3"));
}

#[test]
fn a_stop_by_the_guard_and_each_recovery_have_one_event() {
    let stopped = format!("{SERVING}; ill stall main-1; work 8; ill cure main-1; work 30");
    assert_eq!(count_in_journal(&stopped, "MemberIll: The guard of main-1 has stopped etcd"), 1);
    assert_eq!(count_in_journal(&stopped, "Healthy: main-1 serves again."), 1);
    let slow = format!("{SERVING}; ill slow main-1; work 20");
    let recovered = "Healthy: main-1 is no longer slow.";
    assert_eq!(count_in_journal(&slow, recovered), 0);
    assert_eq!(count_in_journal(&format!("{slow}; ill cure main-1; work 5; hours 1; work 5"), recovered), 1);
}

#[test]
fn a_leader_under_which_no_read_ends_in_time_gives_up_the_leadership() {
    let each = ["main-0", "main-1", "main-2"].map(|member| format!("{SERVING}; ill crawl {member}; work 20; expect Ready Healthy; expect AllMembersHealthy MemberSlow"));
    let resigns = |story: &String| {
        let acts = acts(story);
        let report = super::story::run_story(&acts, quorate_plan::invariants::checked_plan);
        assert_eq!(report.violation, None);
        report.journal.iter().any(|line| line.contains("move leadership to"))
    };
    assert_eq!(each.iter().filter(|story| resigns(story)).count(), 1);
}

#[test]
fn a_second_slow_member_is_reported_while_the_first_is_still_avoided() {
    run(&format!(
        "{SERVING}; ill slow main-1; work 20; ill cure main-1; work 2; expect summary Healthy; ill slow main-2; work 2; \
         expect AllMembersHealthy MemberSlow; expect events MemberIll: main-2 is slow; expect in-service main-0 main-2"
    ));
}

#[test]
fn an_edit_that_permits_a_disconnection_counts_during_the_fault() {
    run(&format!(
        r#"{SERVING}; set repair {{"disconnectAfter": "Never"}}; ill isolate main-1; work 8; wait 90000; work 4; set repair {{}}; work 8; expect events the guard of main-1 stops etcd"#
    ));
}

#[test]
fn hibernation_names_the_pod_that_cannot_end() {
    run(&format!(
        r#"{SERVING}; ill stall main-1; work 8; set state "Hibernated"; work 20; expect conditions have not ended yet; ill cure main-1; work 20; expect summary no member runs"#
    ));
}

#[test]
fn a_refused_return_to_the_service_is_reported_when_it_is_due() {
    run(
        "create 3 3.6; settle; ill crawl main-1; work 5; log-level Warn; ill stall main-1; refuse patch Pod; settle",
    );
}

#[test]
fn a_member_that_stays_ill_is_replaced_also_if_its_pod_cannot_end() {
    run(&format!(
        r#"{SERVING}; set repair {{"slowMembers": "Replace"}}; ill slow main-1; work 20; hours 1; work 60; expect members main-0 main-2 main-3"#
    ));
    run(&format!(
        "{SERVING}; ill stall main-1; work 8; hours 1; work 150; expect members main-0 main-2 main-3; expect pods main-0 main-1 main-2 main-3; \
         log-level Debug; work 60; expect log-levels debug info debug debug"
    ));
}

#[test]
fn a_removed_member_that_hangs_on_its_disk_delays_no_defragmentation() {
    run(
        "create 5 3.5; settle; data 20 500; hours 25; ill stall main-1; occupy main-1 90; replicas 3; work 90; \
         expect pods main-0 main-1 main-2 main-3; expect events main-0 is defragmented",
    );
}

#[test]
fn a_voter_whose_pod_was_deleted_after_the_observation_is_no_witness() {
    run("create 3 3.6; settle; pass A held before request 10; cut main-1 main-0; evict main-2; pass A");
    run("create 5 3.6; settle; evict main-3; pass A held before request 2; stop main-2; drain n2; pass A");
}

#[test]
fn a_member_stalls_while_no_next_pod_finds_a_node() {
    run(
        "create 3 3.5; settle; watches A work; log-level Warn; ill slow main-0; work 1; pool none; pass A crashes after write 11; \
         wait 4000ms; ill stall main-2; pass A",
    );
}
