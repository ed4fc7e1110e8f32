//! The way of a backup into a new member, as in its Pod: `backup fetch`, the guard's restore, and etcd. And whose data may go that way.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client, ConnectOptions, GetOptions, Permission};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ObjectMeta, PostParams};
use kube::runtime::watcher::{self, Event};
use kube::{Api, ResourceExt as _};
use quorate_guard::config::{Config, DATA};
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::programs::{PATIENCE, Running, own_addresses, program, until};
use quorate_real_etcd::proxy::Proxy;
use quorate_support::programs::tool;
use quorate_support::size::MINORS;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tempfile::TempDir;

use crate::backup::fill;
use crate::program::quorate;

/// So many revisions a restore leaves out.
const LEAP: i64 = 1_000_000_000;
const ROOT: Option<(&str, &str)> = Some(("root", "secret"));

/// An etcd with flags of its own.
struct Member {
    process: Running,
    url: String,
    _volume: TempDir,
}

impl Member {
    /// Starts member `number` of those with the addresses `peers`: empty, or from the newest backup in a directory.
    fn start(
        minor: &str,
        [client, listens]: [SocketAddr; 2],
        peers: &[SocketAddr],
        number: usize,
        backups: Option<&str>,
    ) -> Self {
        let (volume, url) = (TempDir::new().unwrap(), format!("http://{client}"));
        let all: Vec<_> = peers.iter().enumerate().map(|(at, peer)| format!("m{at}=http://{peer}")).collect();
        let command = [
            program(minor, "etcd").display().to_string(),
            format!("--name=m{number}"),
            format!("--data-dir={}", volume.path().join(DATA).display()),
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            format!("--listen-peer-urls=http://{listens}"),
            format!("--initial-advertise-peer-urls=http://{}", peers[number]),
            format!("--initial-cluster={}", all.join(",")),
            "--unsafe-no-fsync=true".to_owned(),
            "--log-level=panic".to_owned(),
        ]
        .map(OsString::from);
        if let Some(backups) = backups {
            restore(backups, minor, volume.path(), &command);
        }
        let process = Running::start(Command::new(&command[0]).args(&command[1..]).stdin(Stdio::null()));
        Self { process, url, _volume: volume }
    }

    async fn dial(&self, login: Option<(&str, &str)>) -> Result<Client, etcd_client::Error> {
        let mut options = ConnectOptions::new().with_timeout(Duration::from_secs(10));
        if let Some((user, password)) = login {
            options = options.with_user(user, password);
        }
        Client::connect([&self.url], Some(options)).await
    }

    /// A client, once the member reads with quorum.
    async fn client(&self, login: Option<(&str, &str)>) -> Client {
        until("the member serves", async || {
            let Ok(mut client) = self.dial(login).await else { return false };
            client.get("x", None).await.is_ok()
        })
        .await;
        self.dial(login).await.unwrap()
    }
}

fn restore(backups: &str, minor: &str, volume: &Path, command: &[OsString]) {
    let (file, state) = (volume.join("backup.db"), TempDir::new().unwrap());
    let (code, said) = quorate(&["backup", "fetch", backups, file.to_str().unwrap(), "--for", minor]);
    assert_eq!(code, Some(0), "{minor}: {said}");
    let environment = |name: &str| match name {
        "QUORATE_VOLUME" => Some(OsString::from(volume)),
        "QUORATE_STATE" => Some(state.path().into()),
        "QUORATE_CLUSTER_UID" | "QUORATE_INCARNATION" => Some("1".into()),
        "QUORATE_MEMBER" => Some("m0".into()),
        "QUORATE_EXPECT_STAMP" => Some("false".into()),
        _ => None,
    };
    let config = Config::read(&environment, command).unwrap();
    let (found, _) = quorate_guard::volume::inspect(&config).unwrap();
    let source = quorate_guard::config::Source::Snapshot(file);
    assert_eq!(quorate_guard::restore::restore(&config, &found, &source), Ok(true));
}

