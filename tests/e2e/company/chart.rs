//! Two Helm commands that would cut an application off from its etcd.

use crate::handover::old::{shell, try_shell};
use crate::support::story;

#[tokio::test]
async fn a_new_name_is_refused_and_a_protected_cluster_keeps_its_users() {
    story("chart", async |story| {
        let install = "helm upgrade --install shop deploy/cluster-chart --wait --timeout=4m \
             --set 'name=main,cluster.replicas=1,cluster.auth.enabled=true,cluster.deletionProtection=true,users.app.permissions[0].prefix=/app/'";
        shell(story, &format!("{install}; quorate ctl main --as app -- put /app/kept yes")).await;

        let (is_accepted, output) = try_shell(story, &format!("{install} --set name=other")).await;
        assert!(!is_accepted && output.contains("other would start empty. Set name to main"), "{output}");

        let read = "quorate ctl main --as app -- get /app/kept";
        assert!(shell(story, &format!("helm uninstall shop --wait; {read}")).await.contains("yes"));
        assert!(shell(story, &format!("{install}; {read}")).await.contains("yes"));
        shell(story, &format!("{install} --set cluster.deletionProtection=false; helm uninstall shop --wait")).await;
        assert!(!try_shell(story, "kubectl get ec main").await.0);
    })
    .await;
}
