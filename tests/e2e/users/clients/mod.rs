//! Real programs, set up as in `deploy/examples/users`. `cargo verify --full --part clients` provides them.

mod ill;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::{Value, json};

use super::many::{USERS, apply_many};
use super::pod::{Application, example};
use super::{apply, auth_is_on, client, is_permitted, until};
use crate::handover::old::shell;
use crate::support::{Story, eventually, in_namespace, measured, story};

fn programs() -> PathBuf {
    std::env::var_os("QUORATE_CLIENTS")
        .expect("`cargo verify --full --part clients` sets QUORATE_CLIENTS")
        .into()
}

/// The spec of an example's EtcdUser, and its container.
fn documents(text: &str) -> (Value, Value) {
    let all: Vec<Value> =
        text.split("\n---\n").map(|document| serde_saphyr::from_str(document).unwrap()).collect();
    (all[0]["spec"].clone(), all[1]["spec"]["containers"][0].clone())
}

fn read(file: &str) -> String {
    std::fs::read_to_string(example(file)).unwrap()
}

async fn cluster(home: &Story, app: &Story, mut spec: Value) {
    spec["auth"] = json!({"enabled": true});
    spec["access"] = json!({"gateway": "OwnPort", "namespaces": [{"name": app.namespace, "prefixes": ["/shop/", "/service/", "/tenant-"], "readOnlyPrefixes": ["compact_rev_key"]}]});
    home.create(spec).await;
    auth_is_on(home, "main").await;
    home.healthy().await;
}

/// The variables with which Python finds the packages.
fn python(application: &Application) -> (String, String) {
    let copy = application.directory.path().join("python");
    assert!(
        Command::new("cp").arg("-r").arg(programs().join("python")).arg(&copy).status().unwrap().success()
    );
    ("PYTHONPATH".to_owned(), copy.display().to_string())
}

/// Starts the kube-apiserver of the example.
async fn apiserver<'a>(story: &'a Story, name: &str) -> Application<'a> {
    let program = shell(story, "command -v kube-apiserver").await;
    let (user, container) = documents(&read("kube-apiserver.yaml").replace("tenant-a", name));
    let mut tenant = Application::new(story, story, name, user).await;
    let (variables, mut arguments) = tenant.settings(&container).await;
    let directory = tenant.directory.path().display();
    shell(story, &format!("cd {directory}; openssl genrsa 2048 > accounts.key; echo secret,admin,admin,system:masters > tokens")).await;
    let rest = "--cert-dir=. --token-auth-file=tokens --service-account-issuer=test --service-account-key-file=accounts.key \
        --service-account-signing-key-file=accounts.key --advertise-address=192.0.2.1";
    arguments.extend(rest.split(' ').map(str::to_owned));
    tenant.start(Path::new(program.trim()), &arguments, &variables);
    tenant
}

/// Its ConfigMaps, as soon as it is ready.
async fn config_maps(apiserver: &Application<'_>) -> kube::Api<ConfigMap> {
    let mut config = kube::Config::new(format!("https://{}:6443", apiserver.ip).parse().unwrap());
    // A request that the client repeats would hide a failure.
    (config.accept_invalid_certs, config.default_retry) = (true, false);
    config.auth_info.token = Some("secret".into());
    let kubernetes: kube::Client = config.try_into().unwrap();
    let ready =
        async || kubernetes.request_text(http::Request::get("/readyz").body(Vec::new()).unwrap()).await.ok();
    eventually("the apiserver is ready", ready).await;
    kube::Api::namespaced(kubernetes, "default")
}

#[tokio::test]
async fn two_apiservers_share_a_cluster_and_cannot_read_each_other() {
    story("apiservers", async |story| {
        cluster(story, story, json!({"replicas": 1})).await;
        let mut tenants = Vec::new();
        for name in ["tenant-a", "tenant-b"] {
            tenants.push((name, apiserver(story, name).await));
        }
        for (name, tenant) in &tenants {
            let maps = config_maps(tenant).await;
            let object = serde_json::from_value(json!({"metadata": {"name": name}})).unwrap();
            eventually("it stores an object", async || {
                maps.create(&kube::api::PostParams::default(), &object).await.ok()
            })
            .await;
            assert_eq!(maps.list(&kube::api::ListParams::default()).await.unwrap().items.len(), 1);
        }
        for (name, tenant) in &tenants {
            let mut etcd = client(story, "main", &tenant.mount().await).await.unwrap();
            for (owner, _) in &tenants {
                let found = etcd
                    .get(format!("/{owner}/configmaps/default/{owner}"), None)
                    .await
                    .inspect(|found| assert_eq!(found.count(), 1));
                assert_eq!(is_permitted(found), name == owner);
            }
        }
        let denied = tenants[0]
            .1
            .log()
            .lines()
            .filter(|line| line.contains("permission denied"))
            .map(str::to_owned)
            .collect::<Vec<_>>();
        assert_eq!(denied.first(), None, "the example has all permissions that an apiserver uses");
        measured("two kube-apiservers share a cluster, and each is refused the other's keys");
    })
    .await;
}

