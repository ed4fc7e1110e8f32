//! Switches of the sites with a fence of roles, their cancellation, and the return of a lost site: cases 28 and 29.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Output};
use std::rc::Rc;
use std::time::{Duration, Instant};

use etcd_client::{Error, Permission, PutOptions};
use quorate_mirror::agent::config::{AgentConfig, ClientsRestart, Fence, Revisions, RunState};
use quorate_mirror::agent::status::{AgentPhase, AgentStatus, ProblemReason, SwitchResult};
use quorate_mirror::client::changes::{Wanted, read_changes};
use quorate_mirror::client::connect::{Access, UserName};
use quorate_mirror::config::{Config, MirrorId};
use quorate_mirror::keyspace::Span;
use quorate_mirror::store::checkpoint::{Opening, SiteRecord};
use quorate_mirror::switchover::etcd_site::EtcdSite;
use quorate_mirror::switchover::fence::{FenceRecord, PermissionKind, RevokedPermission};
use quorate_mirror::switchover::lost_writes::Lost;
use quorate_mirror::switchover::permissions::{FenceError, Writers, fence, give_back, holds};
use quorate_mirror::switchover::site::{BothSides, Logins};
use quorate_mirror::switchover::steps::{
    Attempt, Basis, Cancellation, Compared, Promotion, Reversal, SwitchError,
};
use quorate_mirror::switchover::{loss, steps};
use quorate_mirror::verify::{TargetState, verify_sites};
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Etcd, Pair, Settings, Side};
use quorate_report::mirror::config::FenceAuth;
use quorate_support::size::minors;
use tempfile::TempDir;

use super::agent::{problem, status, until_it_says};
use super::{Mirror, alike, held, level, pass};
use crate::fenced_pair::{Application, File, PACE, TRIES, WRITERS, guarded, may_write, written};

/// How long a test checks that writers are let in.
const WATCHED: Duration = Duration::from_secs(8);
/// Writes that a limited mirror copies in minutes.
const BACKLOG: usize = 3000;

pub(super) fn follows(active: &'static str) -> impl Fn(&AgentStatus) -> bool {
    move |status| {
        status.phase == AgentPhase::Streaming
            && status.active.as_deref() == Some(active)
            && status.problem.is_none()
    }
}

/// One of the mirror's own keys. etcd may also refuse a read while permissions change.
pub(super) async fn own(side: &Side, name: &str) -> Option<Vec<u8>> {
    let key = MirrorId::new("default").unwrap().key(name);
    for _ in 0..TRIES {
        match side.client().await.get(key.clone(), None).await {
            Ok(answer) => return answer.kvs().first().map(|kv| kv.value().to_vec()),
            Err(Error::GRpcStatus(status)) if status.message().contains("auth store is old") => {
                pass(PACE).await;
            }
            Err(error) => panic!("a read ended otherwise: {error}"),
        }
    }
    panic!("a read is never answered");
}

pub(super) async fn has_all(side: &Side, acknowledged: &BTreeSet<Vec<u8>>) {
    let there = held(side, "/k/").await;
    let lost: Vec<_> = acknowledged.iter().filter(|key| !there.contains_key(*key)).collect();
    assert!(lost.is_empty(), "{} of {} acknowledged writes are lost", lost.len(), acknowledged.len());
}

/// Case 28.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sites_are_switched_under_load_and_no_acknowledged_write_is_lost() {
    let (pair, mut file) = guarded().await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    assert_eq!(agent.terminate().await.code, Some(0));
    // A suspended agent that does not know of the switch, with everything that it has read.
    let mut old = by_flags(&pair, &file);
    let mut root = pair.source.client().await;
    let lease = root.lease_grant(600, None).await.unwrap().id();
    root.put("/k/leased", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
    old.pause();
    pair.source.etcd.fill("/k/late/", 50, 10).await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;

    let application = Application::writing(&pair.source, "a").await;
    file.change(|config| config.active = "b".to_owned());
    let acknowledged = application.denied().await;
    let said = until_it_says(&agent, "that b is active", follows("b")).await;
    println!("{} writes were acknowledged before the fence", acknowledged.len());
    let switch = said.switch.unwrap();
    let names: Vec<&str> = switch.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(names, ["Verify", "Fence", "Drain", "Compare", "Promote", "Reverse"]);
    assert_eq!((switch.result, switch.lost), (Some(SwitchResult::Done), None));
    has_all(&pair.target, &acknowledged).await;
    assert!(!may_write(&pair.source, "/k/denied").await, "the old side can be written to");
    assert!(may_write(&pair.target, "/k/at b").await, "the new side cannot be written to");
    let fenced = FenceRecord::parse(&own(&pair.source, "fence").await.unwrap()).unwrap();
    assert_eq!(fenced.taken.len(), 1, "{fenced:?}");
    assert_eq!(own(&pair.target, "fence").await, None);

    let before = held(&pair.target, "/k/").await;
    old.resume();
    until("the old agent finds out", async || !old.is_running() || old.said().contains("was promoted")).await;
    assert_eq!(held(&pair.target, "/k/").await, before, "a late transaction changed something");
    old.kill();

    alike(&pair.target, "/k/", &pair.source, "/k/").await;
    level(&pair.target, &pair.source).await;
    let recorder = pair.source.etcd.record().await;
    file.change(|config| config.active = "a".to_owned());
    until_it_says(&agent, "that a is active", follows("a")).await;
    let changed = recorder.all(&pair.source.etcd).await.into_iter().map(|change| change.key);
    let copied: BTreeSet<Vec<u8>> = changed.filter(|key| key.starts_with(b"/k/")).collect();
    assert!(copied.is_subset(&BTreeSet::from([b"/k/leased".to_vec()])), "written again: {copied:?}");
    assert!(may_write(&pair.source, "/k/at a again").await, "roles were not given back");
    assert!(!may_write(&pair.target, "/k/denied").await);
    assert_eq!(own(&pair.source, "fence").await, None);
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
}

