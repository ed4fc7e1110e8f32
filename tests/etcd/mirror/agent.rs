//! An agent: how it follows its file, and what it reports at `/status`.

use std::process::Command;
use std::time::Duration;

use etcd_client::Permission;
use quorate_mirror::agent::config::{Fence, RunState};
use quorate_mirror::agent::engine_settings::run_request;
use quorate_mirror::agent::status::{AgentPhase, AgentStatus, ProblemReason, SwitchResult};
use quorate_mirror::client::compaction::compacted_revision;
use quorate_mirror::client::connect::{Access, Connection, UserName, reach};
use quorate_mirror::config::Config;
use quorate_mirror::engine::machine::Mode;
use quorate_mirror::run::{Ended, SharedReport, run};
use quorate_mirror::stop::Stop;
use quorate_real_etcd::etcd::Settings;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Side};
use quorate_support::size::minors;
use rustix::process::{Pid, Signal, kill_process};

use super::{Mirror, alike, held, level};
use crate::fenced_pair::File;

/// An endpoint that is down: it must not block the others.
const CLOSED: &str = "http://127.0.0.1:1";

/// How often the agent is asked whether its report stays the same.
const LOOKS: usize = 40;

impl File {
    pub(super) fn fingerprint(&self) -> String {
        quorate_mirror::agent::file::read(&self.path()).unwrap().fingerprint
    }
}

pub(super) async fn status(agent: &Mirror) -> Option<AgentStatus> {
    let answer = agent.ask("/status").await.ok()?;
    let (_, body) = answer.split_once("\r\n\r\n")?;
    serde_json::from_str(body).ok()
}

/// Waits until the agent reports this.
pub(super) async fn until_it_says(
    agent: &Mirror,
    what: &str,
    is_so: impl Fn(&AgentStatus) -> bool,
) -> AgentStatus {
    let mut last = None;
    until(&format!("the agent says {what}"), async || {
        last = status(agent).await;
        last.as_ref().is_some_and(&is_so)
    })
    .await;
    last.unwrap()
}

pub(super) fn problem(status: &AgentStatus) -> Option<ProblemReason> {
    status.problem.as_ref().map(|problem| problem.reason)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_mirrors_by_its_file_and_follows_it() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 300, 10).await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    let said = until_it_says(&agent, "that it follows", |status| status.phase == AgentPhase::Streaming).await;
    assert!(said.initial_sync_done && said.problem.is_none(), "{said:?}");
    assert_eq!((said.active.as_deref(), said.term), (Some("a"), Some(1)));
    assert_eq!(said.counters.puts, 300);
    assert!(said.sites.iter().all(|site| site.reachable && site.cluster_id.is_some()), "{said:?}");

    file.change(|config| config.requests.verify = Some("now".to_owned()));
    let said = until_it_says(&agent, "what it compared", |status| status.verification.is_some()).await;
    let verification = said.verification.unwrap();
    assert_eq!((verification.keys, verification.mismatched()), (300, 0));

    file.change(|config| config.state = RunState::Paused);
    until_it_says(&agent, "that it is paused", |status| status.phase == AgentPhase::Paused).await;
    pair.source.etcd.put("/k/new", "1").await;
    pair.source.etcd.put("/locks/1", "1").await;
    file.change(|config| {
        config.state = RunState::Running;
        config.ignore = vec!["/locks/.*".to_owned()];
    });
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
    assert!(held(&pair.target, "/locks/").await.is_empty(), "an ignored key was copied");
    let fingerprint = status(&agent).await.unwrap().fingerprint;
    assert_eq!(fingerprint, file.fingerprint());
    assert_eq!(agent.terminate().await.code, Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_reports_an_invalid_file_and_continues_after_the_correction() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.put("/k", "source").await;
    pair.target.etcd.put("/k", "target").await;
    let mut file = File::of(&pair);
    file.change(|config| config.active = "c".to_owned());
    let agent = Mirror::by_file(&file.path());
    let is = |reason| move |status: &AgentStatus| problem(status) == Some(reason);
    until_it_says(&agent, "that there is no such site", is(ProblemReason::UnknownSite)).await;
    file.change(|config| {
        config.active = "a".to_owned();
        config.ignore = vec!["(".to_owned()];
    });
    until_it_says(&agent, "that the pattern is none", is(ProblemReason::PatternInvalid)).await;
    file.change(|config| config.ignore.clear());
    let said = until_it_says(&agent, "that keys differ", is(ProblemReason::TargetDiffers)).await;
    assert_eq!(said.phase, AgentPhase::Stopped);
    assert_eq!(
        (said.checkpoint_revision, said.lag_revisions, said.keys),
        (None, None, None),
        "nothing was copied"
    );
    until("the target is behind", async || agent.metric("lag_revisions").await > 0.0).await;
    let lag = agent.metric("lag_seconds").await;
    until("the target grows older", async || agent.metric("lag_seconds").await > lag + 0.5).await;
    assert_eq!(held(&pair.target, "/k").await[&b"/k".to_vec()].value, b"target");
    file.change(|config| config.overwrite = true);
    level(&pair.source, &pair.target).await;
    let said = until_it_says(&agent, "that it follows", |status| status.phase == AgentPhase::Streaming).await;
    assert_eq!(said.problem, None);
    pair.source.hold(true);
    let said = until_it_says(&agent, "that the source is silent", is(ProblemReason::SourceUnreachable)).await;
    assert!(said.initial_sync_done, "what is known is not forgotten");
    pair.source.hold(false);
    until_it_says(&agent, "that it follows again", |status| status.phase == AgentPhase::Streaming).await;
}

