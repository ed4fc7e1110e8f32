//! A site of a pair is restored across a switch, or the file is edited between two steps: the invariants R1 and R2.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_mirror::agent::config::{Fence, GivesUp};
use quorate_mirror::agent::status::{AgentPhase, AgentStatus, ProblemReason};
use quorate_mirror::switchover::steps::{Attempt, Compared};
use quorate_mirror::verify::verify_sites;
use quorate_real_etcd::programs::{until, until_within};
use quorate_real_etcd::{Pair, Side};

use super::agent::{problem, status, until_it_says};
use super::sites::{NAMES, Sites};
use super::switch::{both_sites, follows, promote};
use super::{Mirror, alike, held, level, patience};
use crate::fenced_pair::{File, guarded, may_write};

/// The backups of each site, with the site that was active then.
const BACKUPS: [&str; 3] = ["before the mirror", "a was active", "b was active"];

async fn keys(side: &Side) -> BTreeSet<Vec<u8>> {
    held(side, "/k/").await.into_keys().collect()
}

/// A pair that has switched to `b` and back. Each period has a key of its own, which is deleted in the next one.
async fn after_a_drill() -> Sites {
    let (pair, file) = guarded().await;
    pair.source.etcd.put("/k/period 0", "1").await;
    pair.target.etcd.put("/k/period 0", "1").await;
    pair.source.etcd.snapshot(BACKUPS[0]);
    pair.target.etcd.snapshot(BACKUPS[0]);
    let mut sites = Sites::of(pair, file, None);
    // The first sync adds keys to a target that has one already.
    let plan = until_it_says(sites.agent(1), "its plan", |said| said.plan.is_some()).await.plan.unwrap();
    sites.files[1].change(|config| config.requests.resync = Some(plan.hash));
    for (period, active) in [(1, 0), (2, 1), (3, 0)] {
        sites.commit(active, None);
        sites.settled(active).await;
        sites.side(active).etcd.delete(format!("/k/period {}", period - 1)).await;
        sites.side(active).etcd.put(format!("/k/period {period}"), "1").await;
        sites.settled(active).await;
        if let Some(name) = BACKUPS.get(period) {
            (0..2).for_each(|site| sites.side(site).etcd.snapshot(name));
        }
    }
    sites
}

/// Does only what the statuses say, until `a` is the source again. Returns the deletes that they have announced.
async fn follow_advice(sites: &mut Sites) -> u64 {
    let (mut deletes, mut followed) = (0, Vec::new());
    until_within(patience() * 3, "the pair streams", async || {
        let mut is_streaming = true;
        for (site, name) in NAMES.into_iter().enumerate() {
            let said = status(sites.agent(site)).await.unwrap_or_default();
            let is_current = said.fingerprint == sites.files[site].fingerprint();
            is_streaming &= is_current && follows(NAMES[0])(&said) && said.lag_revisions == Some(0);
            let (true, Some(problem)) = (is_current, said.problem) else { continue };
            if let Some(plan) = said.plan {
                if sites.files[site].config.requests.resync.as_ref() == Some(&plan.hash) {
                    // The plan is being carried out.
                    continue;
                }
                deletes += plan.deletes;
                sites.files[site].change(|config| config.requests.resync = Some(plan.hash));
            } else if problem.reason == ProblemReason::TargetDiffers {
                let (_, count) = problem.message.split_once("only in b: ").unwrap();
                deletes += count.split(',').next().unwrap().parse::<u64>().unwrap();
                sites.files[site].change(|config| (config.overwrite, config.prune) = (true, true));
            } else if problem.message.contains("restart the mirror") {
                sites.restart_agent(site, Duration::ZERO).await;
            } else {
                continue;
            }
            println!("at {name}: {}", problem.message);
            followed.push(problem.reason);
        }
        is_streaming && keys(sites.side(0)).await == keys(sites.side(1)).await
    })
    .await;
    let approvals = followed.iter().filter(|reason| **reason != ProblemReason::CheckpointDamaged);
    assert!(approvals.count() <= 1, "{followed:?}");
    deletes
}

