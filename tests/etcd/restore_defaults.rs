//! What a client reads after a restore that names no state, and after the command that a listing of `restore-keys` prints.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use jiff::Timestamp;
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::programs::Running;
use tempfile::TempDir;

use crate::backup::save;
use crate::moments::{follow, has_a_snapshot};
use crate::program::{self, quorate};
use crate::undo::{compact, delete, has_stored, listed, run, succeeds};

/// An etcd with `price=old`, a store with its snapshot, and the follower of that store.
async fn followed() -> (Etcd, TempDir, Running) {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    etcd.put("/app/price", "old").await;
    let follower = follow(&etcd, store.path());
    has_a_snapshot(store.path()).await;
    (etcd, store, follower)
}

/// The files whose names end so, in order.
fn files(store: &Path, ending: &str) -> Vec<PathBuf> {
    let all = std::fs::read_dir(store).unwrap().map(|file| file.unwrap().path());
    let mut found: Vec<_> = all.filter(|path| path.extension().is_some_and(|own| own == ending)).collect();
    found.sort();
    found
}

/// Replaces etcd's data with what `backup fetch` writes. Returns the output of the command, which is the error if it fails.
async fn restore(etcd: &mut Etcd, from: &Path, flags: &[&str]) -> Result<String, String> {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("new.db").display().to_string();
    let (code, output) = quorate(&[&["backup", "fetch", from.to_str().unwrap(), &file], flags].concat());
    if code != Some(0) {
        return Err(output);
    }
    etcd.restore(&file, &[]).await;
    Ok(output)
}

/// Runs the last line of a listing in a shell.
fn approve(listing: &str) -> (Option<i32>, String) {
    let arguments = listing.lines().last().unwrap().strip_prefix("  quorate ");
    let script = format!("\"$0\" {}", arguments.unwrap_or_else(|| panic!("no command: {listing}")));
    program::run(Command::new("sh").args(["-c", &script, env!("CARGO_BIN_EXE_quorate")]))
}

#[tokio::test]
async fn a_restore_has_the_stored_changes_unless_a_file_is_named() {
    let (mut etcd, store, follower) = followed().await;
    etcd.put("/app/price", "new").await;
    has_stored(store.path(), etcd.put("/app/order", "1").await).await;
    drop(follower);
    let snapshot = files(store.path(), "db").remove(0);
    let by_name = format!("--file={}", snapshot.file_name().unwrap().display());
    for (from, flags, keys) in [
        (store.path(), &[][..], "order=1 price=new"),
        (store.path(), &[by_name.as_str()], "price=old"),
        (store.path(), &["--at=latest"], "order=1 price=new"),
        (&snapshot, &[], "price=old"),
    ] {
        restore(&mut etcd, from, flags).await.unwrap();
        assert_eq!(listed(&etcd).await, keys, "{} {flags:?}", from.display());
    }
}

#[tokio::test]
async fn a_restore_goes_as_far_as_the_changes_are_whole() {
    let (mut etcd, store, follower) = followed().await;
    let store = store.path();
    let mut revisions = Vec::new();
    for value in ["first", "second", "third"] {
        let revision = etcd.put("/app/price", value).await;
        has_stored(store, revision).await;
        revisions.push(revision);
    }
    drop(follower);
    let second = files(store, "log").into_iter().nth_back(1).unwrap();
    std::fs::write(&second, "damaged").unwrap();
    let advice = format!("--revision={}", revisions[0]);
    let refusal = restore(&mut etcd, store, &[]).await.unwrap_err();
    assert!(refusal.contains(&advice), "{refusal}");
    restore(&mut etcd, store, &[&advice]).await.unwrap();
    assert_eq!(listed(&etcd).await, "price=first");

    std::fs::remove_file(second).unwrap();
    etcd.empty().await;
    let output = restore(&mut etcd, store, &[]).await.unwrap();
    assert!(output.contains(&format!("etcd has reached revision {}, but", revisions[2])), "{output}");
    assert_eq!(listed(&etcd).await, "price=first");
}

#[tokio::test]
async fn the_time_of_a_restored_state_is_not_before_its_last_write() {
    let (mut etcd, store, follower) = followed().await;
    has_stored(store.path(), etcd.put("/app/price", "first").await).await;
    // These two share a file, whose name has the time of the first.
    etcd.put("/app/price", "second").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let sent = Timestamp::now();
    has_stored(store.path(), etcd.put("/app/price", "last").await).await;
    drop(follower);
    let output = restore(&mut etcd, store.path(), &["--at=latest"]).await.unwrap();
    assert_eq!(listed(&etcd).await, "price=last");
    let time = output.split_once(" UTC.").and_then(|(before, _)| before.rsplit_once(" at ")).unwrap().1;
    assert!(format!("{time}Z").parse::<Timestamp>().unwrap() >= sent, "sent at {sent}: {output}");
}

