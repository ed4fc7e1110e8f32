//! Seeded damage to the files of a member, the data that it hits, and what a client can read of those data.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use etcd_client::{Client, Error, GetOptions, LeaseGrantOptions, Permission, PutOptions};
use quorate_backup::inspect::OnDisk;
use quorate_etcd::bolt::Database;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

const PAGE_BYTES: usize = 4096;
/// The logs of these tests are shorter. The rest of a segment is preallocated.
pub(crate) const LOG_BYTES: u64 = 1 << 20;
const BUCKETS: [&str; 10] = [
    "alarm",
    "auth",
    "authRoles",
    "authUsers",
    "cluster",
    "key",
    "lease",
    "members",
    "members_removed",
    "meta",
];
const USERS: [&str; 3] = ["shop", "billing", "search"];
/// The IDs of the leases, which are also their TTLs in seconds.
const LEASES: [i64; 3] = [90_000, 100_000, 110_000];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Stamp,
    Log,
    Snapshot,
    Database,
    Bucket(&'static str),
}

/// In a bucket, each of these applies at one record. To delete a record is to overwrite it with zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    FlipBit,
    ZeroPage,
    Truncate,
    Delete,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Damage {
    seed: u64,
    pub(crate) target: Target,
    harm: Harm,
    /// Whether etcd runs while it is damaged.
    pub(crate) is_running: bool,
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let state = if self.is_running { "running" } else { "stopped" };
        write!(formatter, "seed {}: {:?} in {:?}, {state}", self.seed, self.harm, self.target)
    }
}

impl Damage {
    /// Consecutive seeds take the targets in turn. Most harms are flipped bits, because those are the hardest to find.
    pub(crate) fn of(seed: u64) -> Self {
        use Harm::{Delete, FlipBit, Truncate, ZeroPage};
        let files = [Target::Stamp, Target::Log, Target::Snapshot, Target::Database];
        let targets: Vec<Target> = files.into_iter().chain(BUCKETS.map(Target::Bucket)).collect();
        let random = &mut StdRng::seed_from_u64(seed);
        Self {
            seed,
            target: targets[usize::try_from(seed).unwrap() % targets.len()],
            harm: *[FlipBit, FlipBit, FlipBit, FlipBit, FlipBit, ZeroPage, Truncate, Delete]
                .choose(random)
                .unwrap(),
            is_running: random.random_bool(0.5),
        }
    }

    pub(crate) fn apply(self, volume: &Path) {
        let random = &mut StdRng::seed_from_u64(!self.seed);
        let data = volume.join("data/member");
        let path = match self.target {
            Target::Stamp => volume.join("quorate.json"),
            Target::Log => newest(&data.join("wal"), "wal"),
            Target::Snapshot => newest(&data.join("snap"), "snap"),
            Target::Database | Target::Bucket(_) => data.join("snap/db"),
        };
        let file = File::options().read(true).write(true).open(&path).unwrap();
        let mut bytes = Vec::new();
        (&file).take(LOG_BYTES).read_to_end(&mut bytes).unwrap();
        let (starts, length) = if let Target::Bucket(bucket) = self.target {
            // Free pages have older copies of the record, and all copies are damaged alike.
            let record = choose_record(&path, bucket, random);
            let copies = bytes.windows(record.len()).enumerate().filter(|(_, window)| *window == record);
            (copies.map(|(at, _)| at).collect(), record.len())
        } else if self.harm == Harm::Delete {
            return fs::remove_file(path).unwrap();
        } else {
            (vec![0], bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1)
        };
        assert!(!starts.is_empty(), "{self}: the record is not in the file");
        let offset = random.random_range(0..length);
        let bit = 1 << random.random_range(0..8);
        let write = |new: &[u8], at: usize| file.write_all_at(new, at as u64).unwrap();
        for start in starts.into_iter().rev() {
            let at = start + offset;
            let page = at - at % PAGE_BYTES;
            match self.harm {
                Harm::FlipBit => write(&[bytes[at] ^ bit], at),
                Harm::ZeroPage => write(&vec![0; PAGE_BYTES.min(bytes.len() - page)], page),
                Harm::Truncate => file.set_len(at as u64).unwrap(),
                Harm::Delete => write(&vec![0; length], start),
            }
        }
    }
}

