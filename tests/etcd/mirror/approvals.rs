//! Keys of the target that the mirror has not written stay until a plan that names them is approved.

use quorate_mirror::agent::status::{AgentPhase, AgentStatus, ProblemReason, WaitingPlan};
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Side};

use super::agent::{problem, until_it_says};
use super::copies::at_target;
use super::restored::plan;
use super::{Mirror, alike, ended, held, level};
use crate::fenced_pair::File;

async fn value(side: &Side, key: &str) -> Option<String> {
    held(side, key).await.remove(key.as_bytes()).map(|held| String::from_utf8(held.value).unwrap())
}

async fn waiting_plan(agent: &Mirror) -> WaitingPlan {
    let waits = |said: &AgentStatus| said.plan.is_some() && said.phase == AgentPhase::Streaming;
    let said = until_it_says(agent, "that a plan waits while it streams", waits).await;
    assert_eq!(problem(&said), Some(ProblemReason::TargetDiffers));
    println!("{}", said.problem.unwrap().message);
    said.plan.unwrap()
}

async fn until_untroubled(agent: &Mirror, file: &File) -> AgentStatus {
    let is_untroubled = |said: &AgentStatus| {
        let is_current = said.fingerprint == file.fingerprint() && said.phase == AgentPhase::Streaming;
        is_current && said.problem.is_none() && said.plan.is_none()
    };
    until_it_says(agent, "that all is well", is_untroubled).await
}

/// The sites are swapped, and the target has more keys than one page.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prune_does_not_empty_the_target_of_an_empty_source() {
    let pair = Pair::of("3.6").await;
    let Pair { source, target } = &pair;
    target.etcd.fill("/k/", 1200, 10).await;
    let revisions = async || (source.etcd.head().await, target.etcd.head().await);
    let before = revisions().await;
    let mut file = File::of(&pair);
    file.change(|config| config.prune = true);
    let agent = Mirror::by_file(&file.path());
    let has_decided = |said: &AgentStatus| said.plan.is_some() || said.phase == AgentPhase::Streaming;
    let said = until_it_says(&agent, "what it does", has_decided).await;
    assert_eq!(problem(&said), Some(ProblemReason::PruneRefused));
    let refused = ended(source, target, &["--once", "--prune"]).await;
    assert_eq!(refused.code, Some(12), "{}", refused.said);
    assert_eq!(revisions().await, before, "neither site has a single write");

    file.change(|config| config.requests.resync = said.plan.map(|plan| plan.hash));
    until_untroubled(&agent, &file).await;
    assert_eq!(held(target, "/k/").await.len(), 0);
}