async fn restore_and_follow_advice(restored: usize, backup: &str) {
    let mut sites = after_a_drill().await;
    // So that no agent changes anything before the keys are counted.
    sites.cut(true);
    sites.side_mut(restored).etcd.restore(backup, &[]).await;
    let (at_a, at_b) = (keys(sites.side(0)).await, keys(sites.side(1)).await);
    (0..2).for_each(|site| sites.side(site).cut());
    sites.cut(false);
    let announced = follow_advice(&mut sites).await;
    sites.settled(0).await;
    let mut now = keys(sites.side(1)).await;
    now.retain(|key| key != b"/k/settled" || at_a.contains(key));
    assert_eq!(now, at_a, "the active site has lost or gained keys");
    // A restored follower only has old copies, which it loses like those of any later delete.
    if restored == 0 {
        assert_eq!(announced, at_b.difference(&now).count() as u64);
        assert!(announced > 0 && !may_write(sites.side(1), "/k/denied").await);
    }
    sites.commit(1, None);
    sites.settled(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_active_site_is_restored_from_before_the_mirror() {
    restore_and_follow_advice(0, BACKUPS[0]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_active_site_is_restored_from_before_a_switch_and_back() {
    restore_and_follow_advice(0, BACKUPS[1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_active_site_is_restored_from_when_it_followed() {
    restore_and_follow_advice(0, BACKUPS[2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_follower_is_restored_from_before_the_mirror() {
    restore_and_follow_advice(1, BACKUPS[0]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_follower_is_restored_from_before_a_switch_and_back() {
    restore_and_follow_advice(1, BACKUPS[1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_follower_is_restored_from_when_it_was_active() {
    restore_and_follow_advice(1, BACKUPS[2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plan_for_a_site_without_records_says_how_to_keep_the_other_sites_data() {
    let mut sites = after_a_drill().await;
    let kept = keys(sites.side(1)).await;
    sites.side_mut(0).etcd.restore(BACKUPS[0], &[]).await;
    let planned = until_it_says(sites.agent(0), "its plan", |said| said.plan.is_some()).await;
    let has_stopped = |said: &AgentStatus| {
        said.observes
            && said.phase == AgentPhase::Stopped
            && said.readiness.is_none()
            && said.failover.is_some()
    };
    let gives_up =
        until_it_says(sites.agent(1), "that nothing is copied", has_stopped).await.failover.unwrap();
    assert!(planned.problem.unwrap().message.contains(&format!("set active: b and {gives_up}.")));
    sites.commit(1, Some(&gives_up));
    let differs = |said: &AgentStatus| problem(said) == Some(ProblemReason::TargetDiffers);
    until_it_says(sites.agent(0), "that it has other keys", differs).await;
    sites.files[0].change(|config| config.prune = true);
    sites.settled(1).await;
    assert_eq!(keys(sites.side(0)).await, kept);
}

/// With one agent. The second backup lacks a key that the first plan has not counted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_site_takes_writes_and_a_second_restore_voids_its_plan() {
    let (mut pair, mut file) = guarded().await;
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    pair.source.etcd.snapshot("older");
    pair.source.etcd.put("/k/newer", "1").await;
    pair.source.etcd.snapshot("newer");
    for active in ["b", "a"] {
        file.change(|config| active.clone_into(&mut config.active));
        until_it_says(&agent, "that it has switched", follows(active)).await;
    }
    agent.kill();
    let plan_after = async |pair: &mut Pair, file: &File, backup| {
        pair.source.etcd.restore(backup, &[]).await;
        let agent = Mirror::by_file(&file.path());
        until_it_says(&agent, "its plan", |said| said.plan.is_some()).await.plan.unwrap()
    };
    let first = plan_after(&mut pair, &file, "newer").await;
    assert!(may_write(&pair.source, "/k/restored").await);
    file.change(|config| config.requests.resync = Some(first.hash.clone()));
    let second = plan_after(&mut pair, &file, "older").await;
    assert_eq!((first.deletes, second.deletes), (0, 1));
    assert_eq!(held(&pair.target, "/k/newer").await.len(), 1);
}

/// Mirrors everything but `/local/`, where `a` has three keys.
async fn with_local_keys() -> (Pair, File, Mirror) {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/local/", 3, 1).await;
    pair.source.etcd.fill("/k/", 3, 1).await;
    let mut file = File::of(&pair);
    file.change(|config| (config.ignore, config.fence) = (vec!["/local/.*".to_owned()], Some(Fence::Manual)));
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    until_it_says(&agent, "that it copies", follows("a")).await;
    (pair, file, agent)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plan_for_a_returned_site_counts_the_keys_that_an_edit_has_added_to_the_mirror() {
    let (mut pair, mut file, agent) = with_local_keys().await;
    pair.source.etcd.kill(0);
    let gives_up =
        GivesUp { site: "a".to_owned(), term: 1, attempt: 1, unfinished_scan: false, clients_restart: true };
    file.change(|config| (config.active, config.gives_up) = ("b".to_owned(), Some(gives_up)));
    until_it_says(&agent, "that b is active", |said| said.term == Some(2)).await;
    pair.source.etcd.spawn(0);
    let plan = async |file: &File| {
        let has_plan = |said: &AgentStatus| said.plan.is_some() && said.fingerprint == file.fingerprint();
        until_it_says(&agent, "its plan", has_plan).await
    };
    let narrow = plan(&file).await.plan.unwrap();
    file.change(|config| (config.ignore, config.requests.resync) = (Vec::new(), Some(narrow.hash.clone())));
    let said = plan(&file).await;
    let (wide, message) = (said.plan.unwrap(), said.problem.unwrap().message);
    println!("{message}");
    assert_eq!((narrow.deletes, wide.deletes, held(&pair.source, "/local/").await.len()), (0, 3, 3));
    assert!(message.contains("3 keys were put at a that b never got") && message.contains("/local/"));
    file.change(|config| config.requests.resync = Some(wide.hash));
    alike(&pair.target, "/", &pair.source, "/").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_between_the_promotion_and_the_reversal_deletes_nothing() {
    let (pair, mut file, agent) = with_local_keys().await;
    agent.kill();
    let sites = both_sites(&pair);
    let compared = Compared::of_all_keys(verify_sites(sites.old.own(), sites.new.own()).await.unwrap());
    promote(&sites, &Attempt::begin(sites.new.own()).await.unwrap(), &compared).await.unwrap();
    file.change(|config| (config.active, config.ignore) = ("b".to_owned(), Vec::new()));
    let agent = Mirror::by_file(&file.path());
    until("it stops", async || {
        assert_eq!(held(&pair.source, "/local/").await.len(), 3);
        status(&agent).await.is_some_and(|said| problem(&said) == Some(ProblemReason::TargetDiffers))
    })
    .await;
}
