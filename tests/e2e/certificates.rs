//! Certificates that live for seconds, replaced certificate authorities, and auth turned on and off, all under load;
//! the user's own Secrets; and files that etcd has loaded, or cannot read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use quorate::api::EtcdCluster;
use quorate_client::connect::connect;
use quorate_etcd::address::{Address, ClientIdentity};
use serde_json::json;

use crate::support::{Story, client_port, dial, eventually, full, pod_is_ready, quorate, story};

/// A request may be repeated for this long: an election takes about two seconds.
const PATIENCE: Duration = Duration::from_secs(5);

/// A client that writes unique keys, one every 50 ms. For every tenth key it opens a new connection with the current
/// client Secret. [`Load::end`] stops it and checks its result.
struct Load {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicUsize>,
    task: tokio::task::JoinHandle<Outcome>,
}

#[derive(Default)]
struct Outcome {
    /// Requests that failed although they were repeated.
    lost: Vec<String>,
    retried: usize,
    longest: Duration,
}

impl Load {
    fn begin(story: &Story) -> Self {
        let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let eyes = Eyes { pods: story.api(), secrets: story.api(), namespace: story.namespace.clone() };
        let task = tokio::spawn(load(eyes, stop.clone(), written.clone()));
        Self { stop, written, task }
    }

    /// Stops the client once it has written enough keys. Every acknowledged key must exist.
    async fn end(self, story: &Story) {
        let enough = async || (self.written.load(Ordering::Relaxed) > 50).then_some(());
        eventually("the load has written more than 50 keys", enough).await;
        self.stop.store(true, Ordering::Relaxed);
        let outcome = self.task.await.unwrap();
        let written = self.written.load(Ordering::Relaxed);
        crate::support::measured(&format!(
            "{}: {written} keys written, {} tries repeated, longest wait {:?}",
            story.namespace, outcome.retried, outcome.longest
        ));
        assert_eq!(outcome.lost, Vec::<String>::new(), "requests that failed although they were repeated");
        assert_eq!(story.count("main-0", "load-").await, i64::try_from(written).unwrap());
    }
}

/// The client's access to Kubernetes.
struct Eyes {
    pods: Api<Pod>,
    secrets: Api<Secret>,
    namespace: String,
}

impl Eyes {
    async fn look(&self) -> Option<(Vec<Address>, ClientIdentity)> {
        let selector = ListParams::default().labels("quorate.dev/cluster=main,quorate.dev/role=voter");
        let pods = self.pods.list(&selector).await.ok()?.items;
        let secret = self.secrets.get("main-client").await.ok()?;
        let data = secret.data?;
        let field = |name: &str| Some(data.get(name)?.0.clone());
        let identity = ClientIdentity {
            authority: field("ca.crt")?,
            certificate: field("tls.crt")?,
            key: field("tls.key")?,
        };
        let address = |pod: &Pod| {
            let name = format!("{}.main-peers.{}.svc", pod.name_any(), self.namespace);
            Some(Address { dial: client_port(pod)?, name })
        };
        Some((pods.iter().filter_map(address).collect(), identity))
    }
}

async fn load(eyes: Eyes, stop: Arc<AtomicBool>, written: Arc<AtomicUsize>) -> Outcome {
    let mut outcome = Outcome::default();
    let mut tick = tokio::time::interval(Duration::from_millis(50));
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut client = None;
    let mut turn = 0;
    while !stop.load(Ordering::Relaxed) {
        tick.tick().await;
        let number = written.load(Ordering::Relaxed);
        if number.is_multiple_of(10) {
            client = None;
        }
        let begun = Instant::now();
        loop {
            let error = match attempt(&eyes, &mut client, &mut turn, number).await {
                Ok(()) => break,
                Err(error) => error,
            };
            (client, outcome.retried) = (None, outcome.retried + 1);
            if begun.elapsed() > PATIENCE {
                outcome.lost.push(format!("key {number}: {error}"));
                return outcome;
            }
            tick.tick().await;
        }
        outcome.longest = outcome.longest.max(begun.elapsed());
        written.fetch_add(1, Ordering::Relaxed);
    }
    outcome
}