/// The same with an agent that has copied everything, and so far a way to the follower that each step of a switch can be seen.
async fn far() -> (Pair, File, Mirror) {
    let (pair, file) = guarded().await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    pair.target.distance(Duration::from_millis(300));
    (pair, file, agent)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_switch_restores_the_roles_and_copying_continues() {
    let (pair, mut file, agent) = far().await;
    let before = pair.source.etcd.permissions(WRITERS).await;
    file.change(|config| config.active = "b".to_owned());
    let drains = |status: &AgentStatus| {
        let switch = status.switch.as_ref().filter(|switch| switch.result.is_none());
        switch.is_some_and(|switch| switch.steps.iter().any(|step| step.name == "Drain"))
    };
    until_it_says(&agent, "that it drains", drains).await;
    // From here on the switch cannot proceed.
    pair.target.hold(true);
    assert!(!may_write(&pair.source, "/k/denied").await, "it drains without a fence");
    file.change(|config| config.active = "a".to_owned());
    // Not even the follower is needed for that.
    until("roles are given back", async || own(&pair.source, "fence").await.is_none()).await;
    assert_eq!(pair.source.etcd.permissions(WRITERS).await, before);
    assert!(may_write(&pair.source, "/k/again").await);
    pair.target.hold(false);
    pair.target.distance(Duration::ZERO);
    let aborted = |said: &AgentStatus| {
        let result = said.switch.as_ref().and_then(|switch| switch.result);
        result == Some(SwitchResult::Aborted) && follows("a")(said)
    };
    let said = until_it_says(&agent, "that it copies on", aborted).await;
    assert_eq!(said.term, Some(1));
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
    // The cancelled switch does not prevent the next one.
    file.change(|config| config.active = "b".to_owned());
    until_it_says(&agent, "that b is active", follows("b")).await;
}

/// Writers wait for seconds, and then the switch waits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_falls_silent_in_the_fence_does_not_keep_writers_out() {
    let (pair, mut file, agent) = far().await;
    let before = pair.source.etcd.permissions(WRITERS).await;
    file.change(|config| config.active = "b".to_owned());
    until("writers are kept out", async || own(&pair.source, "fence").await.is_some()).await;
    let begun = Instant::now();
    pair.target.hold(true);
    until("writers are let in", async || own(&pair.source, "fence").await.is_none()).await;
    println!("measured: let in after {:.1?}", begun.elapsed());
    assert_eq!(pair.source.etcd.permissions(WRITERS).await, before);
    let refused = |status: &AgentStatus| problem(status) == Some(ProblemReason::SwitchRefused);
    let said = until_it_says(&agent, "why the switch has failed", refused).await;
    println!("{}", said.problem.unwrap().message);
    assert!(may_write(&pair.source, "/k/again").await);

    pair.target.hold(false);
    pair.target.distance(Duration::ZERO);
    level(&pair.source, &pair.target).await;
    assert!(own(&pair.source, "fence").await.is_none(), "writers are kept out again at once");
    // A changed file takes effect at once.
    file.change(|config| config.limits.keys_per_second = Some(1_000_000));
    until_it_says(&agent, "that b is active", follows("b")).await;
    has_all(&pair.target, &BTreeSet::from([b"/k/again".to_vec()])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_cannot_continue_a_switch_lets_writers_in() {
    let with = async |edit: fn(&mut AgentConfig)| {
        let (pair, mut file, _agent) = far().await;
        file.change(|config| config.active = "b".to_owned());
        until("writers are kept out", async || own(&pair.source, "fence").await.is_some()).await;
        pair.target.hold(true);
        until("the fence is whole", async || !may_write(&pair.source, "/k/denied").await).await;
        file.change(edit);
        until("writers are let in", async || own(&pair.source, "fence").await.is_none()).await;
        assert!(may_write(&pair.source, "/k/again").await);
    };
    tokio::join!(
        Box::pin(with(|config| config.state = RunState::Paused)),
        Box::pin(with(|config| config.ignore = vec!["(".to_owned()])),
        Box::pin(with(|config| config.fence = None)),
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_by_hand_in_the_fence_leaves_the_old_site_fenced() {
    let (pair, mut file) = guarded().await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    pair.source.distance(Duration::from_millis(100));
    file.change(|config| config.active = "b".to_owned());
    until("writers are kept out", async || own(&pair.source, "fence").await.is_some()).await;
    agent.pause();
    assert!(mirror(&pair, &file, "promote").status.success());
    // This cannot be copied, so the switch fails before its own promotion.
    pair.source.etcd.put("/k/last", "1").await;
    pair.source.distance(Duration::ZERO);
    agent.resume();
    until_it_says(&agent, "that b is active", |said| said.active.as_deref() == Some("b")).await;
    assert!(!agent.said().contains("writers of a have their permissions again"), "{}", agent.said());
}

/// Five is what the message of `TooFewOperations` asks for.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_with_five_operations_is_copied_to_and_compared() {
    let pair = Pair::start(Settings::of("3.6"), Settings::of("3.6").flag("max-txn-ops", 5)).await;
    pair.source.etcd.fill("/k/", 50, 10).await;
    let file = File::of(&pair);
    let _agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    let sites = both_sites(&pair);
    let keyspace = Config::whole().keyspace().unwrap();
    let target = TargetState::read(sites.new.own()).await.unwrap();
    let wanted =
        Wanted { keyspace: &keyspace, side: quorate_mirror::keyspace::Side::Source, since: 1, before: None };
    let changed = read_changes(sites.old.own(), wanted).await.unwrap().unwrap();
    assert_eq!(target.verify_changed(&changed.events).await.unwrap().counts.equal, 50);
}

/// What the target lacks is copied before writers are kept out, not meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_is_far_behind_keeps_no_writer_out() {
    let (pair, mut file) = guarded().await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    file.change(|config| config.limits.keys_per_second = Some(20));
    let limited = |status: &AgentStatus| status.fingerprint == file.fingerprint() && follows("a")(status);
    until_it_says(&agent, "that it knows the limit", limited).await;
    let mut writer = pair.source.etcd.client_as(WRITERS).await;
    for number in 0..BACKLOG {
        assert!(written(&mut writer, format!("/k/backlog/{number}").as_bytes()).await);
    }
    file.change(|config| config.active = "b".to_owned());
    let switches = |status: &AgentStatus| status.phase == AgentPhase::Switching;
    until_it_says(&agent, "that it switches", switches).await;
    let begun = Instant::now();
    while begun.elapsed() < WATCHED {
        assert!(written(&mut writer, b"/k/meanwhile").await, "kept out after {:?}", begun.elapsed());
        pass(PACE).await;
    }
    file.change(|config| config.limits.keys_per_second = None);
    until_it_says(&agent, "that b is active", follows("b")).await;
    assert_eq!(held(&pair.target, "/k/backlog/").await.len(), BACKLOG);
}

/// The switch lets them expire, but its agent may end before, or fail in that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_had_a_lease_expire_also_if_the_switch_did_not_see_to_it() {
    let pair = Pair::of("3.6").await;
    let mut client = pair.source.client().await;
    let lease = client.lease_grant(60, None).await.unwrap().id();
    client.put("/k/lock", "held", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    agent.kill();
    let sites = both_sites(&pair);
    let compared = Compared::of_all_keys(verify_sites(sites.old.own(), sites.new.own()).await.unwrap());
    let attempt = Attempt::begin(sites.new.own()).await.unwrap();
    let term = promote(&sites, &attempt, &compared).await.unwrap();
    let basis = Basis::Compared(pair.source.etcd.head().await);
    steps::reverse(&sites, Reversal { from: None, term, to: "b", basis }).await.unwrap();
    let seconds = async || {
        let lease = held(&pair.target, "/k/lock").await[&b"/k/lock".to_vec()].lease;
        pair.target.client().await.lease_time_to_live(lease, None).await.unwrap().ttl()
    };
    assert!(seconds().await > 60, "it stays for ever");
    file.change(|config| config.active = "b".to_owned());
    let _agent = Mirror::by_file(&file.path());
    until("it expires", async || seconds().await <= 60).await;
}

/// At every step before the promotion.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_can_be_cancelled_at_every_step() {
    let (pair, mut file) = guarded().await;
    let before = pair.source.etcd.permissions(WRITERS).await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    for step in ["Verify", "Fence", "Drain", "Compare"] {
        let sides = [&pair.source, &pair.target];
        // The delay makes each step long enough to be seen, because it sends several requests.
        for side in sides {
            side.distance(Duration::from_millis(300));
        }
        file.change(|config| config.active = "b".to_owned());
        let is_there = |status: &AgentStatus| {
            let switch = status.switch.as_ref().filter(|switch| switch.result.is_none());
            switch.is_some_and(|switch| switch.steps.iter().any(|known| known.name == step))
        };
        until_it_says(&agent, step, is_there).await;
        // The step must not end before the file was read.
        for side in sides {
            side.hold(true);
        }
        file.change(|config| config.active = "a".to_owned());
        let has_read = |status: &AgentStatus| status.fingerprint == file.fingerprint();
        until_it_says(&agent, "that it has read the file", has_read).await;
        for side in sides {
            side.hold(false);
            side.distance(Duration::ZERO);
        }
        let aborted = |status: &AgentStatus| {
            let result = status.switch.as_ref().and_then(|switch| switch.result);
            result == Some(SwitchResult::Aborted) && follows("a")(status)
        };
        let said = until_it_says(&agent, "that it copies on", aborted).await;
        let steps: Vec<String> = said.switch.unwrap().steps.into_iter().map(|step| step.name).collect();
        println!("{steps:?}");
        assert_eq!(said.term, Some(1), "{step}");
        assert_eq!(pair.source.etcd.permissions(WRITERS).await, before, "{step}");
        assert_eq!((own(&pair.source, "fence").await, own(&pair.target, "switch").await), (None, None));
        assert!(may_write(&pair.source, &format!("/k/after {step}")).await);
    }
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
}

/// Both sites without a user, for a switch from the source to the target.
pub(super) fn both_sites(pair: &Pair) -> BothSides {
    let logins =
        |side| Logins::new(Rc::new(EtcdSite::new(access(side), MirrorId::new("default").unwrap())), None);
    BothSides { old: logins(&pair.source), new: logins(&pair.target), back: Config::whole() }
}

pub(super) async fn promote(
    sites: &BothSides,
    attempt: &Attempt,
    compared: &Compared,
) -> Result<u64, SwitchError> {
    steps::promote(sites.new.own(), Promotion { attempt, compared, to: "b", above: None }).await
}

/// Access to a site without a user.
pub(super) fn access(side: &Side) -> Access {
    let endpoints = side.endpoints().split(',').map(str::to_owned).collect();
    Access { endpoints, ..Access::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_after_its_cancellation_has_no_effect() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 20, 10).await;
    let file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    agent.kill();
    let sites = both_sites(&pair);
    let compared = Compared::of_all_keys(verify_sites(sites.old.own(), sites.new.own()).await.unwrap());
    let before = own(&pair.target, "site").await;

    let taken_back = Attempt::begin(sites.new.own()).await.unwrap();
    assert_eq!(steps::cancel_attempts(sites.new.own()).await.unwrap(), Cancellation::Done);
    promote(&sites, &taken_back, &compared).await.unwrap_err();
    let earlier = Attempt::begin(sites.new.own()).await.unwrap();
    let later = Attempt::begin(sites.new.own()).await.unwrap();
    promote(&sites, &earlier, &compared).await.unwrap_err();
    assert_eq!(own(&pair.target, "site").await, before);
    assert_eq!(promote(&sites, &later, &compared).await.unwrap(), 2);
    assert_eq!(steps::cancel_attempts(sites.new.own()).await.unwrap(), Cancellation::TooLate);
    assert_ne!(own(&pair.target, "site").await, before);
}

/// Invariant P5: the agent that has taken over may be slower than the one that begins the next switch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_opening_of_a_site_excludes_a_switch_and_ends_with_its_return() {
    let pair = Pair::of("3.6").await;
    let file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    agent.kill();
    let sites = both_sites(&pair);
    let take_over = async |term| {
        let seen = SiteRecord::parse(&own(&pair.source, "site").await.unwrap()).unwrap();
        loss::take_over(sites.old.own(), &seen, Opening { term, above: None }).await.unwrap();
    };
    let attempt = Attempt::begin(sites.new.own()).await.unwrap();

    take_over(3).await;
    assert!(loss::begin_opening(sites.old.own()).await.unwrap());
    let refusal = attempt.write_unsent(&sites).await.unwrap_err();
    assert!(refusal.to_string().contains("is lifting"), "{refusal}");

    take_over(5).await;
    attempt.write_unsent(&sites).await.unwrap();
    assert!(!loss::begin_opening(sites.old.own()).await.unwrap());
    assert!(attempt.rewrite_unsent(sites.old.own()).await.unwrap());

    take_over(7).await;
    for (later_term, opens) in [(6, true), (8, false)] {
        loss::retire_site(sites.old.own(), later_term).await.unwrap();
        assert_eq!(loss::begin_opening(sites.old.own()).await.unwrap(), opens);
    }
    let reversal = Reversal { from: Some(7), term: 8, to: "b", basis: Basis::Unconfirmed };
    steps::reverse(&sites, reversal).await.unwrap();
    assert_eq!(own(&pair.source, "switch").await, None);
}