/// All that users on hosts have for their monitoring.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_copies_nothing_does_not_look_healthy() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.put("/k", "1").await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    let readiness = async || agent.ask("/readyz").await.unwrap_or_default();
    until("it is ready", async || readiness().await.contains("200 OK")).await;
    assert!(agent.metric("stopped").await == 0.0 && agent.metric("source_up").await > 0.0);

    file.change(|config| config.active = "c".to_owned());
    until("it is not ready", async || readiness().await.contains("names no site")).await;
    assert!(agent.metric("stopped").await > 0.0);
    assert!(!agent.ask("/metrics").await.unwrap().contains("source_up"), "no side is asked");
    let lag = agent.metric("lag_seconds").await;
    until("the target grows older", async || agent.metric("lag_seconds").await > lag + 1.0).await;
    agent.kill();
    let failed = Mirror::by_file_with(&file.path(), &["--give-up-after", "1s"]).ended().await;
    assert_eq!(failed.code, Some(3), "{}", failed.said);
    assert!(failed.said.contains("UnknownSite: active"), "{}", failed.said);

    file.change(|config| (config.active, config.state) = ("a".to_owned(), RunState::Paused));
    let agent = Mirror::by_file_with(&file.path(), &["--give-up-after", "1s"]);
    until("it is paused", async || agent.ask("/readyz").await.unwrap_or_default().contains("is paused"))
        .await;
    until("the target grows older", async || agent.metric("lag_seconds").await > 2.0).await;
    assert!(agent.metric("stopped").await == 0.0, "a user has paused it");
}

/// The agent must keep reporting this, without sending many requests to the target.
async fn goes_on_saying(agent: &Mirror, reason: ProblemReason) {
    until_it_says(agent, &reason.to_string(), |status| problem(status) == Some(reason)).await;
    let before = agent.said().lines().count();
    for _ in 0..LOOKS {
        super::pass(Duration::from_millis(100)).await;
        let said = status(agent).await.unwrap();
        assert_eq!((said.phase, problem(&said)), (AgentPhase::Stopped, Some(reason)));
        assert!(said.sites.iter().all(|site| site.reachable), "{said:?}");
        assert!(agent.ask("/readyz").await.unwrap().contains("503"));
    }
    let lines = agent.said().lines().count() - before;
    assert!(lines < LOOKS / 4, "{lines} lines in {LOOKS} looks: {}", agent.said());
    assert_eq!(agent.metric("target_writable").await, 0.0);
}

