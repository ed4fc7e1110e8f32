//! Members that bootstrap from the volume of a member that has lost its quorum.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_real_etcd::guarded::cluster::{Cluster, Member};
use quorate_real_etcd::guarded::http;
use quorate_real_etcd::guarded::programs::{guard, on_every_minor, wait_until};
use quorate_real_etcd::guarded::wal::frames;
use serde_json::Value;

fn inspect(member: &Member) -> Value {
    let output = Command::new(guard()).arg("inspect").arg(&member.volume).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// A new member that starts from the volume of `survivor`.
fn heir(cluster: &Cluster, survivor: &Member) -> Member {
    let heir = cluster.spare(7).variable("QUORATE_SURVIVOR", survivor.volume.display());
    heir.variable("QUORATE_GIVES_UP", survivor.stamp()["clusterID"].as_str().unwrap())
}

/// All files below a directory.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(contents(&path));
        } else {
            all.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    all
}

/// Edits the records of a short log, and drops the space that etcd has reserved.
fn edit_log(member: &Member, edit: impl FnOnce(&mut Vec<u8>, &[usize])) {
    let path = member.data().join("wal/0000000000000000-0000000000000000.wal");
    let mut bytes = fs::read(&path).unwrap();
    let frames = frames(&bytes);
    bytes.truncate(*frames.last().unwrap());
    edit(&mut bytes, &frames);
    fs::write(path, bytes).unwrap();
    drop(fs::remove_file(member.data().join("wal/0.tmp")));
}

/// A cluster of one that has stopped with 30 keys.
fn stopped(minor: &'static str) -> Cluster {
    let cluster = Cluster::new(minor, 1);
    let running = cluster.members[0].serve();
    cluster.members[0].put_many('a', 30);
    drop(running.stop());
    cluster
}

#[test]
fn a_write_above_the_survivors_commit_is_kept_and_the_old_majority_cannot_mix_in() {
    on_every_minor(|minor| {
        let cluster = Cluster::new(minor, 3);
        let (survivor, others) = cluster.members.split_first().unwrap();
        let running = cluster.start();
        survivor.put_many('a', 30);
        let database = survivor.data().join("snap/db");
        let mut running = running.into_iter();
        drop(running.next().unwrap().stop());
        let earlier = fs::read(&database).unwrap();
        let again = survivor.serve();
        wait_until("a write is acknowledged", || http::put(survivor.client, "tail", "the last one").is_ok());
        // This write is answered only when the one before it is in the log.
        survivor.put_many('b', 1);
        drop((again, running));
        // As if the power had failed while the record behind that write was being written.
        fs::write(&database, earlier).unwrap();
        edit_log(survivor, |bytes, frames| {
            let write = bytes.windows(12).rposition(|part| part == b"the last one").unwrap();
            bytes.truncate(frames.iter().find(|frame| **frame > write).unwrap() + 11);
        });
        let before = contents(&survivor.volume);
        let found = inspect(survivor);
        assert!(found["index"].as_u64() > found["commit"].as_u64() && found["damage"].is_null(), "{found}");

        // At the survivor's address, where the others look for it.
        let url = format!("http://{}", survivor.peer);
        let heir = heir(&cluster, survivor).flag("listen-peer-urls", url);
        let _serving = heir.serve();
        assert_eq!((http::count(heir.client, 'a'), http::count(heir.client, 't')), (Ok(30), Ok(1)));
        assert!(contents(&survivor.volume).eq(&before), "the survivor's volume was changed");
        assert!(!heir.volume.join("salvaging").exists());

        let _back: Vec<_> = others.iter().map(Member::start).collect();
        others[0].put_many('o', 3);
        heir.put_many('n', 3);
        assert_eq!((http::count(heir.client, 'o'), http::count(others[0].client, 'n')), (Ok(0), Ok(0)));
        let id = |member: &Member| http::status(member.client).unwrap().cluster_id;
        assert_ne!(id(&heir), id(&others[0]));
    });
}

#[test]
fn a_single_member_with_a_damaged_or_missing_log_gives_its_database() {
    on_every_minor(|minor| {
        let cluster = stopped(minor);
        let survivor = &cluster.members[0];
        let restored = |heir: Member, damage: &str| {
            let found = inspect(survivor);
            assert!(found["damage"].as_str().unwrap().contains(damage), "{found}");
            let _serving = heir.serve();
            assert_eq!(http::count(heir.client, 'a'), Ok(30));
        };
        edit_log(survivor, |bytes, _| {
            let write = bytes.windows(5).position(|part| part == b"value").unwrap();
            bytes[write] ^= 1;
        });
        restored(heir(&cluster, survivor), "is damaged at byte");
        fs::remove_dir_all(survivor.data().join("wal")).unwrap();
        restored(heir(&cluster, survivor).on_another_volume(), "there is no log");
    });
}

#[test]
fn a_database_that_is_ahead_of_an_intact_log_is_used() {
    on_every_minor(|minor| {
        let cluster = stopped(minor);
        let survivor = &cluster.members[0];
        edit_log(survivor, |bytes, frames| bytes.truncate(frames[frames.len() / 2]));
        assert_eq!(inspect(survivor)["damage"], Value::Null);
        let heir = heir(&cluster, survivor);
        let _serving = heir.serve();
        assert_eq!(http::count(heir.client, 'a'), Ok(30));
    });
}

#[test]
fn no_member_starts_from_a_foreign_volume_or_a_bad_database_and_the_next_try_begins_anew() {
    let cluster = stopped("3.6");
    let survivor = &cluster.members[0];
    let heir = heir(&cluster, survivor);
    let refused = |member: &Member, words: &str| {
        let ended = member.run();
        assert_eq!(ended.report["cause"], "RestoreFailed", "{ended:#?}");
        assert!(ended.report["message"].as_str().unwrap().contains(words), "{ended:#?}");
        assert!(!member.data().exists());
    };
    let foreign = "has no data of this EtcdCluster";
    refused(&heir.clone().variable("QUORATE_GIVES_UP", "c1"), foreign);
    refused(&heir.clone().on_another_volume().variable("QUORATE_CLUSTER_UID", "other"), foreign);
    let database = survivor.data().join("snap/db");
    let whole = fs::read(&database).unwrap();
    fs::write(&database, vec![7; whole.len()]).unwrap();
    refused(&heir, "could not be applied");
    assert!(heir.volume.join("salvaging").exists(), "as after a crash");
    fs::write(&database, whole).unwrap();
    let running = heir.serve();
    heir.put_many('b', 1);
    drop(running.stop());
    // A container that restarts needs the survivor no more.
    fs::remove_dir_all(&survivor.volume).unwrap();
    let _serving = heir.serve();
    assert_eq!((http::count(heir.client, 'a'), http::count(heir.client, 'b')), (Ok(30), Ok(1)));
}
