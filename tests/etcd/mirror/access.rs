//! Access: tokens that expire, and passwords and certificates that change.

use std::fs;
use std::time::Duration;

use etcd_client::Permission;
use quorate_real_etcd::programs::{PATIENCE, until};
use quorate_real_etcd::{Etcd, Pair, Proxy, Settings};
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::{Mirror, alike, ended, held, level, pass};
use crate::judge::judge;

/// Number of points during a reconnect at which a user is added; a reconnect takes about thirty chunks.
const POINTS: u64 = 16;

/// Creates a user for the mirror with minimal permissions, and returns its password file.
pub(super) async fn user(etcd: &mut Etcd, permissions: Vec<Permission>) -> NamedTempFile {
    etcd.user("mirror", "first", permissions).await;
    etcd.enable_auth().await;
    let file = NamedTempFile::new().unwrap();
    fs::write(file.path(), "first\n").unwrap();
    file
}

/// Flags of a mirror of `/a/` that logs in on both sides.
pub(super) fn flags(source: &NamedTempFile, target: &NamedTempFile) -> [String; 5] {
    [
        "--prefix=/a/".to_owned(),
        "--source-user=mirror".to_owned(),
        format!("--source-password-file={}", source.path().display()),
        "--target-user=mirror".to_owned(),
        format!("--target-password-file={}", target.path().display()),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_user_with_only_the_mirrored_prefix_is_told_what_it_lacks() {
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.put("/a/k", "1").await;
    let mirrored = || vec![Permission::read_write("/a/").with_prefix()];
    let source_password = user(&mut pair.source.etcd, mirrored()).await;
    let target_password = user(&mut pair.target.etcd, mirrored()).await;
    let flags = flags(&source_password, &target_password);
    let flags: Vec<&str> = flags.iter().map(String::as_str).chain(["--once"]).collect();
    let denied = ended(&pair.source, &pair.target, &flags).await;
    assert!(denied.code == Some(18) && denied.said.contains("READWRITE on /__quorate/"), "{denied:?}");
    assert!(held(&pair.target, "").await.is_empty());
}

/// Case 22: tokens that expire after two seconds, new users, and a changed password.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_end_and_passwords_change_without_an_end_of_the_mirror() {
    let settings = || Settings::of("3.6").flag("auth-token-ttl", 2);
    let mut pair = Pair::start(settings(), settings()).await;
    pair.source.etcd.fill("/a/k", 100, 10).await;
    let read = |prefix: &str| Permission::read(prefix).with_prefix();
    let write = |prefix: &str| Permission::read_write(prefix).with_prefix();
    let source_password = user(&mut pair.source.etcd, vec![read("/a/"), read("/__quorate/mirror/")]).await;
    let target_password = user(&mut pair.target.etcd, vec![write("/a/"), write("/__quorate/mirror/")]).await;
    let flags = flags(&source_password, &target_password);
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut mirror = Mirror::start(&pair.source, &pair.target, &flags);
    alike(&pair.source, "/a/", &pair.target, "/a/").await;
    for number in 0..3 {
        pass(Duration::from_secs(3)).await;
        pair.source.etcd.user(&format!("other{number}"), "x", Vec::new()).await;
        pair.target.etcd.user(&format!("other{number}"), "x", Vec::new()).await;
        pair.source.etcd.put("/a/after", number.to_string()).await;
        alike(&pair.source, "/a/", &pair.target, "/a/").await;
    }
    for (side, file) in [(&pair.source, &source_password), (&pair.target, &target_password)] {
        side.client().await.user_change_password("mirror", "second").await.unwrap();
        fs::write(file.path(), "second\n").unwrap();
        side.cut();
        pair.source.etcd.put("/a/after", format!("{:?}", file.path())).await;
        alike(&pair.source, "/a/", &pair.target, "/a/").await;
    }
    assert!(mirror.is_running());
    assert_eq!(mirror.metric("resyncs_total").await, 0.0);
}

/// Case 22: every new user invalidates the existing signed tokens. Users are added at every point of a reconnect: while
/// the mirror samples the source, opens its watch, reads and writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signed_tokens_that_end_at_any_point_are_asked_for_anew() {
    let settings = || Settings::of("3.6").signed_tokens(2);
    let mut pair = Pair::start(settings(), settings()).await;
    let recorded = [pair.source.etcd.record().await, pair.target.etcd.record().await];
    pair.source.etcd.fill("/a/k", 100, 10).await;
    let permissions =
        || ["/a/", "/__quorate/mirror/"].map(|prefix| Permission::read_write(prefix).with_prefix());
    let source_password = user(&mut pair.source.etcd, permissions().to_vec()).await;
    let target_password = user(&mut pair.target.etcd, permissions().to_vec()).await;
    let flags = flags(&source_password, &target_password);
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut mirror = Mirror::start(&pair.source, &pair.target, &flags);
    level(&pair.source, &pair.target).await;
    let trap = pair.trap();
    for point in 0..POINTS {
        trap.set(point * 2);
        pair.source.cut();
        pair.source.etcd.put("/a/k00001", point.to_string()).await;
        timeout(PATIENCE, trap.sprung()).await.unwrap();
        for side in [&pair.source, &pair.target] {
            side.etcd.user(&format!("other{point}"), "x", Vec::new()).await;
        }
        trap.open();
        level(&pair.source, &pair.target).await;
    }
    let said = mirror.said();
    let refused = said.lines().filter(|line| line.contains("auth")).count();
    let watches = said.lines().filter(|line| line.contains("ended the watch")).count();
    println!("measured: tokens refused {refused} times, {watches} times at the opening of a watch");
    assert!(refused > 0, "no token was refused: {said}");
    assert!(mirror.is_running());
    assert_eq!(mirror.metric("resyncs_total").await, 0.0);
    alike(&pair.source, "/a/", &pair.target, "/a/").await;
    let histories = (recorded[0].all(&pair.source.etcd).await, recorded[1].all(&pair.target.etcd).await);
    let mine = |key: &[u8]| key.starts_with(b"/a/");
    judge(&histories.0, &histories.1, |key| mine(key).then(|| key.to_vec()), mine);
}

