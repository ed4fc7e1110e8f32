//! Protection fails closed, and access that was withdrawn does not return.

use std::cell::Cell;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::{
    Fields, apply, client, is_answered, is_permitted, is_refused_soon, member_uids, members_have_restarted,
    root, secret, until,
};
use crate::handover::old::{shell, try_shell};
use crate::support::{Story, eventually, in_namespace, measured, story};

fn shared(namespaces: &[&Story]) -> Value {
    let consents: Vec<_> =
        namespaces.iter().map(|app| json!({"name": app.namespace, "prefixes": ["/app/"]})).collect();
    json!({"replicas": 1, "auth": {"enabled": true}, "access": {"gateway": "OwnPort", "namespaces": consents}})
}

async fn user(app: &Story, home: &Story, name: &str, password: bool) -> Fields {
    apply(app, home, name, json!({"permissions": [{"prefix": "/app/"}], "password": password})).await;
    until(app, name, "Healthy").await;
    secret(app, &format!("{name}-etcd")).await.unwrap()
}

async fn is_in_service(home: &Story) -> bool {
    let selected = ListParams::default().labels("quorate.dev/cluster=main,quorate.dev/role=voter");
    let pods = home.api::<Pod>().list(&selected).await;
    pods.is_ok_and(|pods| pods.iter().any(|pod| pod.metadata.deletion_timestamp.is_none()))
}

