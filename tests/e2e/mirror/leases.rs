//! EtcdMirrors with `leases: Recreate`, and writes of other clients to the target.

use std::time::Duration;

use etcd_client::{Client as Etcd, GetOptions, PutOptions};
use serde_json::json;

use super::{
    READ_DEADLINE, agents, alike, application, change, clusters, event, kill_agents, mirror, says, until,
};
use crate::support::{Story, eventually, measured, pod_is_ready, story};

/// The life in seconds of the lease whose owner is alive. A killed agent is back earlier than that.
const LIFE: i64 = 60;
/// The life of the lease whose owner has died.
const SHORT: i64 = 20;
const KEY: &str = "locks/owner";

/// The lease of a key; 0: there is no such key, or it has no lease; `None`: no answer.
async fn lease_of(etcd: &mut Etcd, key: &str) -> Option<i64> {
    let read = tokio::time::timeout(READ_DEADLINE, etcd.get(key, None::<GetOptions>)).await.ok()?.ok()?;
    Some(read.kvs().first().map_or(0, etcd_client::KeyValue::lease))
}

async fn put_with_lease(etcd: &mut Etcd, key: &str, seconds: i64) -> i64 {
    let lease = etcd.lease_grant(seconds, None).await.unwrap().id();
    etcd.put(key, "held", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    lease
}

/// Waits until a key has this lease at both sites, or, with 0, until it has none at either.
async fn everywhere(story: &Story, key: &str, lease: i64) {
    for cluster in ["main", "second"] {
        let mut etcd = application(story, cluster).await;
        let so = async || (lease_of(&mut etcd, key).await? == lease).then_some(());
        eventually(&format!("{key} of {cluster} has the lease {lease}"), so).await;
    }
}

/// Acts as a lease's owner at one site: keeps the lease alive, and checks that its key exists with the lease at these
/// sites.
async fn own(story: &Story, cluster: &str, lease: i64, clusters: &[&str]) -> ! {
    let mut owner = application(story, cluster).await;
    let mut sites = Vec::new();
    for cluster in clusters {
        sites.push(application(story, cluster).await);
    }
    let mut clock = tokio::time::interval(Duration::from_millis(500));
    loop {
        clock.tick().await;
        let kept = tokio::time::timeout(READ_DEADLINE, owner.lease_keep_alive(lease)).await;
        // A late answer does not matter while the lease lives, and that is checked below.
        assert!(!matches!(kept, Ok(Err(_))), "{cluster} does not keep the lease alive");
        for site in &mut sites {
            assert_eq!(
                lease_of(site, KEY).await.unwrap_or(lease),
                lease,
                "the key of an owner that lives is gone"
            );
        }
    }
}

/// Kills the agent five times, each time after it has renewed the lease: at the target a lease expires if no agent
/// renews it in time.
async fn agents_die_at_work(story: &Story, lease: i64) -> usize {
    let (mut killed, mut follower) = (0, application(story, "second").await);
    for _ in 0..5 {
        let at_work = async || {
            let left = tokio::time::timeout(READ_DEADLINE, follower.lease_time_to_live(lease, None))
                .await
                .ok()?
                .ok()?;
            let ready = agents(story).await.iter().any(pod_is_ready);
            (ready && left.ttl() > LIFE * 2 / 3).then_some(())
        };
        eventually("an agent is at work", at_work).await;
        killed += kill_agents(story).await;
    }
    killed
}

/// Runs `happens` while the owner keeps its lease alive.
async fn while_owned<T>(
    story: &Story,
    (cluster, lease): (&str, i64),
    clusters: &[&str],
    happens: impl Future<Output = T>,
) -> T {
    tokio::select! {
        never = own(story, cluster, lease, clusters) => never,
        done = happens => done,
    }
}

#[tokio::test]
async fn a_lease_lives_as_long_as_its_owner_at_either_site() {
    story("leases", async |story| {
        story.create(json!({"replicas": 1})).await;
        story.create_named("second", json!({"replicas": 1, "version": "3.7"})).await;
        story.healthy().await;
        let mut source = application(story, "main").await;
        let lease = put_with_lease(&mut source, KEY, LIFE).await;
        while_owned(story, ("main", lease), &["main"], async {
            mirror(story, json!({"leases": "Recreate", "fence": {"mode": "Manual"}})).await;
            everywhere(story, KEY, lease).await;
        })
        .await;
        let both = ["main", "second"];
        let switched = while_owned(story, ("main", lease), &both, async {
            let short = put_with_lease(&mut source, "locks/died", SHORT).await;
            everywhere(story, "locks/died", short).await;
            everywhere(story, "locks/died", 0).await;
            let killed = agents_die_at_work(story, lease).await;
            until(story, "follows again", says("Healthy")).await;
            change(story, json!({"active": "b"})).await;
            until(story, "is switched", |status| status.term == Some(2)).await;
            killed
        });
        let killed = switched.await;

        // The owner continues at the site that is active now, for longer than the lease would live without it.
        while_owned(story, ("second", lease), &both, async {
            until(story, "follows the other site", says("Healthy")).await;
            tokio::time::sleep(Duration::from_secs(LIFE.unsigned_abs() + 5)).await;
        })
        .await;
        everywhere(story, KEY, 0).await;
        measured(&format!(
            "a lease of {LIFE} s was at both sites while its agent died {killed} times and the sites were switched, and at \
             neither once its owner had died"
        ));
    })
    .await;
}

#[tokio::test]
async fn foreign_writes_are_reported_and_reverted_on_request() {
    story("foreign", async |story| {
        clusters(story).await;
        story.write("k/", 50).await;
        mirror(story, json!({"fence": {"mode": "Manual"}})).await;
        story.write_to("second", "k/stray-", 2).await;
        let told = until(story, "reports the foreign writes", says("ForeignWrites")).await.summary.unwrap();
        assert!(told.contains("k/...") && !told.contains("stray"), "{told}");
        event(story, "ForeignWrites").await;
        // The mirror goes on copying and leaves the foreign keys alone.
        story.write("k/later-", 10).await;
        let held = async |cluster: &str| super::held(story, cluster).await.map(|keys| keys.len());
        eventually("the mirror goes on", async || (held("second").await? == 62).then_some(())).await;

        let agent = agents(story).await.remove(0);
        change(story, json!({"foreignWrites": "Repair"})).await;
        assert_eq!(alike(story, "").await, 60);
        story.write_to("second", "k/stray-", 1).await;
        assert_eq!(alike(story, "").await, 60);
        let status = until(story, "is well", says("Healthy")).await;
        let resync = status.last_resync.unwrap();
        assert!(resync.deletes > 0, "{resync:?}");
        assert_eq!(
            agents(story).await.remove(0).metadata.uid,
            agent.metadata.uid,
            "the agent must be the same"
        );
        measured(&format!(
            "what another client wrote was told, and undone when asked for: {}",
            resync.reason
        ));
    })
    .await;
}