#[tokio::test]
async fn patroni_keeps_its_primary_through_a_roll_out_a_renewal_and_a_new_ca() {
    story("patroni-etcd", async |home| {
        in_namespace("patroni", async |app| {
            cluster(home, app, json!({"tls": {"rotation": {"renewBefore": "40s", "leafLife": "90s"}}})).await;
            let (user, container) = documents(&read("patroni.yaml"));
            let mut patroni = Application::new(app, home, "shop-db", user).await;
            let (mut variables, _) = patroni.settings(&container).await;
            let binaries = shell(app, "ls -d /usr/lib/postgresql/*/bin | tail -1").await;
            let rest = json!({
                "name": "one",
                "restapi": {"listen": "0.0.0.0:8008", "connect_address": format!("{}:8008", patroni.ip)},
                "bootstrap": {"dcs": {"ttl": 30, "loop_wait": 2, "retry_timeout": 10}},
                "postgresql": {
                    "listen": "127.0.0.1:5432", "connect_address": format!("{}:5432", patroni.ip), "bin_dir": binaries.trim(),
                    "data_dir": patroni.directory.path().join("data"), "pgpass": patroni.directory.path().join("pgpass"),
                    "parameters": {"unix_socket_directories": ""}, "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                    "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                },
            });
            std::fs::write(patroni.directory.path().join("patroni.yml"), rest.to_string()).unwrap();
            variables.extend([python(&patroni)]);
            patroni.start(Path::new("/usr/bin/python3"), &["-m", "patroni", "patroni.yml"].map(str::to_owned), &variables);
            let primary = async || {
                let state: Value = serde_json::from_slice(&quorate_client::http::read(&format!("{}:8008", patroni.ip), "/primary").await.ok()?).ok()?;
                Some((state["timeline"].as_i64()?, state["postmaster_start_time"].clone()))
            };
            let (before, first) = (eventually("Patroni has a primary", primary).await, patroni.mount().await);
            let changes = async {
                shell(home, "quorate restart main --wait").await;
                eventually("the certificate is renewed", async || (patroni.mount().await["tls.crt"] != first["tls.crt"]).then_some(())).await;
                shell(home, "kubectl annotate ec main quorate.dev/rotate-authority=1").await;
                eventually("the CAs are replaced", async || {
                    let authority = home.status().await.authority?;
                    (authority.handled_request.is_some() && authority.rotation.is_none()).then_some(())
                })
                .await;
                let renewals = || patroni.log().matches("the leader with the lock").count();
                let seen = renewals();
                eventually("Patroni still renews its lock", async || (renewals() > seen + 2).then_some(())).await;
            };
            let kubelet = async {
                loop {
                    patroni.mount().await;
                    tokio::time::sleep(Duration::from_secs(2)).await;
                }
            };
            tokio::select! { () = changes => {}, () = kubelet => {} }
            assert!(!patroni.mount().await["ca.crt"].contains(&first["ca.crt"]));
            assert_eq!(eventually("Patroni has a primary", primary).await, before);
            assert!(!patroni.log().to_lowercase().contains("demot"));
            measured("Patroni kept its primary through a roll-out, renewals and a new CA");
        })
        .await;
    })
    .await;
}