/// The deleted user dials the members themselves, so no Service keeps it out.
#[tokio::test]
async fn a_deleted_user_gets_no_answer_whatever_happens_to_its_cluster() {
    story("deleted-user", async |home| {
        let app = Story { client: home.client.clone(), namespace: format!("{}-app", home.namespace) };
        let (create, delete) = (format!("kubectl create namespace {}", app.namespace), format!("kubectl delete namespace {}", app.namespace));
        shell(home, &create).await;
        home.create(shared(&[home, &app])).await;
        home.create_named("second", shared(&[home])).await;
        let old = user(&app, home, "app", false).await;
        assert!(is_answered(home, "main", &old).await);
        let back_up = "kubectl apply -f deploy/examples/backup.yaml; kubectl wait ebs/main --for=jsonpath='{.status.last.file}' --timeout=5m";
        shell(home, back_up).await;
        let begun = Instant::now();
        shell(home, &delete).await;
        is_refused_soon(home, "main", &old).await;
        let refused_after = begun.elapsed();
        let newer = user(home, home, "newer", true).await;

        let (tries, writes) = (Cell::new(0), Cell::new(0));
        let deleted = async {
            loop {
                assert!(!is_answered(home, "main", &old).await, "the deleted user has got an answer");
                tries.set(tries.get() + 1);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        // A user that is not in the backup.
        let present = async {
            loop {
                if is_in_service(home).await && let Some(mut etcd) = client(home, "main", &newer).await {
                    let answer = tokio::time::timeout(Duration::from_secs(2), etcd.put("/app/newer", "", None)).await;
                    let error = answer.ok().and_then(|answer| answer.inspect(|_| writes.set(writes.get() + 1)).err());
                    let error = error.map_or_default(|error| error.to_string());
                    assert!(!error.contains("permission denied") && !error.contains("authentication failed"), "{error}");
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let restore = async {
            shell(home, "quorate restore main --gives-up=$(kubectl get ec main -o jsonpath='{.status.clusterID}')").await;
            let before = writes.get();
            eventually("the newer user writes", async || (writes.get() > before).then_some(())).await;
        };
        let events = async {
            tokio::select! { () = restore => {}, () = present => {} }
            recover(home).await;
            switch_over(home).await;
            shell(home, &create).await;
            let new = user(&app, home, "app", false).await;
            assert!(is_permitted(client(home, "main", &new).await.unwrap().put("/app/new", "", None).await));
            tokio::time::sleep(Duration::from_secs(2)).await;
        };
        tokio::select! { () = Box::pin(events) => {}, () = deleted => {} }
        shell(home, &delete).await;
        measured(&format!(
            "a user was refused {refused_after:.1?} after the deletion of its namespace began, and in {} tries through a restore, recover, a switchover and a new namespace of that name",
            tries.get()
        ));
    })
    .await;
}

/// A voter that never starts ends the quorum of a single member.
async fn recover(home: &Story) {
    home.healthy().await;
    shell(home, "quorate ctl main --root -- member add other --peer-urls=https://other.old:2380").await;
    home.condition("Stalled", "QuorumLost").await;
    shell(home, "eval \"$(quorate recover main | sed -n 's/ -n [^ ]*$//; s/^  kubectl //p')\"").await;
    home.healthy().await;
}

async fn switch_over(home: &Story) {
    let root_of = |site: &str, cluster: &str| json!({"site": site, "tlsSecretRef": {"name": format!("{cluster}-operator")}});
    let mirror = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMirror", "metadata": {"name": "pair"}, "spec": {
        "sites": [{"name": "a", "clusterRef": {"name": "main"}}, {"name": "b", "clusterRef": {"name": "second"}}],
        "active": "a",
        "fence": {"root": [root_of("a", "main"), root_of("b", "second")]},
    }});
    // The restores have raised the revision of `main` too far for the other site to follow it.
    let switch = "kubectl wait em/pair --for=condition=Ready --timeout=4m; quorate mirror switch pair --clients-restart --wait";
    shell(home, &format!("echo '{mirror}' | kubectl apply -f -; {switch}; {switch}")).await;
}

#[tokio::test]
async fn a_stolen_certificate_stays_revoked_in_a_cluster_that_is_created_again() {
    story("stolen", async |story| {
        story.create(shared(&[story])).await;
        let stolen = user(story, story, "app", true).await;
        // The operator does not need the Secret to know its certificate.
        let before = member_uids(story).await;
        shell(story, "kubectl delete secret app-etcd; kubectl annotate eu app quorate.dev/revoke=1").await;
        // Further requests on the same day restart no member.
        members_have_restarted(story, &before).await;
        is_refused_soon(story, "main", &stolen).await;
        let second = eventually("there is a new Secret", async || secret(story, "app-etcd").await).await;
        shell(story, "kubectl annotate --overwrite eu app quorate.dev/revoke=2").await;
        is_refused_soon(story, "main", &second).await;
        let renewed = async || secret(story, "app-etcd").await.filter(|third| third["password"] != second["password"]);
        let third = eventually("the password is new, too", renewed).await;

        // etcd does not check a connection again, so a name must not be used again.
        let first = user(story, story, "reused", false).await;
        let mut connected = client(story, "main", &first).await.unwrap();
        assert!(is_permitted(connected.get("/app/a", None).await));
        shell(story, "kubectl delete eu reused --cascade=orphan --timeout=2m").await;
        let mut next = client(story, "main", &user(story, story, "reused", false).await).await.unwrap();
        assert!(is_permitted(next.get("/app/a", None).await) && !is_permitted(connected.get("/app/a", None).await));
        shell(story, "kubectl annotate eu reused quorate.dev/revoke=1").await;
        eventually("the open connection is refused", async || (!is_permitted(next.get("/app/a", None).await)).then_some(())).await;
        shell(story, &format!("until quorate ctl main --as {}/reused -- get /app/a; do sleep 1; done", story.namespace)).await;

        // No edit of the list locks the other clients out.
        shell(story, r#"kubectl patch cm main-revocations --type=merge -p '{"binaryData": null}'"#).await;
        shell(story, "kubectl wait cm/main-revocations --for=jsonpath='{.binaryData}' --timeout=2m; kubectl delete ec main --cascade=foreground").await;
        let mut again = shared(&[story]);
        again["storage"] = json!({"existingVolumes": "Adopt"});
        story.create(again).await;
        story.healthy().await;
        until(story, "app", "Healthy").await;
        assert!(is_permitted(client(story, "main", &third).await.unwrap().put("/app/a", "", None).await));
        assert!(!is_answered(story, "main", &stolen).await && !is_answered(story, "main", &second).await);
    })
    .await;
}

#[tokio::test]
async fn the_certificate_of_a_mirror_ends_with_the_consent() {
    story("consent", async |home| {
        in_namespace("mirror", async |app| {
            let consent = format!("kubectl annotate ec main quorate.dev/allow-mirrors-from={}", app.namespace);
            home.create(json!({"replicas": 1})).await;
            app.create(json!({"replicas": 1})).await;
            shell(home, &consent).await;
            let mirror = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMirror", "metadata": {"name": "copy"}, "spec": {
                "sites": [{"name": "a", "clusterRef": {"name": "main", "namespace": home.namespace}}, {"name": "b", "clusterRef": {"name": "main"}}],
                "active": "a",
            }});
            shell(app, &format!("echo '{mirror}' | kubectl apply -f -; kubectl wait em/copy --for=condition=Ready --timeout=4m")).await;
            let copied = secret(app, &quorate_plan::names::site_secret("copy", "a")).await.unwrap();
            assert!(is_answered(home, "main", &copied).await);
            let before = member_uids(home).await;
            shell(home, "kubectl annotate ec main quorate.dev/allow-mirrors-from-").await;
            members_have_restarted(home, &before).await;
            is_refused_soon(home, "main", &copied).await;
            shell(home, &format!("quorate ctl main -- put /later yes; {consent}")).await;
            shell(app, "until quorate ctl main -- get /later | grep yes; do sleep 1; done").await;
            assert!(!is_answered(home, "main", &copied).await);
        })
        .await;
    })
    .await;
}