/// One try, with the existing connection or a new one to the next member.
async fn attempt(
    eyes: &Eyes,
    client: &mut Option<etcd_client::Client>,
    turn: &mut usize,
    number: usize,
) -> Result<(), String> {
    if client.is_none() {
        let (addresses, identity) = eyes.look().await.ok_or("no member or no client Secret")?;
        *turn += 1;
        let address = addresses.get(*turn % addresses.len().max(1)).ok_or("no member")?;
        *client = Some(connect(address, Some(&identity)).await.map_err(|error| format!("{error:?}"))?);
    }
    let client = client.as_mut().ok_or("no connection")?;
    let put = client.put(format!("load-{number:06}"), "acknowledged", None);
    let answer = tokio::time::timeout(Duration::from_secs(2), put).await;
    answer.map_err(|_| "no answer within 2s".to_owned())?.map_err(|error| error.to_string())?;
    Ok(())
}

/// UID and number of restarts of each member's Pod.
async fn lives(story: &Story) -> BTreeMap<String, (String, i32)> {
    let selector = ListParams::default().labels("quorate.dev/cluster=main");
    let pods = story.api::<Pod>().list(&selector).await.unwrap().items;
    let restarts = |pod: &Pod| {
        let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
        statuses.into_iter().flatten().map(|status| status.restart_count).sum()
    };
    pods.iter().map(|pod| (pod.name_any(), (pod.uid().unwrap_or_default(), restarts(pod)))).collect()
}

async fn field(story: &Story, secret: &str, name: &str) -> Vec<u8> {
    let secret: Secret = story.api().get(secret).await.unwrap();
    secret.data.and_then(|mut data| data.remove(name)).map_or_default(|value| value.0)
}

fn seconds(renew_before: u32, leaf: u32, authority: &str) -> serde_json::Value {
    json!({"tls": {"rotation": {
        "renewBefore": format!("{renew_before}s"),
        "leafLife": format!("{leaf}s"),
        "authorityLife": authority,
    }}})
}

#[tokio::test]
async fn certificates_that_live_for_seconds_are_renewed_under_load_without_a_restart() {
    story("leafs", async |story| {
        let (renew_before, life, long) = if full() { (60, 180, 370) } else { (30, 60, 70) };
        story.create(seconds(renew_before, life, "10000h")).await;
        story.healthy().await;
        let (before, first) = (lives(story).await, field(story, "main-0-tls", "server.crt").await);
        let load = Load::begin(story);
        // Longer than the life of the first certificates; in the long form also longer than that of the next ones.
        let begun = Instant::now();
        let outlived = async || (begun.elapsed() > Duration::from_secs(long)).then_some(());
        eventually("the first certificates have ended", outlived).await;
        assert_ne!(field(story, "main-0-tls", "server.crt").await, first);
        load.end(story).await;
        assert_eq!(lives(story).await, before, "a Pod was restarted");
    })
    .await;
}

#[tokio::test]
async fn authorities_are_replaced_under_load_and_each_member_is_restarted_once() {
    story("authority", async |story| {
        // In the long form the authorities expire by themselves, seven minutes after the start; otherwise their
        // replacement is requested.
        story.create(if full() { seconds(60, 180, "600s") } else { seconds(10, 600, "10000h") }).await;
        story.healthy().await;
        // A new cluster is Healthy when all members answer and the first Pod is ready. The others must not count as away.
        let all_ready = async || (watch(story, &mut BTreeMap::new()).await == 0).then_some(());
        eventually("all Pods are ready", all_ready).await;
        let (before, old) = (lives(story).await, story.identity().await);
        let ends = story.status().await.authority.unwrap().ends;
        let load = Load::begin(story);
        if !full() {
            let request =
                Patch::Merge(json!({"metadata": {"annotations": {"quorate.dev/rotate-authority": "1"}}}));
            let api = story.api::<EtcdCluster>();
            api.patch("main", &PatchParams::default(), &request).await.unwrap();
        }
        // All Pods that were seen, and the greatest number of members that were missing or not ready at once.
        let mut seen = before.keys().map(|name| (name.clone(), vec![before[name].0.clone()])).collect();
        let mut away = 0;
        let replaced = async || {
            away = away.max(watch(story, &mut seen).await);
            let authority = story.status().await.authority?;
            let asked = full() || authority.handled_request.as_deref() == Some("1");
            (asked && authority.ends != ends && authority.rotation.is_none()).then_some(())
        };
        eventually("the authorities are replaced", replaced).await;
        away = away.max(watch(story, &mut seen).await);
        story.healthy().await;
        load.end(story).await;
        assert!(away <= 1, "{away} members were away at once");
        for (name, uids) in &seen {
            assert_eq!(uids.len(), 2, "{name} was restarted {} times", uids.len() - 1);
        }
        assert_ne!(field(story, "main-ca", "client-ca.crt").await, old.authority);
        assert_eq!(field(story, "main-ca", "client-ca-old.key").await, Vec::<u8>::new());
        // The earlier certificate has not expired, but no member may accept it any more.
        let new = story.identity().await;
        let stale = ClientIdentity { authority: new.authority, ..old };
        let address = story.addresses().await.remove("main-0").unwrap();
        let taken = match connect(&address, Some(&stale)).await {
            Ok(mut client) => client.get("load-000000", None).await.is_ok(),
            Err(_) => false,
        };
        assert!(!taken, "the old authority is still trusted");
    })
    .await;
}

