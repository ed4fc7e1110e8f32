//! What a cluster with tenants does if its manifest says nothing about auth.

use serde_json::json;

use super::{apply, auth_is_on, client, gateway_answers, is_permitted, secret, until};
use crate::handover::old::shell;
use crate::support::{Story, eventually, story};

/// Whether the Secret `shop-etcd` may read a key.
async fn shop_reads(story: &Story, key: &str) -> bool {
    let fields = secret(story, "shop-etcd").await.unwrap();
    let mut etcd = eventually("a member answers", async || client(story, "main", &fields).await).await;
    is_permitted(etcd.get(key, None).await)
}

#[tokio::test]
async fn tenants_are_kept_apart_until_auth_is_turned_off_in_writing() {
    story("tenants", async |story| {
        let access = json!({"namespaces": [{"name": story.namespace, "prefixes": ["/shop/"]}]});
        let user = |password: bool| json!({"permissions": [{"prefix": "/shop/"}], "password": password});
        story.create(json!({"replicas": 1, "access": access})).await;
        apply(story, story, "shop", user(false)).await;
        shell(story, "kubectl wait eu/shop --for=condition=Ready --timeout=4m").await;
        assert!(shop_reads(story, "/shop/cart").await);
        assert!(!shop_reads(story, "/bank/pin").await, "a tenant reads another one's key");

        story.patch(json!({"auth": {"enabled": true}})).await;
        story.healthy().await;
        story.patch(json!({"auth": null, "access": {"names": ["etcd.example"]}})).await;
        assert!(story.healthy().await.auth_required);
        assert!(!shop_reads(story, "/bank/pin").await, "a manifest without auth has turned it off");

        story.patch(json!({"auth": {"enabled": false}})).await;
        until(story, "shop", "NotEnforced").await;
        shell(story, "kubectl wait eu/shop --for=condition=Ready=False --timeout=0").await;
        assert!(shop_reads(story, "/shop/cart").await, "an existing user keeps its Secret");
        apply(story, story, "late", user(true)).await;
        assert!(until(story, "late", "NotEnforced").await.contains("quorate.dev/migrate-users=true"));
        assert_eq!(secret(story, "late-etcd").await, None);
        shell(story, "kubectl annotate ec main quorate.dev/migrate-users=true").await;
        eventually("the new user has its Secret", async || secret(story, "late-etcd").await).await;
    })
    .await;
}

#[tokio::test]
async fn a_cluster_has_auth_without_tenants_only_if_its_backup_has_it() {
    story("kept-auth", async |story| {
        story.create(json!({"replicas": 1})).await;
        story.healthy().await;
        assert!(gateway_answers(story, "main").await, "a cluster without tenants has auth");
        story.patch(json!({"auth": {"enabled": true}})).await;
        auth_is_on(story, "main").await;
        story.write("key-", 3).await;
        let save = "kubectl apply -f deploy/examples/backup.yaml; kubectl wait ebs/main --for=condition=Ready --timeout=4m";
        shell(story, save).await;

        let from = json!({"store": {"claimName": "main-backups"}, "cluster": "main"});
        story.create_named("restored", json!({"replicas": 1, "startFrom": from})).await;
        shell(story, "kubectl wait ec/restored --for=condition=Ready --timeout=4m").await;
        assert!(!gateway_answers(story, "restored").await, "the restore has turned auth off");
        let fields = secret(story, "restored-client").await.unwrap();
        assert_eq!(client(story, "restored", &fields).await.unwrap().get("key-2", None).await.unwrap().count(), 1);
        shell(story, "kubectl wait ec/restored --for=jsonpath='{.status.authRequired}'=true --timeout=2m").await;
    })
    .await;
}
