//! Handovers: an etcd that the operator does not run, and the user who follows the status. Its members behave like those of Bitnami's
//! chart: one that was removed wipes its data and adds itself as a voter.

use quorate_etcd::MemberId;
use quorate_etcd::quorum::quorum;
use quorate_etcd::survey::Alarm;
use quorate_etcd::version::Minor;
use quorate_plan::invariants::checked_plan;
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::apiserver::text;
use super::etcd::{Disk, Start};
use super::invariants::Truth;
use super::operator::{Fault, Moment, Operator, Shared, lock};
use super::search::{first_seed, search};
use super::story::{Act, key, run_story, spec};
use super::{CLUSTER, World, kubelet, strangers};

pub(crate) fn is_guest(process: &str) -> bool {
    process.starts_with("old-")
}

fn peer_url(name: &str) -> String {
    format!("http://{name}.old.test.svc:2380")
}

fn start(world: &mut World, name: &str, initial_cluster: Vec<(String, String)>, new: bool, disk: Disk) {
    let start = Start {
        name: name.to_owned(),
        peer_url: peer_url(name),
        initial_cluster,
        new,
        token: "old".to_owned(),
        max_learners: 1,
        minor: Minor::V3_6,
    };
    if let Err((line, disk)) = world.etcd.start(world.now, name.to_owned(), &start, disk) {
        world.note(&format!("{name} does not start: {line}"));
        // Its volume stays, so it can be started again.
        world.guest_disks.insert(name.to_owned(), disk);
    }
}

/// A process that reads with quorum.
fn serving(world: &mut World) -> Option<String> {
    let processes: Vec<String> = world.etcd.running().map(str::to_owned).collect();
    processes.into_iter().find(|process| world.etcd.read(process).is_ok())
}

/// Such a process, and the ID that it lists for a member or guest.
fn find(world: &mut World, name: &str) -> Option<(String, MemberId)> {
    let process = serving(world)?;
    let members = world.etcd.member_list(&process, true).ok()?;
    Some((process, members.iter().find(|member| member.peer_url.contains(&format!("//{name}.")))?.id))
}

fn remove(world: &mut World, name: &str) {
    if let Some((process, id)) = find(world, name) {
        world.etcd.remove(&process, id).unwrap_or_default();
    }
}

/// The operator disarms no alarm of an etcd in which no member votes.
fn disarm(world: &mut World) {
    if Truth::of(world).is_some_and(|truth| !truth.voters.values().all(|name| is_guest(name))) {
        return;
    }
    let Some(process) = serving(world) else { return };
    for (id, alarm) in world.etcd.alarms(&process).unwrap_or_default() {
        world.etcd.disarm(&process, id, alarm).unwrap_or_default();
    }
}

/// Whether too few voters have their data, as after a wipe of one of two.
fn has_lost_majority(world: &World) -> bool {
    let stored = world.disks.values().map(|disk| &disk.data).chain(world.guest_disks.values());
    let running = world.etcd.running().filter_map(|process| world.etcd.data(process));
    let kept: Vec<MemberId> =
        stored.filter_map(|disk| disk.data.as_deref()).chain(running).map(|data| data.member).collect();
    Truth::of(world).is_some_and(|truth| {
        truth.voters.keys().filter(|id| kept.contains(id)).count() < quorum(truth.voters.len())
    })
}