/// Case 26: the target can be read all the time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_that_takes_no_writes_is_told_until_it_does() {
    let target = Settings::of("3.6").flag("quota-backend-bytes", 16 << 20);
    let mut pair = Pair::start(Settings::of("3.6"), target).await;
    pair.source.etcd.put("/first", "1").await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    pair.source.etcd.fill("/k", 300, 100_000).await;
    goes_on_saying(&agent, ProblemReason::TargetNoSpace).await;
    pair.target.etcd.restart_with("quota-backend-bytes", 1_u64 << 30).await;
    pair.target.etcd.ctl(&["alarm", "disarm"]).unwrap();
    level(&pair.source, &pair.target).await;
    let follows = |status: &AgentStatus| status.phase == AgentPhase::Streaming && status.problem.is_none();
    until_it_says(&agent, "that it follows", follows).await;

    pair.target.etcd.user("mirror", "mirror", vec![Permission::read("").with_all_keys()]).await;
    pair.target.etcd.enable_auth().await;
    let (name, password) = (file.secret("name", "mirror"), file.secret("password", "mirror"));
    file.change(|config| {
        let [_, site] = &mut config.sites;
        (site.credentials.user_file, site.credentials.password_file) = (Some(name), Some(password));
    });
    pair.source.etcd.put("/later", "1").await;
    goes_on_saying(&agent, ProblemReason::PermissionDenied).await;
    let all = Permission::read_write("").with_all_keys();
    pair.target.client().await.role_grant_permission("mirror", all).await.unwrap();
    level(&pair.source, &pair.target).await;
    until_it_says(&agent, "that it follows again", follows).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mirror_status_watches_an_agent_until_it_is_interrupted() {
    let pair = Pair::of("3.6").await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    until_it_says(&agent, "that it follows", |status| status.phase == AgentPhase::Streaming).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["mirror", "status", "--watch", "--agent", &format!("http://{}", agent.listen)]);
    let mut watch = Mirror::spawn(command, agent.listen);
    watch.says("Streaming").await;
    file.change(|config| config.state = RunState::Paused);
    watch.says("PausedByUser").await;
    agent.kill();
    watch.says("retrying").await;
    kill_process(Pid::from_child(&watch.child), Signal::INT).unwrap();
    assert_eq!(watch.ended().await.code, Some(2));
}

/// Case 29: changes that only the lost site has must not be overwritten.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_promotion_by_hand_nothing_is_copied_either_way() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 20, 10).await;
    let mut file = File::of(&pair);
    file.change(|config| config.fence = Some(Fence::Manual));
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    let mut promote = Command::new(env!("CARGO_BIN_EXE_quorate"));
    promote.args([
        "mirror",
        "promote",
        "--clients-restart",
        "--target",
        &format!("{CLOSED},{}", pair.target.endpoints()),
    ]);
    assert!(promote.output().unwrap().status.success());
    pair.source.etcd.put("/k/of the lost side", "1").await;
    let mismatch = |status: &AgentStatus| problem(status) == Some(ProblemReason::ActiveMismatch);
    until_it_says(&agent, "that b was promoted", mismatch).await;
    for (active, fence) in [("a", None), ("a", Some(Fence::Manual))] {
        file.change(|config| (config.active, config.fence) = (active.to_owned(), fence));
        until_it_says(&agent, "that it knows the new file", |status| {
            status.fingerprint == file.fingerprint()
        })
        .await;
        until_it_says(&agent, "the same of it", mismatch).await;
    }
    file.change(|config| "b".clone_into(&mut config.active));
    until_it_says(&agent, "its plan", |status| problem(status) == Some(ProblemReason::SiteReturned)).await;
    assert_eq!(held(&pair.source, "/k/").await.len(), 21, "the lost side was written to");
    assert_eq!(held(&pair.target, "/k/").await.len(), 20);
}

