//! Whether a new cluster can start from a store, and what it would leave behind.

use std::sync::{Arc, Mutex};

use http::StatusCode;
use quorate_backup::choose::{REVISION_BUMP as BUMP, Refusal, Request, Target};
use quorate_backup::recovery::used_before;
use quorate_fakes::s3::s3_settings;
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_report::backup::manifest::{Manifest, Parent};
use tempfile::TempDir;

use crate::backup::{PUBLIC, SECRET, urls, with_credentials};
use crate::stores::bucket;
use crate::timelines::{Files, asking, at, main};

fn new_cluster(target: Target) -> Request {
    Request { for_cluster: Some("main".to_owned()), for_namespace: Some("live".to_owned()), ..asking(target) }
}

/// A backup of a namespace, whose cluster was restored from a revision of a cluster ID.
fn backup(
    files: &Files,
    (id, namespace): (u64, &str),
    second: i64,
    revision: i64,
    parent: Option<(&str, i64)>,
) {
    files.edit(&files.backup(&main(id), second, revision), |manifest| {
        manifest.namespace = Some(namespace.to_owned());
        manifest.parent = parent.map(|(id, revision)| Parent { cluster_id: id.to_owned(), revision });
    });
}

#[tokio::test]
async fn a_choice_that_has_stayed_in_git_is_used_again_only_with_consent_that_counts_once() {
    let files = Files::new();
    backup(&files, (1, "live"), 0, 5, None);
    files.changes(&main(1), 20, 6..=10, None);
    let asks = async |request: &Request| {
        let choice = files.choose(request).await.unwrap();
        used_before(&files.catalog().await.1, request, &choice).map(|later| later.id.clone())
    };
    let time = new_cluster(Target::Time(at(21)));
    assert_eq!(asks(&time).await, None, "the first time");
    backup(&files, (2, "live"), 100, BUMP + 20, Some(("1", 7)));
    assert_eq!(asks(&time).await.as_deref(), Some("2"));
    assert_eq!(asks(&new_cluster(Target::Revision(7))).await.as_deref(), Some("2"));
    assert_eq!(asks(&new_cluster(Target::Revision(6))).await, None, "a new choice");
    assert_eq!(asks(&new_cluster(Target::Latest)).await, None);
    let by_id = Request { cluster_id: Some("1".to_owned()), ..new_cluster(Target::Latest) };
    assert_eq!(asks(&by_id).await.as_deref(), Some("2"), "although that ID has later revisions");
    assert_eq!(asks(&Request { for_namespace: Some("copy".to_owned()), ..time.clone() }).await, None);
    let confirmed = Request { for_cluster_id: Some("2".to_owned()), ..time };
    assert_eq!(asks(&confirmed).await, None);
    backup(&files, (3, "live"), 200, 2 * BUMP + 30, Some(("1", 7)));
    assert_eq!(asks(&confirmed).await.as_deref(), Some("3"));
}

#[tokio::test]
async fn a_rehearsal_in_another_namespace_neither_blocks_a_recovery_nor_is_taken_for_it() {
    let files = Files::new();
    backup(&files, (1, "live"), 0, 5, None);
    backup(&files, (2, "rehearsal"), 100, BUMP + 5, Some(("1", 5)));
    let found = files.choose(&new_cluster(Target::Latest)).await;
    assert!(matches!(&found, Err(Refusal::SeveralIds(ids)) if *ids == ["1", "2"]), "{found:?}");
    backup(&files, (1, "live"), 200, 9, None);
    assert_eq!(files.choose(&new_cluster(Target::Latest)).await.unwrap().revision, Some(9));
    assert!(matches!(files.choose(&asking(Target::Latest)).await, Err(Refusal::SeveralIds(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn an_archived_backup_blocks_only_what_it_could_change() {
    let (etcd, root) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    let archived = Arc::new(Mutex::new("nothing".to_owned()));
    let known = archived.clone();
    let url = bucket(&root, move |request| {
        request.uri().path().contains(known.lock().unwrap().as_str()).then_some(StatusCode::FORBIDDEN)
    })
    .await;
    let run = |arguments: &[&str]| with_credentials(&s3_settings(&url), &[&["backup"], arguments].concat());
    let (report, endpoints) = (root.path().join("report").display().to_string(), urls(&etcd));
    let save = async || {
        etcd.client().await.put("key", "", None).await.unwrap();
        let (code, output) =
            run(&["save", "s3://backups", "--schedule=main", "--report", &report, "--endpoints", &endpoints]);
        assert_eq!(code, Some(0), "{output}");
        (serde_json::from_slice::<Manifest>(&std::fs::read(&report).unwrap()).unwrap(), output)
    };
    let archive = |file: &str| file.trim_end_matches(".db").clone_into(&mut archived.lock().unwrap());
    let (first, second) = (save().await.0, save().await.0);
    archive(&first.file);
    let (third, output) = save().await;
    assert!(output.contains("Older backups cannot be read") && third.unreadable.is_some(), "{output}");
    assert_eq!(third.not_recoverable, None);
    let into = root.path().join("new.db").display().to_string();
    let fetch = |flag: &str| run(&["fetch", "s3://backups", &into, flag]);
    assert!(fetch("--at=latest").1.contains("Revision 4"));
    assert_eq!(fetch(&format!("--file={}", second.file)).0, Some(0));
    assert!(fetch("--revision=2").1.contains("could not read"));
    let (code, output) = run(&["list", "s3://backups"]);
    assert!(code == Some(0) && output.contains(&format!("{} cannot be read", first.file)), "{output}");
    // An older state is not taken in its place.
    archive(&third.file);
    let (code, output) = fetch("--at=latest");
    assert!(code != Some(0) && output.contains("could not read"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_schedule_reports_keys_that_do_not_match_and_a_second_writer() {
    const OTHER: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    let (live, other) = (Etcd::start(Settings::of("3.6")).await, Etcd::start(Settings::of("3.6")).await);
    let (store, report) = (TempDir::new().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let save = async |etcd: &Etcd, namespace: &str, recipient: &str| {
        // Names have whole seconds.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        let (store, file) = (store.path().to_str().unwrap(), report.path().to_str().unwrap());
        let arguments = [
            "backup",
            "save",
            store,
            "--schedule=main",
            "--for-namespace",
            namespace,
            "--report",
            file,
            "--endpoints",
            &urls(etcd),
        ];
        let (code, output) =
            with_credentials(&[("AGE_RECIPIENTS", recipient), ("AGE_IDENTITY", SECRET)], &arguments);
        assert_eq!(code, Some(0), "{output}");
        serde_json::from_slice::<Manifest>(&std::fs::read(file).unwrap())
            .unwrap()
            .not_recoverable
            .unwrap_or_default()
    };
    assert!(save(&live, "live", OTHER).await.starts_with("no key of AGE_IDENTITY belongs"));
    assert_eq!(save(&live, "live", PUBLIC).await, "");
    save(&other, "rehearsal", PUBLIC).await;
    assert!(
        save(&live, "live", PUBLIC).await.contains("in the namespace rehearsal, writes to the same place")
    );
    assert_eq!(save(&live, "live", PUBLIC).await, "", "it has ended");
    // The same namespace of another Kubernetes.
    save(&other, "live", PUBLIC).await;
    save(&live, "live", PUBLIC).await;
    assert!(save(&live, "live", PUBLIC).await.starts_with("a new cluster could not choose"));
}