/// Case 4 for a switch: whenever the agent dies, the next one finishes its work.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_is_killed_in_a_switch_leaves_nothing_half_done() {
    let (pair, mut file) = guarded().await;
    let mut agent = Some(Mirror::by_file(&file.path()));
    level(&pair.source, &pair.target).await;
    let mut acknowledged = BTreeSet::new();
    let mut kills = 0;
    let rounds = [("b", "a1"), ("a", "b1"), ("b", "a2"), ("a", "b2")];
    for (round, (to, name)) in rounds.into_iter().enumerate() {
        let (old, new) = if to == "b" { (&pair.source, &pair.target) } else { (&pair.target, &pair.source) };
        let application = Application::writing(old, name).await;
        let agreed = Some(round as u64 + 1);
        file.change(|config| (config.active, config.agreed_term) = (to.to_owned(), agreed));
        // The agent reads the file within a second, and has started the switch by then.
        for turn in 0..20_u64 {
            pass(Duration::from_millis(rand::random_range(50..700) + 50 * turn)).await;
            let running = agent.take().unwrap_or_else(|| Mirror::by_file(&file.path()));
            if status(&running).await.is_some_and(|status| follows(to)(&status)) {
                agent = Some(running);
                break;
            }
            running.kill();
            kills += 1;
            agent = Some(Mirror::by_file(&file.path()));
        }
        let running = agent.as_ref().unwrap();
        let said = until_it_says(running, "that the switch is whole", follows(to)).await;
        assert_eq!(said.term, Some(round as u64 + 2));
        acknowledged.extend(application.denied().await);
        assert!(may_write(new, &format!("/k/{name}/after")).await, "no client can write at {to}");
        assert!(!may_write(old, "/k/denied").await, "both sides can be written to");
        assert_eq!((own(new, "fence").await, own(new, "switch").await), (None, None));
        alike(new, "/k/", old, "/k/").await;
        has_all(new, &acknowledged).await;
    }
    println!("{} writes acknowledged, {kills} kills", acknowledged.len());
    assert!(kills > 0);
}

