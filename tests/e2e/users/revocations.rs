//! Withdrawn access ends also for a client that is connected, and does not return with a recovery.

use std::time::Duration;

use etcd_client::{WatchOptions, WatchStream};
use serde_json::{Value, json};

use super::{
    Fields, apply, client, is_answered, is_permitted, member_uids, members_have_restarted, root, secret,
    until,
};
use crate::handover::old::shell;
use crate::support::{Story, eventually, story};

fn with_tenants(story: &Story) -> Value {
    let consent = json!({"name": story.namespace, "prefixes": ["/shop/", "/bank/"]});
    json!({"access": {"namespaces": [consent]}})
}

/// A user for the keys below its name.
async fn user(story: &Story, name: &str) -> Fields {
    apply(story, story, name, json!({"permissions": [{"prefix": format!("/{name}/")}]})).await;
    until(story, name, "Healthy").await;
    secret(story, &format!("{name}-etcd")).await.unwrap()
}

async fn open_watch(story: &Story, fields: &Fields, prefix: &str) -> WatchStream {
    let mut etcd = client(story, "main", fields).await.unwrap();
    let mut watch = etcd.watch(prefix, Some(WatchOptions::new().with_prefix())).await.unwrap();
    assert!(!watch.message().await.unwrap().unwrap().canceled());
    watch
}

/// Writes a key, and returns whether the watch delivers it instead of ending.
async fn delivers(story: &Story, watch: &mut WatchStream, key: &str) -> bool {
    root(story, "main").await.unwrap().put(key, "secret", None).await.unwrap();
    let next = tokio::time::timeout(Duration::from_mins(1), watch.message()).await;
    let next = next.expect("the watch has neither delivered the key nor ended");
    next.is_ok_and(|answer| answer.is_some_and(|answer| !answer.events().is_empty()))
}

#[tokio::test]
async fn the_watch_of_a_withdrawn_tenant_ends() {
    story("open-watch", async |story| {
        story.create(with_tenants(story)).await;
        story.healthy().await;
        let (shop, bank) = (user(story, "shop").await, user(story, "bank").await);
        let mut of_shop = open_watch(story, &shop, "/shop/").await;
        let mut of_bank = open_watch(story, &bank, "/bank/").await;
        assert!(
            delivers(story, &mut of_shop, "/shop/1").await && delivers(story, &mut of_bank, "/bank/1").await
        );
        let before = member_uids(story).await;

        // A deletion restarts no member yet, and the status says when.
        shell(story, "kubectl delete eu bank --timeout=2m").await;
        let has_time = async || {
            let said = story.condition("RevocationPending", "RollOutPending").await;
            said.contains("The restart begins at").then_some(())
        };
        eventually("the status has the time of the restart", has_time).await;
        let shown = shell(story, "quorate status main").await;
        assert!(shown.contains("Access was withdrawn") && !shown.contains("Nothing to do"), "{shown}");
        assert_eq!(member_uids(story).await, before);

        story
            .patch(json!({"access": {"namespaces": [{"name": story.namespace, "prefixes": ["/bank/"]}]}}))
            .await;
        members_have_restarted(story, &before).await;
        assert!(!delivers(story, &mut of_shop, "/shop/2").await, "the watch has outlived the consent");
        assert!(!delivers(story, &mut of_bank, "/bank/2").await, "the watch has outlived its user");
        assert!(!is_permitted(client(story, "main", &shop).await.unwrap().get("/shop/2", None).await));
        assert!(!is_answered(story, "main", &bank).await);
        let shown = shell(story, "quorate status main").await;
        assert!(!shown.contains("Access was withdrawn"), "{shown}");
    })
    .await;
}

/// The CA of the production checklist.
const KEPT_CA: &str = r#"cd "$(mktemp -d)"; trap 'rm -r "$PWD"' EXIT
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj '/CN=etcd main' \
  -addext keyUsage=critical,keyCertSign,cRLSign -keyout ca.key -out ca.crt
kubectl create secret tls main-kept-ca --cert ca.crt --key ca.key"#;

/// As with a lost namespace, only the CA and the store remain.
#[tokio::test]
async fn a_revoked_certificate_is_refused_after_a_recovery() {
    story("recovered", async |story| {
        shell(story, KEPT_CA).await;
        let mut spec = with_tenants(story);
        spec["tls"] = json!({"caSecretRef": {"name": "main-kept-ca"}});
        story.create(spec.clone()).await;
        story.healthy().await;
        let stolen = user(story, "shop").await;
        let unrevoked = secret(story, "main-client").await.unwrap();
        client(story, "main", &stolen).await.unwrap().put("/shop/key", "secret", None).await.unwrap();
        let back_up = "kubectl apply -f deploy/examples/backup.yaml; kubectl wait ebs/main --for=jsonpath='{.status.last.file}' --timeout=5m";
        shell(story, back_up).await;

        let before = member_uids(story).await;
        shell(story, "kubectl annotate eu shop quorate.dev/revoke=1").await;
        members_have_restarted(story, &before).await;
        let requested = eventually("a backup is requested", async || story.status().await.revocations?.backup_after).await;
        let requested: jiff::Timestamp = requested.parse().unwrap();
        eventually("a backup has the revocation", async || {
            let last = story.api::<quorate::api::EtcdBackupSchedule>().get("main").await.ok()?.status?.last?;
            let began = quorate_report::backup::name::parse(&last.file)?.made()?;
            (began >= requested.as_millisecond()).then_some(())
        })
        .await;

        let lose = "kubectl delete ebs main --cascade=foreground
            kubectl delete ec main --cascade=foreground
            kubectl delete eu shop --cascade=foreground --timeout=2m
            kubectl delete pvc -l quorate.dev/cluster=main,quorate.dev/member
            kubectl delete secret/main-ca cm/main-revocations --ignore-not-found";
        shell(story, lose).await;
        spec["startFrom"] = json!({"store": {"claimName": "main-backups"}, "orEmpty": true});
        story.create(spec).await;
        apply(story, story, "shop", json!({"permissions": [{"prefix": "/shop/"}]})).await;
        shell(story, "kubectl wait ec/main --for=condition=Ready --timeout=5m").await;
        assert!(!is_answered(story, "main", &stolen).await, "the revoked certificate works again");
        assert!(is_answered(story, "main", &unrevoked).await, "no former certificate works");

        story.healthy().await;
        assert!(!is_answered(story, "main", &stolen).await, "a member that has joined accepts it");
        let new = user(story, "shop").await;
        assert_ne!(new["username"], stolen["username"]);
        let found = client(story, "main", &new).await.unwrap().get("/shop/key", None).await.unwrap();
        assert_eq!(found.kvs()[0].value(), b"secret");
    })
    .await;
}
