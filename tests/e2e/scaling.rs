//! Members are added and removed while clients write and operators are killed.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use etcd_client::Client as Etcd;
use futures::stream::{FuturesUnordered, StreamExt};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::api::ListParams;
use quorate_client::connect::connect;
use quorate_support::size::quick_or_thorough;
use serde_json::json;

use crate::faults::harm::Link;
use crate::operator::kill_operators;
use crate::support::{Story, eventually, full, kubectl, measured, story, story_alone};

/// How long an operator lives.
const LIVES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(5);
/// After this time a client gives up a member and asks the next one.
const PATIENCE: Duration = Duration::from_secs(1);

/// The pause between two keys of the writer.
const PAUSE: Duration = Duration::from_millis(20);
/// The pause between two observations of the member list.
const LOOK: Duration = Duration::from_millis(200);

/// At least this many keys are needed to say anything about the gaps between them.
const ENOUGH: usize = 100;
/// A writer whose keys are not acknowledged for this long does not wait for enough of them.
const HOPELESS: Duration = Duration::from_mins(1);

/// The result of a writer of unique keys.
#[derive(Default)]
struct Written {
    acknowledged: Vec<u64>,
    longest_gap: Duration,
}

fn is_over(stop: &AtomicBool, written: &Written, last: Instant) -> bool {
    let done = written.acknowledged.len() > ENOUGH || last.elapsed() > HOPELESS;
    stop.load(Ordering::Relaxed) && done
}

/// Writes one key after the other, each to any member that accepts it, until `stop` is set and there are enough keys.
async fn write(story: &Story, stop: &AtomicBool) -> Written {
    let identity = story.identity().await;
    let mut written = Written::default();
    let mut last = Instant::now();
    let mut etcd: Option<Etcd> = None;
    for key in 0_u64.. {
        if is_over(stop, &written, last) {
            break;
        }
        while !is_over(stop, &written, last) {
            if etcd.is_none() {
                let mut addresses: Vec<_> = story.addresses().await.into_values().collect();
                let start = usize::try_from(key).unwrap_or_default() % addresses.len().max(1);
                addresses.rotate_left(start);
                for address in addresses {
                    etcd = connect(&address, Some(&identity)).await.ok();
                    if etcd.is_some() {
                        break;
                    }
                }
            }
            let Some(client) = &mut etcd else { continue };
            let put = client.put(format!("unique/{key}"), key.to_string(), None);
            if let Ok(Ok(_)) = tokio::time::timeout(PATIENCE, put).await {
                written.acknowledged.push(key);
                written.longest_gap = written.longest_gap.max(last.elapsed());
                last = Instant::now();
                break;
            }
            etcd = None;
        }
        tokio::time::sleep(PAUSE).await;
    }
    written
}

/// The member list after a linearizable read, and the client to ask again: a handshake costs more than both.
async fn list_of(mut etcd: Etcd) -> Option<(Etcd, etcd_client::MemberListResponse)> {
    let read = async {
        etcd.get("none", None).await.ok()?;
        etcd.member_list().await.ok()
    };
    let list = tokio::time::timeout(PATIENCE, read).await.ok()??;
    Some((etcd, list))
}

/// Observes the member list all the time. Returns the most learners at once, and the longest time with an even number
/// of voters.
pub(crate) async fn watch(story: &Story, stop: &AtomicBool) -> (usize, Duration) {
    let identity = story.identity().await;
    let (mut learners, mut longest, mut even) = (0, Duration::ZERO, None::<Instant>);
    let mut voter: Option<Etcd> = None;
    while !stop.load(Ordering::Relaxed) {
        tokio::time::sleep(LOOK).await;
        let mut list = match voter.take() {
            Some(etcd) => list_of(etcd).await,
            None => None,
        };
        if list.is_none() {
            let ask = async |address| list_of(connect(&address, Some(&identity)).await.ok()?).await;
            let answers: FuturesUnordered<_> = story.addresses().await.into_values().map(&ask).collect();
            list = answers.filter_map(std::future::ready).next().await;
        }
        let Some((etcd, list)) = list else { continue };
        voter = Some(etcd);
        let voters = list.members().iter().filter(|member| !member.is_learner()).count();
        learners = learners.max(list.members().len() - voters);
        if voters % 2 == 0 {
            longest = longest.max(even.get_or_insert_with(Instant::now).elapsed());
        } else {
            even = None;
        }
    }
    (learners, longest)
}

/// Waits until the cluster has this many voters and no learners, and is healthy.
async fn reaches(story: &Story, members: i32) {
    story.patch(json!({"replicas": members})).await;
    let done = async || {
        let cluster = story.cluster().await;
        let status = cluster.status.unwrap_or_default();
        let observed = status.observed_generation == cluster.metadata.generation;
        let whole = status.ready.as_deref() == Some(format!("{members}/{members}").as_str());
        (observed && whole && status.summary.as_deref() == Some("Healthy")).then_some(())
    };
    eventually(&format!("{members} members are healthy"), done).await;
}

