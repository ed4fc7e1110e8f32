//! What a user gets who saves backups and runs a mirror with default settings.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use http::StatusCode;
use jiff::{SignedDuration, Timestamp};
use quorate_fakes::s3::s3_settings;
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::programs::{Running, own_addresses, until};
use quorate_report::backup::manifest::beside;
use quorate_report::backup::name::{parse, precise_stamp};
use quorate_support::size::quick_or_thorough;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::backup::{PUBLIC, save, urls};
use crate::program::{SECRET, quorate, run, with_credentials};
use crate::stores::bucket;

/// The flags of a schedule whose spec has no keep field.
const SCHEDULE: &str = "--schedule=main --keep=48";

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn snapshots(directory: &Path) -> Vec<String> {
    let names = fs::read_dir(directory).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    names.filter(|name| parse(name).is_some()).collect()
}

/// Saves a backup, and puts copies of it into the store that are dated at these times. Returns their names.
fn backups_at(
    etcd: &Etcd,
    flags: &str,
    store: &Path,
    times: impl IntoIterator<Item = Timestamp>,
) -> Vec<String> {
    let scratch = TempDir::new().unwrap();
    let line = format!("backup save {} {flags} --endpoints {}", text(scratch.path()), urls(etcd));
    let (code, output) = quorate(&line.split_whitespace().collect::<Vec<_>>());
    assert_eq!(code, Some(0), "{output}");
    let saved = snapshots(scratch.path()).remove(0);
    let copy = |time: Timestamp| {
        let whole_second = Timestamp::from_second(time.as_second()).unwrap();
        let name = saved.replace(parse(&saved).unwrap().time, &precise_stamp(whole_second));
        fs::copy(scratch.path().join(&saved), store.join(&name)).unwrap();
        fs::copy(scratch.path().join(beside(&saved)), store.join(beside(&name))).unwrap();
        name
    };
    times.into_iter().map(copy).collect()
}

fn hours_ago(hours: i64) -> Timestamp {
    Timestamp::now() - SignedDuration::from_hours(hours)
}

fn listed(store: &Path) -> Vec<Value> {
    let (_, output) = quorate(&["backup", "list", text(store), "-o", "json"]);
    let listing: Value = serde_json::from_str(&output).expect(&output);
    listing["timelines"][0]["backups"].as_array().unwrap().clone()
}

#[tokio::test]
async fn after_a_weekend_the_store_still_has_the_lost_keys_and_the_backup_that_was_saved_by_hand() {
    for flags in [SCHEDULE, "--keep=48"] {
        let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
        let store = store.path();
        etcd.fill("/app/", 3, 10).await;
        let by_hand = backups_at(&etcd, "", store, [hours_ago(30 * 24)]).remove(0);
        etcd.fill("/app/", 5, 10).await;
        let days = backups_at(&etcd, flags, store, (4..20).map(|day| hours_ago(day * 24)));
        etcd.ctl(&["del", "--prefix", "/app/"]).unwrap();
        backups_at(&etcd, flags, store, (1..=60).map(hours_ago));
        let line = format!("backup save {} {flags} --endpoints {}", text(store), urls(&etcd));
        let (code, output) = quorate(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, Some(0), "{output}");
        for (file, keys) in [(&days[0], " 5 keys"), (&days[9], " 5 keys"), (&by_hand, " 3 keys")] {
            let (code, output) = quorate(&["backup", "check", text(&store.join(file))]);
            assert!(code == Some(0) && output.contains(keys), "{flags}: {output}");
        }
        assert!(!store.join(&days[11]).exists() && snapshots(store).len() <= 48 + 12 + 1, "{flags}");
    }
}

/// Copies a store to a volume that it fills, and saves a backup there. Returns the output, and the names of the files afterwards.
fn save_on_full_volume(etcd: &Etcd, store: &Path, flags: &str) -> (String, Vec<String>) {
    let sizes = fs::read_dir(store).unwrap().map(|file| file.unwrap().metadata().unwrap().len());
    let bytes: u64 = sizes.map(|bytes| bytes.next_multiple_of(4096)).sum::<u64>() + 300_000;
    save_on_volume(etcd, store, flags, bytes)
}

/// The same with a volume of this size; 0 means no limit.
fn save_on_volume(etcd: &Etcd, store: &Path, flags: &str, bytes: u64) -> (String, Vec<String>) {
    let volume = TempDir::new().unwrap();
    // etcd reports the size of its last commit, and a snapshot forces one.
    etcd.snapshot(text(&volume.path().join("hidden-by-the-mount.db")));
    let script = format!(
        r#"mount -t tmpfs -o size={bytes} none "$1" && cp "$2"/* "$1" && "$0" backup save "$1" {flags} --endpoints "$3"
        echo "exit $?"; echo files; ls "$1""#
    );
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", &format!("exec 2>&1; {script}")]);
    let (_, output) =
        run(command.arg(env!("CARGO_BIN_EXE_quorate")).arg(volume.path()).arg(store).arg(urls(etcd)));
    let (output, files) = output.split_once("\nfiles\n").unwrap();
    (output.to_owned(), files.lines().filter(|name| parse(name).is_some()).map(str::to_owned).collect())
}

