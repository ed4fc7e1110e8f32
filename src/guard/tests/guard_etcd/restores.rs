//! Members that bootstrap from a backup.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, thread};

use quorate_real_etcd::guarded::cluster::{Cluster, Member};
use quorate_real_etcd::guarded::http;
use quorate_real_etcd::guarded::programs::on_every_minor;

/// A snapshot with 30 keys of one letter and what else a database may hold, and a new member that starts from it.
fn backup(minor: &'static str) -> (Cluster, Member, PathBuf) {
    let cluster = Cluster::new(minor, 1);
    let guard = cluster.members[0].serve();
    cluster.members[0].put_many('a', 30);
    let ctl = |arguments: &[&str]| cluster.ctl(0, arguments).unwrap();
    let lease = format!("{:x}", ctl(&["lease", "grant", "3600"])["ID"].as_i64().unwrap());
    for value in ["1", "2"] {
        ctl(&["put", "changed", value]);
        ctl(&["put", "deleted", value]);
        ctl(&["put", "leased", value, "--lease", &lease]);
    }
    ctl(&["del", "deleted"]);
    let file = cluster.members[0].state.join("backup.db");
    // `snapshot save` prints no JSON.
    drop(cluster.ctl(0, &["snapshot", "save", file.to_str().unwrap()]));
    drop(guard.stop());
    let member = cluster.spare(7);
    let on_volume = member.volume.join("restore.db");
    fs::copy(file, &on_volume).unwrap();
    let member = member.variable("QUORATE_RESTORE", on_volume.display());
    (cluster, member, on_volume)
}

#[test]
fn a_member_starts_from_a_backup_once_and_with_the_ids_of_a_first_start() {
    on_every_minor(|minor| {
        let (cluster, member, snapshot) = backup(minor);
        let held = |member| cluster.ctl_of(member, &["get", "", "--prefix"]).unwrap()["kvs"].clone();
        let guard = cluster.members[0].serve();
        let before = held(&cluster.members[0]);
        assert_eq!(before.as_array().map(Vec::len), Some(32));
        drop(guard.stop());
        let guard = member.serve();
        assert_eq!(held(&member), before, "with their revisions, versions and leases");
        let restored = http::status(member.client).unwrap();
        assert_eq!(http::count(member.client, 'a'), Ok(30));
        assert!(!snapshot.exists(), "it is of no more use, and takes room");
        member.put_many('b', 1);
        drop(guard.stop());
        // A Pod that still has the variable finds the member's own data.
        fs::write(&snapshot, "of another time").unwrap();
        let guard = member.serve();
        assert_eq!((http::count(member.client, 'a'), http::count(member.client, 'b')), (Ok(30), Ok(1)));
        assert!(!snapshot.exists());
        drop(guard.stop());
        let empty = member.on_another_volume().variable("QUORATE_RESTORE", "");
        let _guard = empty.serve();
        let first = http::status(empty.client).unwrap();
        assert_eq!((restored.cluster_id, restored.member_id), (first.cluster_id, first.member_id));
    });
}

#[test]
fn without_a_whole_backup_no_member_starts_empty() {
    let (_cluster, member, snapshot) = backup("3.6");
    let whole = fs::read(&snapshot).unwrap();
    fs::write(&snapshot, &whole[..whole.len() / 2]).unwrap();
    let refused = member.start().wait();
    assert_eq!((refused.code, refused.report["cause"].as_str()), (Some(78), Some("RestoreFailed")));
    let message = refused.report["message"].as_str().unwrap().to_owned();
    assert!(message.starts_with("the backup could not be restored: "), "{message}");
    fs::remove_file(&snapshot).unwrap();
    let refused = member.start().wait();
    assert_eq!(refused.report["message"], "the member starts from a backup, which is not on its volume");
    assert!(!member.data().exists());
    fs::write(&snapshot, whole).unwrap();
    let _guard = member.serve();
    assert_eq!(http::count(member.client, 'a'), Ok(30));
}

#[test]
fn a_node_that_crashes_at_any_moment_of_a_restore_has_all_keys_in_the_end() {
    thread::scope(|scope| {
        for offset in [0, 20] {
            scope.spawn(move || {
                for moment in (offset..240).step_by(40) {
                    let (_cluster, member, _) = backup("3.6");
                    let guard = member.start();
                    // A fixed time, not a wait for a condition: the test needs a crash at this moment.
                    thread::sleep(Duration::from_millis(moment));
                    guard.crash();
                    let guard = member.serve();
                    assert_eq!(http::count(member.client, 'a'), Ok(30), "crashed after {moment} ms");
                    drop(guard.stop());
                }
            });
        }
    });
}