pub(crate) fn newest(directory: &Path, extension: &str) -> PathBuf {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|own| own == extension)).max().unwrap()
}

/// A record as it is in the file: its key, and then its value. For an empty bucket, its name and its header.
fn choose_record(database: &Path, bucket: &str, random: &mut StdRng) -> Vec<u8> {
    let database =
        Database::open(OnDisk(File::open(database).unwrap()), fs::metadata(database).unwrap().len()).unwrap();
    let mut records = Vec::new();
    let mut keep = |key: &[u8], value: &[u8]| {
        records.push([key, value].concat());
        Ok(())
    };
    database.for_each(bucket.as_bytes(), &mut keep).unwrap();
    records.choose(random).cloned().unwrap_or_else(|| [bucket.as_bytes(), &[0; 16]].concat())
}

fn password(user: &str) -> String {
    format!("password of {user}")
}

/// Writes keys with a history, leases, and users with passwords and permissions.
pub(crate) async fn fill(client: &mut Client) {
    for id in LEASES {
        client.lease_grant(id, Some(LeaseGrantOptions::new().with_id(id))).await.unwrap();
        client.put(format!("/leased/{id}"), "held", Some(PutOptions::new().with_lease(id))).await.unwrap();
    }
    for user in USERS {
        client.role_add(user).await.unwrap();
        let permission = Permission::read_write(format!("/{user}/")).with_prefix();
        client.role_grant_permission(user, permission).await.unwrap();
        client.user_add(user, password(user), None).await.unwrap();
        client.user_grant_role(user, user).await.unwrap();
    }
    for number in 0..120 {
        let key = format!("/{}/{}", USERS[number % USERS.len()], number % 50);
        let put = client.put(key.clone(), format!("{number:064}"), None).await.unwrap();
        if number % 17 == 0 {
            client.delete(key, None).await.unwrap();
        }
        if number == 20 {
            client.compact(put.header().unwrap().revision(), None).await.unwrap();
        }
    }
}

type Served = BTreeMap<&'static str, String>;

/// What clients can read at one member, by subject. It is independent of Quorate's comparison. The TTLs of leases are the leader's.
pub(crate) async fn served(client: &mut Client) -> Result<Served, Error> {
    let keys = client.get("", Some(GetOptions::new().with_all_keys())).await?;
    let revision = keys.header().unwrap().revision();
    let mut history = Vec::new();
    for (subject, earlier) in [("compacted keys", 2), ("early keys", 60), ("recent keys", revision - 1)] {
        let answer = client.get("", Some(GetOptions::new().with_all_keys().with_revision(earlier))).await;
        history.extend(answer.ok().map(|answer| (subject, format!("{:?}", answer.kvs()))));
    }
    let mut leases: Vec<i64> =
        client.leases().await?.leases().iter().map(etcd_client::LeaseStatus::id).collect();
    leases.sort_unstable();
    let mut ttls = Vec::new();
    for id in LEASES {
        ttls.push(client.lease_time_to_live(id, None).await?.granted_ttl());
    }
    let mut accounts = Vec::new();
    for user in client.user_list().await?.users() {
        let roles = client.user_get(user).await.map(|details| details.roles().to_vec());
        accounts.push(format!("{user}: {:?}", roles.ok()));
    }
    for role in client.role_list().await?.roles() {
        accounts.push(format!(
            "{role}: {:?}",
            client.role_get(role).await.map(|details| details.permissions()).ok()
        ));
    }
    let mut logins = Vec::new();
    for user in USERS {
        logins.push(client.auth_client().authenticate(user.to_owned(), password(user)).await.is_ok());
    }
    let present = [
        ("keys", format!("{revision} {:?}", keys.kvs())),
        ("leases", format!("{leases:?}")),
        ("TTLs", format!("{ttls:?}")),
        ("accounts", accounts.join("; ")),
        ("logins", format!("{logins:?}")),
        ("members", format!("{:?}", client.member_list().await?.members())),
    ];
    Ok(present.into_iter().chain(history).collect())
}

/// The first subject in which a member serves something else. To refuse a revision as compacted is not wrong.
pub(crate) fn wrong_subject(right: &Served, found: &Served) -> Option<&'static str> {
    found.iter().find(|(subject, text)| right.get(*subject) != Some(text)).map(|(subject, _)| *subject)
}