#[tokio::test]
async fn on_a_full_volume_hourly_backups_make_room_for_the_next_one_and_for_one_by_hand() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    etcd.fill("/large/", 100, 10_000).await;
    let store = store.path();
    let at = |time: &str| format!("2026-01-{time}:00:00Z").parse::<Timestamp>().unwrap();
    let by_hand = backups_at(&etcd, "", store, [at("01T10")]);
    let daily = backups_at(&etcd, SCHEDULE, store, ["02T23", "03T23", "04T23"].map(at));
    let hourly = backups_at(&etcd, SCHEDULE, store, ["04T21", "04T22"].map(at));
    let all = [by_hand, daily.clone(), hourly.clone()].concat();
    let deleted = |flags: &str, exit: &str| {
        let (output, files) = save_on_full_volume(&etcd, store, flags);
        assert!(output.ends_with(exit), "{flags}: {output}");
        all.iter()
            .filter(|name| !files.contains(name) && store.join(name).exists())
            .cloned()
            .collect::<Vec<_>>()
    };
    for flags in [SCHEDULE, "", "--schedule=main --lasting"] {
        assert_eq!(deleted(flags, "exit 0"), hourly[..1], "{flags}");
    }
    assert_eq!(deleted("--dispute", "exit 2"), [""; 0], "nothing is deleted while the members' data differ");
    for name in &hourly {
        fs::remove_file(store.join(name)).unwrap();
    }
    assert_eq!(deleted(SCHEDULE, "exit 0"), daily[..1]);
    assert_eq!(deleted("", "exit 2"), [""; 0], "it does not know which days the schedule keeps");
    etcd.fill("/larger/", 400, 10_000).await;
    assert_eq!(deleted(SCHEDULE, "exit 2"), [""; 0], "no backup is deleted in vain");
}

#[tokio::test]
async fn on_a_full_volume_the_backups_from_before_a_restore_make_room() {
    let before = Etcd::start(Settings::of("3.6").flag("initial-cluster-token", "before")).await;
    let restored = Etcd::start(Settings::of("3.6")).await;
    let store = TempDir::new().unwrap();
    for etcd in [&before, &restored] {
        etcd.fill("/large/", 100, 10_000).await;
    }
    let flags = |namespace: &str| format!("{SCHEDULE} --for-namespace={namespace}");
    let times = ["01", "02", "03"].map(|hour| format!("2026-01-04T{hour}:00:00Z").parse().unwrap());
    let earlier = backups_at(&before, &flags("db"), store.path(), times);
    let (output, files) = save_on_full_volume(&restored, store.path(), &flags("db"));
    assert!(output.ends_with("exit 0"), "{output}");
    assert_eq!(earlier.iter().map(|name| files.contains(name)).collect::<Vec<_>>(), [false, true, true]);
    let (output, files) = save_on_full_volume(&restored, store.path(), &flags("other"));
    assert!(output.ends_with("exit 2") && files.len() == 3, "{output}");
}

#[tokio::test]
async fn a_volume_that_reports_no_size_is_not_full() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    backups_at(&etcd, SCHEDULE, store.path(), [1, 2, 3].map(hours_ago));
    let (output, files) = save_on_volume(&etcd, store.path(), SCHEDULE, 0);
    assert!(output.ends_with("exit 0") && files.len() == 4, "{output}");
}

#[tokio::test]
async fn a_large_backup_is_compared_with_a_second_member() {
    let settings = Settings::of("3.6").members(2).durable().flag("quota-backend-bytes", "4294967296");
    let (etcd, store) = (Etcd::start(settings).await, TempDir::new().unwrap());
    let mut client = etcd.client().await;
    for number in 0..quick_or_thorough(40, 2060) {
        client.put(format!("/large/{number}"), vec![b'x'; 1 << 20], None).await.unwrap();
    }
    let (code, output) = save(&etcd, store.path());
    assert!(code == Some(0) && output.contains("has the same data (hash of all keys"), "{output}");
    assert_eq!(listed(store.path())[0]["verified"], true);
}

