//! What a mirror does without being asked: its follower is read-only, keys keep their TTL, and revisions rise.

use std::time::Duration;

use etcd_client::{Permission, PutOptions};
use quorate_client::auth::is_on;
use quorate_mirror::agent::config::{AgentConfig, ClientsRestart, Fence, FenceAuth, Revisions};
use quorate_mirror::agent::status::{AgentStatus, Confirmation, ProblemReason};
use quorate_mirror::config::MirrorId;
use quorate_mirror::store::checkpoint::SiteRecord;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Side};

use super::agent::{problem, until_it_says};
use super::sites::Sites;
use super::switch::{follows, own};
use super::{Mirror, held, level, pass};
use crate::fenced_pair::{File, WRITERS, guarded, may_write};

const WEEK: i64 = 604_800;

/// A pair whose agent is root, and whose file has no fence. Its writers' role is that of an EtcdCluster's client Secret.
async fn as_root() -> (Pair, File) {
    let (pair, mut file) = guarded().await;
    for side in [&pair.source, &pair.target] {
        side.client().await.user_delete("mirror").await.unwrap();
    }
    file.change(|config| {
        let Some(Fence::Roles { root, .. }) = config.fence.take() else { panic!("a fence of roles") };
        for site in &mut config.sites {
            site.credentials = root[&site.name].clone();
            site.client_role = Some(WRITERS.to_owned());
        }
    });
    (pair, file)
}

