//! What `backup fetch` writes, judged by etcd's own programs; and snapshots as other tools leave them.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use etcd_client::{CompactionOptions, DeleteOptions, Permission, PutOptions};
use prost::Message as _;
use quorate_backup::change_log::{LogEntry, Piece, text};
use quorate_backup::inspect::inspect;
use quorate_backup::series::Series;
use quorate_etcd::ClusterId;
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::programs::program;
use quorate_support::size::{minors, quick_or_thorough};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::backup::{fill, save};
use crate::key_value::Record;
use crate::program::quorate;

/// The flags of the guard.
const RAISED: [&str; 2] = ["--bump-revision=1000000000", "--mark-compacted"];
/// Children of a full branch page.
const BRANCH: usize = 89;

/// A store with a backup of an empty etcd, and a put of one of so many keys in each revision. Two values do not fit a leaf.
async fn store_with_puts(etcd: &Etcd, puts: usize, keys: usize) -> TempDir {
    let store = TempDir::new().unwrap();
    assert_eq!(save(etcd, store.path()).0, Some(0));
    let id = etcd.client().await.status().await.unwrap().header().unwrap().cluster_id();
    let number = |number: usize| i64::try_from(number).unwrap();
    let put = |at: usize| {
        let (key, created, version) =
            (format!("/k/{:05}", at % keys).into_bytes(), number(at % keys + 2), number(at / keys + 1));
        LogEntry::Put(
            number(at + 2),
            Record { key, created, modified: number(at + 2), version, value: vec![b'v'; 2000], lease: 0 }
                .encode_to_vec(),
        )
    };
    let piece = Piece::new(
        &Series::new("etcd", ClusterId(id)),
        2..=number(puts + 1),
        jiff::Timestamp::now().as_millisecond(),
    );
    std::fs::write(store.path().join(piece.name), text(&(0..puts).map(put).collect::<Vec<_>>())).unwrap();
    store
}

fn fetch(from: &Path, into: &Path, flags: &[&str]) -> (Option<i32>, String) {
    quorate(&[&["backup", "fetch", from.to_str().unwrap(), into.to_str().unwrap()], flags].concat())
}

/// `etcdutl snapshot status` runs bbolt's own check of all pages.
#[tokio::test]
async fn etcd_empties_and_defragments_a_rebuilt_database_at_every_edge_of_a_page() {
    let edges =
        quick_or_thorough(vec![BRANCH], vec![2, BRANCH, 2 * BRANCH, BRANCH * BRANCH, BRANCH * (BRANCH + 1)]);
    let sizes: Vec<usize> = edges.into_iter().flat_map(|edge| edge - 1..=edge + 2).collect();
    for minor in minors() {
        let (mut etcd, directory) = (Etcd::start(Settings::of(minor)).await, TempDir::new().unwrap());
        let (store, file) = (
            store_with_puts(&etcd, sizes[sizes.len() - 1], usize::MAX).await,
            directory.path().join("new.db"),
        );
        for &leaves in &sizes {
            let (code, output) = fetch(store.path(), &file, &[&format!("--revision={}", leaves + 1)]);
            assert_eq!(code, Some(0), "{output}");
            let status = Command::new(program(minor, "etcdutl"))
                .args(["snapshot", "status"])
                .arg(&file)
                .output()
                .unwrap();
            assert!(
                status.status.success(),
                "{minor}, {leaves} leaves: {}",
                String::from_utf8_lossy(&status.stderr)
            );
            etcd.restore(file.to_str().unwrap(), &RAISED).await;
            let (mut client, mut deleted) = (etcd.client().await, 0);
            // The last leaf, the last two, and all.
            for first in [leaves - 1, leaves.saturating_sub(3), 0] {
                let answer = client
                    .delete(format!("/k/{first:05}"), Some(DeleteOptions::new().with_from_key()))
                    .await
                    .unwrap();
                deleted += answer.deleted();
                let revision = client.put("/a", "", None).await.unwrap().header().unwrap().revision();
                client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
            }
            client.defragment().await.unwrap();
            assert_eq!((usize::try_from(deleted), etcd.held("").await.len()), (Ok(leaves), 1), "{minor}");
        }
    }
}