/// Certificates for 20 days, as from an issuer with short lifetimes. The server's is root's, too. `sub` is a CA below the members' own.
const OWN_CERTIFICATES: &str = r#"cd "$(mktemp -d)"; trap 'rm -r "$PWD"' EXIT
new() { name=$1; subject=$2; shift 2; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 20 -subj "/CN=$subject" -keyout $name.key -out $name.crt "$@"; }
new ca ca; new sub sub -CA ca.crt -CAkey ca.key -addext basicConstraints=critical,CA:TRUE,pathlen:0
names="DNS:*.main-peers.$NAMESPACE.svc,DNS:*.main-peers.$NAMESPACE.svc.cluster.local,DNS:main.$NAMESPACE.svc,DNS:localhost"
for one in root server; do
  new $one $one -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext "subjectAltName=$names"
  kubectl create secret generic $one --from-file=tls.crt=$one.crt --from-file=tls.key=$one.key --from-file=ca.crt
done
kubectl create secret tls sub --cert=sub.crt --key=sub.key"#;

#[tokio::test]
async fn own_certificates_hold_no_protection_back_and_their_ca_issues_those_of_users() {
    story("own-ca", async |story| {
        shell(story, &format!("NAMESPACE={}\n{OWN_CERTIFICATES}", story.namespace)).await;
        let mut spec = shared(&[story]);
        spec["tls"] =
            json!({"mode": "Secrets", "secrets": {"server": "root", "peer": "server", "operator": "root"}});
        story.create(spec).await;
        eventually("a member is in the Service", async || is_in_service(story).await.then_some(())).await;
        let unknown = secret(story, "server").await.unwrap();
        assert!(!is_permitted(client(story, "main", &unknown).await.unwrap().put("/app/a", "", None).await));
        assert!(story.condition("CertificatesValid", "NotEnforced").await.contains("common name root"));
        assert!(try_shell(story, "quorate doctor main --interval=1s").await.1.contains("NotEnforced"));

        assert!(!user(story, story, "app", false).await.contains_key("tls.crt"));
        shell(
            story,
            r#"kubectl patch secret app-etcd -p '{"stringData": {"tls.crt": "own", "tls.key": "own"}}'"#,
        )
        .await;
        user(story, story, "another", false).await;
        assert_eq!(secret(story, "app-etcd").await.unwrap()["tls.key"], "own");

        let password = user(story, story, "login", true).await.remove("password");
        let before = member_uids(story).await;
        shell(story, "kubectl annotate eu login quorate.dev/revoke=1").await;
        members_have_restarted(story, &before).await;
        let is_new =
            async || (secret(story, "login-etcd").await?.remove("password") != password).then_some(());
        eventually("the password is replaced, even without a CA", is_new).await;

        story.patch(json!({"tls": {"caSecretRef": {"name": "sub"}}})).await;
        let has_certificate =
            async || secret(story, "another-etcd").await.filter(|fields| fields.contains_key("tls.crt"));
        let issued = eventually("the user has a certificate", has_certificate).await;
        assert!(is_permitted(client(story, "main", &issued).await.unwrap().put("/app/a", "", None).await));
        let before = member_uids(story).await;
        story.patch(json!({"tls": {"secrets": {"server": "server"}}})).await;
        story.condition("CertificatesValid", "CertificateExpiring").await;
        members_have_restarted(story, &before).await;
        shell(story, "kubectl delete eu another --timeout=2m").await;
        is_refused_soon(story, "main", &issued).await;
        assert!(is_answered(story, "main", &unknown).await);
    })
    .await;
}

