//! A quorum that is lost for good, and `kubectl quorate recover`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use etcd_client::{GetOptions, KeyValue};
use quorate_api::EtcdRestore;
use quorate_api::restore::RestorePhase;
use quorate_client::connect::Dialer;
use quorate_history::check::{Violation, check};
use quorate_history::history::{Call, Effect, History, Operation, Outcome, Stored, Watched};
use quorate_history::record;
use serde_json::json;

use crate::faults::harm::{Damage, Link, damage, operators};
use crate::support::{Story, eventually, full, measured, quorate, story};

/// By so much a restore raises the revision.
const LEAP: i64 = 1_000_000_000;

fn recover(story: &Story, flags: &[&str]) -> (Option<i32>, String) {
    let (code, said, wrong) = quorate(&[&["recover", "main", "-n", &story.namespace], flags].concat());
    println!("{said}{wrong}");
    (code, said + &wrong)
}

async fn restores(story: &Story) -> Vec<EtcdRestore> {
    story.api::<EtcdRestore>().list(&kube::api::ListParams::default()).await.unwrap().items
}

/// Asks for the plan, and runs the command that it ends with. Returns the plan.
async fn consent(story: &Story, lost: &[String]) -> String {
    let generation = story.cluster().await.metadata.generation;
    let lost = format!("--lost={} ", lost.join(","));
    // The kubelet needs a moment to tell that the members have ended.
    let plan = eventually("there is a plan", async || {
        Some(recover(story, &["--patience=1m"]).1).filter(|said| said.contains(&lost))
    })
    .await;
    assert_eq!(story.cluster().await.metadata.generation, generation);
    let command: Vec<&str> = plan.lines().last().unwrap().split_whitespace().skip(2).collect();
    assert!(command.contains(&"--patience=60s"), "{plan}");
    // The second run finds its work done.
    for words in ["main serves, restored from the volume main-", "was started already"] {
        let (code, said, wrong) = quorate(&command);
        assert!(code == Some(0) && said.contains(words), "{said}{wrong}");
    }
    assert_eq!(story.cluster().await.metadata.generation, generation, "the spec was edited");
    let phases: Vec<_> = restores(story).await.into_iter().map(|one| one.status.unwrap().phase).collect();
    assert_eq!(phases, [Some(RestorePhase::Complete)]);
    plan
}

/// Two of three volumes are wiped under load, in the long form three of five, so no majority can come back.
#[tokio::test]
async fn a_quorum_that_is_lost_for_good_is_replaced_by_the_data_of_the_last_member() {
    story("last-member", async |story| {
        let size = if full() { 5 } else { 3 };
        let members: Vec<String> = (0..size).map(|number| format!("main-{number}")).collect();
        let (left, lost) = members.split_at(size / 2);
        story.create(json!({"replicas": size})).await;
        let first = story.healthy().await.cluster_id.unwrap();
        story.write("key-", 300).await;
        assert!(recover(story, &[]).1.contains("nothing is needed"));
        if full() {
            a_majority_behind_a_cut_is_not_given_up(story, &members, &first).await;
        }
        // Else the first member that is wiped could leave before the last one is.
        story.patch(json!({"paused": true})).await;
        let (stop, dialer) = (AtomicBool::new(false), Dialer::new(Some(&story.identity().await)));
        let load = record::run(async || story.addresses().await, dialer, record::Settings::default(), &stop);
        let harm = async {
            tokio::time::sleep(Duration::from_secs(3)).await;
            for member in lost {
                damage(story, member, &Damage::Wiped, false).await;
            }
            story.patch(json!({"paused": false})).await;
            let said = story.condition("Ready", "QuorumLost").await;
            stop.store(true, Ordering::Relaxed);
            said
        };
        let (history, said) = tokio::join!(load, harm);
        assert!(said.contains("kubectl quorate recover"), "{said}");
        let (code, said) = recover(story, &["--lost=main-1", "--gives-up=1"]);
        assert!(code == Some(3) && said.contains("1 is not the cluster ID of main"), "{said}");
        if full() {
            let flags = ["--lost=main-0", "--gives-up", first.as_str()];
            let refused =
                async || recover(story, &flags).1.contains("--lost must name exactly").then_some(());
            eventually("other names are no consent", refused).await;
        }
        let begun = Instant::now();
        consent(story, lost).await;
        let seconds = begun.elapsed().as_secs_f64();
        measured(&format!("from a lost quorum to a cluster with the last member's data: {seconds:.1} s"));
        story.patch(json!({"replicas": 3})).await;
        let status = eventually("three members serve", async || {
            Some(story.healthy().await).filter(|status| status.ready.as_deref() == Some("3/3"))
        })
        .await;
        assert_ne!(status.cluster_id, Some(first));
        let member = &status.members[0].name;
        assert_eq!(story.count(member, "key-").await, 300);
        judge(story, member, history, left).await;
    })
    .await;
    if full() {
        story("damaged-one", async |story| {
            story.create(json!({"replicas": 1})).await;
            story.healthy().await;
            story.write("key-", 300).await;
            // etcd writes its database ten times a second.
            tokio::time::sleep(Duration::from_secs(2)).await;
            damage(story, "main-0", &Damage::WalDamaged, false).await;
            let plan = consent(story, &["main-0".to_owned()]).await;
            assert!(plan.contains("has lost from its log"), "{plan}");
            assert_eq!(story.count(&story.healthy().await.members[0].name, "key-").await, 300);
        })
        .await;
    }
}

