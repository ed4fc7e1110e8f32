//! Credentials, keys and buckets as users have them. Every server is the test's own, on loopback.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse as _;
use http::StatusCode;
use quorate_fakes::s3::{buckets, s3_settings, serve};
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::programs::{Running, until};
use tempfile::TempDir;

use crate::backup::{PUBLIC, urls};
use crate::program::{SECRET, quorate, with_credentials};

/// A bucket `backups` whose server passes each request through `filter` first.
pub(crate) async fn bucket(
    root: &TempDir,
    filter: impl Fn(&Request) -> Option<StatusCode> + Clone + Send + Sync + 'static,
) -> String {
    std::fs::create_dir_all(root.path().join("backups")).unwrap();
    let layer = from_fn(move |request: Request, next: Next| {
        let refusal = filter(&request);
        async move {
            let Some(status) = refusal else { return next.run(request).await };
            axum::body::to_bytes(request.into_body(), usize::MAX).await.unwrap();
            (status, "<Error><Code>Refused</Code></Error>").into_response()
        }
    });
    serve(buckets(root.path(), Some("secret")).layer(layer)).await
}

fn files(root: &TempDir, end: &str) -> Vec<std::path::PathBuf> {
    let all = std::fs::read_dir(root.path().join("backups")).unwrap().map(|file| file.unwrap().path());
    all.filter(|path| path.to_string_lossy().ends_with(end)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credentials_that_may_only_write_make_backups_and_the_report_says_that_nothing_is_deleted() {
    let (etcd, root) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    // More than one part of an upload.
    etcd.fill("/large/", 900, 10_000).await;
    let url = bucket(&root, |request| {
        (!["PUT", "POST"].contains(&request.method().as_str())).then_some(StatusCode::FORBIDDEN)
    })
    .await;
    let report = root.path().join("report");
    let save = [
        "backup",
        "save",
        "s3://backups",
        "--keep=1",
        "--endpoints",
        &urls(&etcd),
        "--report",
        report.to_str().unwrap(),
    ];
    let (code, output) = with_credentials(&s3_settings(&url), &save);
    assert_eq!((code, files(&root, "Z.db").len(), files(&root, "Z.json").len()), (Some(0), 1, 1), "{output}");
    assert!(std::fs::read_to_string(report).unwrap().contains(r#""notDeleted":"could not list"#));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_with_object_lock_and_without_bulk_deletes_takes_backups_and_a_download_goes_on_after_a_break()
 {
    let (etcd, root) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    etcd.fill("/large/", 900, 10_000).await;
    let broken = Arc::new(AtomicBool::new(false));
    let has_broken = Arc::clone(&broken);
    let url = bucket(&root, move |request| {
        let lacks_checksum =
            request.method() == "PUT" && !request.headers().contains_key("x-amz-checksum-sha256");
        let is_later =
            request.headers().get("range").is_some_and(|range| !range.as_bytes().starts_with(b"bytes=0-"));
        let breaks = is_later && !has_broken.swap(true, Ordering::Relaxed);
        let is_refused =
            lacks_checksum || request.uri().query().is_some_and(|query| query.starts_with("delete"));
        is_refused.then_some(StatusCode::BAD_REQUEST).or(breaks.then_some(StatusCode::SERVICE_UNAVAILABLE))
    })
    .await;
    let settings = [&s3_settings(&url)[..], &[("AWS_CHECKSUM_ALGORITHM", "sha256")]].concat();
    for _ in 0..2 {
        let (code, output) = with_credentials(
            &settings,
            &["backup", "save", "s3://backups", "--keep=1", "--keep-daily=0", "--endpoints", &urls(&etcd)],
        );
        assert_eq!((code, files(&root, "Z.db").len()), (Some(0), 1), "{output}");
    }
    let (code, output) = with_credentials(&settings, &["backup", "check", "s3://backups"]);
    assert!(code == Some(0) && broken.load(Ordering::Relaxed), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_is_added_reaches_the_running_follower_which_keeps_its_last_changes_when_it_is_stopped() {
    let (etcd, root, secret) =
        (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap(), TempDir::new().unwrap());
    let store = root.path().join("backups");
    std::fs::create_dir(&store).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command
        .args(["backup", "follow", "--endpoints", &urls(&etcd)])
        .arg(&store)
        .arg("--credentials")
        .arg(secret.path());
    let mut follower = Running::start(command.stdout(Stdio::null()));
    until("there is a snapshot", async || !files(&root, "Z.json").is_empty()).await;
    std::fs::write(secret.path().join("AGE_RECIPIENTS"), format!("\u{feff}\"{PUBLIC}\"\r\n")).unwrap();
    let revision = etcd.put("/key", "confidential").await;
    // Far less than the time for which it collects changes.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    rustix::process::kill_process(
        rustix::process::Pid::from_child(&follower.0),
        rustix::process::Signal::TERM,
    )
    .unwrap();
    assert!(follower.0.wait().unwrap().success());
    let changes = std::fs::read(&files(&root, ".log")[0]).unwrap();
    assert!(
        changes.starts_with(b"age-encryption.org")
            && !changes.windows(12).any(|part| part == b"confidential")
    );
    let file = root.path().join("new");
    let fetch = ["backup", "fetch", store.to_str().unwrap(), file.to_str().unwrap(), "--at=latest"];
    let (code, output) = with_credentials(&[("AGE_IDENTITY", SECRET)], &fetch);
    assert!(code == Some(0) && output.contains(&format!("Revision {revision}, 1 key,")), "{output}");
}

#[tokio::test]
async fn a_compressed_backup_is_small_and_says_whether_it_is_encrypted() {
    let (etcd, root) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    etcd.put("/text", "compressible ".repeat(50_000)).await;
    let store = root.path().join("backups");
    std::fs::create_dir(&store).unwrap();
    let save = ["backup", "save", store.to_str().unwrap(), "--compress", "--endpoints", &urls(&etcd)];
    let (code, output) = with_credentials(&[("AGE_RECIPIENT", PUBLIC)], &save);
    assert!(
        code == Some(2) && output.contains("AGE_RECIPIENT is not known") && files(&root, "").is_empty(),
        "{output}"
    );
    assert!(quorate(&save).1.contains(" Not encrypted. "));
    let plain = zstd::decode_all(std::fs::File::open(&files(&root, ".db.zst")[0]).unwrap()).unwrap();
    assert!(plain.len() > 650_000);
    assert!(with_credentials(&[("AGE_RECIPIENTS", PUBLIC)], &save).1.contains(" Encrypted. "));
    assert!(files(&root, ".db.zst").iter().all(|file| file.metadata().unwrap().len() < 20_000));
    let (code, output) =
        with_credentials(&[("AGE_IDENTITY", SECRET)], &["backup", "check", store.to_str().unwrap()]);
    assert_eq!((code, output.matches(": whole.").count()), (Some(0), 2), "{output}");
}

#[tokio::test]
async fn a_certificate_is_taken_as_editors_save_it_or_refused_by_its_name() {
    let (etcd, directory) = (Etcd::start(Settings::of("3.6").tls()).await, TempDir::new().unwrap());
    let [authority, certificate, key] =
        etcd.certificates().unwrap().client().map(|file| file.display().to_string());
    let (pem, file) =
        (std::fs::read_to_string(&authority).unwrap(), directory.path().join("ca.crt").display().to_string());
    let health = |content: &[u8], certificate: &str, key: &str| {
        std::fs::write(&file, content).unwrap();
        quorate(&[
            "health",
            "--endpoints",
            &urls(&etcd),
            "--cacert",
            &file,
            "--cert",
            certificate,
            "--key",
            key,
        ])
    };
    for saved in
        [format!("\u{feff}{pem}"), pem.replace('\n', "\r\n"), format!("    {}", pem.replace('\n', "\n    "))]
    {
        let (_, output) = health(saved.as_bytes(), &certificate, &key);
        assert!(output.contains("HEALTHY") && !output.contains("DOWN"), "{output}");
    }
    for wrong in
        [&b""[..], b"\x30\x82\x01\x02", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"]
    {
        let (code, output) = health(wrong, &certificate, &key);
        assert!(code == Some(3) && output.contains("ca.crt cannot be used"), "{output}");
    }
    let (code, output) = health(pem.as_bytes(), &key, &certificate);
    assert!(code == Some(3) && output.contains("swap them"), "{output}");
}

#[tokio::test]
async fn a_user_with_a_password_makes_a_proven_backup() {
    let (mut etcd, directory) = (Etcd::start(Settings::of("3.6").members(3)).await, TempDir::new().unwrap());
    etcd.put("/key", "").await;
    etcd.enable_auth().await;
    let [file, password] =
        ["main.db", "password"].map(|name| directory.path().join(name).display().to_string());
    let save = |content: &str| {
        std::fs::write(&password, content).unwrap();
        quorate(&[
            "backup",
            "save",
            &file,
            "--endpoints",
            &urls(&etcd),
            "--user=root",
            "--password-file",
            &password,
        ])
    };
    let (code, output) = save("\u{feff}secret\r\n");
    assert!(code == Some(0) && output.contains("has the same data"), "{output}");
    let (code, output) = save("mistyped");
    assert!(
        code != Some(0) && output.contains("refuses the user root") && !output.contains("mistyped"),
        "{output}"
    );
}