#[tokio::test]
async fn without_a_state_deleted_keys_get_their_last_values() {
    let (etcd, store, _follower) = followed().await;
    etcd.put("/app/price", "new").await;
    etcd.put("/app/order", "1").await;
    delete(&etcd, "/app/").await;
    succeeds("restore-keys --prefix=/app/ --yes", &etcd, None);
    assert_eq!(listed(&etcd).await, "order=1 price=new");

    etcd.put("/app/price", "newer").await;
    has_stored(store.path(), delete(&etcd, "/app/").await).await;
    compact(&etcd).await;
    let (code, output) = approve(&succeeds("restore-keys --prefix=/app/", &etcd, Some(store.path())));
    assert_eq!((code, listed(&etcd).await.as_str()), (Some(0), "order=1 price=newer"), "{output}");
}

#[tokio::test]
async fn without_history_the_advice_leads_to_the_newest_backup() {
    let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    etcd.put("/app/price", "old").await;
    assert_eq!(save(&etcd, store.path()).0, Some(0));
    delete(&etcd, "/app/").await;
    compact(&etcd).await;
    let (code, output) = run("restore-keys --prefix=/app/ --yes", &etcd, Some(store.path()));
    assert!(code == Some(1) && output.contains("--at latest"), "{output}");
    succeeds("restore-keys --prefix=/app/ --yes --at latest", &etcd, Some(store.path()));
    assert_eq!(listed(&etcd).await, "price=old");
}

#[tokio::test]
async fn the_command_of_a_listing_writes_what_was_listed_and_nothing_else() {
    for is_from_backup in [false, true] {
        let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
        for key in ["a", "b", "rewritten"] {
            etcd.put(format!("/app/it's/{key}"), "old").await;
        }
        let saved = etcd.put("/app/obsolete", "old").await;
        assert_eq!(save(&etcd, store.path()).0, Some(0));
        delete(&etcd, "/app/it's/").await;
        etcd.put("/app/it's/rewritten", "new").await;
        let state = if is_from_backup { format!(" --revision={saved}") } else { " --undo".to_owned() };
        let from = is_from_backup.then_some(store.path());
        let listing = succeeds(&format!("restore-keys --prefix=/app/{state}"), &etcd, from);
        assert!(listing.contains("2 deleted, to restore:\n  /app/it's/a\n  /app/it's/b\n"), "{listing}");

        // The application goes on, and deletes on purpose.
        etcd.put("/app/job", "done").await;
        for key in ["/app/job", "/app/obsolete", "/app/it's/rewritten"] {
            delete(&etcd, key).await;
        }
        let (code, output) = approve(&listing);
        assert_eq!((code, listed(&etcd).await.as_str()), (Some(0), r"it\'s/a=old it\'s/b=old"), "{output}");
    }
}

#[tokio::test]
async fn a_write_after_the_listing_is_not_overwritten() {
    for is_from_backup in [false, true] {
        let (etcd, store) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
        for key in ["a", "b", "c", "d"] {
            etcd.put(format!("/app/it's/{key}"), "old").await;
        }
        assert_eq!(save(&etcd, store.path()).0, Some(0));
        delete(&etcd, "/app/").await;
        etcd.put("/app/it's/c", "reviewed").await;
        etcd.put("/app/it's/d", "reviewed").await;
        let state = if is_from_backup { "--at=latest" } else { "--undo" };
        let from = is_from_backup.then_some(store.path());
        let listing = succeeds(&format!("restore-keys --prefix=/app/it's/ --overwrite {state}"), &etcd, from);
        let until = etcd.head().await;
        etcd.put("/app/it's/b", "later").await;
        etcd.put("/app/it's/d", "later").await;

        let left = format!("2 changed after revision {until}, left alone:\n  /app/it's/b\n  /app/it's/d\n");
        let (_, again) = approve(&listing.replace(" --yes", ""));
        assert!(again.contains(&left) && again.contains("1 deleted, to restore"), "{again}");
        let (code, output) = approve(&listing);
        assert!(code == Some(1) && output.contains(&left) && output.contains("Keys written: 2."), "{output}");
        assert_eq!(listed(&etcd).await.replace(r"it\'s/", ""), "a=old b=later c=old d=later");

        delete(&etcd, "/app/").await;
        compact(&etcd).await;
        let (code, output) = approve(&listing);
        assert_eq!((code, listed(&etcd).await.as_str()), (Some(2), ""), "{output}");
    }
}

#[tokio::test]
async fn until_is_refused_unless_it_ends_a_range_that_etcd_has() {
    let etcd = Etcd::start(Settings::of("3.6")).await;
    etcd.put("/app/price", "old").await;
    delete(&etcd, "/app/").await;
    for (flags, advice) in [
        ("--until=3", "name the revision before them with --revision"),
        ("--undo --revision=2 --until=4", "leave --until and --yes out"),
        ("--undo --revision=3 --until=2", "name an earlier state"),
    ] {
        let (code, output) = run(&format!("restore-keys --prefix=/app/ --yes {flags}"), &etcd, None);
        assert!(code == Some(3) && output.contains(advice), "{flags}: {output}");
    }
    assert_eq!(listed(&etcd).await, "");
}