async fn no_space(client: &mut Client, action: AlarmAction, member: u64) {
    let mut options = AlarmOptions::new();
    options.with_member(member);
    client.alarm(action, AlarmType::Nospace, Some(options)).await.unwrap();
}

#[tokio::test]
async fn leases_users_and_an_alarm_come_back_under_the_same_minor_and_the_next() {
    for (at, minor) in MINORS.into_iter().enumerate() {
        let mut etcd = Etcd::start(Settings::of(minor).tls()).await;
        fill(&etcd).await;
        etcd.user("reader", "reader", vec![Permission::read("/other")]).await;
        // The common name of the certificate.
        etcd.user("client", "client", Vec::new()).await;
        etcd.enable_auth().await;
        let mut source = etcd.client().await;
        source.user_grant_role("client", "root").await.unwrap();
        let id = source.status().await.unwrap().header().unwrap().member_id();
        no_space(&mut source, AlarmAction::Activate, id).await;
        let (folder, url) = (TempDir::new().unwrap(), etcd.url(etcd.address(0)));
        let backups = folder.path().to_str().unwrap();
        let [authority, certificate, key] =
            etcd.certificates().unwrap().client().map(|file| file.display().to_string());
        let (code, said) = quorate(&[
            "backup",
            "save",
            backups,
            "--endpoints",
            &url,
            "--cacert",
            &authority,
            "--cert",
            &certificate,
            "--key",
            &key,
        ]);
        assert_eq!(code, Some(0), "{minor}: {said}");
        // A restore compacts all history, and etcdutl raises the revision by an empty record, whose name ends the hash.
        let raised = etcd.compact().await + LEAP;
        let record = [&raised.to_be_bytes()[..], &b"_"[..], &[0; 8][..]].concat();
        let all = || Some(GetOptions::new().with_prefix());
        let keys = source.get("/", all()).await.unwrap().0.kvs;
        let lease = keys.iter().find(|one| one.lease != 0).unwrap().lease;
        for under in MINORS.into_iter().skip(at).take(2) {
            let (what, addresses) = (format!("{minor} under {under}"), own_addresses());
            let member = Member::start(under, addresses, &addresses[1..], 0, Some(backups));
            let mut root = member.client(ROOT).await;
            assert_eq!(root.get("/", all()).await.unwrap().0.kvs, keys, "{what}");
            // Both compact in the background.
            until(&format!("{what} has the HashKV of its source"), async || {
                let theirs = source.hash_kv(0).await.unwrap().hash();
                root.hash_kv(0).await.unwrap().hash() == crc32c::crc32c_append(theirs, &record)
            })
            .await;
            assert_eq!(root.lease_time_to_live(lease, None).await.unwrap().granted_ttl(), 3600, "{what}");
            let mut reader = member.dial(Some(("reader", "reader"))).await.unwrap();
            assert_eq!(reader.get("/other", None).await.unwrap().count(), 1, "{what}");
            assert!(reader.get("/app/01", None).await.is_err(), "{what}");
            // The alarm names a member that the new cluster does not have. The operator disarms such alarms.
            let refused = root.put("/new", "", None).await.unwrap_err().to_string();
            assert!(refused.contains("database space exceeded"), "{what}: {refused}");
            no_space(&mut root, AlarmAction::Deactivate, id).await;
            let written = root.put("/new", "", None).await.unwrap();
            assert_eq!(written.header().unwrap().revision(), raised + 1, "{what}");
        }
    }
}