async fn a_majority_behind_a_cut_is_not_given_up(story: &Story, members: &[String], id: &str) {
    let mut links = Vec::new();
    for member in members {
        let link = Link::of(story, member).await;
        link.cut(&operators(story).await);
        links.push(link);
    }
    let flags = ["--lost=main-2,main-3,main-4", "--gives-up", id];
    let refused = async || recover(story, &flags).1.contains("could still live").then_some(());
    eventually("the command refuses", refused).await;
    assert_eq!(restores(story).await, []);
    for link in links {
        link.heal();
    }
    story.healthy().await;
}

/// Holds the new cluster's keys against the history of the old one, as one more read of it.
async fn judge(story: &Story, member: &str, mut history: History, left: &[String]) {
    let all = Some(GetOptions::new().with_prefix());
    let found = story.etcd(member).await.get(history.prefix.as_str(), all).await.unwrap();
    let revision = found.header().unwrap().revision() - LEAP;
    let stored = |pair: &KeyValue| {
        let value = pair.value_str().unwrap().to_owned();
        (pair.key_str().unwrap().to_owned(), Stored { value, revision: pair.mod_revision() })
    };
    let mut answer: BTreeMap<_, _> = found.kvs().iter().map(stored).collect();
    let seen = |member: &String| history.next_revision(member) - 1;
    assert!(
        left.iter().all(|member| seen(member) <= revision),
        "a survivor had more than revision {revision}"
    );
    let watched = history.watchers.keys().map(seen).max().unwrap().min(revision);

    // No watcher saw the end of the survivor's log. A key that a write of that time explains is judged as it was before.
    let is_late = |call: &&Call| call.effect() == Effect::Unknown || call.revision() > Some(watched);
    let mut late = Vec::new();
    for call in history.operations.iter().map(|one| &one.call).filter(is_late).filter(|_| revision > watched)
    {
        match call {
            Call::Put { key, value, .. } => late.push((key, Some(value))),
            Call::Swap { key, witness, value, .. } => {
                late.extend([(key, Some(value)), (witness, Some(value))]);
            }
            Call::Delete { key, .. } => late.push((key, None)),
            Call::Read { .. } => (),
        }
    }
    late.retain(|(key, value)| answer.get(*key).map(|stored| &stored.value) == *value);
    for (key, _) in late {
        let events = history.watchers.values().flatten().flat_map(|one| match one {
            Watched::Response { events, .. } => events.as_slice(),
            Watched::Resumed { .. } | Watched::Compacted { .. } => &[],
        });
        let last = events.filter(|event| event.key == *key).max_by_key(|event| event.revision);
        answer.remove(key);
        answer.extend(last.and_then(|event| {
            Some((key.clone(), Stored { value: event.value.clone()?, revision: event.revision }))
        }));
    }

    let is_missing = |one: &&Operation| matches!(one.call.effect(), Effect::At(at) if at > revision);
    let missing = history.operations.iter().filter(is_missing).count();
    let (client, now) = ("afterwards".to_owned(), history.latest());
    let call =
        Call::Read { linearizable: false, outcome: Outcome::Acknowledged { revision: watched, answer } };
    history.operations.push(Operation {
        client,
        member: member.to_owned(),
        invoked: now,
        returned: now,
        call,
    });
    let mut verdict = check(&history);
    // The old members cannot be compared any more, and their watchers ended with them.
    verdict.violations.retain(|violation| {
        *violation != Violation::Unfinished
            && !matches!(violation, Violation::Lost { revision, .. } | Violation::Misread { revision, .. } if *revision > watched)
    });
    measured(&format!("{missing} of {} acknowledged writes are missing", verdict.acknowledged));
    assert!(verdict.violations.is_empty() && verdict.acknowledged > 10, "{verdict}");
    // The lost members were a majority by themselves, for at most the write that each client had under way.
    assert!(missing <= record::Settings::default().writers + 1, "{missing}");
}