/// Like those of an earlier release, this Pod is older than the list.
#[tokio::test]
async fn members_that_do_not_read_the_revocation_list_are_reported() {
    story("old-pods", async |story| {
        shell(story, "kubectl create configmap main-revocations").await;
        story.create(shared(&[story])).await;
        apply(story, story, "app", json!({"permissions": [{"prefix": "/app/"}]})).await;
        assert!(until(story, "app", "ReconcileError").await.contains("main-revocations"));
        assert!(secret(story, "app-etcd").await.is_none(), "its certificate could not be revoked");
        shell(story, "kubectl delete configmap main-revocations; kubectl wait --for=create cm/main-revocations --timeout=4m").await;
        until(story, "app", "Healthy").await;
        let old = secret(story, "app-etcd").await.unwrap();
        shell(story, "kubectl delete eu app --timeout=2m").await;
        let said = story.condition("CertificatesValid", "NotEnforced").await;
        assert!(said.contains("kubectl quorate restart main") && is_answered(story, "main", &old).await, "{said}");
        shell(story, "quorate restart main --wait").await;
        story.condition("CertificatesValid", "Healthy").await;
        assert!(root(story, "main").await.unwrap().status().await.is_ok() && !is_answered(story, "main", &old).await);
    })
    .await;
}

#[tokio::test]
async fn settings_that_defeat_auth_are_reported_until_they_are_removed() {
    story("defeated", async |story| {
        story.create(shared(&[story])).await;
        story.healthy().await;
        let edit = async |spec: Value| {
            shell(story, &format!("kubectl patch ec main --type=merge -p '{}' 2>&1", json!({"spec": spec})))
                .await
        };
        let doctor = async || try_shell(story, "quorate doctor main --interval=1s").await.1;
        let has_peer_port = async |wanted: bool| {
            let has_it = async || {
                (try_shell(story, "kubectl get pod main-0 -o yaml").await.1.contains(":2382") == wanted)
                    .then_some(())
            };
            eventually("the member has restarted", has_it).await;
            story.healthy().await;
        };
        let warned = edit(json!({"tls": {"plain": ["Peers"]}, "compaction": {"mode": "Disabled"}})).await;
        assert!(warned.contains("Remove Peers"), "{warned}");
        has_peer_port(true).await;
        let found = doctor().await;
        assert!(found.contains("port 2382") && found.contains("only root may compact"), "{found}");

        let warned = edit(json!({"tls": {"plain": null}})).await;
        assert!(warned.contains("only root may compact"), "{warned}");
        has_peer_port(false).await;
        assert!(!doctor().await.contains("NotEnforced"));
    })
    .await;
}

/// Kubernetes then records the tool as the writer of all keys, so `password: false` leaves the password in the Secret.
#[tokio::test]
async fn a_removed_password_does_not_return_from_a_secret_that_another_tool_has_restored() {
    story("restored", async |story| {
        story.create(shared(&[story])).await;
        let stolen = user(story, story, "app", true).await;
        let restore = r#"kubectl get secret app-etcd -o json --show-managed-fields | sed 's/"manager": "quorate"/"manager": "restore"/' | kubectl replace -f -"#;
        shell(story, restore).await;
        let before = user(story, story, "app", false).await;
        assert_eq!(before.get("password"), None);
        let after = user(story, story, "app", true).await;
        assert!(after["password"] != stolen["password"], "the removed password is used again");
        assert!(is_permitted(client(story, "main", &after).await.unwrap().put("/app/a", "", None).await));
    })
    .await;
}

