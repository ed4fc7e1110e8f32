//! Random damage to a database of a real etcd and to files with changes, behind their checksums. Whatever is accepted is also rebuilt.

use std::io::{Seek as _, Write as _};

use etcd_client::PutOptions;
use futures::executor::block_on;
use futures::stream;
use prost::Message as _;
use quorate_backup::change_log::{LogEntry, text};
use quorate_backup::inspect::{Snapshot, inspect, inspect_member_file};
use quorate_backup::metadata::Auth;
use quorate_backup::rebuild::{Edits, Rebuild, ReplayEnd};
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_support::fuzz::fuzz;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;

use crate::key_value::Record;

const ROUNDS: u64 = 2_000;
const PAGE: usize = 4096;
const CHECKSUM: usize = 32;

/// A snapshot with branch pages, a value of several pages, deletes, a compaction, leases, a user and a role.
async fn snapshot() -> NamedTempFile {
    let etcd = Etcd::start(Settings::of("3.6")).await;
    let mut client = etcd.client().await;
    etcd.fill("/k", 300, 40).await;
    for _ in 0..3 {
        let lease = client.lease_grant(3600, None).await.unwrap().id();
        client.put("/lock", vec![b'v'; 2 * PAGE], Some(PutOptions::new().with_lease(lease))).await.unwrap();
    }
    client.compact(etcd.head().await - 1, None).await.unwrap();
    client.put("/gone", "", None).await.unwrap();
    client.delete("/gone", None).await.unwrap();
    client.user_add("reader", "secret", None).await.unwrap();
    client.role_add("reader").await.unwrap();
    let file = NamedTempFile::new().unwrap();
    etcd.snapshot(file.path().to_str().unwrap());
    file
}

/// Overwrites a few bytes with noise, a bit, or a number at an edge.
fn damage(bytes: &mut [u8], at: usize, random: &mut StdRng) {
    let edges = [0, 1, 2, random.random_range(0..64), 0xffff, 0x7fff_ffff, u64::MAX >> 1, u64::MAX];
    let edge = *edges.choose(random).unwrap();
    let (new, length) = match random.random_range(0..4) {
        0 => (random.random(), random.random_range(1..=8)),
        1 => ([bytes[at] ^ (1 << random.random_range(0..8)); 8], 1),
        2 => (edge.to_le_bytes(), 1 << random.random_range(0..4)),
        _ => (edge.to_be_bytes(), 8),
    };
    bytes[at..].iter_mut().zip(new).take(length).for_each(|(byte, new)| *byte = new);
}

fn replace(file: &mut NamedTempFile, bytes: &[u8]) {
    file.rewind().unwrap();
    file.write_all(bytes).unwrap();
    file.as_file().set_len(bytes.len() as u64).unwrap();
}

/// Whether a snapshot is written. It is read again, as `backup fetch` does.
fn rebuilds(base: &Snapshot, changes: Option<&[u8]>, moment: ReplayEnd, into: &mut NamedTempFile) -> bool {
    let pieces = || stream::iter(changes.map(|bytes| Ok(("changes".to_owned(), bytes.to_vec()))));
    let edits =
        Edits { drop_alarms: true, auth: Some(Auth::On { user: "client".to_owned() }), ..Edits::default() };
    replace(into, &[]);
    let written = block_on(async {
        let rebuild = Rebuild::plan(base, moment, pieces()).await?;
        rebuild.write(pieces(), &edits, base.contents.revision, into.as_file_mut()).await
    });
    written.is_ok() && inspect_member_file(into.path()).is_ok()
}

#[tokio::test]
async fn no_damage_to_a_database_causes_a_panic_a_loop_or_great_memory() {
    let mut whole = std::fs::read(snapshot().await.path()).unwrap();
    whole.truncate(whole.len() - CHECKSUM);
    let (mut into, pages) = (NamedTempFile::new().unwrap(), whole.len() / PAGE);
    let mut file = NamedTempFile::new().unwrap();
    fuzz("databases", ROUNDS, |seed| {
        let (random, mut bytes) = (&mut StdRng::seed_from_u64(seed), whole.clone());
        for _ in 0..random.random_range(1..8) {
            let [page, other] = [(); 2].map(|()| random.random_range(0..pages) * PAGE);
            match random.random_range(0..8) {
                // With its own number, so that only its content is wrong.
                0 => bytes.copy_within(other + 8..other + PAGE, page + 8),
                1..4 => damage(&mut bytes, page + random.random_range(0..32) * 2, random),
                _ => damage(&mut bytes, page + random.random_range(0..PAGE), random),
            }
        }
        // The checksum of a meta page is FNV-1a of the fields before it.
        for meta in [0, PAGE] {
            let add = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
            let sum = bytes[meta + 16..meta + 72].iter().fold(0xcbf2_9ce4_8422_2325, add);
            bytes[meta + 72..meta + 80].copy_from_slice(&sum.to_le_bytes());
        }
        replace(&mut file, &bytes);
        inspect_member_file(file.path())
            .is_ok_and(|base| rebuilds(&base, None, ReplayEnd::Revision(base.contents.revision), &mut into))
    });
}

#[tokio::test]
async fn no_damage_to_changes_causes_a_panic_a_loop_or_great_memory() {
    let (base, mut into) = (inspect(snapshot().await.path()).unwrap(), NamedTempFile::new().unwrap());
    let change = |number: i64| {
        let revision = base.contents.revision + 1 + number / 2;
        let key = format!("/k{}", number % 5).into_bytes();
        let record =
            Record { key, modified: revision, lease: number % 3, ..Record::default() }.encode_to_vec();
        let change = if number % 4 == 3 {
            LogEntry::Delete(revision, record)
        } else {
            LogEntry::Put(revision, record)
        };
        [LogEntry::Time(1000 + number, 0), LogEntry::Lease(number % 3, 60), change]
    };
    let mut whole = text(&(0..12).flat_map(change).collect::<Vec<_>>());
    whole.truncate(whole.len() - CHECKSUM);
    fuzz("files with changes", ROUNDS, |seed| {
        let (random, mut bytes) = (&mut StdRng::seed_from_u64(seed), whole.clone());
        for _ in 0..random.random_range(1..4) {
            let [at, other] = [(); 2].map(|()| random.random_range(0..bytes.len()));
            match random.random_range(0..8) {
                0 => bytes.truncate(at + 1),
                1 => drop(bytes.splice(at..at, bytes[other..].to_vec())),
                _ => damage(&mut bytes, at, random),
            }
        }
        bytes.extend(Sha256::digest(&bytes).as_slice());
        let moment =
            if random.random_bool(0.5) { ReplayEnd::Time(1008) } else { ReplayEnd::Revision(i64::MAX) };
        rebuilds(&base, Some(&bytes), moment, &mut into)
    });
}