fn comes_back(world: &mut World, name: &str) {
    if world.etcd.data(name).is_some() {
        return;
    }
    let listed =
        serving(world).and_then(|process| Some((world.etcd.member_list(&process, true).ok()?, process)));
    // A guest that has joined by a stale member list has the ID of its removed predecessor, and its data are of no use.
    if let (Some((members, _)), Some(disk)) = (&listed, world.guest_disks.get_mut(name)) {
        disk.data.take_if(|data| members.iter().all(|member| member.id != data.member));
    }
    match listed {
        Some((members, process)) if members.iter().all(|member| member.peer_url != peer_url(name)) => {
            let Ok((_, members)) = world.etcd.add_voter(&process, &peer_url(name)) else { return };
            let row = |url: String| (if url == peer_url(name) { name.to_owned() } else { url.clone() }, url);
            world.guest_disks.remove(name);
            start(
                world,
                name,
                members.into_iter().map(|member| row(member.peer_url)).collect(),
                false,
                Disk::default(),
            );
        }
        // Without its data it must leave first.
        Some(_) | None if world.guest_disks.get(name) == Some(&Disk::default()) => remove(world, name),
        Some(_) | None => {
            if let Some(disk) = world.guest_disks.remove(name) {
                start(world, name, Vec::new(), false, disk);
            }
        }
    }
}

fn stop(world: &mut World, name: &str) {
    world.guest_disks.extend(world.etcd.stop(name).map(|disk| (name.to_owned(), disk)));
}

fn edit(world: &mut World, goal: &str) {
    world.api.change(&key("EtcdCluster", CLUSTER), |object| object["spec"]["handover"]["goal"] = goal.into());
}

fn stage(world: &World) -> (String, String) {
    let conditions = world.cluster().and_then(|cluster| cluster["status"]["conditions"].as_array());
    let stage =
        conditions.into_iter().flatten().find(|one| one["type"] == "Handover").unwrap_or(&Value::Null);
    (text(stage, "/reason").unwrap_or_default(), text(stage, "/message").unwrap_or_default())
}

/// What a user does for the status: stop the named guest, or give up a removed member.
fn obey(world: &mut World) {
    let (_, message) = stage(world);
    if let Some((name, _)) = message.strip_prefix("Stop ").and_then(|rest| rest.split_once(',')) {
        stop(world, name);
    }
    if let Some((_, name)) = message.split_once("delete pod,pvc ") {
        strangers::removed(world, "Pod", name.trim_end_matches('.'));
        strangers::removed(world, "PersistentVolumeClaim", name.trim_end_matches('.'));
    }
}

pub(crate) async fn perform(shared: &Shared, operators: &mut [Operator; 2], verb: &str, word: &str) {
    if verb == "finish" {
        return finish(shared, operators, word).await;
    }
    let world = &mut *lock(shared);
    match verb {
        "begin" => {
            let names: Vec<String> =
                (0..word.parse().unwrap()).map(|number: u8| format!("old-{number}")).collect();
            for name in &names {
                start(
                    world,
                    name,
                    names.iter().map(|name| (name.clone(), peer_url(name))).collect(),
                    true,
                    Disk::default(),
                );
            }
            kubelet::wait(world, 6000);
            world.put();
            let id = world.etcd.status("old-0").unwrap().cluster.to_string();
            let handover = json!({"goal": "Try", "clusterID": id, "endpoints": ["http://old-0.old.test.svc:2379"], "peers": [peer_url("*")], "voters": names.len()});
            let (spec, now) = (
                json!({"replicas": 3, "version": "3.6", "tls": {"mode": "Disabled"}, "handover": handover, "access": {"aliases": [{"service": "old", "hostnames": names}]}}),
                world.clock(),
            );
            world.api.create(&key("EtcdCluster", CLUSTER), json!({"spec": spec, "metadata": {}}), &now);
        }
        "goal" => edit(world, word),
        "obey" => obey(world),
        "stop" => stop(world, word),
        "start" => comes_back(world, word),
        "forge" => world.etcd.forge(word, super::story::FORGED),
        "hook" => remove(world, word),
        "members" if word == "tls" => spec(world, "tls", json!({"plain": ["Peers", "Clients"]})),
        "wipe" => {
            stop(world, word);
            world.guest_disks.entry(word.to_owned()).and_modify(|disk| *disk = Disk::default());
        }
        "alarm" => {
            if let Some((process, id)) = find(world, word) {
                world.etcd.raise(&process, id, Alarm::NoSpace).unwrap_or_default();
            }
        }
        "delete" => {
            let now = world.clock();
            world.api.change(&key("EtcdCluster", CLUSTER), |object| {
                object["metadata"]["deletionTimestamp"] = now.into();
            });
        }
        _ => panic!("guests cannot {verb}"),
    }
}