/// A mirror from a to b that is started with flags, without sites.
fn by_flags(pair: &Pair, file: &File) -> Mirror {
    let password = file.secret("flags.password", "mirror");
    let of = |side: &str| [format!("--{side}-user=mirror"), format!("--{side}-password-file={password}")];
    let flags = [of("source"), of("target")].concat();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    Mirror::start(&pair.source, &pair.target, &flags)
}

pub(super) fn mirror(pair: &Pair, file: &File, verb: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["mirror", verb, "--target", &pair.target.endpoints(), "--target-user", "mirror"]);
    command.args((verb == "promote").then_some("--clients-restart"));
    command.args(["--target-password-file", &file.secret("command.password", "mirror")]);
    command.output().unwrap()
}

/// Case 29.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_that_only_a_lost_site_has_are_listed_before_it_follows() {
    let (pair, mut file) = guarded().await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    pair.source.hold(true);
    let a = pair.source.etcd.client_as(WRITERS).await;
    let mut puts = BTreeMap::new();
    for key in ["/k/new at a", "/k/00001", "/k/00002", "/k/both"] {
        let answer = a.clone().put(key, "of a", None).await.unwrap();
        puts.insert(key.replace(' ', "%20"), answer.header().unwrap().revision());
    }
    for key in ["/k/00003", "/k/00004", "/k/00005"] {
        a.clone().delete(key, None).await.unwrap();
    }
    // These changes leave no trace.
    a.clone().put("/k/for a moment", "1", None).await.unwrap();
    a.clone().delete("/k/for a moment", None).await.unwrap();
    let promoted = mirror(&pair, &file, "promote");
    assert!(promoted.status.success(), "{promoted:?}");
    assert!(mirror(&pair, &file, "promote").status.success(), "done twice it is the same");
    let b = pair.target.etcd.client_as(WRITERS).await;
    for (key, value) in [("/k/both", "of b"), ("/k/00005", "of b"), ("/k/new at b", "1")] {
        b.clone().put(key, value, None).await.unwrap();
    }

    file.change(|config| config.active = "b".to_owned());
    pair.source.hold(false);
    let returned = |status: &AgentStatus| problem(status) == Some(ProblemReason::SiteReturned);
    let said = until_it_says(&agent, "that a is back", returned).await;
    assert!(agent.metric("stopped").await > 0.0, "alerts are silent");
    assert!(agent.ask("/readyz").await.unwrap().contains("a has returned"));
    let plan = said.plan.unwrap();
    assert_eq!((plan.adds, plan.overwrites, plan.deletes), (4, 3, 1), "of b, as a is to be made");
    assert!(!may_write(&pair.source, "/k/denied").await, "a is not fenced");
    assert!(may_write(&pair.target, "/k/written at b").await);
    let lost = Lost::parse(&own(&pair.target, "lost").await.unwrap()).unwrap();
    let listed: BTreeMap<String, i64> = lost.puts.iter().map(|put| (put.key.clone(), put.revision)).collect();
    assert_eq!(listed, puts);
    // Keys that b has changed since are not counted as lost.
    assert_eq!(lost.deletes, ["/k/00003", "/k/00004"]);
    assert_eq!((lost.put_count, lost.delete_count, lost.whole), (4, 2, true));
    let shown = mirror(&pair, &file, "lost");
    let shown = String::from_utf8(shown.stdout).unwrap();
    let lines = shown.lines().filter(|line| line.starts_with("put ") || line.starts_with("deleted "));
    assert_eq!(lines.count(), 6, "{shown}");

    let before = held(&pair.source, "/k/").await;
    file.change(|config| config.requests.resync = Some("another hash".to_owned()));
    let knows = |said: &AgentStatus| said.fingerprint == file.fingerprint() && returned(said);
    until_it_says(&agent, "that it is no leave", knows).await;
    assert_eq!(held(&pair.source, "/k/").await, before, "a was written to without approval");
    file.change(|config| config.requests.resync = Some(lost.hash.clone()));
    let said = until_it_says(&agent, "that a follows", follows("b")).await;
    assert!(said.switch.unwrap().lost.unwrap().contains("4 keys"));
    level(&pair.target, &pair.source).await;
    alike(&pair.target, "/k/", &pair.source, "/k/").await;
    assert_eq!(held(&pair.target, "/k/").await[&b"/k/both".to_vec()].value, b"of b");
    assert!(!may_write(&pair.source, "/k/denied").await, "what follows can be written to");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fence_that_would_not_hold_is_refused_and_takes_nothing() {
    let (pair, mut file) = guarded().await;
    let write = Permission::write("/k/sub/").with_prefix();
    pair.source.etcd.user("others", "others", vec![write]).await;
    let before = pair.source.etcd.permissions(WRITERS).await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    file.change(|config| config.active = "b".to_owned());
    let refused = |status: &AgentStatus| problem(status) == Some(ProblemReason::FenceRefused);
    let said = until_it_says(&agent, "that another user can write", refused).await;
    let message = said.problem.unwrap().message;
    assert!(message.contains("the user others") && !message.contains("secret"), "{message}");
    assert_eq!(said.active.as_deref(), Some("a"));
    assert_eq!(pair.source.etcd.permissions(WRITERS).await, before);
    pair.source.etcd.put("/k/later", "1").await;
    level(&pair.source, &pair.target).await;
    pair.source.client().await.user_revoke_role("others", "others").await.unwrap();
    until_it_says(&agent, "that b is active", follows("b")).await;
    assert!(!agent.said().contains("secret"), "a password was logged");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfinished_switch_is_reported_until_it_is_done() {
    let (pair, mut file) = guarded().await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    // The mirror loses its permission to write to the old side.
    let may = async |permission: Permission| {
        let all = permission.with_all_keys();
        pair.source.client().await.role_grant_permission("mirror", all).await.unwrap();
    };
    may(Permission::read("")).await;
    file.change(|config| config.active = "b".to_owned());
    let is = |reason| move |status: &AgentStatus| problem(status) == Some(reason);
    let said = until_it_says(&agent, "that a does not follow yet", is(ProblemReason::SwitchUnfinished)).await;
    assert_eq!((said.active.as_deref(), said.phase), (Some("b"), AgentPhase::Stopped));
    let message = said.problem.unwrap().message;
    assert!(message.starts_with("b is active") && message.contains("permission denied"), "{message}");
    assert!(may_write(&pair.target, "/k/at b").await);
    may(Permission::read_write("")).await;
    until_it_says(&agent, "that it follows", follows("b")).await;

    // Root's password is wrong for the fenced side.
    let wrong = file.secret("wrong.password", "wrong");
    let right = with_password_of_root_at_a(&mut file, &wrong);
    file.change(|config| {
        // Rising revisions would need root before the promotion.
        (config.revisions, config.clients_restart) =
            (Some(Revisions::Independent), Some(ClientsRestart { term: 2 }));
        config.active = "a".to_owned();
    });
    let said = until_it_says(&agent, "that writers are kept out", is(ProblemReason::WritersKeptOut)).await;
    assert_eq!(said.active.as_deref(), Some("a"));
    let message = said.problem.unwrap().message;
    assert!(message.starts_with("Writers of a") && !message.contains("wrong"), "{message}");
    assert!(agent.metric("stopped").await > 0.0, "alerts are silent");
    assert!(agent.ask("/readyz").await.unwrap().contains("kept out"));
    assert!(!may_write(&pair.source, "/k/denied").await);
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
    with_password_of_root_at_a(&mut file, &right);
    let said = until_it_says(&agent, "that all is well", follows("a")).await;
    assert_eq!(said.term, Some(3));
    assert!(may_write(&pair.source, "/k/at a").await);
}

/// Replaces root's password file, and returns the old one.
fn with_password_of_root_at_a(file: &mut File, password: &str) -> String {
    let mut before = None;
    file.change(|config| {
        let Some(Fence::Roles { root, .. }) = &mut config.fence else { panic!("a fence of roles") };
        let root = root.get_mut("a").unwrap();
        before = root.password_file.replace(password.to_owned());
    });
    before.unwrap()
}

/// The writers of one etcd, and root's access to it.
fn writers(etcd: &Etcd, secrets: &TempDir) -> Writers {
    let password = secrets.path().join("root");
    std::fs::write(&password, "secret").unwrap();
    let access = |user| Access { endpoints: vec![etcd.url(etcd.address(0))], user, ..Access::default() };
    Writers {
        id: MirrorId::new("default").unwrap(),
        site: "a".to_owned(),
        root: access(Some((UserName::Literal("root".to_owned()), password))),
        own: access(None),
        roles: vec![WRITERS.to_owned()],
        client_role: None,
        spans: vec![Span::of_prefix(b"/k/")],
        is_default: false,
        auth: FenceAuth::LeftAlone,
    }
}

/// A mirror confirms its fence by writing the same record again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fence_succeeds_while_another_mirror_confirms_its_own() {
    let mut etcd = Etcd::start(Settings::of("3.6")).await;
    let secrets = TempDir::new().unwrap();
    etcd.user(WRITERS, WRITERS, vec![Permission::read_write("/k/").with_prefix()]).await;
    etcd.enable_auth().await;
    let side = |id: &str, prefix: &str| Writers {
        id: MirrorId::new(id).unwrap(),
        spans: vec![Span::of_prefix(prefix.as_bytes())],
        ..writers(&etcd, &secrets)
    };
    let (other, edited) = (side("other", "/k/one/"), side("own", "/k/three/"));
    fence(&other).await.unwrap();
    fence(&side("own", "/k/two/")).await.unwrap();

    let mut client = etcd.client().await;
    let key = other.id.key("fence");
    let record = client.get(key.clone(), None).await.unwrap().kvs()[0].value().to_vec();
    let confirmations = async {
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(3) {
            // etcd may refuse a write while permissions change.
            drop(client.put(key.clone(), record.clone(), None).await);
        }
    };
    tokio::join!(fence(&edited), confirmations).0.unwrap();
    holds(&other).await.unwrap();
}