/// An immutable ConfigMap stands for any refusal of a write to the ledger, and a quota for one of the Secret.
#[tokio::test]
async fn no_secret_gets_a_certificate_that_could_not_be_revoked() {
    story("unrecorded", async |story| {
        story.create(shared(&[story])).await;
        user(story, story, "first", false).await;
        let permissions = json!({"permissions": [{"prefix": "/app/"}]});
        shell(story, "kubectl create quota secrets --hard=secrets=1; kubectl wait quota/secrets --for=jsonpath='{.status.used.secrets}'").await;
        apply(story, story, "retried", permissions.clone()).await;
        assert!(until(story, "retried", "ReconcileError").await.contains("quota"));
        tokio::time::sleep(Duration::from_secs(8)).await;
        shell(story, "kubectl delete quota secrets").await;
        until(story, "retried", "Healthy").await;
        let ledger = shell(story, "kubectl get cm main-revocations -o jsonpath='{.data}'").await;
        assert_eq!(ledger.matches("/retried").count(), 1, "{ledger}");

        shell(story, r#"kubectl patch cm main-revocations -p '{"immutable": true}'"#).await;
        apply(story, story, "late", permissions).await;
        assert!(until(story, "late", "ReconcileError").await.contains("record of certificates"));
        assert!(secret(story, "late-etcd").await.is_none());
        shell(story, "kubectl delete cm main-revocations").await;
        until(story, "late", "Healthy").await;
        // As those of an earlier release, the certificates that exist are recorded afterwards.
        assert!(shell(story, "kubectl get cm main-revocations -o jsonpath='{.data}'").await.contains("/first"));
    })
    .await;
}

#[tokio::test]
async fn a_ca_for_users_is_reported_until_the_members_know_it() {
    story("unknown-ca", async |story| {
        let foreign = "new foreign foreign; kubectl create secret tls foreign --cert=foreign.crt --key=foreign.key";
        shell(story, &format!("NAMESPACE={}\n{OWN_CERTIFICATES}\n{foreign}", story.namespace)).await;
        let mut spec = shared(&[story]);
        let secrets = json!({"server": "server", "peer": "server", "operator": "root"});
        spec["tls"] = json!({"mode": "Secrets", "secrets": secrets, "caSecretRef": {"name": "sub"}, "rotation": {"renewBefore": "24h"}});
        story.create(spec).await;
        eventually("a member is in the Service", async || is_in_service(story).await.then_some(())).await;
        let before = user(story, story, "old", false).await;
        story.patch(json!({"tls": {"caSecretRef": {"name": "foreign"}}})).await;
        assert!(story.condition("CertificatesValid", "SecretDamaged").await.contains("do not trust it"));
        let both = secret(story, "server").await.unwrap()["ca.crt"].clone() + &secret(story, "foreign").await.unwrap()["tls.crt"];
        let patch = json!({"stringData": {"ca.crt": both}});
        shell(story, &format!("kubectl patch secret server -p '{patch}'; kubectl annotate ec main edited=1")).await;
        assert!(story.condition("CertificatesValid", "CertificateRefused").await.contains("kubectl quorate restart main"));
        apply(story, story, "app", json!({"permissions": [{"prefix": "/app/"}]})).await;
        assert!(until(story, "app", "CertificateRefused").await.contains("kubectl quorate restart main"));
        let says_so = async || until(story, "old", "Healthy").await.contains("former CA").then_some(());
        eventually("the other user keeps its certificate", says_so).await;
        assert_eq!(secret(story, "old-etcd").await.unwrap()["tls.crt"], before["tls.crt"], "a new one would be refused");
        shell(story, "quorate restart main --wait").await;
        story.condition("CertificatesValid", "Healthy").await;
        until(story, "app", "Healthy").await;
        let is_replaced = async || secret(story, "old-etcd").await.filter(|now| now["tls.crt"] != before["tls.crt"]);
        let issued = eventually("the other user has a certificate of the new CA", is_replaced).await;
        assert!(is_permitted(client(story, "main", &issued).await.unwrap().put("/app/a", "", None).await));

        // Applications must trust a new CA before the members use it. Nothing but this Secret changes.
        tokio::time::sleep(Duration::from_secs(20)).await;
        shell(story, &format!("kubectl patch secret root -p '{patch}'")).await;
        let has_both = async || secret(story, "old-etcd").await.filter(|now| now["ca.crt"].contains(both.trim()));
        eventually("the user has the new CA", has_both).await;
    })
    .await;
}