/// Case 28, with writers that a user stops.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sites_are_switched_and_switched_back() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 300, 10).await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    file.change(|config| {
        config.fence = Some(Fence::Manual);
        config.active = "b".to_owned();
        for site in &mut config.sites {
            site.endpoints.insert(0, CLOSED.to_owned());
        }
    });
    let follows = |active: &'static str| {
        move |status: &AgentStatus| {
            status.phase == AgentPhase::Streaming && status.active.as_deref() == Some(active)
        }
    };
    let said = until_it_says(&agent, "that b is active", follows("b")).await;
    let switch = said.switch.unwrap();
    assert_eq!((switch.result, switch.lost), (Some(SwitchResult::Done), None));
    let names: Vec<&str> = switch.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(names, ["Verify", "Fence", "Drain", "Compare", "Promote", "Reverse"]);
    assert_eq!((said.term, said.problem), (Some(2), None));
    assert_eq!((said.counters.puts, said.counters.deletes), (0, 0), "what was equal was written again");
    pair.target.etcd.put("/k/at b", "1").await;
    alike(&pair.target, "/k/", &pair.source, "/k/").await;

    // The agent is killed at random moments, and the next one must finish the switch.
    file.change(|config| (config.active, config.agreed_term) = ("a".to_owned(), Some(2)));
    agent.kill();
    let mut kills = 0;
    let agent = loop {
        let agent = Mirror::by_file(&file.path());
        super::pass(Duration::from_millis(700 + 150 * kills)).await;
        if status(&agent).await.is_some_and(|status| follows("a")(&status)) {
            break agent;
        }
        kills += 1;
        agent.kill();
    };
    pair.source.etcd.put("/k/at a", "1").await;
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
    let said = until_it_says(&agent, "that a is active", follows("a")).await;
    assert_eq!(said.term, Some(3), "after {kills} kills");
    assert_eq!(held(&pair.target, "/k/").await.len(), 302);
}

/// Case 28: a user's confirmation is valid for one switch only, and the agent checks it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_writers_are_confirmed_for_one_switch_and_checked() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 50, 10).await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    let mut client = pair.source.etcd.client().await;
    let writer = tokio::spawn(async move {
        for number in 0..i32::MAX {
            client.put("/k/written", number.to_string(), None).await.unwrap();
            super::pass(Duration::from_millis(50)).await;
        }
    });
    let stopped = |term| Some(Fence::Stopped { term });
    file.change(|config| (config.active, config.fence) = ("b".to_owned(), stopped(1)));
    let is = |reason| move |status: &AgentStatus| problem(status) == Some(reason);
    // The mirror has begun again when it knows the term.
    let refused = |status: &AgentStatus| is(ProblemReason::SwitchRefused)(status) && status.term.is_some();
    let said = until_it_says(&agent, "that a client writes", refused).await;
    let message = said.problem.unwrap().message;
    assert!(message.contains("for example /k/...") && agent.said().contains("/k/written"), "{message}");
    assert_eq!((said.active.as_deref(), said.term), (Some("a"), Some(1)));
    writer.abort();
    drop(writer.await);
    // A changed file takes effect at once.
    file.change(|config| config.limits.keys_per_second = Some(1_000_000));
    let follows = |active: &'static str| {
        move |status: &AgentStatus| {
            status.phase == AgentPhase::Streaming && status.active.as_deref() == Some(active)
        }
    };
    let said = until_it_says(&agent, "that b is active", follows("b")).await;
    assert_eq!((said.term, said.switch.unwrap().lost), (Some(2), None));
    alike(&pair.source, "/k/", &pair.target, "/k/").await;

    file.change(|config| config.active = "a".to_owned());
    let missing = is(ProblemReason::FenceMissing);
    let copies_on = |status: &AgentStatus| missing(status) && status.term == Some(2) && follows("b")(status);
    until_it_says(&agent, "that it was another switch", copies_on).await;
    file.change(|config| config.fence = stopped(2));
    until_it_says(&agent, "that a is active", follows("a")).await;
}

/// A restarted agent must not repeat the scan that its file requests, because that would undo other clients' later
/// writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_that_was_asked_for_once_is_done_once() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 50, 10).await;
    let mut file = File::of(&pair);
    file.change(|config| config.requests.resync = Some("once".to_owned()));
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    let is_done = |status: &AgentStatus| status.done.resync.as_deref() == Some("once");
    let said = until_it_says(&agent, "what it has done", is_done).await;
    agent.kill();
    file.change(|config| config.done = said.done);
    pair.target.etcd.put("/k/00001", "of a client").await;
    let agent = Mirror::by_file(&file.path());
    let foreign = |status: &AgentStatus| problem(status) == Some(ProblemReason::ForeignWrites);
    until_it_says(&agent, "that a client has written", foreign).await;
    assert_eq!(held(&pair.target, "/k/00001").await[&b"/k/00001".to_vec()].value, b"of a client");
    file.change(|config| config.requests.resync = Some("twice".to_owned()));
    let plan = until_it_says(&agent, "its plan", |status| status.plan.is_some()).await.plan.unwrap();
    file.change(|config| config.requests.resync = Some(plan.hash));
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
}