#[tokio::test]
async fn a_backup_that_no_second_member_has_confirmed_is_not_called_verified() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    assert_eq!(save(&etcd, store.path()).0, Some(0));
    assert_eq!(listed(store.path())[0]["verified"], false);
    // As a release has recorded a snapshot that was too large for it.
    let file = snapshots(store.path()).remove(0);
    let manifest =
        json!({"file": file, "revision": 1, "keys": 0, "bytes": 3_u64 << 30, "proof": "", "proven": true});
    fs::write(store.path().join(beside(&file)), manifest.to_string()).unwrap();
    assert_eq!(listed(store.path())[0]["verified"], false);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_of_the_same_second_are_all_kept() {
    const COUNT: usize = 6;
    let (etcd, root, directory) =
        (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap(), TempDir::new().unwrap());
    // With credentials that may only write, no command can see that a name is taken.
    let url = bucket(&root, |request| (request.method() != "PUT").then_some(StatusCode::FORBIDDEN)).await;
    for (place, files) in
        [("s3://backups", root.path().join("backups")), (text(directory.path()), directory.path().to_owned())]
    {
        let save = ["backup", "save", place, "--endpoints", &urls(&etcd)];
        std::thread::scope(|scope| {
            for _ in 0..COUNT {
                scope.spawn(|| {
                    let (code, output) = with_credentials(&s3_settings(&url), &save);
                    assert_eq!(code, Some(0), "{output}");
                });
            }
        });
        let (code, output) = quorate(&["backup", "check", text(&files)]);
        assert_eq!((code, output.matches(": whole.").count()), (Some(0), COUNT), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_earlier_backup_of_the_same_cluster_is_replaced() {
    let (etcd, other) = (Etcd::start(Settings::of("3.6")).await, Etcd::start(Settings::of("3.6")).await);
    let root = TempDir::new().unwrap();
    let url = bucket(&root, |_| None).await;
    let file = root.path().join("backups/one.db");
    for place in [text(&file), "s3://backups/one.db"] {
        let save = |etcd: &Etcd, keys: &[(&str, &str)]| {
            let settings = [&s3_settings(&url)[..], keys].concat();
            with_credentials(&settings, &["backup", "save", place, "--endpoints", &urls(etcd)])
        };
        let is_refused = |etcd: &Etcd, keys: &[(&str, &str)], why: &str| {
            let before = fs::read(&file).unwrap();
            let (code, output) = save(etcd, keys);
            assert!(code == Some(2) && output.contains(why), "{place}: {output}");
            assert!(fs::read(&file).unwrap() == before, "{place}: {why}");
        };
        fs::write(&file, "a user's notes").unwrap();
        is_refused(&etcd, &[], "is not known to be a backup of this cluster");
        fs::write(&file, "").unwrap();
        assert_eq!(save(&etcd, &[]).0, Some(0), "an empty file is as good as none");
        is_refused(&other, &[], "is a backup of another cluster");
        etcd.put("/later", "").await;
        let recipient = [("AGE_RECIPIENTS", PUBLIC)];
        assert_eq!(save(&etcd, &recipient).0, Some(0));
        is_refused(&etcd, &recipient, "AGE_IDENTITY is not set");
        assert_eq!(save(&etcd, &[("AGE_IDENTITY", SECRET)]).0, Some(0));
        fs::remove_file(&file).unwrap();
        assert_eq!(save(&other, &[]).0, Some(0), "the message's advice works");
    }
    let write_only =
        bucket(&root, |request| (request.method() != "PUT").then_some(StatusCode::FORBIDDEN)).await;
    let save = ["backup", "save", "s3://backups/one.db", "--endpoints", &urls(&etcd)];
    let (code, output) = with_credentials(&s3_settings(&write_only), &save);
    assert!(code == Some(2) && output.contains("not known whether s3://backups/one.db exists"), "{output}");
}

#[tokio::test]
async fn a_cluster_that_has_lost_its_data_under_the_same_ids_does_not_replace_its_backup() {
    let (mut etcd, directory) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    let file = directory.path().join("main.db");
    etcd.put("/app/order", "paid").await;
    assert_eq!(save(&etcd, &file).0, Some(0));
    etcd.empty().await;
    let (code, output) = save(&etcd, &file);
    assert!(code == Some(2) && output.contains("has revision 2, but the cluster is only at 1"), "{output}");
    assert!(quorate(&["backup", "check", text(&file)]).1.contains(" 1 key"));
}

#[tokio::test]
async fn a_private_key_alone_encrypts_and_one_that_fits_no_recipient_is_refused() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    etcd.put("/key", "confidential").await;
    let (place, urls) = (text(store.path()), urls(&etcd));
    let prefix = bech32::Hrp::parse("age-secret-key-").unwrap();
    let other = bech32::encode_upper::<bech32::Bech32>(prefix, &[7; 32]).unwrap();
    let (code, output) =
        with_credentials(&[("AGE_IDENTITY", SECRET)], &["backup", "save", place, "--endpoints", &urls]);
    assert_eq!(code, Some(0), "{output}");
    let bytes = fs::read(store.path().join(&snapshots(store.path())[0])).unwrap();
    assert!(!bytes.windows(12).any(|part| part == b"confidential"));
    let unfitting = [("AGE_RECIPIENTS", PUBLIC), ("AGE_IDENTITY", &other)];
    for verb in ["save", "follow"] {
        let (code, output) = with_credentials(&unfitting, &["backup", verb, place, "--endpoints", &urls]);
        assert!(code == Some(2) && output.contains("key of AGE_IDENTITY belongs"), "{output}");
    }
    let (code, output) = with_credentials(&[("AGE_IDENTITY", SECRET)], &["backup", "check", place]);
    assert_eq!((code, output.matches(": whole.").count()), (Some(0), 1), "{output}");
}

/// An agent on a host.
struct Agent {
    _process: Running,
    listen: std::net::SocketAddr,
    directory: TempDir,
}

impl Agent {
    /// `credentials` may name the files `user` and `password`.
    fn start(source: &str, target: &str, credentials: &Value) -> Self {
        let directory = TempDir::new().unwrap();
        let sites = json!([
            {"name": "a", "endpoints": [source], "credentials": credentials},
            {"name": "b", "endpoints": [target]},
        ]);
        let config = json!({"id": "default", "active": "a", "sites": sites}).to_string();
        for (name, content) in
            [("config.yaml", config.as_str()), ("user", "root"), ("password", "confidential")]
        {
            fs::write(directory.path().join(name), content).unwrap();
        }
        let [listen, _] = own_addresses();
        let log = fs::File::create(directory.path().join("log")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command
            .args(["mirror", "--config=config.yaml", &format!("--listen={listen}")])
            .current_dir(&directory);
        let process =
            Running::start(command.stdout(log.try_clone().unwrap()).stderr(log).stdin(Stdio::null()));
        Self { _process: process, listen, directory }
    }

    /// All that its port shows.
    async fn answers(&self) -> String {
        let mut all = String::new();
        for path in ["/status", "/readyz", "/metrics"] {
            let Ok(mut stream) = TcpStream::connect(self.listen).await else { continue };
            stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
            stream.read_to_string(&mut all).await.unwrap();
        }
        all
    }

    async fn until_it_shows(&self, words: &str) -> String {
        let mut answers = String::new();
        until(&format!("the agent shows {words}"), async || {
            answers = self.answers().await;
            answers.contains(words)
        })
        .await;
        answers
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_password_goes_to_an_endpoint_without_a_scheme() {
    let target = Etcd::start(Settings::of("3.6")).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    let agent =
        Agent::start(&endpoint, &urls(&target), &json!({"userFile": "user", "passwordFile": "password"}));
    let refusals = async {
        agent.until_it_shows("has a password, but its endpoint").await;
        let config = agent.directory.path().join("config.yaml");
        let password = agent.directory.path().join("password");
        let (config, password, target) = (text(&config), text(&password), urls(&target));
        let store = text(agent.directory.path());
        for line in [
            format!("mirror --config {config} --dry-run"),
            format!(
                "mirror --source {endpoint} --source-user root --source-password-file {password} --target {target}"
            ),
            format!("backup save {store} --endpoints {endpoint} --user root --password-file {password}"),
        ] {
            let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
            let (code, output) = run(command.args(line.split(' ')).current_dir(&agent.directory));
            assert!(code == Some(3) && output.contains("https://"), "{line}: {output}");
        }
    };
    tokio::select! {
        biased;
        _ = listener.accept() => panic!("the endpoint was dialled"),
        () = refusals => {}
    }
    assert!(listener.into_std().unwrap().accept().is_err(), "the endpoint was dialled");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirrors_port_shows_prefixes_and_only_its_log_names_keys() {
    let (source, target) = (Etcd::start(Settings::of("3.6")).await, Etcd::start(Settings::of("3.6")).await);
    target.put("/tokens/confidential-1", "").await;
    let agent = Agent::start(&urls(&source), &urls(&target), &json!({}));
    let check = async |reason: &str, key: &str| {
        let answers = agent.until_it_shows(&format!(r#""reason":"{reason}""#)).await;
        assert!(answers.contains("/tokens/...") && !answers.contains("confidential"), "{answers}");
        until("the log names the key", async || agent.log().contains(key)).await;
    };
    check("TargetDiffers", "/tokens/confidential-1").await;
    target.delete("/tokens/confidential-1").await;
    agent.until_it_shows(r#""phase":"Streaming""#).await;
    target.put("/tokens/confidential-2", "").await;
    check("ForeignWrites", "/tokens/confidential-2").await;
}
