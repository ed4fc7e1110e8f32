//! EtcdUsers, judged by what etcd lets their Secrets do.

mod access;
mod clients;
mod defaults;
mod many;
mod matrix;
mod pod;
mod revocations;
mod tenants;

use std::collections::BTreeMap;

use etcd_client::Client;
use etcd_client::proto::PbRangeResponse;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{ListParams, Patch, PatchParams};
use prost::Message as _;
use quorate::api::EtcdUser;
use quorate::api::condition::{READY, REVOCATION_PENDING, is_true};
use quorate_client::connect::{Dialer, connect};
use quorate_etcd::address::{Address, ClientIdentity, Login};
use serde_json::{Value, json};

use crate::handover::old::shell;
use crate::support::{Story, eventually, story};

/// The fields of a Secret.
pub(crate) type Fields = BTreeMap<String, String>;

/// Creates or changes an EtcdUser in the namespace of `app`. By default it is of the cluster `main` in that of `home`.
pub(crate) async fn apply(app: &Story, home: &Story, name: &str, mut spec: Value) {
    spec["clusterRef"] =
        json!({"name": spec["clusterRef"]["name"].as_str().unwrap_or("main"), "namespace": home.namespace});
    let user = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdUser", "metadata": {"name": name}, "spec": spec});
    app.api::<EtcdUser>().patch(name, &PatchParams::apply("e2e"), &Patch::Apply(user)).await.unwrap();
}

/// Waits for a reason about the present spec. Returns its message.
pub(crate) async fn until(app: &Story, name: &str, reason: &str) -> String {
    eventually(&format!("the EtcdUser {name} is {reason}"), async || {
        let user = app.api::<EtcdUser>().get(name).await.ok()?;
        let status = user.status.filter(|status| status.observed_generation == user.metadata.generation)?;
        (status.reason? == reason).then(|| status.conditions[0].message.clone())
    })
    .await
}

pub(crate) async fn secret(app: &Story, name: &str) -> Option<Fields> {
    let data = app.api::<Secret>().get(name).await.ok()?.data?;
    Some(data.into_iter().map(|(name, value)| (name, String::from_utf8(value.0).unwrap())).collect())
}

/// A client with nothing but the fields of a Secret.
pub(crate) async fn client(home: &Story, cluster: &str, fields: &Fields) -> Option<Client> {
    let identity = identity(fields);
    let login = fields
        .get("password")
        .map(|password| Login { user: fields["username"].clone(), password: password.clone() });
    let dialer = Dialer { login, ..Dialer::new(Some(&identity)) };
    dialer.connect(home.addresses_of(cluster).await.values().next()?).await.ok()
}

fn identity(fields: &Fields) -> ClientIdentity {
    let field = |name: &str| fields[name].clone().into_bytes();
    ClientIdentity { authority: field("ca.crt"), certificate: field("tls.crt"), key: field("tls.key") }
}

pub(crate) async fn root(home: &Story, cluster: &str) -> Option<Client> {
    client(home, cluster, &secret(home, &format!("{cluster}-operator")).await?).await
}

/// Sends one request to a member with curl, and returns the body of the answer.
async fn post(
    home: &Story,
    cluster: &str,
    fields: &Fields,
    path: &str,
    content_type: &str,
    request: &[u8],
) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    for name in ["ca.crt", "tls.crt", "tls.key"] {
        std::fs::write(directory.path().join(name), &fields[name]).unwrap();
    }
    std::fs::write(directory.path().join("request"), request).unwrap();
    let Address { dial, name } = home.addresses_of(cluster).await.into_values().next().unwrap();
    let mut curl = tokio::process::Command::new("curl");
    curl.args(["--silent", "--show-error", "--http2", "--max-time", "60", "--noproxy", "*"]);
    curl.args(["--cacert", "ca.crt", "--cert", "tls.crt", "--key", "tls.key"]);
    curl.args(["--header", &format!("Content-Type: {content_type}"), "--data-binary", "@request"]);
    curl.args(["--connect-to", &format!("::{dial}"), &format!("https://{name}:2379/{path}")]);
    let output = curl.current_dir(&directory).output().await.unwrap();
    assert!(output.status.success() && output.stdout.len() > 5, "{output:?}");
    output.stdout
}