/// The restored member has the address at which the others still look for their former peer.
#[tokio::test]
async fn a_majority_that_comes_back_after_a_restore_does_not_mix_with_it() {
    let addresses = [(); 3].map(|()| own_addresses());
    let peers = addresses.map(|[_, peer]| peer);
    let members =
        [0, 1, 2].map(|number: usize| Member::start("3.6", addresses[number], &peers, number, None));
    for member in &members {
        member.client(None).await.put("/saved", "", None).await.unwrap();
    }
    let ([lone, majority @ ..], folder) = (members, TempDir::new().unwrap());
    let backups = folder.path().to_str().unwrap();
    let (code, said) = quorate(&["backup", "save", backups, "--endpoints", &lone.url]);
    assert_eq!(code, Some(0), "{said}");
    let signal = |signal: Signal| {
        for member in &majority {
            kill_process(Pid::from_child(&member.process.0), signal).unwrap();
        }
    };
    signal(Signal::STOP);
    drop(lone);
    let restored = Member::start("3.6", addresses[0], &peers[..1], 0, Some(backups));
    let mut new = restored.client(None).await;
    signal(Signal::CONT);
    let mut old = majority[0].client(None).await;
    until("the majority takes a write", async || old.put("/old", "", None).await.is_ok()).await;
    new.put("/new", "", None).await.unwrap();
    let mut ids = BTreeSet::new();
    for (mut client, own) in [(old, "/old"), (new, "/new")] {
        let found = client.get("/", Some(GetOptions::new().with_prefix())).await.unwrap();
        let keys: Vec<&str> = found.kvs().iter().map(|one| one.key_str().unwrap()).collect();
        assert_eq!(keys, [own, "/saved"]);
        assert!(ids.insert(found.header().unwrap().cluster_id()));
    }
}

/// Starts a kube-apiserver on this etcd, with its files in `folder`.
pub(crate) async fn apiserver(etcd: &str, folder: &Path, flags: &[&str]) -> (Running, kube::Client) {
    apiserver_at(own_addresses()[0], etcd, folder, flags).await
}

pub(crate) async fn apiserver_at(
    address: std::net::SocketAddr,
    etcd: &str,
    folder: &Path,
    flags: &[&str],
) -> (Running, kube::Client) {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    fs::write(folder.join("accounts.key"), key.serialize_pem()).unwrap();
    fs::write(folder.join("accounts.pub"), key.public_key_pem()).unwrap();
    fs::write(folder.join("tokens"), "secret,admin,admin,system:masters\n").unwrap();
    let mut command = Command::new(tool("kube-apiserver"));
    command.current_dir(folder).stderr(File::create(folder.join("log")).unwrap());
    command.args([
        format!("--etcd-servers={etcd}"),
        format!("--bind-address={}", address.ip()),
        format!("--advertise-address={}", address.ip()),
        format!("--secure-port={}", address.port()),
    ]);
    command.args([
        "--cert-dir=.",
        "--token-auth-file=tokens",
        "--service-account-key-file=accounts.pub",
        "--service-account-signing-key-file=accounts.key",
        "--service-account-issuer=https://kubernetes.default.svc",
        "--service-cluster-ip-range=10.96.0.0/24",
        // Endpoints cannot have a loopback address.
        "--endpoint-reconciler-type=none",
    ]);
    let mut process = Running::start(command.args(flags));
    drop(quorate_client::credentials::tls_provider().install_default());
    let mut config = kube::Config::new(format!("https://{address}").parse().unwrap());
    config.accept_invalid_certs = true;
    config.auth_info.token = Some("secret".to_owned().into());
    let client = kube::Client::try_from(config).unwrap();
    for path in ["/readyz", "/api/v1/namespaces/default"] {
        until("the apiserver is ready", async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            assert!(
                process.0.try_wait().unwrap().is_none(),
                "{}",
                fs::read_to_string(folder.join("log")).unwrap()
            );
            client.request_text(http::Request::get(path).body(Vec::new()).unwrap()).await.is_ok()
        })
        .await;
    }
    (process, client)
}