/// Two Kubernetes clusters whose EtcdMirrors name different sites.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_files_that_differ_do_not_switch_the_sites_to_and_fro() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 20, 10).await;
    let [mut here, mut there] = [File::of(&pair), File::of(&pair)];
    here.change(|config| config.fence = Some(Fence::Manual));
    let agent = Mirror::by_file(&here.path());
    until_it_says(&agent, "that it follows", |status| status.phase == AgentPhase::Streaming).await;
    agent.kill();
    there.change(|config| (config.fence, config.agreed_term) = (Some(Fence::Manual), Some(1)));
    there.change(|config| config.active = "b".to_owned());
    let agent = Mirror::by_file(&there.path());
    let follows = |term, active: &'static str, reason| {
        move |status: &AgentStatus| {
            let is = (status.term, status.active.as_deref(), problem(status));
            is == (Some(term), Some(active), reason) && status.phase == AgentPhase::Streaming
        }
    };
    until_it_says(&agent, "that b is active", follows(2, "b", None)).await;
    agent.kill();

    // A file without later changes looks like this.
    here.change(|config| config.agreed_term = Some(1));
    let agent = Mirror::by_file(&here.path());
    let mismatch = Some(ProblemReason::ActiveMismatch);
    let said = until_it_says(&agent, "that b is active all the same", follows(2, "b", mismatch)).await;
    let message = said.problem.unwrap().message;
    assert!(message.contains("only a change of active"), "{message}");
    pair.target.etcd.put("/k/at b", "1").await;
    alike(&pair.target, "/k/", &pair.source, "/k/").await;
    // Once file and records agree, a change requests a switch.
    here.change(|config| config.active = "b".to_owned());
    until_it_says(&agent, "that they agree", follows(2, "b", None)).await;
    here.change(|config| config.active = "a".to_owned());
    until_it_says(&agent, "that a is active", follows(3, "a", None)).await;
}

/// etcd's own records decide: a change of the file alone never swaps source and target.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_is_told_the_other_direction_writes_nothing() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 20, 10).await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    pair.target.etcd.put("/k/of the follower", "1").await;
    let before = held(&pair.source, "/k/").await;
    file.change(|config| {
        config.active = "b".to_owned();
        (config.overwrite, config.prune) = (true, true);
    });
    let mismatch = |status: &AgentStatus| problem(status) == Some(ProblemReason::FenceMissing);
    let said = until_it_says(&agent, "that the other site is active", mismatch).await;
    assert_eq!(said.active.as_deref(), Some("a"), "{said:?}");
    assert_eq!(held(&pair.source, "/k/").await, before, "the active site was written to");
    pair.source.etcd.put("/k/later", "1").await;
    level(&pair.source, &pair.target).await;
    file.change(|config| config.active = "a".to_owned());
    let follows = |status: &AgentStatus| {
        status.phase == AgentPhase::Streaming && problem(status) == Some(ProblemReason::ForeignWrites)
    };
    until_it_says(&agent, "that it follows, and that a client wrote to the follower", follows).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn how_much_history_is_gone_is_known_of_every_minor() {
    for minor in minors() {
        let source = Side::start(Settings::of(minor)).await;
        let access = Access { endpoints: vec![source.endpoints()], ..Access::default() };
        let keyspace = Config::whole().keyspace().unwrap();
        let connection = Connection::default();
        let gone = async || compacted_revision(&access, (&connection, 0), &keyspace).await.unwrap();
        assert_eq!(gone().await, 0, "{minor}: nothing was ever written");
        for number in 0..10 {
            source.etcd.put(format!("/k/{number}"), "v").await;
        }
        assert_eq!(gone().await, 0, "{minor}");
        source.etcd.client().await.compact(7, None).await.unwrap();
        assert_eq!(gone().await, 7, "{minor}");
    }
}