/// Whether the HTTP gateway lets the cluster's client Secret read, which it does only without auth.
pub(crate) async fn gateway_answers(home: &Story, cluster: &str) -> bool {
    let fields = secret(home, &format!("{cluster}-client")).await.unwrap();
    let answer = post(home, cluster, &fields, "v3/kv/range", "application/json", br#"{"key": "YQ=="}"#).await;
    serde_json::from_slice::<Value>(&answer).is_ok_and(|answer| answer.get("header").is_some())
}

/// Reads one key with a `range_end` that is present but empty, which no client library sends. Returns the keys in the answer.
pub(crate) async fn get_with_empty_range_end(home: &Story, fields: &Fields, key: &str) -> Vec<String> {
    let length = u8::try_from(key.len()).unwrap();
    // gRPC's header, field 1 with the key, and field 2 without bytes.
    let request = [&[0, 0, 0, 0, length + 4, 0x0a, length], key.as_bytes(), &[0x12, 0]].concat();
    let answer = post(home, "main", fields, "etcdserverpb.KV/Range", "application/grpc", &request).await;
    let answer = PbRangeResponse::decode(&answer[5..]).unwrap();
    answer.kvs.into_iter().map(|pair| String::from_utf8(pair.key).unwrap()).collect()
}

/// Whether any member takes a new connection with this certificate.
async fn is_answered(home: &Story, cluster: &str, fields: &Fields) -> bool {
    let identity = identity(fields);
    for address in home.addresses_of(cluster).await.values() {
        let answer = async {
            match connect(address, Some(&identity)).await.ok()?.status().await {
                Ok(_) => Some(()),
                Err(error) => error.to_string().contains("etcdserver:").then_some(()),
            }
        };
        if tokio::time::timeout(std::time::Duration::from_secs(2), answer)
            .await
            .is_ok_and(|answer| answer.is_some())
        {
            return true;
        }
    }
    false
}

async fn is_refused_soon(home: &Story, cluster: &str, fields: &Fields) {
    eventually("the certificate is refused", async || {
        (!is_answered(home, cluster, fields).await).then_some(())
    })
    .await;
}

/// The UIDs of the Pods of the members of `main`.
async fn member_uids(home: &Story) -> Vec<String> {
    let members = ListParams::default().labels("quorate.dev/cluster=main,quorate.dev/in-budget");
    let pods = home.api::<Pod>().list(&members).await.unwrap();
    pods.into_iter().filter_map(|pod| pod.metadata.uid).collect()
}

/// Waits until none of these Pods is left, and the cluster serves without a pending revocation.
async fn members_have_restarted(home: &Story, before: &[String]) {
    eventually("all members have restarted", async || {
        let now = member_uids(home).await;
        let status = home.status().await;
        let is_done = now.len() == before.len()
            && now.iter().all(|uid| !before.contains(uid))
            && status.roll_out.is_none()
            && is_true(&status.conditions, READY)
            && !is_true(&status.conditions, REVOCATION_PENDING);
        is_done.then_some(())
    })
    .await;
}

async fn auth_is_on(home: &Story, cluster: &str) {
    eventually("auth is on", async || {
        (home.cluster_named(cluster).await.status?.auth? == "Enabled").then_some(())
    })
    .await;
}

/// Whether a request was permitted. Any other failure than a refusal fails the story.
fn is_permitted<T>(answer: Result<T, etcd_client::Error>) -> bool {
    let is_refusal = |text: String| {
        [
            "permission denied",
            "user name not found",
            "user name is empty",
            "invalid auth token",
            "authentication failed",
        ]
        .iter()
        .any(|words| text.contains(words))
    };
    answer.inspect_err(|error| assert!(is_refusal(error.to_string()), "{error}")).is_ok()
}

#[tokio::test]
async fn users_at_both_sites_of_a_mirror_leave_its_fence_closed() {
    story("fenced-users", async |story| {
        let spec = json!({"replicas": 1, "auth": {"enabled": true}, "access": {"namespaces": [{"name": story.namespace, "prefixes": ["/app/"]}]}});
        let user = |cluster: &str| json!({"clusterRef": {"name": cluster}, "permissions": [{"prefix": "/app/"}]});
        for cluster in ["main", "second"] {
            story.create_named(cluster, spec.clone()).await;
            apply(story, story, cluster, user(cluster)).await;
        }
        let writes = async |cluster: &str, user: &str| {
            let mut etcd = client(story, cluster, &secret(story, &format!("{user}-etcd")).await.unwrap()).await.unwrap();
            is_permitted(etcd.put("/app/key", user, None).await)
        };
        for cluster in ["main", "second"] {
            until(story, cluster, "Healthy").await;
        }
        assert!(writes("main", "main").await);
        let root_of = |site: &str, cluster: &str| json!({"site": site, "tlsSecretRef": {"name": format!("{cluster}-operator")}});
        let mirror = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMirror", "metadata": {"name": "pair"}, "spec": {
            "sites": [{"name": "a", "clusterRef": {"name": "main"}}, {"name": "b", "clusterRef": {"name": "second"}}],
            "active": "a",
            "fence": {"root": [root_of("a", "main"), root_of("b", "second")]},
        }});
        let switch = "kubectl wait em/pair --for=condition=Ready --timeout=4m; quorate mirror switch pair --wait";
        shell(story, &format!("echo '{mirror}' | kubectl apply -f -; {switch}")).await;
        apply(story, story, "late", user("main")).await;
        for user in ["late", "main"] {
            until(story, user, "Fenced").await;
            assert!(!writes("main", user).await, "{user} writes behind the fence");
        }
        assert!(writes("second", "second").await);
        let mut shared = client(story, "main", &secret(story, "main-client").await.unwrap()).await.unwrap();
        assert!(!is_permitted(shared.put("/app/key", "1", None).await), "the client Secret writes behind the fence");
        // A permission that is withdrawn behind the fence must not come back with the others.
        let mut narrower = user("main");
        narrower["permissions"] = json!([{"prefix": "/app/k"}]);
        apply(story, story, "main", narrower).await;
        until(story, "main", "Fenced").await;
        let fence = root(story, "main").await.unwrap().get("/__quorate/mirror/default/fence", None).await.unwrap();
        let fence = fence.kvs()[0].value_str().unwrap();
        let withdrawn = format!(r#"{}/main","kind":"readwrite","key":"/app/","#, story.namespace);
        assert!(fence.contains("main-client") && !fence.contains(&withdrawn), "{fence}");
        shell(story, switch).await;
        for user in ["late", "main"] {
            until(story, user, "Healthy").await;
            assert!(writes("main", user).await);
        }
        until(story, "second", "Fenced").await;
        assert!(!writes("second", "second").await);
        shell(story, "if quorate mirror unfence second; then exit 1; fi; kubectl delete em pair; (quorate doctor second --interval=1s || true) | grep Fenced; quorate mirror unfence second").await;
        assert!(writes("second", "second").await, "the fence has outlived its mirror");
    })
    .await;
}

