//! A real etcd repairs the logs that the guard lets pass.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use quorate_real_etcd::guarded::cluster::{Cluster, Member, copy, replace, write_sparse};
use quorate_real_etcd::guarded::http;
use quorate_real_etcd::guarded::programs::on_every_minor;
use quorate_real_etcd::guarded::wal::frames;
use tempfile::TempDir;

/// A change to the bytes of a segment.
type Change<'a> = &'a dyn Fn(&mut Vec<u8>);

/// The only segment of a member.
fn segment(member: &Member) -> PathBuf {
    member.data().join("wal/0000000000000000-0000000000000000.wal")
}

#[test]
fn real_etcd_agrees() {
    on_every_minor(|minor| {
        let cluster = Cluster::new(minor, 1);
        let member = cluster.members[0].clone();
        let guard = member.serve();
        member.put_many('a', 10);
        http::put(member.client, "b", &"large".repeat(1000)).unwrap();
        guard.crash();
        let whole = TempDir::new().unwrap();
        copy(&member.data(), whole.path());
        let bytes = fs::read(segment(&member)).unwrap();
        let offsets = frames(&bytes);
        let large = offsets.windows(2).rposition(|pair| pair[1] - pair[0] > 5000).unwrap();
        let begin = offsets[large];
        let end = offsets[large + 1];
        let middle = offsets[large - 5];

        let with = |change: Change<'_>| {
            replace(&member.data(), whole.path());
            let mut changed = bytes.clone();
            change(&mut changed);
            write_sparse(&segment(&member), &changed);
            // The mark would correctly report a rollback.
            member.clone().in_new_pod()
        };
        let torn: [Change<'_>; 4] = [
            &|bytes| bytes.truncate(begin + 20),
            &|bytes| bytes.truncate(begin + 3),
            &|bytes| bytes[begin + 1024..begin + 2048].fill(0),
            &|bytes| bytes[(begin + 8).next_multiple_of(512)..end].fill(0),
        ];
        for change in torn {
            let member = with(change);
            let guard = member.serve();
            assert_eq!(http::count(member.client, 'a'), Ok(10), "etcd repaired it");
            guard.crash();
        }
        let damaged: [(Change<'_>, bool); 4] = [
            (&|bytes| flip(bytes, middle + 30..middle + 31), false),
            (&|bytes| flip(bytes, begin + 4000..begin + 4001), false),
            (&Vec::clear, false),
            // One flipped bit in a length: etcd cuts the log there, and loses everything acknowledged after it.
            (&|bytes| bytes[middle + 5] ^= 1, true),
        ];
        for (change, etcd_starts) in damaged {
            with(change).assert_refused("WalDamaged");
            assert_eq!(member.etcd_starts_alone(), etcd_starts, "etcd {minor}");
        }
    });
}

fn flip(bytes: &mut [u8], range: Range<usize>) {
    bytes[range].iter_mut().for_each(|byte| *byte ^= 0x10);
}
