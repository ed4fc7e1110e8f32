//! Many users at once.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use kube::api::ListParams;
use quorate::api::EtcdUser;
use quorate_client::users::Admin;
use quorate_etcd::users::{AuthChange, Credential};
use serde_json::json;

use super::{apply, client, secret, until};
use crate::support::{Story, eventually, measured, story, story_alone};

pub(super) const USERS: usize = 200;

/// Applies them, every tenth with a password, and waits until all are Ready.
pub(super) async fn apply_many(story: &Story) -> Duration {
    let begun = Instant::now();
    let one = async |number: usize| {
        let spec = json!({"permissions": [{"prefix": format!("/shop/{number}/")}], "password": number.is_multiple_of(10)});
        apply(story, story, &format!("many-{number}"), spec).await;
    };
    futures::stream::iter(0..USERS).for_each_concurrent(8, one).await;
    eventually("all users are Ready", async || {
        let users = story.api::<EtcdUser>().list(&ListParams::default()).await.ok()?;
        users
            .into_iter()
            .all(|user| user.status.and_then(|status| status.reason).as_deref() == Some("Healthy"))
            .then_some(())
    })
    .await;
    begun.elapsed()
}

/// The operator's requests for EtcdUsers so far. Every sync lists those of all namespaces.
fn requests() -> String {
    let metrics = crate::support::kubectl(&["get", "--raw", "/metrics"]);
    let counts = |line: &&str| {
        line.starts_with("apiserver_request_total")
            && line.contains("\"etcdusers\"")
            && !line.contains("WATCH")
    };
    let counted = metrics.lines().filter(counts).collect::<Vec<_>>().join("\n");
    assert!(counted.contains("verb=\"LIST\""), "the operator's lists are not counted: {counted}");
    counted
}

#[tokio::test]
async fn are_added_together_and_then_cost_no_request() {
    story_alone("many-users", async |story| {
        story.create(json!({"auth": {"enabled": true}, "access": {"namespaces": [{"name": story.namespace, "prefixes": ["/shop/"]}]}})).await;
        story.healthy().await;
        apply(story, story, "first", json!({"permissions": [{"prefix": "/shop/"}]})).await;
        until(story, "first", "Healthy").await;
        let admin = Admin::connect(story.addresses().await.values().next().unwrap(), &story.identity().await).await.unwrap();
        let before = admin.auth_revision().await.unwrap();
        let mut etcd = client(story, "main", &secret(story, "first-etcd").await.unwrap()).await.unwrap();
        let (stop, mut written, mut refused) = (AtomicBool::new(false), 0, 0);
        let writes = async {
            while !stop.load(Ordering::Relaxed) {
                match etcd.put("/shop/key", "", None).await {
                    Ok(_) => written += 1,
                    Err(error) => {
                        assert!(error.to_string().contains("revision of auth store is old"), "{error}");
                        refused += 1;
                    }
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let users = async {
            let took = apply_many(story).await;
            stop.store(true, Ordering::Relaxed);
            took
        };
        let ((), took) = tokio::join!(writes, users);
        let changes = admin.auth_revision().await.unwrap() - before;
        assert_eq!(changes, 5 * USERS as u64, "marker, role, permission, user and its role, and nothing twice");

        // The writes above cause one more status when they are measured, which may take more than a minute.
        let size = async || story.api::<EtcdUser>().get("first").await.ok()?.status?.size_bytes;
        eventually("the size of the first user's keys is reported", size).await;
        story.others_are_gone().await;
        let requests_after = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            requests()
        };
        let settled = eventually("the last statuses are written", async || {
            let before = requests();
            (requests_after(5).await == before).then_some(before)
        })
        .await;
        let index = async || super::root(story, "main").await.unwrap().status().await.unwrap().raft_index();
        let entries = index().await;
        assert_eq!(requests_after(65).await, settled, "quiet users cost requests");
        assert_eq!(index().await, entries, "quiet users make etcd's log grow");
        measured(&format!(
            "{USERS} users Ready after {took:.1?}, auth revision +{changes}; a client with a certificate had {written} writes, and had to repeat {refused}"
        ));
    })
    .await;
}

/// The changes are sent as the operator sends them, but from here, so that the test knows when they begin and end.
#[tokio::test]
async fn leave_time_for_logins_with_a_password() {
    story("logins", async |story| {
        story.create(json!({"replicas": 1, "auth": {"enabled": true}})).await;
        story.healthy().await;
        let root = super::identity(&secret(story, "main-operator").await.unwrap());
        let admin = Admin::connect(story.addresses().await.values().next().unwrap(), &root).await.unwrap();
        let (mut etcd, added) = (super::root(story, "main").await.unwrap().auth_client(), Cell::new(0));
        let add = async |number: usize| {
            admin
                .change(&AuthChange::AddUser(
                    format!("user-{number}"),
                    Credential::Password("password".to_owned()),
                ))
                .await
                .unwrap();
            added.set(added.get() + 1);
        };
        add(0).await;
        let login = async {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let begun = Instant::now();
            etcd.authenticate("user-0".to_owned(), "password".to_owned()).await.unwrap();
            (begun.elapsed(), added.get())
        };
        let (_, (took, before)) = tokio::join!(futures::future::join_all((1..150).map(add)), login);
        assert!(before < added.get(), "the login has waited for all changes");
        measured(&format!(
            "a login took {took:.1?}, and ended after {before} of {} new users with a password",
            added.get()
        ));
    })
    .await;
}