/// Case 23.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_renewed_under_a_running_mirror() {
    let settings = || Settings::of("3.6").tls();
    let pair = Pair::start(settings(), settings()).await;
    let recorded = [pair.source.etcd.record().await, pair.target.etcd.record().await];
    pair.source.etcd.fill("/k", 100, 10).await;
    let mut mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    for side in [&pair.source, &pair.target] {
        side.etcd.certificates().unwrap().renew();
        pair.source.etcd.put("/before-the-cut", "1").await;
        level(&pair.source, &pair.target).await;
        for number in 0..20 {
            if number == 10 {
                side.cut();
            }
            pair.source.etcd.put("/around-the-cut", number.to_string()).await;
        }
        level(&pair.source, &pair.target).await;
    }
    assert!(mirror.is_running());
    assert_eq!(mirror.metric("resyncs_total").await, 0.0);
    alike(&pair.source, "", &pair.target, "").await;
    let histories = (recorded[0].all(&pair.source.etcd).await, recorded[1].all(&pair.target.etcd).await);
    judge(&histories.0, &histories.1, |key| Some(key.to_vec()), |_| true);
}

/// Case 23: an unknown CA, or a user that does not exist, is reported, and the mirror waits for the correction.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_authority_is_said_and_can_be_cured() {
    let settings = || Settings::of("3.6").tls();
    let pair = Pair::start(settings(), settings()).await;
    pair.source.etcd.fill("/k", 100, 10).await;
    let [authority, ..] = pair.source.etcd.certificates().unwrap().client();
    let good = fs::read(&authority).unwrap();
    let [other, ..] = pair.target.etcd.certificates().unwrap().client();
    fs::write(&authority, fs::read(other).unwrap()).unwrap();
    let mut mirror = Mirror::start(&pair.source, &pair.target, &[]);
    mirror.says("no answer").await;
    assert!(mirror.is_running(), "it ended of it: {}", mirror.said());
    println!("{}", mirror.said());
    fs::write(&authority, good).unwrap();
    level(&pair.source, &pair.target).await;
}

/// As etcdctl does: auth may be switched off in an emergency, and on again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_does_no_harm_where_auth_is_off() {
    let mut pair = Pair::of("3.6").await;
    let all = || vec![Permission::read_write("").with_all_keys()];
    let password = user(&mut pair.source.etcd, all()).await;
    let flags = flags(&password, &password);
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut mirror = Mirror::start(&pair.source, &pair.target, &flags);
    pair.source.etcd.put("/a/1", "1").await;
    alike(&pair.source, "/a/", &pair.target, "/a/").await;
    pair.source.client().await.auth_disable().await.unwrap();
    pair.source.cut();
    let mut source = pair.source.etcd.dial(pair.source.etcd.address(0), None).await.unwrap();
    source.put("/a/2", "1", None).await.unwrap();
    until("the change arrives", async || !held(&pair.target, "/a/2").await.is_empty()).await;
    assert!(mirror.is_running());
}