/// On every minor: all permissions are restored, wherever a crash happened.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permissions_are_restored_exactly_after_every_crash() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor)).await;
        let secrets = TempDir::new().unwrap();
        let side = writers(&etcd, &secrets);
        let permissions = vec![
            Permission::read_write("/k/").with_prefix(),
            // etcd finds the permission to replace by its key only.
            Permission::read_write("/k/"),
            Permission::read_write("/k/").with_range_end("/k/m"),
            Permission::write("/k/w").with_range_end("/k/x"),
            Permission::read("/k/r"),
            Permission::read_write("/other/").with_prefix(),
        ];
        etcd.user(WRITERS, WRITERS, permissions).await;
        let off = fence(&side).await.unwrap_err();
        assert!(matches!(&off, FenceError::Refused(why) if why.contains("auth is off")), "{minor}: {off}");
        etcd.enable_auth().await;
        let sorted = async || {
            let mut permissions = etcd.permissions(WRITERS).await;
            permissions.sort();
            permissions
        };
        let before = sorted().await;
        assert!(holds(&side).await.is_err(), "{minor}: nothing is fenced yet");
        fence(&side).await.unwrap();
        fence(&side).await.unwrap();
        holds(&side).await.unwrap();
        let fenced = sorted().await;
        let can_write = fenced.iter().filter(|(kind, key, _)| *kind != 0 && key.starts_with(b"/k"));
        assert_eq!(can_write.count(), 0, "{minor}: {fenced:?}");
        assert_eq!(fenced.iter().filter(|(kind, ..)| *kind == 2).count(), 1, "{minor}: {fenced:?}");

        // One permission is not removed yet, and another one was restored by hand: the fence is completed.
        let mut root = etcd.client().await;
        let back = Permission::read_write("/k/").with_prefix();
        root.role_grant_permission(WRITERS, back).await.unwrap();
        assert!(matches!(holds(&side).await, Err(FenceError::Refused(_))), "{minor}");
        fence(&side).await.unwrap();
        assert_eq!(sorted().await, fenced, "{minor}");
        let client = etcd.client().await;
        let key = side.id.key("fence");
        let record = client.kv_client().get(key.clone(), None).await.unwrap().kvs()[0].value().to_vec();
        assert_eq!(FenceRecord::parse(&record).unwrap().taken.len(), 4, "{minor}");

        // The agent died after restoring half of them.
        let half = Permission::read_write("/k/");
        root.role_grant_permission(WRITERS, half).await.unwrap();
        assert!(give_back(&side.root, &side.id, false).await.unwrap(), "{minor}");
        assert_eq!(sorted().await, before, "{minor}");
        assert!(!give_back(&side.root, &side.id, false).await.unwrap(), "{minor}: it was not forgotten");

        // Only the record exists, and nothing is removed yet. A role that no longer exists needs no permissions.
        let gone = RevokedPermission {
            role: "gone".to_owned(),
            kind: PermissionKind::Write,
            key: "/k/".to_owned(),
            end: String::new(),
        };
        let record = FenceRecord::parse(&record).unwrap().with(vec![gone]);
        client.kv_client().put(key.clone(), record.text(), None).await.unwrap();
        assert!(give_back(&side.root, &side.id, false).await.unwrap(), "{minor}");
        assert_eq!(sorted().await, before, "{minor}");
        client.kv_client().put(key, record.text(), None).await.unwrap();
        fence(&side).await.unwrap();
        assert_eq!(sorted().await, fenced, "{minor}");
    }
}

