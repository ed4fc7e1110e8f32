//! An operator whose every request to the apiserver takes half a second longer.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Config};
use quorate::api::EtcdCluster;
use quorate::api::cluster::MemberStatus;
use quorate_real_etcd::Proxy;
use serde_json::json;
use tokio::time::sleep;

use crate::faults::harm::{Damage, damage};
use crate::operator::Operator;
use crate::support::{Story, check_target, eventually, kubectl, measured, story_alone};

const DELAY: Duration = Duration::from_millis(500);
const OTHER_CLUSTERS: usize = 20;
/// One of them is edited at this interval, so that each counts as edited all the time.
const EDIT_INTERVAL: Duration = Duration::from_secs(1);
/// Longer than the priority that a cluster has after its creation or its last repair.
const PRIORITY_ENDS: Duration = Duration::from_secs(75);
const SHOWN_WITHIN: Duration = Duration::from_secs(15);
/// Not the default, so that the Lease shows when a replica behind the proxy holds it.
const LEASE_SECONDS: i32 = 16;

/// The installed operator reaches the apiserver through a proxy until this is dropped.
struct BehindProxy(Proxy);

impl BehindProxy {
    async fn start(story: &Story) -> Self {
        let url = Config::infer().await.unwrap().cluster_url;
        let apiserver: SocketAddr = url.authority().unwrap().as_str().parse().unwrap();
        let operator = Self(Proxy::to(apiserver).unwrap());
        let address = operator.0.address();
        set_variables([
            &format!("KUBERNETES_SERVICE_HOST={}", address.ip()),
            &format!("KUBERNETES_SERVICE_PORT={}", address.port()),
            &format!("QUORATE_LEASE_DURATION={LEASE_SECONDS}s"),
        ]);
        let leases: Api<Lease> = Api::namespaced(story.client.clone(), "quorate-system");
        let has_taken_over = async || {
            let seconds = leases.get("quorate-operator").await.ok()?.spec?.lease_duration_seconds?;
            (seconds == LEASE_SECONDS).then_some(())
        };
        eventually("a replica behind the proxy holds the lease", has_taken_over).await;
        operator
    }
}

impl Drop for BehindProxy {
    fn drop(&mut self) {
        self.0.distance(Duration::ZERO);
        set_variables(["KUBERNETES_SERVICE_HOST-", "KUBERNETES_SERVICE_PORT-", "QUORATE_LEASE_DURATION-"]);
    }
}

fn set_variables(variables: [&str; 3]) {
    let operator = ["-n", "quorate-system", "deployment/quorate-operator"];
    kubectl(&[&["set", "env"], &operator[..], &variables].concat());
    kubectl(&[&["rollout", "status", "--timeout=5m"], &operator[..]].concat());
}

/// Times since a member was wiped.
struct Repair {
    shown: Duration,
    back: Duration,
}

/// Wipes a follower, and waits until three members are healthy without it.
async fn wipe_a_follower(story: &Story) -> Repair {
    let members = story.healthy().await.members;
    let wiped = members.iter().find(|member| member.role == "follower").unwrap();
    damage(story, &wiped.name, &Damage::Wiped, false).await;
    let begun = Instant::now();
    let serves = |member: &MemberStatus| member.health == "Healthy" && !member.joining;
    let is_wiped = |member: &MemberStatus| member.member_id == wiped.member_id;
    let is_shown = async || {
        let members = story.status().await.members;
        (!members.iter().any(|member| is_wiped(member) && serves(member))).then(|| begun.elapsed())
    };
    let shown = eventually("the status shows the wiped member", is_shown).await;
    let is_back = async || {
        let members = story.status().await.members;
        let serving = members.iter().filter(|member| !is_wiped(member) && serves(member));
        (serving.count() == 3).then(|| begun.elapsed())
    };
    Repair { shown, back: eventually("three members are healthy again", is_back).await }
}

fn other_names() -> impl Iterator<Item = String> + Clone {
    (0..OTHER_CLUSTERS).map(|number| format!("other-{number}"))
}

