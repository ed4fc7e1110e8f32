//! What users may do on each minor version, and what a namespace cannot get.

use etcd_client::{Client, GetOptions, Permission, Txn, TxnOp, WatchOptions};
use quorate_etcd::users::REVOCATION;
use serde_json::json;

use super::{
    apply, auth_is_on, client, get_with_empty_range_end, is_answered, is_permitted, is_refused_soon,
    member_uids, members_have_restarted, root, secret, until,
};
use crate::handover::old::shell;
use crate::support::{Story, eventually, in_namespace, story};

/// The requests that are permitted for a key: get, watch, put, delete, and a put in a transaction.
async fn permitted(etcd: &mut Client, key: &str) -> String {
    // It comes first, because only such a request renews a token.
    let gets = is_permitted(etcd.get(key, None).await);
    let watches = async {
        let mut watch = etcd.watch(key, Some(WatchOptions::new())).await.ok()?;
        watch.message().await.ok()?.filter(|answer| !answer.canceled())
    };
    let watches = watches.await.is_some();
    let all = [
        ('g', gets),
        ('w', watches),
        ('p', is_permitted(etcd.put(key, "", None).await)),
        ('d', is_permitted(etcd.delete(key, None).await)),
        ('t', is_permitted(etcd.txn(Txn::new().and_then([TxnOp::put(key, "", None)])).await)),
    ];
    all.into_iter().filter_map(|(letter, is_permitted)| is_permitted.then_some(letter)).collect()
}

async fn as_user(home: &Story, app: &Story, name: &str) -> Client {
    client(home, "main", &secret(app, &format!("{name}-etcd")).await.unwrap()).await.unwrap()
}