async fn scales(sizes: &[i32], version: &str, kill: bool) {
    let name = format!("scale{}", sizes.len());
    let tell = async |story: &Story| {
        let (first, rest) = sizes.split_first().expect("a story has sizes");
        story.create(json!({"replicas": first, "version": version})).await;
        story.healthy().await;
        let stop = AtomicBool::new(false);
        let killer = async || if kill { kill_operators(LIVES, &stop).await } else { 0 };
        let path = async {
            let mut times = Vec::new();
            for size in rest {
                let begun = Instant::now();
                reaches(story, *size).await;
                times.push(format!("{size} after {:.1} s", begun.elapsed().as_secs_f64()));
            }
            stop.store(true, Ordering::Relaxed);
            times
        };
        let (times, written, killed, (learners, even)) =
            tokio::join!(path, write(story, &stop), killer(), watch(story, &stop));
        let last = *sizes.last().expect("a story has sizes");
        let found = story.status().await.members;
        assert_eq!(found.len(), usize::try_from(last).unwrap(), "{found:?}");
        let member = found[0].name.clone();
        let listed = story.etcd(&member).await.member_list().await.unwrap();
        assert!(listed.members().iter().all(|member| !member.is_learner()), "a learner is left");
        assert_eq!(listed.members().len(), found.len());
        let mut etcd = story.etcd(&member).await;
        let options = etcd_client::GetOptions::new().with_prefix().with_keys_only();
        let keys = etcd.get("unique/", Some(options)).await.unwrap();
        let there: std::collections::BTreeSet<u64> = keys
            .kvs()
            .iter()
            .filter_map(|pair| pair.key_str().ok()?.strip_prefix("unique/")?.parse().ok())
            .collect();
        let lost: Vec<_> = written.acknowledged.iter().filter(|key| !there.contains(*key)).collect();
        assert!(lost.is_empty(), "{} acknowledged keys are lost: {lost:?}", lost.len());
        assert!(written.acknowledged.len() > ENOUGH, "only {} keys were written", written.acknowledged.len());
        assert!(!kill || killed > 5, "operators were killed only {killed} times");
        assert!(learners <= 2, "{learners} learners at once");
        println!(
            "measured: {sizes:?} {version}: {}; {} keys acknowledged, all there; longest gap of writes {:.2} s; operators killed {killed} times; at most {learners} learners; an even number of voters for {:.2} s at most",
            times.join(", "),
            written.acknowledged.len(),
            written.longest_gap.as_secs_f64(),
            even.as_secs_f64(),
        );
    };
    // All stories share the operators, so no other story may run while these are killed.
    if kill { story_alone(&name, tell).await } else { story(&name, tell).await }
}

#[tokio::test]
async fn from_3_to_5_to_3_to_5_members_while_operators_are_killed() {
    scales(&[3, 5, 3, 5], "3.6", true).await;
}

#[tokio::test]
async fn from_3_to_5_to_3_members() {
    scales(&[3, 5, 3], quick_or_thorough("3.6", "3.7"), false).await;
}

#[tokio::test]
async fn from_1_to_3_to_1_members_with_one_learner_at_a_time() {
    scales(&[1, 3, 1], "3.5", false).await;
}

/// A member that gets its data as a snapshot of more than 5,000 entries serves only after one more entry: etcd waits
/// for it.
#[tokio::test]
async fn members_join_where_no_client_writes() {
    story("idle", async |story| {
        story.create(json!({"replicas": 1, "extraArgs": {"snapshot-count": "100"}})).await;
        story.healthy().await;
        story.write("key-", 6500).await;
        let begun = Instant::now();
        reaches(story, 3).await;
        measured(&format!(
            "1→3 where no client writes, the data as a snapshot: {:.1} s",
            begun.elapsed().as_secs_f64()
        ));
        for member in ["main-1", "main-2"] {
            assert_eq!(story.count(member, "key-").await, 6500);
        }
    })
    .await;
}

/// etcd would promote this learner, and then need its vote.
#[tokio::test]
async fn a_learner_that_is_cut_off_from_the_leader_is_not_promoted() {
    story("cut-learner", async |story| {
        story.create(json!({"replicas": 1})).await;
        story.healthy().await;
        story.write("before-", 200).await;
        // One learner copies the data, and waits for the Pod of the other one.
        story.quota(json!({"pods": "2"})).await;
        story.patch(json!({"replicas": 3})).await;
        let has_data = async || {
            let claims = story.api::<PersistentVolumeClaim>().list(&ListParams::default()).await.ok()?;
            let is_level = |claim: &PersistentVolumeClaim| {
                claim.annotations().get("quorate.dev/state").is_some_and(|state| state == "member")
            };
            claims.into_iter().filter(is_level).map(|claim| claim.name_any()).find(|name| name != "main-0")
        };
        let learner = eventually("a learner has the data", has_data).await;
        let leader = story.pod("main-0").await.and_then(|pod| pod.status?.pod_ip).unwrap();
        let link = Link::of(story, &learner).await;
        link.cut(&[leader]);
        kubectl(&["-n", &story.namespace, "delete", "resourcequota", "--all"]);
        let words = format!("the learner {learner} does not reach the leader");
        let said =
            async || story.status().await.conditions.into_iter().find(|one| one.message.contains(&words));
        measured(&eventually("the status names the learner", said).await.message);
        story.write("meanwhile-", 10).await;
        let list = story.etcd("main-0").await.member_list().await.unwrap();
        assert_eq!(list.members().iter().filter(|member| member.is_learner()).count(), 2);
        link.heal();
        reaches(story, 3).await;
        assert_eq!(story.count(&learner, "meanwhile-").await, 10);
    })
    .await;
}

#[tokio::test]
async fn from_3_to_1_members_and_in_the_long_form_up_to_7() {
    if full() {
        scales(&[1, 3, 5, 3, 1], "3.6", true).await;
        scales(&[3, 7, 3], "3.6", true).await;
    } else {
        scales(&[3, 1], "3.6", false).await;
    }
}
