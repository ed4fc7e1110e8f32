//! Reads logs of real etcds.

use std::fs;

use quorate_guard::identity::{HexId, Identity};
use quorate_guard::tail::Tail;
use quorate_real_etcd::guarded::cluster::{Cluster, Member};
use quorate_real_etcd::guarded::http;
use quorate_real_etcd::guarded::programs::{on_every_minor, wait_until};
use quorate_real_etcd::guarded::wal::{position, read};

fn segments(member: &Member) -> Vec<String> {
    let entries = fs::read_dir(member.data().join("wal")).unwrap().map(|entry| entry.unwrap().path());
    let segments = entries.filter(|path| path.extension().is_some_and(|extension| extension == "wal"));
    let mut names: Vec<_> = segments.map(|path| path.display().to_string()).collect();
    names.sort();
    names
}

#[test]
fn a_log_says_what_its_etcd_says_also_with_many_segments_and_after_a_purge() {
    on_every_minor(|minor| {
        let cluster = Cluster::new(minor, 1);
        let member = cluster.members[0].clone().flag("snapshot-count", 20);
        let guard = member.serve();
        let directory = member.data().join("wal");
        let mut followed = Tail::new(directory.clone());
        let compare = |followed: &mut Tail| {
            let mut said = http::status(member.client).unwrap();
            // etcd writes entries of its own, too.
            wait_until("all is written", || {
                followed.advance().unwrap();
                said = http::status(member.client).unwrap();
                followed.log().summary().is_some_and(|log| log.last.index == said.raft_index)
            });
            let log = followed.log().summary().unwrap();
            let identity = Identity { cluster: HexId(said.cluster_id), member: HexId(said.member_id) };
            assert_eq!((log.identity, log.last), (identity, position(said.raft_term, said.raft_index)));
            assert_eq!(log.hard.term, said.raft_term);
        };
        compare(&mut followed);
        member.put_many('a', 50);
        compare(&mut followed);
        let large = "v".repeat(1_000_000);
        for number in 0..70 {
            http::put(member.client, &format!("large{number}"), &large).unwrap();
            // Read in between, so that the reader sees the change of segments while it happens.
            followed.advance().unwrap();
        }
        // Enough writes for a snapshot that covers the first segment.
        member.put_many('b', 30);
        compare(&mut followed);
        let report = guard.stop().report;
        followed.advance().unwrap();
        let whole = read(&directory).unwrap();
        assert_eq!(Some(whole), followed.log().summary(), "followed bit by bit, and read at once");
        assert_eq!(
            (report["term"].as_u64(), report["index"].as_u64()),
            (Some(whole.last.term), Some(whole.last.index))
        );
        assert_eq!(segments(&member).len(), 2);

        let purging = member.clone().flag("max-wals", 1);
        let guard = purging.serve();
        wait_until("the first segment is purged", || segments(&purging).len() == 1);
        drop(guard.stop());
        let purged = read(&directory).unwrap();
        assert!(purged.last > whole.last && purged.hard.term > whole.hard.term, "{purged:?}");
        assert_eq!(purged.identity, whole.identity);
    });
}

#[test]
fn a_member_that_received_a_snapshot_has_a_gap_in_its_log_and_is_whole() {
    for (minor, flag) in [
        ("3.5", "experimental-snapshot-catchup-entries"),
        ("3.6", "snapshot-catchup-entries"),
        ("3.7", "snapshot-catchup-entries"),
    ] {
        let mut cluster = Cluster::new(minor, 3);
        cluster.members = cluster
            .members
            .into_iter()
            .map(|member| member.flag("snapshot-count", 20).flag(flag, 5))
            .collect();
        let mut guards = cluster.start();
        let late = cluster.members[2].clone();
        drop(guards.pop().unwrap().stop());
        let before = read(&late.data().join("wal")).unwrap();
        cluster.members[0].put_many('a', 100);
        let guard = late.serve();
        wait_until("it has received a snapshot", || guard.log().contains("applied snapshot"));
        cluster.members[0].put_many('b', 3);
        let said = http::status(late.client).unwrap();
        drop(guard.stop());
        let log = read(&late.data().join("wal")).unwrap();
        assert!(
            log.last.index >= said.raft_index && log.last.index > before.last.index + 100,
            "{log:?} {before:?}"
        );
        drop(late.serve());
    }
}
