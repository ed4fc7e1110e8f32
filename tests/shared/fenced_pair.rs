//! Two etcds with auth, the file of an agent that fences them by roles, and applications that write to them.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use etcd_client::{Client, Error, Permission};
use quorate_mirror::agent::config::{AgentConfig, CredentialFiles, Fence};
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Settings, Side};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// Pause between two writes of an application: some hundred writes a second.
pub(crate) const PACE: Duration = Duration::from_millis(3);

/// How often a request is retried that etcd refuses because permissions are changing.
pub(crate) const TRIES: usize = 100;

/// Role and user name of the applications.
pub(crate) const WRITERS: &str = "writers";

/// The file of an agent, and the directory of its secrets.
pub(crate) struct File {
    folder: TempDir,
    pub(crate) config: AgentConfig,
}

impl File {
    pub(crate) fn of(pair: &Pair) -> Self {
        let minimal = r#"{"fingerprint": "", "id": "default", "active": "a", "sites": [
            {"name": "a", "endpoints": []}, {"name": "b", "endpoints": []}]}"#;
        let mut config: AgentConfig = serde_json::from_str(minimal).unwrap();
        for (site, side) in config.sites.iter_mut().zip([&pair.source, &pair.target]) {
            site.endpoints = side.endpoints().split(',').map(str::to_owned).collect();
        }
        let file = Self { folder: TempDir::new().unwrap(), config };
        file.write();
        file
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.folder.path().join("config.yaml")
    }

    /// Writes a secret file beside it, and returns its name.
    pub(crate) fn secret(&self, name: &str, content: &str) -> String {
        let file = self.folder.path().join(name);
        fs::write(&file, format!("{content}\n")).unwrap();
        file.display().to_string()
    }

    /// Replaces the file atomically, as a kubelet does with the files of a ConfigMap.
    fn write(&self) {
        let next = self.folder.path().join("next");
        fs::write(&next, serde_saphyr::to_string(&self.config).unwrap()).unwrap();
        fs::rename(next, self.path()).unwrap();
    }

    pub(crate) fn change(&mut self, change: impl FnOnce(&mut AgentConfig)) {
        change(&mut self.config);
        self.write();
    }
}

/// Turns auth on at a side: applications may write below /k/, and the mirror everywhere.
pub(crate) async fn guard(side: &mut Side) {
    let write = |prefix: &str| Permission::read_write(prefix).with_prefix();
    side.etcd.user(WRITERS, WRITERS, vec![write("/k/")]).await;
    side.etcd.user("mirror", "mirror", vec![Permission::read_write("").with_all_keys()]).await;
    side.etcd.enable_auth().await;
}

/// Both sides with auth, and an agent's file with a fence of roles.
pub(crate) async fn guarded() -> (Pair, File) {
    guarded_with(|| Settings::of("3.6")).await
}

pub(crate) async fn guarded_with(settings: impl Fn() -> Settings) -> (Pair, File) {
    let mut pair = Pair::start(settings(), settings()).await;
    pair.source.etcd.fill("/k/", 200, 10).await;
    guard(&mut pair.source).await;
    guard(&mut pair.target).await;
    let mut file = File::of(&pair);
    let user = |name: &str, password: &str| CredentialFiles {
        user_file: Some(file.secret(&format!("{name}.name"), name)),
        password_file: Some(file.secret(&format!("{name}.password"), password)),
        ..CredentialFiles::default()
    };
    let (mirror, root) = (user("mirror", "mirror"), user("root", "secret"));
    file.change(|config| {
        for site in &mut config.sites {
            site.credentials = mirror.clone();
        }
        let both = config.sites.iter().map(|site| (site.name.clone(), root.clone()));
        config.fence = Some(Fence::Roles { roles: vec![WRITERS.to_owned()], root: both.collect() });
    });
    (pair, file)
}

/// Whether a write succeeded or was denied. etcd may refuse one while permissions change; then it is retried.
pub(crate) async fn written(client: &mut Client, key: &[u8]) -> bool {
    for _ in 0..TRIES {
        match client.put(key.to_vec(), "1", None).await {
            Ok(_) => return true,
            Err(Error::GRpcStatus(status)) if status.message().contains("permission denied") => return false,
            Err(Error::GRpcStatus(status)) if status.message().contains("auth store is old") => {
                sleep(PACE).await;
            }
            Err(error) => panic!("a write ended otherwise: {error}"),
        }
    }
    panic!("a write is neither done nor denied");
}

/// Whether an application may write to a side.
pub(crate) async fn may_write(side: &Side, key: &str) -> bool {
    written(&mut side.etcd.client_as(WRITERS).await, key.as_bytes()).await
}

/// An application that writes new keys to a site.
pub(crate) struct Application(JoinHandle<BTreeSet<Vec<u8>>>);

impl Application {
    /// Writes until it is denied.
    pub(crate) async fn writing(side: &Side, name: &'static str) -> Self {
        let mut client = side.etcd.client_as(WRITERS).await;
        Self(tokio::spawn(async move {
            let mut acknowledged = BTreeSet::new();
            loop {
                let key = format!("/k/{name}/{:06}", acknowledged.len()).into_bytes();
                if !written(&mut client, &key).await {
                    return acknowledged;
                }
                acknowledged.insert(key);
                sleep(PACE).await;
            }
        }))
    }

    /// The keys that were acknowledged before it was denied.
    pub(crate) async fn denied(self) -> BTreeSet<Vec<u8>> {
        until("the application is denied", async || self.0.is_finished()).await;
        self.0.await.unwrap()
    }
}