/// The source stays idle, and the follower has compacted the revision of its checkpoint.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_that_a_foreign_key_has_refused_succeeds_after_a_resync() {
    let (pair, mut file) = guarded().await;
    pair.source.etcd.fill("/k/", 10, 10).await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    pair.target.etcd.put("/k/foreign", "1").await;
    pair.target.etcd.compact().await;
    file.change(|config| "b".clone_into(&mut config.active));
    let is_refused = |said: &AgentStatus| {
        said.problem.as_ref().is_some_and(|problem| problem.message.contains("1 additional"))
    };
    until_it_says(&agent, "that the sites differ", is_refused).await;
    file.change(|config| config.requests.resync = Some("now".to_owned()));
    let plan = until_it_says(&agent, "its plan", |said| said.plan.is_some()).await.plan.unwrap();
    assert_eq!(plan.keys, ["/k/..."]);
    file.change(|config| config.requests.resync = Some(plan.hash));
    until_it_says(&agent, "that it has switched", follows("b")).await;
    assert!(held(&pair.target, "/k/foreign").await.is_empty());
}

/// Keys that the sites have while they are switched.
fn many() -> usize {
    if super::full() { 1_000_000 } else { 20_000 }
}

/// How long writers are kept out must not depend on the number of keys, nor on the source's release. The mirror's bench has
/// the limit for that time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_wait_only_for_what_has_changed_since_the_comparison() {
    time_switches(if super::full() { (10, 10) } else { (2, 1) }).await;
}

