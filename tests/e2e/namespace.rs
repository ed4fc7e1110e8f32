//! The namespace is lost again and again, and the guide's directory brings it back.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Secret;
use quorate::api::EtcdBackupSchedule;
use quorate_client::connect::connect;
use quorate_etcd::address::ClientIdentity;
use quorate_fakes::s3::s3_settings;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::Mutex;

use crate::buckets::s3_server;
use crate::manual::script;
use crate::support::{Story, copy, eventually, full, kubectl, measured, quorate, story, unprotect};

const SECRET: &str = "AGE-SECRET-KEY-1UPYP3Y02TVHEMKL2ZLATYF5FREC0MSZNJUMLV4VWKPQCGAFXVEXSEP5QLZ";
const PUBLIC: &str = "age12ykm8lg2cks8sem43k67aza8fpr4fjpfmgt799gt8kjt4zveruhs5ecxqd";

/// Held by a story that calls [`losses`], because the names of the guide's namespaces are fixed.
pub(crate) static GUIDE_NAMESPACES: Mutex<()> = Mutex::const_new(());

/// What applies the directory `live` of a repository.
pub(crate) trait Delivery {
    fn apply(&self, repository: &Path);
    /// After this nothing is applied until the next `apply`.
    fn suspend(&self) {}
}

struct Kubectl(&'static str);

impl Delivery for Kubectl {
    fn apply(&self, repository: &Path) {
        kubectl(&[
            "apply",
            "--server-side",
            "--force-conflicts",
            "-k",
            repository.join(self.0).to_str().unwrap(),
        ]);
    }
}

/// A copy of the guide's directory, with its Secrets. Its namespaces are deleted with it.
struct Git<'a>(TempDir, &'a dyn Delivery);

impl<'a> Git<'a> {
    fn prepare(url: &str, delivery: &'a dyn Delivery) -> Self {
        let git = Self(TempDir::new().unwrap(), delivery);
        copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/examples/production/."), git.0.path());
        let live = git.0.path().join("live");
        let guide = Command::new("sh")
            .args(["-ec", &script("docs/start/production.md")])
            .current_dir(&live)
            .output()
            .unwrap();
        assert!(guide.status.success(), "{guide:?}");
        let keys: BTreeMap<_, _> = s3_settings(url)
            .into_iter()
            .chain([("AGE_RECIPIENTS", PUBLIC), ("AGE_IDENTITY", SECRET)])
            .collect();
        let store = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "main-store"}, "stringData": keys});
        std::fs::write(live.join("store.yaml"), store.to_string()).unwrap();
        git.edit("live/kustomization.yaml", "# - secrets.yaml", "- ca.yaml\n  - store.yaml");
        // The nodes share two cores.
        git.edit("live/cluster.yaml", "cpu: 500m", "cpu: 100m");
        git
    }

    fn edit(&self, file: &str, from: &str, to: &str) {
        let (file, read) = (self.0.path().join(file), std::fs::read_to_string);
        assert!(read(&file).unwrap().contains(from), "{from}");
        std::fs::write(&file, read(&file).unwrap().replace(from, to)).unwrap();
    }

    async fn apply(&self) {
        self.1.apply(self.0.path());
        let exists =
            || Command::new("kubectl").args(["get", "-n", "etcd", "ec/main", "ebs/main"]).output().unwrap();
        eventually("the directory is applied", async || exists().status.success().then_some(())).await;
    }

    async fn lose(&self) {
        self.1.suspend();
        lose("etcd").await;
    }
}

impl Drop for Git<'_> {
    fn drop(&mut self) {
        self.1.suspend();
        unprotect("etcd");
        drop(
            Command::new("kubectl")
                .args(["delete", "namespace", "etcd", "etcd-rehearsal", "--ignore-not-found"])
                .output(),
        );
    }
}

/// The application, with the certificate files that it has read on the first day.
struct Application<'a> {
    story: &'a Story,
    identity: ClientIdentity,
}

impl Application<'_> {
    async fn put(&self, key: &str, value: &[u8]) -> etcd_client::Client {
        let put = async || {
            let address = self.story.addresses().await.into_values().next()?;
            let mut etcd = connect(&address, Some(&self.identity)).await.ok()?;
            tokio::time::timeout(Duration::from_secs(5), etcd.put(key, value, None))
                .await
                .ok()?
                .ok()
                .map(|_| etcd)
        };
        eventually(&format!("{key} is written"), put).await
    }

    /// Writes a key, and returns all that tell the history.
    async fn note(&self, key: &str) -> Vec<String> {
        let options = etcd_client::GetOptions::new().with_prefix();
        let mut etcd = self.put(&format!("/app/note/{key}"), b"").await;
        let found = etcd.get("/app/note/", Some(options)).await.unwrap();
        found.kvs().iter().map(|one| one.key_str().unwrap().replace("/app/note/", "")).collect()
    }
}