async fn matrix(home: &Story, app: &Story, minor: &str) {
    let consent = json!({"namespaces": [{"name": app.namespace, "prefixes": ["/shop/", "/_"], "readOnlyPrefixes": ["/config"]}]});
    home.create(json!({"replicas": 1, "version": minor})).await;
    home.healthy().await;
    let permissions = json!([{"prefix": "/shop/"}, {"key": "/config", "access": "Read"}]);
    let spec = |password: bool| json!({"permissions": permissions, "password": password});
    apply(app, home, "root", spec(false)).await;
    apply(app, home, "gateway", spec(true)).await;
    until(app, "root", "ConsentMissing").await;
    assert_eq!(secret(app, "root-etcd").await, None);
    home.patch(json!({"access": consent})).await;
    assert!(until(app, "root", "NotEnforced").await.contains("no permission is enforced"));
    assert_eq!(secret(app, "root-etcd").await, None);
    let warned = shell(home, r#"quorate users main || test $? = 1; kubectl patch ec main --type=merge -p '{"spec": {"auth": {"enabled": true}}}'"#).await;
    assert!(warned.contains("Turning it on locks out") && warned.contains("Warning:"), "{warned}");
    auth_is_on(home, "main").await;

    for name in ["root", "gateway"] {
        until(app, name, "Healthy").await;
        let mut etcd = as_user(home, app, name).await;
        for (key, expected) in [
            ("/shop/a", "gwpdt"),
            ("/config", "gw"),
            ("/config/a", ""),
            ("/shop", ""),
            ("/shop0", ""),
            ("/__quorate/mirror/claims", ""),
        ] {
            assert_eq!(permitted(&mut etcd, key).await, expected, "{name} on {key}");
        }
        let own = format!("{}/{name}", app.namespace);
        let attempts = [
            is_permitted(etcd.get("/shop/", Some(GetOptions::new().with_from_key())).await),
            is_permitted(etcd.user_grant_role(own.as_str(), "root").await),
            is_permitted(etcd.role_grant_permission(own.as_str(), Permission::read("/other")).await),
            is_permitted(etcd.user_add("another", "password", None).await),
            is_permitted(etcd.auth_disable().await),
        ];
        assert_eq!(attempts, [false; 5]);
        assert!(shell(home, &format!("quorate ctl main --as {own} -- put /shop/a b")).await.contains("OK"));
        // A login in the variables is sent, unless it is meant for another etcd.
        let read = "ETCDCTL_USER=other:wrong quorate ctl main --root -- get /shop/a";
        assert!(shell(home, &format!("! {read}")).await.contains("authentication failed"));
        shell(home, &format!("ETCDCTL_ENDPOINTS=https://localhost:1 {read}")).await;
        shell(home, &format!("ETCDCTL_DISCOVERY_SRV=localhost {read}")).await;
    }
    root(home, "main").await.unwrap().put("/tenant/secret", "", None).await.unwrap();
    let fields = secret(app, "root-etcd").await.unwrap();
    assert_eq!(get_with_empty_range_end(home, &fields, "/shop/a").await, ["/shop/a"]);
    let mut without_login = secret(app, "gateway-etcd").await.unwrap();
    without_login.remove("password");
    assert_eq!(permitted(&mut client(home, "main", &without_login).await.unwrap(), "/shop/a").await, "");

    let mut etcd = as_user(home, app, "root").await;
    for (more, key, reason) in
        [("/other/", "/other/a", "ConsentMissing"), ("/__quorate/", "/__quorate/a", "InvalidSpec")]
    {
        apply(app, home, "root", json!({"permissions": [{"prefix": "/shop/"}, {"prefix": more}]})).await;
        assert!(until(app, "root", reason).await.contains("spec.permissions[1]"));
        assert_eq!([permitted(&mut etcd, key).await, permitted(&mut etcd, "/shop/a").await], ["", "gwpdt"]);
    }

    // It gets what both its spec and the consent allow.
    apply(app, home, "root", json!({"permissions": [{"prefix": "/shop/"}, {"prefix": "/config/"}]})).await;
    assert!(until(app, "root", "ConsentMissing").await.contains("only for reading"));
    assert_eq!(permitted(&mut etcd, "/config/a").await, "gw");

    // What others have made stays, and what they change in Quorate's users does not.
    let (mut admin, taken, own) = (
        root(home, "main").await.unwrap(),
        format!("{}/taken", app.namespace),
        format!("{}/root", app.namespace),
    );
    admin.user_add(taken.as_str(), "password", None).await.unwrap();
    admin.user_grant_role(taken.as_str(), "root").await.unwrap();
    admin.user_grant_role(own.as_str(), "root").await.unwrap();
    admin.user_change_password(format!("{}/gateway", app.namespace), "another").await.unwrap();
    shell(app, "kubectl create secret generic mine-etcd --from-literal=a=b").await;
    for name in ["taken", "mine"] {
        apply(app, home, name, spec(false)).await;
        until(app, name, "NameTaken").await;
    }
    assert_eq!((secret(app, "taken-etcd").await, secret(app, "mine-etcd").await.unwrap().len()), (None, 1));
    shell(app, "kubectl delete eu taken mine --timeout=2m").await;
    assert_eq!(admin.user_get(taken.as_str()).await.unwrap().roles(), ["root"]);
    assert_eq!(admin.user_get(own.as_str()).await.unwrap().roles(), [own.as_str()]);
    assert_eq!(permitted(&mut as_user(home, app, "gateway").await, "/shop/a").await, "gwpdt");
    // Without any event in Kubernetes.
    admin.role_delete(own.as_str()).await.unwrap();
    eventually("the role is back", async || etcd.put("/shop/a", "", None).await.ok()).await;

    let with_password = secret(app, "gateway-etcd").await.unwrap();
    apply(app, home, "gateway", spec(false)).await;
    until(app, "gateway", "Healthy").await;
    assert!(
        admin
            .auth_client()
            .authenticate(with_password["username"].clone(), with_password["password"].clone())
            .await
            .is_err()
    );
    let mut deleted = as_user(home, app, "gateway").await;
    assert_eq!(permitted(&mut deleted, "/shop/a").await, "gwpdt");
    let fields = secret(app, "gateway-etcd").await.unwrap();
    assert!(is_answered(home, "main", &fields).await);
    shell(app, "kubectl delete eu gateway --timeout=2m").await;
    assert_eq!(permitted(&mut deleted, "/shop/a").await, "");
    is_refused_soon(home, "main", &fields).await;
    apply(app, home, "root", spec(false)).await;
    until(app, "root", "Healthy").await;
    let before = member_uids(home).await;
    home.patch(json!({"access": null})).await;
    until(app, "root", "ConsentMissing").await;
    members_have_restarted(home, &before).await;
    let (mut etcd, mut admin) = (as_user(home, app, "root").await, root(home, "main").await.unwrap());
    assert_eq!(permitted(&mut etcd, "/shop/a").await, "");
    assert_eq!(admin.user_list().await.unwrap().users(), [taken.as_str(), "main-client", "root"]);
    let roles = admin.role_list().await.unwrap();
    let (revocations, others): (Vec<_>, Vec<_>) =
        roles.roles().iter().partition(|role| role.starts_with(REVOCATION));
    assert!(others == ["main-client"] && !revocations.is_empty(), "{roles:?}");
}

async fn on(minor: &str) {
    story("matrix", async |home| in_namespace("app", async |app| matrix(home, app, minor).await).await).await;
}

#[tokio::test]
async fn on_3_5() {
    on("3.5").await;
}

#[tokio::test]
async fn on_3_6() {
    on("3.6").await;
}

#[tokio::test]
async fn on_3_7() {
    on("3.7").await;
}
