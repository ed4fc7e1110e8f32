//! Namespaces that share a cluster by their labels, each with a budget.

use std::time::Instant;

use serde_json::json;

use super::{apply, client, is_permitted, member_uids, members_have_restarted, secret, until};
use crate::handover::old::shell;
use crate::support::{Story, eventually, in_namespace, measured, story};

async fn tenant(app: &Story, home: &Story) -> (etcd_client::Client, String) {
    let prefix = format!("/tenants/{}/", app.namespace);
    apply(app, home, "app", json!({"permissions": [{"prefix": prefix}]})).await;
    until(app, "app", "ConsentMissing").await;
    shell(app, &format!("kubectl label namespace {} etcd={}", app.namespace, home.namespace)).await;
    until(app, "app", "Healthy").await;
    (client(home, "main", &secret(app, "app-etcd").await.unwrap()).await.unwrap(), prefix)
}

#[tokio::test]
async fn only_the_tenant_over_its_budget_loses_writes_and_can_clean_up() {
    story("tenants", async |home| {
        in_namespace("tenant", async |app| {
            let selector = json!({"matchLabels": {"etcd": home.namespace}, "prefixes": ["/tenants/{namespace}/"], "budget": "1Mi", "maxUsers": 1});
            home.create(json!({"replicas": 1, "auth": {"enabled": true}, "access": {"namespaceSelectors": [selector]}})).await;
            home.healthy().await;
            let ((mut quiet, own), (mut greedy, prefix)) = tokio::join!(tenant(home, home), tenant(app, home));
            apply(app, home, "second", json!({"permissions": [{"prefix": prefix}]})).await;
            assert!(until(app, "second", "InvalidSpec").await.contains("maxUsers"));

            for number in 0..4 {
                greedy.put(format!("{prefix}{number}"), vec![0; 300 << 10], None).await.unwrap();
            }
            let begun = Instant::now();
            let said = until(app, "app", "OverBudget").await;
            measured(&format!("a tenant lost its writes {:.1?} after it had exceeded its budget", begun.elapsed()));
            assert!(!is_permitted(greedy.put(prefix.as_str(), "", None).await) && is_permitted(greedy.get(prefix.as_str(), None).await));
            assert!(is_permitted(quiet.put(own.as_str(), "", None).await));
            let listed = shell(home, "quorate users main || true").await;
            assert!(listed.contains("1.1Mi"), "{listed}");

            let (_, command) = said.split_once("ten minutes: ").expect(&said);
            shell(app, command.trim_end_matches('.')).await;
            eventually("it may delete", async || greedy.delete(format!("{prefix}0"), None).await.ok()).await;
            until(app, "app", "Healthy").await;
            let before = member_uids(home).await;
            shell(app, &format!("kubectl annotate eu app quorate.dev/clean-up-; kubectl label namespace {} etcd-", app.namespace)).await;
            until(app, "app", "ConsentMissing").await;
            members_have_restarted(home, &before).await;
            let mut greedy = client(home, "main", &secret(app, "app-etcd").await.unwrap()).await.unwrap();
            assert!(!is_permitted(greedy.get(prefix.as_str(), None).await));
        })
        .await;
    })
    .await;
}