/// Waits until the store has all that the present cluster has written.
async fn stored(story: &Story) {
    let id = story.healthy().await.cluster_id.unwrap();
    let is_kept = async || {
        let status = story.api::<EtcdBackupSchedule>().get("main").await.unwrap().status?;
        let summary = status.conditions.into_iter().find(|one| one.type_ == "Ready")?.message;
        assert_ne!(status.reason.as_deref(), Some("RecoveryBlocked"), "{summary}");
        (summary.contains(&id) && summary.contains("Every change since then is kept")).then_some(())
    };
    eventually("every change is kept", is_kept).await;
    tokio::time::sleep(Duration::from_secs(12)).await;
}

async fn lose(namespace: &'static str) {
    unprotect(namespace);
    let delete =
        || Command::new("kubectl").args(["delete", "namespace", namespace, "--timeout=5m"]).output().unwrap();
    // The apiserver learns of the edit a moment later.
    eventually("the namespace is gone", async || delete().status.success().then_some(())).await;
}

fn events(namespace: &str) -> String {
    kubectl(&["get", "events", "-n", namespace, "--field-selector=involvedObject.kind=EtcdCluster"])
}

/// Applies Git, and returns the history that the application finds with its first write.
async fn recover(git: &Git<'_>, application: &Application<'_>, note: &str) -> Vec<String> {
    let begun = Instant::now();
    git.apply().await;
    application.story.condition("Ready", "Healthy").await;
    let notes = application.note(note).await;
    measured(&format!(
        "from apply to the application's first write ({note}): {} s",
        begun.elapsed().as_secs()
    ));
    stored(application.story).await;
    let (_, status, _) = quorate(&["status", "main", "-n", "etcd"]);
    assert!(status.contains("Started   Restored from main-") && !status.contains("Not restored"), "{status}");
    assert!(events("etcd").contains("RestoreDone"));
    notes
}

// The server needs a thread while the story waits for a command.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_git_brings_back_every_stored_write_or_asks() {
    let _namespaces = GUIDE_NAMESPACES.lock().await;
    story("git", async |own| losses(own, &Kubectl("live")).await).await;
}

pub(crate) async fn losses(own: &Story, delivery: &dyn Delivery) {
    let (_bucket, url) = s3_server(Some("secret")).await;
    let git = Git::prepare(&url, delivery);
    let [story, rehearsal] = ["etcd", "etcd-rehearsal"]
        .map(|name| Story { client: own.client.clone(), namespace: name.to_owned() });
    git.apply().await;
    let secret = eventually("the user has its Secret", async || {
        story.api::<Secret>().get_opt("app-etcd").await.unwrap()
    })
    .await;
    let [authority, certificate, key] =
        ["ca.crt", "tls.crt", "tls.key"].map(|name| secret.data.as_ref().unwrap()[name].0.clone());
    let application =
        &Application { story: &story, identity: ClientIdentity { authority, certificate, key } };
    stored(&story).await;
    assert!(events("etcd").contains("StartedEmpty"));
    for number in 0..if full() { 1024 } else { 4 } {
        let value: Vec<u8> = (0..1 << 17).flat_map(|_| rand::random::<u64>().to_le_bytes()).collect();
        application.put(&format!("/app/large/{number}"), &value).await;
    }
    application.note("1").await;
    stored(&story).await;
    git.lose().await;
    assert_eq!(recover(&git, application, "2").await, ["1", "2"]);

    Kubectl("rehearsal").apply(git.0.path());
    let copy = rehearsal.healthy().await;
    assert_eq!(rehearsal.count(&copy.members[0].name, "/app/note/").await, 2);
    lose("etcd-rehearsal").await;
    let time = jiff::Timestamp::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    application.note("3").await;
    stored(&story).await;
    git.lose().await;
    assert_eq!(recover(&git, application, "4").await, ["1", "2", "3", "4"]);

    // A time stays in Git.
    let choice = format!("time: \"{time:.0}\"");
    git.lose().await;
    git.edit("live/cluster.yaml", "orEmpty: true", &choice);
    git.apply().await;
    stored(&story).await;
    assert_eq!(application.note("5").await, ["1", "2", "5"]);
    assert!(events("etcd").contains("OlderStateRestored"));
    stored(&story).await;
    git.lose().await;
    git.apply().await;
    let asked = story.condition("Stalled", "RestoreFailed").await;
    assert!(asked.contains("has started from this choice before"), "{asked}");
    git.edit("live/cluster.yaml", &choice, "orEmpty: true");
    assert_eq!(recover(&git, application, "6").await, ["1", "2", "5", "6"]);
    let user: Value = serde_json::from_str(&kubectl(&["get", "-n", "etcd", "eu/app", "-o", "json"])).unwrap();
    assert_eq!(user["status"]["reason"], "Healthy", "{user}");
}