/// All faults end, and the user follows the status until one side has the cluster.
async fn finish(shared: &Shared, operators: &mut [Operator; 2], goal: &str) {
    // Otherwise the search would shorten every failing story to this act alone.
    if lock(shared).cluster().is_none() {
        return;
    }
    super::rest::remove_faults(&mut lock(shared));
    edit(&mut lock(shared), goal);
    for operator in operators.iter_mut() {
        operator.goes_on().await;
    }
    for _ in 0..400 {
        operators[0].passes(None).await;
        let world = &mut *lock(shared);
        let (reason, message) = stage(world);
        let cluster = world.cluster().cloned().unwrap_or_default();
        let is_released = cluster["metadata"]["deletionTimestamp"].is_string()
            && cluster["metadata"]["finalizers"] == json!([]);
        if world.violation.is_some() || has_lost_majority(world) && message.contains("no quorum") {
            return;
        }
        let has_ended = reason == "HandedOver" || is_released;
        if has_ended || cluster["status"]["conditions"].to_string().contains("alarm") {
            disarm(world);
        }
        if has_ended && (goal == "Take" || world.put()) {
            let truth = Truth::of(world);
            let names = truth.iter().flat_map(Truth::names);
            if names.into_iter().any(|name| is_guest(&name) != (goal == "Give")) {
                world.violate("I-12 truth", "reports the end of the handover, and both sides are listed");
            }
            if goal == "Take" {
                spec(world, "handover", Value::Null);
            }
            return;
        }
        obey(world);
        if ["add or start", "start them on their", "find the cause and repair it", "bring them back"]
            .iter()
            .any(|words| message.contains(words))
            || reason == "HandoverRefused"
            || has_ended
        {
            let voters = cluster["spec"]["handover"]["voters"].as_u64().unwrap_or_default();
            let is_meant = |name: &String| goal == "Give" || world.guest_disks.contains_key(name);
            let missing: Vec<String> =
                (0..voters).map(|number| format!("old-{number}")).filter(is_meant).collect();
            for name in missing {
                comes_back(world, &name);
            }
        }
        kubelet::wait(world, 1000);
    }
    let world = &mut *lock(shared);
    world.violate("ESR handover", &format!("the handover does not end: {:?}", stage(world)));
}

fn act(line: &str) -> Act {
    Act::parse(line).unwrap()
}

fn story(seed: u64) -> Vec<Act> {
    let random = &mut StdRng::seed_from_u64(seed);
    let guests = *[1, 3, 3, 3, 5].choose(random).unwrap();
    let mut acts = vec![act(&format!("guests begin {guests}"))];
    if seed.is_multiple_of(8) {
        acts.push(act("guests members tls"));
    }
    // A second lost disk could take the majority in every state.
    let mut has_wiped = false;
    for _ in 0..random.random_range(5..40) {
        let (guest, member) = (
            format!("old-{}", random.random_range(0..guests)),
            format!("main-{}", random.random_range(0..4)),
        );
        acts.push(match random.random_range(0..54) {
            0..10 => Act::Work(random.random_range(1..15)),
            10..14 => act(&format!(
                "guests goal {}",
                ["Try", "Take", "Take", "Take", "Give"].choose(random).unwrap()
            )),
            14..19 => act("guests obey now"),
            19..21 => act(&format!("guests stop {guest}")),
            21..23 => act(&format!("guests start {guest}")),
            23 => Act::Blind(guest),
            24 => Act::Kill(member),
            25 => Act::DeletePod(member),
            26 => Act::Evict(member),
            27 => Act::LogLevel("Debug"),
            28..33 => Act::Put,
            33..37 => Act::Pass(0, Some(Fault::Crash(Moment::Counted(random.random_range(1..8))))),
            37 => Act::Pass(0, Some(Fault::Lose(Moment::Counted(random.random_range(1..8))))),
            38..40 => Act::HoldStep(random.random_range(0..2)),
            40..42 => Act::Pass(
                random.random_range(0..2),
                Some(Fault::Hold(Moment::Counted(random.random_range(1..45)))),
            ),
            42..44 => Act::GoOn(random.random_range(0..2)),
            44..47 => Act::Wait(*[500, 2000, 6000].choose(random).unwrap()),
            47 => Act::Pass(0, Some(Fault::Fail(random.random_range(1..30), 500))),
            48 => act(&format!("guests alarm {}", [guest, member].choose(random).unwrap())),
            49..52 if !has_wiped => {
                has_wiped = true;
                if guests > 1 && random.random_bool(0.3) {
                    act(&format!("guests wipe {guest}"))
                } else {
                    Act::Wipe(member)
                }
            }
            _ => Act::Pass(1, None),
        });
    }
    acts.extend(if random.random_bool(0.5) {
        vec![act("guests finish Give")]
    } else {
        vec![act("guests finish Take"), Act::Settle]
    });
    acts
}