/// The follower is lost, and a new etcd takes its place.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_follower_in_the_place_of_a_lost_one_gets_a_first_sync() {
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 50, 10).await;
    let mut file = File::of(&pair);
    file.change(|config| config.fence = Some(Fence::Manual));
    let agent = Mirror::by_file(&file.path());
    let follows = |active: &'static str, term| {
        move |said: &AgentStatus| {
            let is = (said.phase, said.active.as_deref(), said.term);
            is == (AgentPhase::Streaming, Some(active), Some(term))
        }
    };
    until_it_says(&agent, "that it follows", follows("a", 1)).await;
    file.change(|config| config.active = "b".to_owned());
    until_it_says(&agent, "that b is active", follows("b", 2)).await;
    agent.kill();
    pair.source = Side::start(Settings::of("3.6")).await;
    pair.source.etcd.put("/k/own", "1").await;
    file.change(|config| config.sites[0].endpoints = vec![pair.source.endpoints()]);
    let agent = Mirror::by_file(&file.path());
    // As at any first sync, keys that only the new etcd has are not touched unasked.
    until_it_says(&agent, "that a differs", |said| problem(said) == Some(ProblemReason::TargetDiffers)).await;
    file.change(|config| config.prune = true);
    until_it_says(&agent, "that it follows again", follows("b", 2)).await;
    alike(&pair.target, "/k/", &pair.source, "/k/").await;
    file.change(|config| (config.active, config.prune) = ("a".to_owned(), false));
    until_it_says(&agent, "that a is active", follows("a", 3)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_srv_lookup_leaves_the_other_endpoints() {
    let side = Side::start(Settings::of("3.6")).await;
    // The name is too long for DNS, so no server is asked.
    let domain = format!("http+srv://{}", "x".repeat(300));
    let access = Access { endpoints: vec![domain.clone(), side.endpoints()], ..Access::default() };
    until("the member is reached", async || reach(&access).await.is_ok()).await;
    let connection = Connection::default();
    assert!(connection.client(&access, 0).await.is_err_and(|error| error.to_string().starts_with(&domain)));
    assert!(connection.client(&access, 1).await.is_ok());
}

/// With a narrow role each prefix has a watch of its own, as each window of a long history has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_that_wait_for_the_target_do_not_make_the_source_look_silent() {
    const PREFIXES: [&str; 4] = ["/a/", "/b/", "/c/", "/d/"];
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.put("/a/first", "1").await;
    let read = PREFIXES.map(|prefix| Permission::read(prefix).with_prefix()).to_vec();
    let password = super::access::user(&mut pair.source.etcd, read).await;
    let mut file = File::of(&pair);
    for prefix in PREFIXES {
        file.config.mappings.push(["a", "b"].map(|site| (site.to_owned(), prefix.to_owned())).into());
    }
    let mut narrow = run_request(&file.config, false).unwrap();
    narrow.source.user = Some((UserName::Literal("mirror".to_owned()), password.path().to_owned()));
    narrow.settings.active = None;
    narrow.settings.limits.queue_bytes = 1 << 16;
    let shared_report = SharedReport::default();
    let view = || shared_report.read().view.clone().unwrap_or_default();
    let checked = Box::pin(async {
        level(&pair.source, &pair.target).await;
        pair.source.etcd.put("/a/watched", "1").await;
        level(&pair.source, &pair.target).await;
        let watches = view().stats.watches;
        pair.target.hold(true);
        // 4 MB for each watch: more than its buffers and its part of the connection's window.
        for prefix in PREFIXES.repeat(40) {
            pair.source.etcd.put(format!("{prefix}large"), vec![b'v'; 100_000]).await;
        }
        let head = pair.source.etcd.head().await;
        until("the source's revision is known", async || view().head >= head).await;
        assert_eq!(view().stats.watches, watches, "the connection was given up");
    });
    assert_eq!(run(narrow, shared_report.clone(), checked).await.unwrap(), Ended::ShutDown);
}

/// A switch may copy the rest in this way, and its status is made from the report.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_has_caught_up_reports_no_problem() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.put("/k", "1").await;
    let mut once = run_request(&File::of(&pair).config, false).unwrap();
    once.settings.mode = Mode::Once;
    let shared_report = SharedReport::default();
    let ended = run(once, shared_report.clone(), super::pass(super::patience())).await.unwrap();
    assert_eq!(ended, Ended::Stopped(Stop::Done));
    assert_eq!(shared_report.read().stopped, None);
}