/// Adds new Pods to `seen`. Returns how many members are missing or not ready now.
async fn watch(story: &Story, seen: &mut BTreeMap<String, Vec<String>>) -> usize {
    let selector = ListParams::default().labels("quorate.dev/cluster=main");
    let pods = story.api::<Pod>().list(&selector).await.unwrap().items;
    let mut here = 0;
    for pod in &pods {
        let (uids, uid) = (seen.entry(pod.name_any()).or_default(), pod.uid().unwrap_or_default());
        if !uids.contains(&uid) {
            uids.push(uid);
        }
        here += usize::from(pod_is_ready(pod) && pod.metadata.deletion_timestamp.is_none());
    }
    seen.len() - here
}

#[tokio::test]
async fn auth_is_turned_on_and_off_under_load() {
    story("auth", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        let before = lives(story).await;
        let load = Load::begin(story);
        story.patch(json!({"auth": {"enabled": true}})).await;
        auth_is(story, "Enabled").await;
        // Applications may use every key, but not manage users and roles.
        let mut application = story.etcd("main-1").await;
        application.put("by-the-application", "x", None).await.unwrap();
        assert!(application.role_add("more").await.is_err(), "an application is root");
        // A member's certificate belongs to no etcd user.
        let stranger = ClientIdentity {
            authority: field(story, "main-1-tls", "client-ca.crt").await,
            certificate: field(story, "main-1-tls", "server.crt").await,
            key: field(story, "main-1-tls", "server.key").await,
        };
        let address = story.addresses().await.remove("main-1").unwrap();
        let mut stranger = dial(&address, Some(&stranger)).await;
        let refused = stranger.get("by-the-application", None).await.unwrap_err().to_string();
        assert!(refused.contains("permission denied"), "{refused}");
        // The operator keeps its access, and can bring a member back.
        story.delete_pod("main-2").await;
        story.pod_ready("main-2").await;
        story.healthy().await;
        story.patch(json!({"auth": {"enabled": false}})).await;
        auth_is(story, "Disabled").await;
        stranger.get("by-the-application", None).await.unwrap();
        load.end(story).await;
        let mut after = lives(story).await;
        after.insert("main-2".to_owned(), before["main-2"].clone());
        assert_eq!(after, before, "a Pod was restarted");
    })
    .await;
}

async fn auth_is(story: &Story, word: &str) {
    let found = async || (story.status().await.auth.as_deref() == Some(word)).then_some(());
    eventually(&format!("auth is {word}"), found).await;
}

#[tokio::test]
async fn secrets_of_the_user_are_mounted_checked_and_never_written() {
    story("brought", async |story| {
        let secrets = brought(&story.namespace, "main", "mine");
        let api = story.api::<Secret>();
        for (name, data) in secrets.iter().filter(|(name, _)| *name != "mine-peer") {
            api.create(&PostParams::default(), &secret(name, data)).await.unwrap();
        }
        let names = json!({"server": "mine-server", "peer": "mine-peer", "operator": "mine-operator"});
        story.create(json!({"tls": {"mode": "Secrets", "secrets": names}})).await;
        let said = story.condition("CertificatesValid", "SecretDamaged").await;
        assert!(said.contains("mine-peer") && said.contains("does not exist"), "{said}");
        api.create(&PostParams::default(), &secret("mine-peer", &secrets["mine-peer"])).await.unwrap();
        story.healthy().await;

        let replace = async |data: &BTreeMap<String, String>| {
            let patch = Patch::Merge(json!({"stringData": data}));
            api.patch("mine-server", &PatchParams::default(), &patch).await.unwrap();
        };
        let mut damaged = secrets["mine-server"].clone();
        damaged.insert("tls.key".to_owned(), secrets["mine-peer"]["tls.key"].clone());
        replace(&damaged).await;
        let said = story.condition("CertificatesValid", "SecretDamaged").await;
        assert!(
            said.contains("mine-server") && said.contains("tls.crt does not belong to its key"),
            "{said}"
        );
        replace(&secrets["mine-server"]).await;
        story.healthy().await;
        let managers = api.get("mine-server").await.unwrap().metadata.managed_fields.unwrap_or_default();
        assert!(
            managers.iter().all(|entry| entry.manager.as_deref() != Some("quorate")),
            "the operator has written the user's Secret"
        );
        assert!(
            api.get_opt("main-ca").await.unwrap().is_none(),
            "the operator has created its own authority"
        );
    })
    .await;
}