/// Neither the apiserver nor its client is restarted. Both have seen revisions that the backup lacks.
#[tokio::test]
async fn an_informer_of_kubernetes_lists_again_after_a_restore() {
    let (addresses, folder, store) = (own_addresses(), TempDir::new().unwrap(), TempDir::new().unwrap());
    let backups = store.path().to_str().unwrap();
    let source = Member::start("3.6", addresses, &addresses[1..], 0, None);
    source.client(None).await;
    let (_apiserver, client) = apiserver(&source.url, folder.path(), &[]).await;
    let maps = Api::<ConfigMap>::namespaced(client, "default");
    let create = async |name: &str| {
        let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
        maps.create(&PostParams::default(), &ConfigMap { metadata, ..ConfigMap::default() }).await.unwrap();
    };
    let mut events = watcher::watcher(maps.clone(), watcher::Config::default()).boxed();
    let mut known = BTreeSet::<String>::new();
    // Returns whether that took a new list.
    let mut knows_only = async |name: &str| {
        let (end, mut listed, mut whole) = (tokio::time::Instant::now() + PATIENCE, false, true);
        while !(whole && known.len() == 1 && known.contains(name)) {
            let Ok(Some(event)) = tokio::time::timeout_at(end, events.next()).await else {
                panic!("the informer knows {known:?}, not {name}");
            };
            match event {
                Ok(Event::Init) => (known, whole) = (BTreeSet::new(), false),
                Ok(Event::InitDone) => (listed, whole) = (true, true),
                Ok(Event::InitApply(map) | Event::Apply(map)) => {
                    known.insert(map.name_any());
                }
                Ok(Event::Delete(map)) => {
                    known.remove(&map.name_any());
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
        listed
    };
    create("saved").await;
    knows_only("saved").await;
    let (code, said) = quorate(&["backup", "save", backups, "--endpoints", &source.url]);
    assert_eq!(code, Some(0), "{said}");
    maps.delete("saved", &DeleteParams::default()).await.unwrap();
    create("later").await;
    knows_only("later").await;
    drop(source);
    let _restored = Member::start("3.6", addresses, &addresses[1..], 0, Some(backups));
    assert!(knows_only("saved").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_cut_off_from_a_living_majority_gives_no_backup() {
    let addresses = [(); 3].map(|()| own_addresses());
    // The members have not bound their ports yet, so a proxy could get one of them.
    let proxies = addresses.map(|own| {
        std::iter::repeat_with(|| Proxy::to(own[1]).unwrap())
            .find(|proxy| !own.contains(&proxy.address()))
            .unwrap()
    });
    let peers = proxies.each_ref().map(Proxy::address);
    let members =
        [0, 1, 2].map(|number: usize| Member::start("3.6", addresses[number], &peers, number, None));
    let mut ids = Vec::new();
    for member in &members {
        ids.push(member.client(None).await.status().await.unwrap().header().unwrap().member_id());
    }
    // After this read the first member knows the client URLs of all.
    members[0].client(None).await;
    // A proxy cannot tell its callers apart. So the other two move to their own addresses while the first one hears nothing.
    let first = Pid::from_child(&members[0].process.0);
    kill_process(first, Signal::STOP).unwrap();
    waitpid(Some(first), WaitOptions::UNTRACED).unwrap();
    proxies[0].change(|link| link.refused = true);
    proxies.iter().for_each(Proxy::cut);
    let mut client = members[1].client(None).await;
    for (id, [_, peer]) in ids.iter().zip(addresses).skip(1) {
        let url = format!("http://{peer}");
        until("the member has moved", async || {
            // etcd refuses the repetition of a request whose answer was lost.
            let done = client.member_update(*id, [url.clone()]).await;
            done.err().is_none_or(|error| error.to_string().contains("already exists"))
        })
        .await;
    }
    members[2].client(None).await;
    for proxy in &proxies {
        proxy.change(|link| link.refused = true);
        proxy.cut();
    }
    kill_process(first, Signal::CONT).unwrap();
    until("the majority takes a write", async || client.put("/newer", "", None).await.is_ok()).await;
    let folder = TempDir::new().unwrap();
    let [lone, majority @ ..] = members;
    let save = || quorate(&["backup", "save", folder.path().to_str().unwrap(), "--endpoints", &lone.url]);
    let (code, said) = save();
    assert!(code == Some(2) && said.contains("cut off from a majority that still serves"), "{said}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    drop(majority);
    let (code, said) = save();
    assert!(code == Some(1) && said.contains(" 0 keys, ") && said.contains("may be missing"), "{said}");
}