/// Edits the other clusters in turn, until it is dropped.
async fn keep_editing(story: &Story) -> ! {
    for (edit, name) in other_names().cycle().enumerate() {
        let patch = json!({"spec": {"podTemplate": {"metadata": {"labels": {"edit": edit.to_string()}}}}});
        story.api::<EtcdCluster>().patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await.unwrap();
        sleep(EDIT_INTERVAL).await;
    }
    unreachable!("a cycle has no end")
}

/// The number of reads with this priority so far, and the seconds that they have waited together.
fn reads(operator: &Operator, priority: &str) -> (f64, f64) {
    let metrics = operator.metrics();
    let value = |part: &str| metrics[&format!("quorate_read_wait_seconds_{part}{{priority=\"{priority}\"}}")];
    (value("count"), value("sum"))
}

/// The repair while the others are being edited.
async fn wipe_beside_edits(story: &Story, operator: &Operator) -> Repair {
    // Their Pods get no node, so they cost the machine only the operator's requests.
    for name in other_names() {
        let spec = json!({"replicas": 1, "placement": {"nodeSelector": {"no-node-has": "this-label"}}});
        story.create_named(&name, spec).await;
    }
    let repair = async {
        sleep(PRIORITY_ENDS).await;
        let priorities = ["repair", "edit"];
        let before = priorities.map(|priority| reads(operator, priority));
        let repair = wipe_a_follower(story).await;
        for (priority, (count_before, seconds_before)) in priorities.into_iter().zip(before) {
            let (count, seconds) = reads(operator, priority);
            let (count, seconds) = (count - count_before, seconds - seconds_before);
            assert!(count > 0.0, "no read had the priority {priority}");
            measured(&format!(
                "{count} reads with the priority {priority} have waited {:.2} s on average",
                seconds / count
            ));
        }
        repair
    };
    tokio::select! {
        repair = repair => repair,
        never = keep_editing(story) => match never {},
    }
}

#[tokio::test]
async fn a_repair_does_not_wait_for_the_edits_of_other_clusters() {
    story_alone("slow-apiserver", async |story| {
        story.others_are_gone().await;
        let proxy = BehindProxy::start(story).await;
        let operator = Operator::find(&story.client).await;
        story.create(json!({})).await;
        story.healthy().await;
        story.write("key-", 50).await;
        proxy.0.distance(DELAY);

        sleep(PRIORITY_ENDS).await;
        let alone = wipe_a_follower(story).await;
        let beside_edits = wipe_beside_edits(story, &operator).await;
        measured(&format!(
            "with {DELAY:?} added to each request, a wiped member shows after {:.1} s and is back after {:.1} s; \
             while {OTHER_CLUSTERS} other clusters are edited, after {:.1} s and {:.1} s",
            alone.shown.as_secs_f64(),
            alone.back.as_secs_f64(),
            beside_edits.shown.as_secs_f64(),
            beside_edits.back.as_secs_f64(),
        ));
        check_target(alone.shown <= SHOWN_WITHIN, &format!("shown after {:?} without edits", alone.shown));
        check_target(beside_edits.shown <= SHOWN_WITHIN, &format!("shown after {:?}", beside_edits.shown));
        let times = format!("back after {:?}, against {:?}", beside_edits.back, alone.back);
        check_target(beside_edits.back <= alone.back * 2, &times);

        let are_observed = async || {
            let clusters = story.api::<EtcdCluster>().list(&ListParams::default()).await.unwrap().items;
            let is_observed = |cluster: &EtcdCluster| {
                cluster.status.as_ref().and_then(|status| status.observed_generation)
                    == cluster.metadata.generation
            };
            clusters.iter().all(is_observed).then_some(())
        };
        eventually("the operator has seen every edit", are_observed).await;
        for member in story.healthy().await.members {
            assert_eq!(story.count(&member.name, "key-").await, 50, "{}", member.name);
        }
    })
    .await;
}