pub(crate) fn secret(name: &str, data: &BTreeMap<String, String>) -> Secret {
    let data = data.iter().map(|(key, value)| (key.clone(), ByteString(value.clone().into_bytes())));
    Secret {
        metadata: kube::api::ObjectMeta { name: Some(name.to_owned()), ..Default::default() },
        data: Some(data.collect()),
        ..Secret::default()
    }
}

/// The Secrets that a user would let cert-manager create for a cluster: PREFIX-server and so on.
pub(crate) fn brought(
    namespace: &str,
    cluster: &str,
    prefix: &str,
) -> BTreeMap<String, BTreeMap<String, String>> {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    };
    let authority = |name: &str| {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        (parameters.self_signed(&key).unwrap().pem(), Issuer::new(parameters, key))
    };
    let leaf = |(trust, issuer): &(String, Issuer<'_, KeyPair>), name: &str, dns: &[String]| {
        let mut parameters = CertificateParams::new(dns.to_vec()).unwrap();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        BTreeMap::from([
            ("tls.crt".to_owned(), parameters.signed_by(&key, issuer).unwrap().pem()),
            ("tls.key".to_owned(), key.serialize_pem()),
            ("ca.crt".to_owned(), trust.clone()),
        ])
    };
    let (clients, peers) = (authority("clients"), authority("peers"));
    let members = format!("*.{cluster}-peers.{namespace}.svc");
    let service = format!("{cluster}.{namespace}.svc");
    let all = vec![members.clone(), service, "localhost".to_owned()];
    let own = vec![format!("{members}.cluster.local"), members];
    BTreeMap::from([
        (format!("{prefix}-server"), leaf(&clients, "server", &all)),
        (format!("{prefix}-peer"), leaf(&peers, "peer", &own)),
        (format!("{prefix}-operator"), leaf(&clients, "root", &[])),
        (format!("{prefix}-client"), leaf(&clients, "client", &[])),
    ])
}

/// etcd reads the list for each new connection, and refuses all of them while it cannot.
#[tokio::test]
async fn a_damaged_revocation_list_is_written_again() {
    story("damaged-list", async |story| {
        story.create(json!({"replicas": 1})).await;
        story.healthy().await;
        let (api, before) = (story.api::<ConfigMap>(), lives(story).await);
        let text = "-----BEGIN X509 CRL-----\nMAA=\n-----END X509 CRL-----\n";
        let bytes = ByteString(text.into());
        // kubectl stores a file in PEM as text.
        for damage in [
            json!({"binaryData": {"client.crl": bytes}}),
            json!({"binaryData": {"client.crl": null}, "data": {"client.crl": text}}),
        ] {
            api.patch("main-revocations", &PatchParams::default(), &Patch::Merge(damage)).await.unwrap();
            let is_repaired = async || {
                let list = api.get("main-revocations").await.unwrap().binary_data?.remove("client.crl")?;
                (list != bytes).then_some(())
            };
            eventually("the list is written again", is_repaired).await;
            story.write("after-", 1).await;
        }
        story.healthy().await;
        let version = async || api.get("main-revocations").await.unwrap().resource_version();
        let repaired = version().await;
        reconcile_now(story).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(version().await, repaired, "a good list was written again");
        assert_eq!(lives(story).await, before, "a Pod was restarted");
    })
    .await;
}

