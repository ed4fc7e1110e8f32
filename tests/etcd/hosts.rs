//! The guides for hosts run as they stand, but for addresses, paths and times. Their `sudo` lines do not.

use std::fs;
use std::process::{Command, Stdio};

use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::programs::{Running, own_addresses, until};
use tempfile::TempDir;

/// The first block of a page after these words.
fn block(page: &str, after: &str) -> String {
    let page =
        fs::read_to_string(format!("{}/docs/guides/{page}-on-hosts.md", env!("CARGO_MANIFEST_DIR"))).unwrap();
    page.split_once(after).unwrap().1.split("```").nth(1).unwrap().split_once('\n').unwrap().1.to_owned()
}

fn command(line: &str, directory: &TempDir) -> Command {
    let line = line.replacen("quorate", &format!("exec '{}'", env!("CARGO_BIN_EXE_quorate")), 1);
    let mut shell = Command::new("sh");
    shell.args(["-c", &line]).current_dir(directory).stdin(Stdio::null());
    shell
}

/// An etcd with TLS, and its URL. The files of its client get these names.
async fn site(directory: &TempDir, names: [&str; 3]) -> (Etcd, String) {
    let etcd = Etcd::start(Settings::of("3.6").tls()).await;
    for (file, name) in etcd.certificates().unwrap().client().iter().zip(names) {
        fs::copy(file, directory.path().join(name)).unwrap();
    }
    let url = etcd.url(etcd.address(0));
    (etcd, url)
}

async fn is_copied(source: &Etcd, target: &Etcd, key: &str) {
    source.client().await.put(key, "copied", None).await.unwrap();
    let mut target = target.client().await;
    until(&format!("{key} is copied"), async || target.get(key, None).await.unwrap().count() == 1).await;
}

#[tokio::test]
async fn backups() {
    let directory = TempDir::new().unwrap();
    let (etcd, url) = site(&directory, ["ca.crt", "root.crt", "root.key"]).await;
    let script = block("backups", "# Backups")
        .replace(",https://10.0.0.2:2379", "")
        .replace("https://10.0.0.1:2379", &url);
    fs::create_dir(directory.path().join("backups")).unwrap();
    let (mut followers, mut client) = (Vec::new(), etcd.client().await);
    for line in script.replace(" /backups", " backups").lines() {
        if line.contains(" follow ") {
            followers.push(Running::start(&mut command(line, &directory)));
            continue;
        }
        // A time can be fetched if changes were followed then, and have been stored since.
        until(line, async || {
            let then = jiff::Timestamp::now() - jiff::SignedDuration::from_secs(3);
            client.put("key", "later", None).await.unwrap();
            command(&line.replace("2026-12-24T14:03:00Z", &then.to_string()), &directory)
                .output()
                .unwrap()
                .status
                .success()
        })
        .await;
    }
    assert!(directory.path().join("then.db").exists());
    assert_eq!(followers[0].0.try_wait().unwrap(), None);
}

#[tokio::test]
async fn a_mirror_in_one_direction() {
    let directory = TempDir::new().unwrap();
    let (source, a) = site(&directory, ["a-ca.crt", "a-tls.crt", "a-tls.key"]).await;
    let (target, b) = site(&directory, ["ca.crt", "tls.crt", "tls.key"]).await;
    let line = block("mirrors", "## One direction")
        .replace("https://etcd-a.example:2379", &a)
        .replace("https://etcd-b.example:2379", &b);
    // Each etcd of the tests has its own CA.
    let line = ["ca", "cert", "key"]
        .iter()
        .fold(line, |line, file| line.replace(&format!("--source-{file} "), &format!("--source-{file} a-")));
    let _mirror = Running::start(&mut command(&line, &directory));
    source.client().await.put("/catalogs/cache/a", "", None).await.unwrap();
    is_copied(&source, &target, "/catalogs/a").await;
    assert_eq!(target.client().await.get("/catalogs/cache/a", None).await.unwrap().count(), 0);
}

#[tokio::test]
async fn two_sites_take_turns() {
    let directory = TempDir::new().unwrap();
    let (south, a) = site(&directory, ["a_ca.crt", "a_mirror.crt", "a_mirror.key"]).await;
    let (north, b) = site(&directory, ["secret_ca.crt", "secret_mirror.crt", "secret_mirror.key"]).await;
    let mut config = block("mirrors", "## Two sites").replacen("secret_", "a_", 3);
    for (site, url) in [("a", a), ("b", b)] {
        config = (1..=3).fold(config, |config, member| {
            config.replace(&format!("https://etcd-{site}{member}.example:2379"), &url)
        });
    }
    let file = directory.path().join("dc.yaml");
    fs::write(&file, &config).unwrap();
    let listen = own_addresses()[0];
    let _mirror = Running::start(&mut command(
        &format!("quorate mirror --config dc.yaml --listen {listen}"),
        &directory,
    ));
    is_copied(&south, &north, "/app/before").await;
    fs::write(&file, config.replace("active: south", "active: north\nfence: Manual\nrevisions: Rising"))
        .unwrap();
    until("north is active", async || {
        let status = quorate_client::http::read(&listen.to_string(), "/status").await.unwrap();
        serde_json::from_slice::<serde_json::Value>(&status).unwrap()["active"] == "north"
    })
    .await;
    is_copied(&north, &south, "/app/after").await;
}