#[tokio::test]
async fn clients_in_go_and_python_work_while_users_are_added() {
    story("examples", async |story| {
        cluster(story, story, json!({})).await;
        let user = |password: bool| json!({"permissions": [{"prefix": "/shop/"}], "password": password});
        let (mut all, files) = (Vec::new(), ["etcd".to_owned()]);
        for (name, password) in [("go-certificate", false), ("go-password", true)] {
            let mut go = Application::new(story, story, name, user(password)).await;
            go.start(&programs().join("client"), &files, &BTreeMap::new());
            all.push(go);
        }
        let mut gateway = Application::new(story, story, "python", user(true)).await;
        std::fs::copy(example("client.py"), gateway.directory.path().join("client.py")).unwrap();
        let variables = [python(&gateway)].into();
        gateway.start(Path::new("/usr/bin/python3"), &["-u", "client.py", "etcd"].map(str::to_owned), &variables);
        all.push(gateway);
        let written = || all.iter().map(|client| client.log().matches("written").count()).collect::<Vec<_>>();
        eventually("all write", async || (!written().contains(&0)).then_some(())).await;
        apply_many(story).await;
        let before = written();
        eventually("all still write", async || written().iter().zip(&before).all(|(now, before)| now > before).then_some(())).await;
        assert!(all.iter().all(|client| !client.log().contains("failed:")));
        measured(&format!("while {USERS} users were added, the examples in Go (certificate, password) and Python wrote {before:?} times, and 0 requests failed"));
    })
    .await;
}

/// Starts `tenant.js` for the user `node`.
async fn node<'a>(app: &'a Story, home: &Story, prefix: &str, bytes: usize) -> Application<'a> {
    let mut tenant = Application::new(app, home, "node", json!({"permissions": [{"prefix": prefix}]})).await;
    let directory = tenant.directory.path();
    std::fs::write(directory.join("tenant.js"), include_str!("tenant.js")).unwrap();
    assert!(
        Command::new("cp")
            .arg("-r")
            .arg(programs().join("node_modules"))
            .arg(directory)
            .status()
            .unwrap()
            .success()
    );
    tenant.start(
        Path::new("/usr/bin/node"),
        &["tenant.js".to_owned(), prefix.to_owned(), bytes.to_string()],
        &BTreeMap::new(),
    );
    eventually("it writes", async || tenant.log().contains("written").then_some(())).await;
    tenant
}

#[tokio::test]
async fn a_tenant_that_adds_users_outgrows_its_budget_and_is_deleted_disturbs_no_other() {
    story("two-tenants", async |home| {
        in_namespace("greedy", async |app| {
            cluster(home, home, json!({})).await;
            let mut consents = json!(home.cluster().await.spec.access.unwrap().namespaces);
            consents.as_array_mut().unwrap().push(json!({"name": app.namespace, "prefixes": ["/greedy/"], "budget": "20Mi"}));
            home.patch(json!({"access": {"namespaces": consents}})).await;
            let (kubernetes, quiet) = (apiserver(home, "tenant-a").await, node(home, home, "/shop/", 10).await);
            let (maps, created, repeated) = (config_maps(&kubernetes).await, Cell::new(0), Cell::new(0));
            let creates = async {
                loop {
                    let object = serde_json::from_value(json!({"metadata": {"name": format!("map-{}", created.get())}})).unwrap();
                    let create = async || maps.create(&kube::api::PostParams::default(), &object).await;
                    if create().await.is_err() {
                        repeated.set(repeated.get() + 1);
                        eventually("the request is repeated", async || create().await.ok()).await;
                    }
                    created.set(created.get() + 1);
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            let other = async {
                let greedy = node(app, home, "/greedy/", 100_000).await;
                for number in 0..10 {
                    apply(app, home, &format!("more-{number}"), json!({"permissions": [{"prefix": "/greedy/"}], "password": true})).await;
                }
                until(app, "node", "OverBudget").await;
                eventually("its writes are refused", async || greedy.log().contains("permission denied").then_some(())).await;
                shell(app, "kubectl delete eu --all --timeout=2m").await;
                tokio::time::sleep(Duration::from_secs(15)).await;
                greedy.log().matches("written").count()
            };
            let written = tokio::select! { written = Box::pin(other) => written, () = creates => 0 };
            let log = quiet.log();
            assert!(!log.contains("lost") && !log.contains("failed"), "{log}");
            assert!(shell(home, "quorate ctl main -- get /shop/leader").await.contains("me"));
            assert!(maps.list(&kube::api::ListParams::default()).await.unwrap().items.len() >= created.get());
            measured(&format!(
                "a tenant with a budget of 20 MiB wrote {written} values of 100 kB. Meanwhile an apiserver created {} objects and repeated {} requests; etcd3 wrote {} times, repeated {} puts and kept its lease",
                created.get(),
                repeated.get(),
                log.matches("written").count(),
                log.matches("repeated").count()
            ));
        })
        .await;
    })
    .await;
}