#[tokio::test]
async fn a_changed_token_key_is_reported_until_the_user_restarts_the_members() {
    story("token-key", async |story| {
        let new_key = || {
            let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem();
            secret("main-jwt", &BTreeMap::from([("jwt-token.pem".to_owned(), key)]))
        };
        let api = story.api::<Secret>();
        api.create(&PostParams::default(), &new_key()).await.unwrap();
        let jwt = json!({"secretRef": {"name": "main-jwt"}, "signMethod": "ES256"});
        story.create(json!({"replicas": 1, "auth": {"enabled": true, "jwt": jwt}})).await;
        story.healthy().await;
        let before = lives(story).await;

        api.patch("main-jwt", &PatchParams::default(), &Patch::Merge(new_key())).await.unwrap();
        reconcile_now(story).await;
        let message = story.condition("CertificatesValid", "SecretDamaged").await;
        assert!(message.contains("main-jwt") && message.contains("since the start of main-0."), "{message}");
        assert_eq!((story.status().await.roll_out, lives(story).await), (None, before));

        let (code, _, errors) = quorate(&["restart", "main", "-n", &story.namespace]);
        assert_eq!(code, Some(0), "{errors}");
        story.condition("CertificatesValid", "Healthy").await;
        story.healthy().await;
    })
    .await;
}

#[tokio::test]
async fn an_expired_ca_is_reported_with_advice_that_works() {
    story("expired-ca", async |story| {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let (api, parameters) = (story.api::<Secret>(), PatchParams::default());
        let short = time::Duration::seconds(75);
        let (ca, mut secrets) = signed_by_one_ca(&story.namespace, &key);
        let root = |life: time::Duration| {
            let mut ca = ca.clone();
            ca.not_after = time::OffsetDateTime::now_utc() + life;
            ca.self_signed(&key).unwrap().pem()
        };
        let expiring = root(short);
        for (name, data) in &mut secrets {
            data.insert("ca.crt".to_owned(), expiring.clone());
            api.create(&PostParams::default(), &secret(name, data)).await.unwrap();
        }
        let names = json!({"server": "main-server", "peer": "main-peer", "operator": "main-operator", "client": "main-client"});
        story.create(json!({"replicas": 1, "tls": {"mode": "Secrets", "secrets": names}})).await;
        story.healthy().await;
        story.write("before-", 1).await;
        let message = story.condition("CertificatesValid", "CertificateExpiring").await;
        assert!(message.contains("A CA in ca.crt of the Secret main-"), "{message}");

        let advice = async |words: &str| {
            let has_advice = async || {
                let status = story.status().await;
                let ready = status.conditions.into_iter().find(|condition| condition.type_ == "Ready")?;
                assert!(!ready.message.contains("NetworkPolic"), "{}", ready.message);
                ready.message.contains(words).then_some(())
            };
            eventually(&format!("Ready says: {words}"), has_advice).await;
        };
        advice("Renew it with the same key").await;
        let renewed = Patch::Merge(json!({"stringData": {"ca.crt": root(time::Duration::days(90))}}));
        for name in secrets.keys() {
            api.patch(name, &parameters, &renewed).await.unwrap();
        }
        reconcile_now(story).await;
        advice(&format!("kubectl -n {} delete pod main-0", story.namespace)).await;
        story.delete_pod("main-0").await;
        story.condition("CertificatesValid", "Healthy").await;
        story.healthy().await;
        assert_eq!(story.count("main-0", "before-").await, 1);
    })
    .await;
}

/// A CA with this key, and the four Secrets of the cluster `main` without their `ca.crt`.
fn signed_by_one_ca(
    namespace: &str,
    key: &rcgen::KeyPair,
) -> (rcgen::CertificateParams, BTreeMap<String, BTreeMap<String, String>>) {
    let mut ca = rcgen::CertificateParams::default();
    ca.distinguished_name.push(rcgen::DnType::CommonName, "short-lived");
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let members = format!("*.main-peers.{namespace}.svc");
    let leaf = rcgen::CertificateParams::new([format!("{members}.cluster.local"), members]).unwrap();
    let secrets = ["server", "peer", "operator", "client"].map(|use_| {
        let own = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = leaf.signed_by(&own, &rcgen::Issuer::from_params(&ca, key)).unwrap().pem();
        let data = [("tls.crt".to_owned(), certificate), ("tls.key".to_owned(), own.serialize_pem())];
        (format!("main-{use_}"), BTreeMap::from(data))
    });
    (ca, secrets.into())
}

/// Secrets are not watched, but any change of the EtcdCluster has them read.
async fn reconcile_now(story: &Story) {
    let touch =
        Patch::Merge(json!({"metadata": {"annotations": {"read": rand::random::<u32>().to_string()}}}));
    story.api::<EtcdCluster>().patch("main", &PatchParams::default(), &touch).await.unwrap();
}