#[tokio::test]
async fn a_cluster_that_cannot_have_users_is_named_and_holds_no_deletion_up() {
    story("no-users", async |story| {
        let spec = json!({"permissions": [{"prefix": "/app/"}]});
        apply(story, story, "app", spec.clone()).await;
        assert!(until(story, "app", "ClusterMissing").await.contains("spec.clusterRef"));
        let access = json!({"namespaces": [{"name": story.namespace, "prefixes": ["/app/"]}]});
        story.create_named("plain", json!({"replicas": 1, "paused": true, "tls": {"mode": "Disabled"}, "access": access})).await;
        apply(story, story, "plain", json!({"clusterRef": {"name": "plain"}, "permissions": spec["permissions"]})).await;
        assert!(until(story, "plain", "TlsDisabled").await.contains("spec.tls.mode"));

        let many = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdUser", "metadata": {"name": "many"}, "spec": {
            "clusterRef": {"name": "main"}, "permissions": vec![json!({"key": "a"}); 10_000],
        }});
        let refused = story.api::<EtcdUser>().patch("many", &PatchParams::apply("e2e"), &Patch::Apply(many)).await.unwrap_err().to_string();
        assert!(refused.contains("spec.permissions") && refused.contains("at most 32"), "{refused}");

        story.create(json!({"replicas": 1, "auth": {"enabled": true}, "access": access})).await;
        until(story, "app", "Healthy").await;
        let fields = secret(story, "app-etcd").await.unwrap();
        // A member whose Pod is left may still serve the user, so the deletion waits. The finalizer keeps the Pod.
        shell(story, r#"kubectl patch pod main-0 --patch='{"metadata": {"finalizers": ["example.com/slow"]}}'"#).await;
        apply(story, story, "stays", json!({"permissions": [{"prefix": "/app/"}]})).await;
        until(story, "stays", "Healthy").await;
        story.patch(json!({"state": "Hibernated"})).await;
        shell(story, "kubectl wait pod/main-0 --for=jsonpath='{.status.containerStatuses[0].state.terminated}' --timeout=3m").await;
        shell(story, "kubectl delete eu app --wait=false").await;
        let said = until(story, "app", "Deleting").await;
        assert!(said.starts_with("The deletion waits") && said.contains("these Pods are left: main-0"), "{said}");
        shell(story, r#"kubectl patch pod main-0 --patch='{"metadata": {"$deleteFromPrimitiveList/finalizers": ["example.com/slow"]}}'"#).await;
        assert!(until(story, "stays", "ClusterNotReady").await.contains("hibernated"));
        shell(story, "kubectl delete eu app stays plain --ignore-not-found --timeout=2m").await;
        assert!(story.api::<Pod>().get_opt("main-0").await.unwrap().is_none());
        story.patch(json!({"state": "Running"})).await;
        eventually("the user that was deleted meanwhile is removed", async || {
            let users = root(story, "main").await?.user_list().await.ok()?;
            (users.users() == ["main-client", "root"]).then_some(())
        })
        .await;
        assert!(!is_answered(story, "main", &fields).await);
    })
    .await;
}