#[tokio::test]
async fn a_rebuilt_database_is_as_large_as_its_live_data_and_must_fit_the_member() {
    let (mut etcd, directory) = (
        Etcd::start(Settings::of("3.6").flag("quota-backend-bytes", 2 << 20)).await,
        TempDir::new().unwrap(),
    );
    let (store, file) = (store_with_puts(&etcd, 4000, 100).await, directory.path().join("new.db"));
    for (flags, words) in [
        (["--quota=400000", "--volume=1000000000"], "raise spec.quotaBackend to at least 1Mi"),
        (["--quota=2000000", "--volume=60000000"], "raise spec.storage.size"),
    ] {
        let (code, output) = fetch(store.path(), &file, &[&["--at=latest"], &flags[..]].concat());
        assert!(code == Some(2) && output.contains(words) && !file.exists(), "{output}");
    }
    let (code, output) = fetch(store.path(), &file, &["--at=latest", "--quota=2000000", "--above=7000"]);
    assert!(code == Some(0) && output.contains("Revision 4001, 100 keys"), "{output}");
    assert_eq!(std::fs::read_to_string(file.with_extension("db.json")).unwrap(), r#"{"bump":1000002999}"#);
    etcd.restore(file.to_str().unwrap(), &RAISED).await;
    etcd.put("/after", "").await;
    let mut files = std::fs::read_dir(&store).unwrap().map(|file| file.unwrap().path());
    let snapshot = files.find(|path| path.extension().is_some_and(|ending| ending == "db")).unwrap();
    let (_, output) = fetch(&snapshot, &file, &[]);
    assert!(output.contains("4000 later revisions are kept"), "{output}");
}

#[tokio::test]
async fn a_member_gets_auth_as_its_spec_says_and_leases_only_if_wanted() {
    for minor in minors() {
        let (mut etcd, directory) = (Etcd::start(Settings::of(minor).tls()).await, TempDir::new().unwrap());
        let mut client = etcd.client().await;
        let lease = client.lease_grant(3600, None).await.unwrap().id();
        client.put("/lock", "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
        etcd.user("reader", "reader", vec![Permission::read("/lock")]).await;
        let [off, on, file] = ["off.db", "on.db", "new.db"].map(|name| directory.path().join(name));
        etcd.snapshot(off.to_str().unwrap());
        // The certificate's common name.
        let (code, output) = fetch(&off, &on, &["--quota=100000000", "--auth-user=client"]);
        assert!(
            code == Some(0) && output.contains("is turned on") && output.contains("Keys with leases: 1."),
            "{output}"
        );
        etcd.restore(on.to_str().unwrap(), &RAISED).await;
        let mut client = etcd.client().await;
        client.put("/written", "", None).await.unwrap();
        assert!(client.user_list().await.is_err(), "{minor}: applications are not root");
        let mut reader = etcd.client_as("reader").await;
        assert!(
            reader.get("/lock", None).await.unwrap().count() == 1
                && reader.get("/written", None).await.is_err()
        );

        let (_, output) = fetch(&on, &file, &["--quota=100000000", "--auth-user=other"]);
        assert!(output.contains("The user other has no role in the backup"), "{output}");

        let kept = ["--quota=100000000", "--kept-auth-user=other"];
        let (_, output) = fetch(&on, &file, &kept);
        assert!(output.contains("Auth is on.") && output.contains("The user other has no role"), "{output}");
        let (code, output) = fetch(&on, &file, &["--quota=100000000", "--refuse-auth"]);
        assert!(code == Some(2) && output.contains("set spec.auth.enabled"), "{output}");
        let (_, output) = fetch(&off, &file, &kept);
        assert!(output.contains("Auth is off."), "{output}");

        let (code, output) = fetch(&on, &file, &["--quota=100000000", "--drop-leases"]);
        assert!(code == Some(0) && output.contains("is turned OFF"), "{output}");
        etcd.restore(file.to_str().unwrap(), &RAISED).await;
        let mut client = etcd.client().await;
        assert_eq!(client.user_get("root").await.unwrap().roles(), ["root"], "{minor}");
        assert!(
            etcd.held("").await.is_empty() && client.leases().await.unwrap().leases().is_empty(),
            "{minor}"
        );
    }
}

/// The checksum is that of what etcd has read from its disk.
#[tokio::test]
async fn damage_outside_the_keys_is_found() {
    let (etcd, directory) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    let (mut client, id) = (etcd.client().await, 0x7777_7777_7777_0000);
    for number in 0..600 {
        client
            .lease_grant(3600, Some(etcd_client::LeaseGrantOptions::new().with_id(id + number)))
            .await
            .unwrap();
    }
    client.defragment().await.unwrap();
    let file = directory.path().join("main.db");
    assert_eq!(save(&etcd, &file).0, Some(0));
    assert_eq!(inspect(&file).unwrap().metadata.leases, 600);
    let mut bytes = std::fs::read(&file).unwrap();
    bytes.truncate(bytes.len() - 32);
    let has_lease = |page: &&mut [u8]| page.windows(8).any(|part| part == (id + 301).to_be_bytes());
    bytes.chunks_mut(4096).filter(has_lease).for_each(|page| page.fill(0));
    std::fs::write(&file, [&bytes[..], &Sha256::digest(&bytes)].concat()).unwrap();
    let (code, output) = quorate(&["backup", "check", file.to_str().unwrap()]);
    assert!(code == Some(2) && output.contains("is damaged"), "{output}");
}

#[tokio::test]
async fn snapshots_of_other_tools_are_unpacked_and_a_members_file_needs_consent() {
    let (mut etcd, directory) = (Etcd::start(Settings::of("3.6")).await, TempDir::new().unwrap());
    fill(&etcd).await;
    let (held, plain, file) =
        (etcd.held("").await, directory.path().join("plain.db"), directory.path().join("new.db"));
    etcd.snapshot(plain.to_str().unwrap());
    let whole = std::fs::read(&plain).unwrap();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&whole).unwrap();
    // Like Go's, it writes the sizes after the data.
    let mut zip = zip::ZipWriter::new_stream(Vec::new());
    zip.start_file("on-demand-1", zip::write::SimpleFileOptions::default()).unwrap();
    zip.write_all(&whole).unwrap();
    let (gzip, zip) = (gzip.finish().unwrap(), zip.finish().unwrap().into_inner());
    let alone = |name: &str, bytes: &[u8], flags: &[&str]| {
        let store = TempDir::new().unwrap();
        std::fs::write(store.path().join(name), bytes).unwrap();
        fetch(store.path(), &file, flags)
    };
    for (name, bytes) in [
        ("Full-00000000-00000242-1790000000.gz", &gzip),
        ("on-demand-1.zip", &zip),
        ("etcd-snapshot-node-1790000000", &whole),
    ] {
        let (code, output) = alone(name, bytes, &[]);
        assert!(code == Some(0) && std::fs::read(&file).unwrap() == whole, "{name}: {output}");
        let (code, output) = alone(name, &bytes[..bytes.len() / 2], &[]);
        assert!(code == Some(2) && output.contains(" cut"), "{name}: {output}");
    }
    let member = &whole[..whole.len() - 32];
    let (code, output) = alone("db", member, &[]);
    assert!(code == Some(2) && output.contains("--member-file"), "{output}");
    assert_eq!(alone("db", member, &["--member-file"]).0, Some(0));
    etcd.restore(file.to_str().unwrap(), &[]).await;
    assert_eq!(etcd.held("").await, held);
}