pub(crate) fn run(lines: &str) {
    let report = run_story(&super::story::acts(lines), checked_plan);
    assert_eq!(report.violation, None, "{lines}\n{}", report.journal.join("\n"));
}

#[test]
fn no_handover_breaks_an_invariant() {
    let minutes = std::env::var("QUORATE_EXPLORE_MINUTES")
        .ok()
        .map(|minutes| std::time::Duration::from_mins(minutes.parse().unwrap()));
    let first = first_seed();
    let seeds =
        minutes.map_or(first..first + quick_or_thorough(40, 600), |_| rand::random::<u32>().into()..u64::MAX);
    let begun = std::time::Instant::now();
    let count =
        search(seeds, story, checked_plan, || minutes.is_some_and(|minutes| begun.elapsed() > minutes))
            .unwrap_or_else(|failure| panic!("{failure}"));
    println!("measured: {count} handovers, 0 violations");
}

#[test]
fn a_handover_is_called_off_in_every_state() {
    let stops = |count| "guests obey now; work 12; put; ".repeat(count);
    for before in [
        "work 1; ".to_owned(),
        "work 8; ".to_owned(),
        "work 60; expect Handover Trying; expect voters 5; ".to_owned(),
    ] {
        run(&format!("guests begin 3; {before}guests finish Give; expect members old-0 old-1 old-2"));
    }
    for stopped in 0..3 {
        run(&format!(
            "guests begin 3; guests goal Take; work 80; {}expect voters {}; guests finish Give; expect voters 3",
            stops(stopped),
            6 - stopped
        ));
    }
}

/// The wiped guest asks a member that has just restarted, and so joins under its former ID.
#[test]
fn a_handover_ends_after_a_guest_has_joined_by_a_stale_member_list() {
    run(
        "guests begin 3; work 13; guests wipe old-0; work 13; delete-pod main-0; wait 2500ms; guests finish Take",
    );
}

/// Two removed guests add themselves again. The second asks a member that does not list it yet, and fails at its first start.
#[test]
fn a_handover_ends_after_a_returning_guest_has_failed_to_start() {
    run(
        "guests begin 5; guests goal Take; work 12; guests obey now; work 4; guests obey now; work 7; guests obey now; pass B; \
         guests start old-3; kill main-0; guests finish Take; expect events old-2 does not start",
    );
}

/// The search seldom holds these very requests.
#[test]
fn a_held_step_is_called_off_or_excused() {
    let taken = "guests begin 3; guests goal Take; work 40; guests stop old-2; wait 6000ms";
    for (held, outcome) in [("member list", "voters 6"), ("remove", "events excused: MemberReturned")] {
        run(&format!(
            "{taken}; pass A held before {held}; guests start old-2; wait 2000ms; go-on A; expect {outcome}; guests finish Take"
        ));
    }
}