/// The sites are swapped: the live etcd is the target, and has only deleted keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_sync_brings_no_deleted_key_back() {
    let pair = Pair::of("3.6").await;
    let Pair { source, target } = &pair;
    for side in [source, target] {
        side.etcd.fill("/token/", 500, 10).await;
    }
    for number in 0..10 {
        target.etcd.delete(format!("/token/{number:05}")).await;
    }
    let revisions = async || (source.etcd.head().await, target.etcd.head().await);
    let before = revisions().await;
    let file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    let said = until_it_says(&agent, "that it waits", |said| said.plan.is_some()).await;
    println!("{}", said.problem.unwrap().message);
    assert_eq!(said.plan.map(|plan| (plan.adds, plan.keys)), Some((10, vec!["/token/...".to_owned()])));
    agent.kill();
    let refused = ended(source, target, &["--once"]).await;
    assert_eq!(refused.code, Some(10), "{}", refused.said);
    assert_eq!(revisions().await, before, "neither site has a single write");
    // The approval is about the target as it was counted.
    let outdated = format!("--resync={}", plan(&refused.said));
    target.etcd.put("/token/00100", "renewed").await;
    let refused = ended(source, target, &["--once", &outdated]).await;
    assert_eq!(refused.code, Some(10), "{}", refused.said);
    let done = ended(source, target, &["--once", &format!("--resync={}", plan(&refused.said))]).await;
    assert_eq!(done.code, Some(0), "{}", done.said);
    alike(source, "", target, "").await;
    assert!(at_target("lost", target).said.contains(") = renewed\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_leaves_other_clients_keys_until_their_plan_is_approved() {
    let pair = Pair::of("3.6").await;
    let Pair { source, target } = &pair;
    source.etcd.fill("/k/", 300, 10).await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    level(source, target).await;
    target.etcd.put("/app/orders/42", "paid").await;
    target.etcd.put("/k/00007", "stray").await;
    target.etcd.delete("/k/00008").await;
    source.etcd.put("/k/new", "1").await;
    until_it_says(&agent, "that others write", |said| problem(said) == Some(ProblemReason::ForeignWrites))
        .await;
    // The target forgets who has written, and an unrelated edit causes a scan.
    agent.kill();
    target.etcd.compact().await;
    file.change(|config| config.ignore = vec!["/unrelated/.*".to_owned()]);
    let agent = Mirror::by_file(&file.path());
    let plan = waiting_plan(&agent).await;
    assert_eq!(plan.keys, ["/app/orders/...", "/k/..."]);
    until("the log names the keys", async || agent.said().contains("(/app/orders/42, /k/00007)")).await;
    assert!(value(target, "/k/00008").await.is_some(), "a deleted copy needs no approval");
    source.etcd.put("/k/later", "1").await;
    level(source, target).await;
    assert_eq!(value(target, "/app/orders/42").await.as_deref(), Some("paid"));
    // The approval does not cover a later write.
    target.etcd.put("/app/orders/43", "open").await;
    file.change(|config| config.requests.resync = Some(plan.hash.clone()));
    until("the first plan is done", async || value(target, "/app/orders/42").await.is_none()).await;
    let is_next =
        |said: &AgentStatus| said.plan.as_ref().is_some_and(|next| next.keys == ["/app/orders/..."]);
    until_it_says(&agent, "what the next plan is", is_next).await;
    let lost = at_target("lost", target).said;
    println!("{lost}");
    assert!(lost.contains("saved /app/orders/42 (revision ") && lost.contains(") = stray\n"), "{lost}");
    // The other remedy: the user removes the key.
    target.etcd.delete("/app/orders/43").await;
    file.change(|config| config.requests.resync = Some("again".to_owned()));
    until_untroubled(&agent, &file).await;
    alike(source, "", target, "").await;
    agent.kill();
    let agent = Mirror::by_file(&file.path());
    until_untroubled(&agent, &file).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_edit_leaves_the_former_keys_streaming() {
    let pair = Pair::of("3.6").await;
    let Pair { source, target } = &pair;
    source.etcd.fill("/conftool/", 10, 10).await;
    source.etcd.fill("/more/", 10, 10).await;
    target.etcd.put("/test/probe", "local").await;
    let mut file = File::of(&pair);
    file.change(|config| {
        config.mappings = vec![["a", "b"].map(|site| (site.to_owned(), "/conftool/".to_owned())).into()];
    });
    let agent = Mirror::by_file(&file.path());
    level(source, target).await;
    file.change(|config| config.mappings.clear());
    let plan = waiting_plan(&agent).await;
    assert_eq!((plan.adds, plan.deletes, plan.keys[0].as_str()), (10, 1, "/test/..."));
    source.etcd.put("/conftool/new", "1").await;
    alike(source, "/conftool/", target, "/conftool/").await;
    assert!(held(target, "/more/").await.is_empty());
    // The natural cure needs no request.
    target.etcd.delete("/test/probe").await;
    alike(source, "", target, "").await;
    until_untroubled(&agent, &file).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_that_a_new_pattern_leaves_behind_are_counted_and_removed() {
    let pair = Pair::of("3.6").await;
    let Pair { source, target } = &pair;
    source.etcd.fill("/locks/", 7, 10).await;
    source.etcd.put("/k", "1").await;
    target.etcd.put("/local/own", "1").await;
    let mut file = File::of(&pair);
    file.change(|config| config.ignore = vec!["/local/.*".to_owned()]);
    let agent = Mirror::by_file(&file.path());
    level(source, target).await;
    // This pattern is so long that the configuration is stored by its hash.
    file.change(|config| config.ignore.push(format!("/locks/.*|{}", "x".repeat(200))));
    let said = until_it_says(&agent, "that copies are left", |said| said.leftovers.is_some()).await;
    let leftovers = said.leftovers.unwrap();
    assert_eq!((leftovers.keys, said.problem), (7, None));
    target.etcd.put("/locks/local", "held here").await;
    file.change(|config| config.requests.resync = Some(leftovers.hash));
    until("the copies are gone", async || held(target, "/locks/").await.len() == 1).await;
    until_it_says(&agent, "that none is left", |said| {
        said.phase == AgentPhase::Streaming && said.leftovers.is_none()
    })
    .await;
    assert_eq!(held(target, "/lo").await.len(), 2, "the target's own keys stay");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_with_more_than_can_be_saved_demands_a_backup() {
    let Pair { source, target } = &Pair::of("3.6").await;
    source.etcd.put("/k", "1").await;
    for number in 0..17 {
        target.etcd.put(format!("/large/{number}"), vec![b'x'; 1 << 20]).await;
    }
    let refused = ended(source, target, &["--once"]).await;
    let hash = plan(&refused.said);
    assert!(refused.said.contains("back up the target before you approve"), "{}", refused.said);
    let bare = format!("--resync={}", hash.strip_prefix("backed-up-").unwrap());
    assert_eq!(ended(source, target, &["--once", &bare]).await.code, Some(10));
    // Below the limit everything is saved.
    for number in 15..17 {
        target.etcd.delete(format!("/large/{number}")).await;
    }
    let approval = format!("--resync={}", plan(&ended(source, target, &["--once"]).await.said));
    assert_eq!(ended(source, target, &["--once", &approval]).await.code, Some(0));
    assert_eq!(at_target("lost", target).said.matches("saved /large/").count(), 15);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_age_of_the_targets_data_outlasts_an_edit_and_is_unknown_after_a_restart() {
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.put("/k", "1").await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    until_it_says(&agent, "how old the data are", |said| said.lag_seconds.is_some() && !said.lag_is_unknown)
        .await;
    pair.source.etcd.kill(0);
    until_it_says(&agent, "that they grow older", |said| said.lag_seconds > Some(5.0)).await;
    file.change(|config| config.requests.verify = Some("now".to_owned()));
    let has_lag = |said: &AgentStatus| said.fingerprint == file.fingerprint() && said.lag_seconds.is_some();
    let said = until_it_says(&agent, "the age after the edit", has_lag).await;
    assert!(said.lag_seconds > Some(5.0) && !said.lag_is_unknown, "{said:?}");
    agent.kill();
    let agent = Mirror::by_file(&file.path());
    assert!(until_it_says(&agent, "the age after the restart", has_lag).await.lag_is_unknown);
}