/// A service tries again and again; a run that is to end must not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_is_to_end_says_what_was_denied() {
    let mut pair = Pair::start(Settings::of("3.6"), Settings::of("3.6").tls()).await;
    user(&mut pair.source.etcd, vec![Permission::read_write("").with_all_keys()]).await;
    let folder = tempfile::TempDir::new().unwrap();
    let file = |name: &str, content: &[u8]| {
        let file = folder.path().join(name);
        fs::write(&file, content).unwrap();
        file.display().to_string()
    };
    let [authority, ..] = pair.target.etcd.certificates().unwrap().client();
    let password = |file: &str| format!("--source-password-file={file}");
    let [wrong, marked] =
        [file("wrong", b"second"), file("marked", b"\xef\xbb\xbffirst\r\n")].map(|file| password(&file));
    let good = fs::read(&authority).unwrap();
    let marked_authority = [&b"\xef\xbb\xbf"[..], &good].concat();
    let flags = ["--once", "--prefix=/a/", "--source-user=mirror"];
    let run = |more: Vec<String>| {
        let (pair, flags) = (&pair, flags.map(str::to_owned).into_iter().chain(more).collect::<Vec<_>>());
        async move {
            let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
            ended(&pair.source, &pair.target, &flags).await
        }
    };
    let refused = run(vec![wrong]).await;
    assert_eq!(refused.code, Some(18), "{}", refused.said);
    assert!(refused.said.contains("authentication failed"), "{}", refused.said);
    fs::write(&authority, [0x30, 0x82, 1, 2]).unwrap();
    let refused = run(vec![marked.clone()]).await;
    assert_eq!(refused.code, Some(18), "{}", refused.said);
    assert!(refused.said.contains("it is binary (DER)"), "{}", refused.said);
    assert!(!refused.said.contains("no answer"), "it was not refused at once: {}", refused.said);
    fs::write(&authority, marked_authority).unwrap();
    let done = run(vec![marked.clone()]).await;
    assert_eq!(done.code, Some(0), "files with a byte-order mark: {}", done.said);
    // A certificate of another authority, which the server's TLS refuses.
    let other = Settings::of("3.6").tls();
    let other = Etcd::start(other).await;
    let (theirs, ours) = (other.certificates().unwrap(), pair.target.etcd.certificates().unwrap());
    for (from, to) in theirs.client().into_iter().zip(ours.client()).skip(1) {
        fs::copy(from, to).unwrap();
    }
    let refused = run(vec![marked]).await;
    assert_eq!(refused.code, Some(18), "{}", refused.said);
    println!("{}", refused.said);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_who_may_write_only_the_prefix_is_told_what_to_grant() {
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/a/k", 10, 10).await;
    let write = |prefix: &str| Permission::read_write(prefix).with_prefix();
    let password = user(&mut pair.target.etcd, vec![write("/a/")]).await;
    let file = format!("--target-password-file={}", password.path().display());
    let flags = ["--once", "--prefix=/a/", "--target-user=mirror", &file];
    let refused = ended(&pair.source, &pair.target, &flags).await;
    assert_eq!(refused.code, Some(18), "{}", refused.said);
    let advice = "READWRITE there, on the mapped prefixes and on /__quorate/";
    assert!(refused.said.contains(advice), "{}", refused.said);
    pair.target.client().await.role_grant_permission("mirror", write("/__quorate/")).await.unwrap();
    let copied = ended(&pair.source, &pair.target, &flags).await;
    assert_eq!(copied.code, Some(0), "{}", copied.said);
}

/// Whatever stands between may end every connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_is_to_end_does_so_if_nothing_comes_through() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k", 1_000, 100).await;
    pair.target.change(|link| link.refused = true);
    let given_up = ended(&pair.source, &pair.target, &["--once", "--give-up-after", "3s"]).await;
    assert_eq!(given_up.code, Some(18), "{}", given_up.said);
    assert!(given_up.said.contains("nothing has come through for 3 s: http"), "{}", given_up.said);
}

/// Such as a balancer that speaks HTTP/1.1 to its clients.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_is_to_end_does_so_before_a_proxy_of_another_protocol() {
    let mut pair = Pair::of("3.6").await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    pair.source.proxies = vec![Proxy::to(listener.local_addr().unwrap()).unwrap()];
    let server = tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            drop(stream.write_all(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n").await);
            drop(stream.shutdown().await);
        }
    });
    let refused = ended(&pair.source, &pair.target, &["--once"]).await;
    assert_eq!(refused.code, Some(18), "{}", refused.said);
    println!("{}", refused.said);
    server.abort();
}