#[test]
fn a_handover_is_called_off_during_an_election() {
    run(
        "guests begin 3; work 10; guests stop old-0; guests goal Give; pass A crashes after write 1; guests finish Give; expect members old-0 old-1 old-2",
    );
}

#[test]
fn a_guest_that_only_the_operator_cannot_reach_stays() {
    run(
        "guests begin 3; guests goal Take; work 80; blind old-2; work 30; expect voters 6; guests finish Take; settle",
    );
}

#[test]
fn beside_a_single_guest_a_member_stays_a_learner() {
    run(
        "guests begin 1; work 60; expect Handover Trying; expect voters 1; expect learners 1; guests finish Take; settle",
    );
}

#[test]
fn a_handover_from_a_single_guest_is_called_off_after_members_vote() {
    run(
        "guests begin 1; guests goal Take; work 80; put; expect voters 4; guests finish Give; expect members old-0",
    );
}

#[test]
fn a_member_that_another_client_removes_stalls_the_handover() {
    run(
        "guests begin 3; work 60; guests hook main-1; work 20; expect Stalled RemovedByOthers; expect voters 4; guests finish Take; settle",
    );
}

#[test]
fn no_member_joins_guests_whose_keys_differ() {
    run(
        "guests begin 3; guests forge old-1; work 20; expect Stalled HandoverRefused; expect summary The keys differ; expect events HandoverRefused",
    );
}

#[test]
fn no_guest_is_removed_while_keys_differ() {
    run(
        "guests begin 3; guests goal Take; work 80; guests forge old-1; guests stop old-2; work 20; expect Stalled HandoverRefused; expect voters 6",
    );
}

#[test]
fn a_deleted_cluster_leaves_the_guests_first() {
    run(
        "guests begin 3; guests goal Take; work 80; guests delete now; guests finish Give; expect members old-0 old-1 old-2",
    );
}

#[test]
fn all_guests_stop_and_return() {
    run(
        "guests begin 3; guests goal Take; work 80; put; guests stop old-0; guests stop old-1; guests stop old-2; work 20; expect Ready QuorumLost; guests finish Take; settle",
    );
}

#[test]
fn a_database_that_fills_beside_guests_takes_writes_again_when_space_is_freed() {
    for (goal, full) in [("Try", "main-0"), ("Take", "old-1")] {
        run(&format!(
            "guests begin 3; guests goal {goal}; work 80; data 2100 0; guests alarm {full}; work 20; expect Ready NoSpaceAlarm; \
             expect conditions --member MEMBER -- defrag; data 1 0; work 5; expect Ready Healthy"
        ));
    }
}

#[test]
fn beside_guests_a_member_is_replaced_by_deleting_its_claim_and_then_its_pod() {
    run(
        "guests begin 3; work 60; delete-volume main-1; work 10; expect summary The volume main-1 is being deleted; delete-pod main-1; work 90; expect members main-0 main-2 old-0 old-1 old-2",
    );
}

#[test]
fn a_handover_that_makes_no_progress_is_stalled() {
    run(
        "guests begin 3; work 60; guests stop old-1; work 10; expect Reconciling HandingOver; hours 1; work 2; \
         expect Stalled ProgressDeadlineExceeded; guests finish Take; settle",
    );
}

#[test]
fn old_pods_that_return_as_voters_are_counted_and_named() {
    run(
        "guests begin 3; guests finish Take; settle; guests start old-0; wait 6000ms; guests start old-1; wait 6000ms; guests start old-2; work 10; \
         expect voters 6; expect Stalled UnknownMember; expect QuorumSafe UnknownMember; expect conditions 3 of 6 voters; \
         guests stop old-0; guests stop old-1; guests stop old-2; work 20; expect Stalled QuorumLost; expect summary foreign voters; \
         guests start old-0; guests start old-1; guests start old-2; wait 9000ms; \
         guests hook old-2; wait 6000ms; guests hook old-1; wait 6000ms; guests hook old-0; settle; expect Ready Healthy",
    );
}