/// Switches so often from a current source, and then so often from one that reports an old release.
async fn time_switches((current, old): (usize, usize)) {
    let (pair, mut file) = guarded().await;

    pair.source.etcd.fill("/k/many/", many(), 100).await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    let version = pair.source.client().await.status().await.unwrap().version().to_owned().leak();
    // The agent is at the first site.
    pair.target.distance(Duration::from_millis(30));
    let mut times: Vec<Duration> = Vec::new();
    for round in 0..current + old {
        let (from, to, name) = if round % 2 == 0 {
            (&pair.source, &pair.target, "b")
        } else {
            (&pair.target, &pair.source, "a")
        };
        if round >= current {
            from.proxies[0].rewrite(version, "3.4.23");
            from.cut();
            // The checkpoint of such a source moves with changes only.
            from.etcd.put("/k/round", "1").await;
        }
        level(from, to).await;
        let application = Application::writing(from, format!("round {round}").leak()).await;
        file.change(|config| name.clone_into(&mut config.active));
        let acknowledged = application.denied().await;
        let begun = Instant::now();
        until("writers are let in", async || may_write(to, "/k/let in").await).await;
        let said = until_it_says(&agent, "that it is switched", follows(name)).await;
        let switch = said.switch.unwrap();
        let at = |name: &str| switch.steps.iter().find(|step| step.name == name).unwrap().started_at;
        let kept_out = begun.elapsed().min(at("Reverse").duration_since(at("Fence")).unsigned_abs());
        println!("switch {round}, to {name}: writers were kept out for {kept_out:.2?}");
        times.push(kept_out);
        assert_eq!(switch.lost, None);
        has_all(to, &acknowledged).await;
    }
    let (of_current, of_old) = times.split_at_mut(current);
    for (release, times) in [("3.6", of_current), ("3.4.23", of_old)] {
        if times.is_empty() {
            continue;
        }
        times.sort_unstable();
        let (keys, count) = (many(), times.len());
        let (median, worst) = ((times[(count - 1) / 2] + times[count / 2]) / 2, times[count - 1]);
        println!(
            "measured: {count} switches of {keys} keys from {release}: median {median:.2?}, worst {worst:.2?}"
        );
    }
}