async fn until_writable(side: &Side, key: &str, is_writable: bool) {
    // The key is not there, so the follower stays equal.
    let may_delete = async || side.etcd.client_as(WRITERS).await.delete(key, None).await.is_ok();
    until(&format!("{key} is writable: {is_writable}"), async || may_delete().await == is_writable).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_follower_is_read_only_for_mirrored_keys_and_follows_each_edit() {
    let (pair, mut file) = as_root().await;
    for side in [&pair.source, &pair.target] {
        side.client()
            .await
            .role_grant_permission(WRITERS, Permission::read_write("/other/").with_prefix())
            .await
            .unwrap();
    }
    let before = pair.target.etcd.permissions(WRITERS).await;
    file.change(|config| config.ignore = vec!["/k/cache/.*".to_owned()]);
    let agent = Mirror::by_file(&file.path());
    until_writable(&pair.target, "/k/absent", false).await;
    until_writable(&pair.target, "/other/absent", false).await;
    assert!(may_write(&pair.target, "/k/cache/page").await && may_write(&pair.source, "/k/active").await);

    file.change(|config| {
        config.mappings = vec![["a", "b"].map(|site| (site.to_owned(), "/k/".to_owned())).into()];
    });
    until_writable(&pair.target, "/other/absent", true).await;
    until_writable(&pair.target, "/k/absent", false).await;
    until_it_says(&agent, "that it follows", follows("a")).await;
    level(&pair.source, &pair.target).await;
    let fence = async || {
        pair.target
            .client()
            .await
            .get(MirrorId::new("default").unwrap().key("fence"), None)
            .await
            .unwrap()
            .kvs()[0]
            .mod_revision()
    };
    let restart = async |agent: Mirror| {
        agent.kill();
        let agent = Mirror::by_file(&file.path());
        until_it_says(&agent, "its readiness", |said| said.readiness.is_some()).await;
        pass(Duration::from_secs(1)).await;
        agent
    };
    // The record is shortened after the permissions have changed, and then written once more, unless the agent ends first.
    let is_shortened = async || {
        own(&pair.target, "fence")
            .await
            .is_some_and(|record| !String::from_utf8_lossy(&record).contains("/other/"))
    };
    until("the record no longer lists /other/", is_shortened).await;
    let agent = restart(agent).await;
    let written = fence().await;
    let _agent = restart(agent).await;
    assert_eq!(fence().await, written, "a fence that holds was written again");

    file.change(|config| config.fence = Some(Fence::Manual));
    until("the fence is lifted", async || own(&pair.target, "fence").await.is_none()).await;
    assert_eq!(pair.target.etcd.permissions(WRITERS).await, before);
    assert_eq!(own(&pair.target, "grants").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_edit_switches_the_sites_and_keys_keep_their_ttl() {
    let (pair, mut file) = as_root().await;
    let mut client = pair.source.client().await;
    for (key, seconds) in [("/k/token", WEEK), ("/k/short", 30)] {
        let lease = client.lease_grant(seconds, None).await.unwrap().id();
        client.put(key, "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    }
    let agent = Mirror::by_file(&file.path());
    let mut sites = [("a", &pair.source), ("b", &pair.target)];
    for _ in 0..3 {
        let [(from, old), (to, new)] = sites;
        until_it_says(&agent, "that it follows", follows(from)).await;
        until_writable(new, "/k/absent", false).await;
        level(old, new).await;
        let last = old.etcd.head().await;
        file.change(|config| to.clone_into(&mut config.active));
        until_it_says(&agent, "that it has switched", follows(to)).await;
        assert!(may_write(new, "/k/new").await && !may_write(old, "/k/old").await);
        assert!(new.etcd.head().await > last);
        until_expiry_within(new, "/k/token", WEEK - 600..=WEEK * 5 / 4).await;
        pass(Duration::from_secs(2)).await;
        assert!(old.etcd.head().await <= new.etcd.head().await, "the follower has overtaken the active site");
        sites.reverse();
    }
}

/// Waits until a key no longer has a holding lease, and checks the time that it has left.
async fn until_expiry_within(side: &Side, key: &str, seconds: std::ops::RangeInclusive<i64>) {
    let lease = async || held(side, key).await[key.as_bytes()].lease;
    let holding = MirrorId::new("default").unwrap().holding_leases();
    until("the key begins to expire", async || !holding.has(lease().await)).await;
    let left = side.client().await.lease_time_to_live(lease().await, None).await.unwrap().ttl();
    assert!(seconds.contains(&left), "{key} has {left} s left");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_keep_their_ttl_in_a_failover() {
    let (pair, file) = as_root().await;
    let mut sites = Sites::of(pair, file, None);
    sites.settled(0).await;
    let mut client = sites.side(0).client().await;
    for (key, seconds) in [("/k/token", WEEK), ("/k/short", 30)] {
        let lease = client.lease_grant(seconds, None).await.unwrap().id();
        client.put(key, "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    }
    level(sites.side(0), sites.side(1)).await;
    sites.lose(0);
    sites.fail_over(1).await;
    until_expiry_within(sites.side(1), "/k/token", WEEK..=WEEK * 5 / 4).await;
    until_expiry_within(sites.side(1), "/k/short", 30..=60).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_without_auth_and_with_a_prefix_needs_both_confirmations() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k/", 10, 10).await;
    let mut file = File::of(&pair);
    file.change(|config| {
        config.mappings = vec![["a", "b"].map(|site| (site.to_owned(), "/k/".to_owned())).into()];
    });
    let agent = Mirror::by_file(&file.path());
    let said =
        until_it_says(&agent, "its readiness", |said| said.readiness.is_some() && follows("a")(said)).await;
    assert_eq!(
        said.readiness.unwrap().confirmations,
        [Confirmation::WritersStopped, Confirmation::ClientsRestart]
    );
    let waits_for = |reason| {
        move |said: &AgentStatus| problem(said) == Some(reason) && said.phase.copies() && said.term == Some(1)
    };

    file.change(|config| "b".clone_into(&mut config.active));
    let message = until_it_says(&agent, "what is missing", waits_for(ProblemReason::FenceMissing))
        .await
        .problem
        .unwrap()
        .message;
    assert!(message.contains("fence: Manual") && message.contains("clientsRestart: {term: 1}"), "{message}");
    file.change(|config| {
        (config.fence, config.clients_restart) = (Some(Fence::Manual), Some(ClientsRestart { term: 2 }));
    });
    until_it_says(&agent, "that this is for another term", waits_for(ProblemReason::RestartUnconfirmed))
        .await;
    file.change(|config| config.clients_restart = Some(ClientsRestart { term: 1 }));
    until_it_says(&agent, "that it has switched", follows("b")).await;
    assert!(pair.target.etcd.head().await < 100, "a mirror of a prefix was padded");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_of_an_earlier_release_is_fenced_only_after_an_edit_of_the_fence() {
    let (pair, mut file) = as_root().await;
    file.change(|config| config.fence = Some(Fence::Manual));
    let agent = Mirror::by_file(&file.path());
    level(&pair.source, &pair.target).await;
    agent.kill();
    let record = SiteRecord {
        read_only: false,
        ..SiteRecord::parse(&own(&pair.target, "site").await.unwrap()).unwrap()
    };
    pair.target
        .client()
        .await
        .put(MirrorId::new("default").unwrap().key("site"), record.text(), None)
        .await
        .unwrap();

    file.change(|config| config.fence = None);
    let _agent = Mirror::by_file(&file.path());
    until("the agent has looked", async || own(&pair.target, "unfenced").await.is_some()).await;
    pass(Duration::from_secs(1)).await;
    assert_eq!(own(&pair.target, "fence").await, None);

    file.change(|config| {
        let root = config.sites.iter().map(|site| (site.name.clone(), site.credentials.clone())).collect();
        config.fence = Some(Fence::Roles { roles: Vec::new(), root });
    });
    until_writable(&pair.target, "/k/absent", false).await;
}

/// Makes the file that of a mirror of one prefix.
fn of_prefix(file: &mut File, prefix: &str) {
    file.change(|config| {
        config.mappings = vec![["a", "b"].map(|site| (site.to_owned(), prefix.to_owned())).into()];
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_mirrors_fence_one_role_and_switch_at_once() {
    let (pair, first) = as_root().await;
    let mut second = File::of(&pair);
    second.change(|config| *config = AgentConfig { id: "second".to_owned(), ..first.config.clone() });
    let mut files = [first, second];
    let before = pair.target.etcd.permissions(WRITERS).await;
    for (file, prefix) in files.iter_mut().zip(["/k/one/", "/k/two/"]) {
        of_prefix(file, prefix);
        file.change(|config| config.revisions = Some(Revisions::Rising));
    }
    let agents = files.each_ref().map(|file| Mirror::by_file(&file.path()));
    for active in [["a", "a"], ["b", "a"], ["b", "b"], ["a", "a"], ["b", "b"]] {
        for (file, active) in files.iter_mut().zip(active) {
            file.change(|config| active.clone_into(&mut config.active));
        }
        for (agent, active) in agents.iter().zip(active) {
            until_it_says(agent, "that it follows", follows(active)).await;
        }
        for (name, side) in [("a", &pair.source), ("b", &pair.target)] {
            until_writable(side, "/k/one/absent", active[0] == name).await;
            until_writable(side, "/k/two/absent", active[1] == name).await;
            until_writable(side, "/k/other", true).await;
        }
    }
    assert_eq!(pair.target.etcd.permissions(WRITERS).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_that_waits_for_approval_closes_no_key() {
    let (pair, mut file) = as_root().await;
    assert!(may_write(&pair.target, "/k/theirs/key").await);
    of_prefix(&mut file, "/k/ours/");
    let agent = Mirror::by_file(&file.path());
    until_writable(&pair.target, "/k/ours/absent", false).await;

    of_prefix(&mut file, "/k/theirs/");
    let plan = until_it_says(&agent, "its plan", |said| said.plan.is_some()).await.plan.unwrap();
    pass(Duration::from_secs(3)).await;
    assert!(!may_write(&pair.target, "/k/ours/key").await);
    assert!(pair.target.etcd.client_as(WRITERS).await.delete("/k/theirs/absent", None).await.is_ok());

    file.change(|config| config.requests.resync = Some(plan.hash));
    until_writable(&pair.target, "/k/theirs/absent", false).await;
    until_writable(&pair.target, "/k/ours/absent", true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_leaves_auth_on_that_no_fence_has_turned_on() {
    let (pair, mut file) = as_root().await;
    file.change(|config| config.sites.iter_mut().for_each(|site| site.fence_auth = FenceAuth::OnAndOff));
    let agent = Mirror::by_file(&file.path());
    until_writable(&pair.target, "/k/absent", false).await;
    until_it_says(&agent, "that it follows", follows("a")).await;
    file.change(|config| "b".clone_into(&mut config.active));
    until_it_says(&agent, "that it has switched", follows("b")).await;
    assert!(may_write(&pair.target, "/k/new").await && !may_write(&pair.target, "/other").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_agent_turns_its_auth_off_when_the_mirror_is_narrowed() {
    let (pair, mut file) = as_root().await;
    pair.target.client().await.auth_disable().await.unwrap();
    let stranger = pair.target.etcd.dial(pair.target.etcd.address(0), None).await.unwrap();
    let has_auth = async || is_on(&stranger).await.unwrap();
    file.change(|config| config.sites.iter_mut().for_each(|site| site.fence_auth = FenceAuth::OnAndOff));
    let agent = Mirror::by_file(&file.path());
    until("the fence has turned auth on", has_auth).await;
    until_it_says(&agent, "that it follows", follows("a")).await;

    file.change(|config| {
        config.mappings = vec![["a", "b"].map(|site| (site.to_owned(), "/k/".to_owned())).into()];
        config.sites.iter_mut().for_each(|site| site.fence_auth = FenceAuth::OnlyOff);
    });
    let fence = MirrorId::new("default").unwrap().key("fence");
    until("auth is off", async || !has_auth().await).await;
    until("the fence is lifted", async || {
        stranger.kv_client().get(fence.clone(), None).await.unwrap().count() == 0
    })
    .await;
}
