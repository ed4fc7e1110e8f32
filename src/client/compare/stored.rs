//! What no request shows of a member: its password hashes, its switch and revision of auth, and the TTLs of its leases, for which a
//! follower asks the leader. They are read from a snapshot of each voter in turn.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorate_etcd::MemberId;
use quorate_etcd::bolt::Damage;
use quorate_etcd::key::escaped;
use quorate_etcd::sieve::Sieve;

use super::lists::{Item, Partial, leases_of, users_of};
use super::member::{Member, NotCompared};
use crate::pace::wait_for_turn;
use crate::sizes::SNAPSHOT_DEADLINE;

/// Larger databases are left out. While a snapshot is read, etcd reuses no page, so a long one could drive the database to its quota.
const MAX_DATABASE_BYTES: i64 = 256 << 20;
/// Databases with more pages besides those of keys are left out. That is enough for about 50,000 leases.
const MAX_KEPT_BYTES: usize = 4 << 20;
/// Snapshots are not of one instant, so a record counts only if each member has the same value of it in all these rounds.
const ROUNDS: usize = 5;
/// A member raises a TTL to one and a half of its own election timeout, which is at most 50 s. So TTLs up to this one may differ.
const MAX_RAISED_TTL: i64 = 75;
/// The characters of a bcrypt hash, after its version and cost: first the salt, and then the digest.
const SALT_LENGTH: usize = 22;
const DIGEST_LENGTH: usize = 31;
/// The encoded `authpb.UserAddOptions` of a user who cannot log in with a password.
const NO_PASSWORD: [u8; 2] = [8, 1];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Lease(Vec<u8>),
    Password(Vec<u8>),
    Auth(&'static str),
    /// Whether the buckets of the other records can be read.
    Structure,
}

type Records = BTreeMap<Key, Vec<u8>>;

/// The records that all voters have with different values. The lists show which records only some have.
#[derive(Default)]
pub(super) struct Differing(pub(super) BTreeMap<Key, BTreeMap<MemberId, Vec<u8>>>);

/// `leasepb.Lease`, without the remaining TTL of its last checkpoint.
#[derive(Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    seconds: i64,
}

/// The password hash in an `authpb.User`, and its options, which say whether it has one.
#[derive(Message)]
struct User {
    #[prost(bytes = "vec", tag = "2")]
    password: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    options: Vec<u8>,
}

pub(super) async fn compare_stored(voters: &[Member]) -> Result<Differing, NotCompared> {
    let [first, _, ..] = voters else { return Ok(Differing::default()) };
    let has_no_leases = leases_of(first).await.is_ok_and(|leases| leases.is_empty());
    if has_no_leases && users_of(first).await.is_ok_and(|users| users.is_empty()) {
        return Ok(Differing::default());
    }
    for voter in voters {
        if voter.status().await?.db_size() > MAX_DATABASE_BYTES {
            return Ok(Differing::default());
        }
    }
    let _turn = wait_for_turn(voters.len(), false).await;
    let mut suspects = read_differing(voters).await?;
    for _ in 1..ROUNDS {
        if suspects.0.is_empty() {
            break;
        }
        let again = read_differing(voters).await?;
        suspects.0.retain(|key, values| again.0.get(key) == Some(values));
    }
    Ok(suspects)
}

async fn read_differing(voters: &[Member]) -> Result<Differing, NotCompared> {
    let mut all = BTreeMap::new();
    for voter in voters {
        // The voter first applies what is committed, and shows that it is the one that was meant. A snapshot has no header.
        voter.revision().await?;
        // A database that is not sent in time is left out, so that the keys are still compared.
        let read = tokio::time::timeout(SNAPSHOT_DEADLINE, read_records(voter)).await;
        let Some(records) = read.unwrap_or(Ok(None))? else {
            return Ok(Differing::default());
        };
        all.insert(voter.id, records);
    }
    Ok(find_differing(&all))
}

fn find_differing(all: &BTreeMap<MemberId, Records>) -> Differing {
    let differing = all.values().take(1).flat_map(Records::keys).filter_map(|key| {
        let values = all.iter().map(|(id, records)| Some((*id, records.get(key)?.clone())));
        let mut values: BTreeMap<_, _> = values.collect::<Option<_>>()?;
        if matches!(key, Key::Password(_)) {
            mask_independent_hashes(&mut values);
        }
        (values.values().min() != values.values().max()).then(|| (key.clone(), values))
    });
    Differing(differing.collect())
}

/// Before 3.5, each member hashed a password with its own salt, and the hashes stay after an upgrade. Such hashes differ in both salt
/// and digest, and cannot be compared, so only their form counts. Damage changes just one of the two, or breaks the form.
fn mask_independent_hashes(users: &mut BTreeMap<MemberId, Vec<u8>>) {
    let decode = |(id, value): (&MemberId, &Vec<u8>)| Some((*id, User::decode(value.as_slice()).ok()?));
    let decoded: Vec<(MemberId, User)> = users.iter().filter_map(decode).collect();
    let hashes = decoded.iter().filter_map(|(_, user)| salt_and_digest(&user.password));
    let (salts, digests): (BTreeSet<_>, BTreeSet<_>) = hashes.unzip();
    if salts.len() < 2 || digests.len() < 2 {
        return;
    }
    for (id, user) in decoded.iter().filter(|(_, user)| salt_and_digest(&user.password).is_some()) {
        users.insert(
            *id,
            User { password: b"bcrypt".to_vec(), options: user.options.clone() }.encode_to_vec(),
        );
    }
}

/// `None` if this is not the text of a bcrypt hash.
fn salt_and_digest(hash: &[u8]) -> Option<(&[u8], &[u8])> {
    let [b'$', b'2', b'a', b'$', b'0'..=b'3', b'0'..=b'9', b'$', rest @ ..] = hash else { return None };
    let is_encoded = rest.iter().all(|letter| letter.is_ascii_alphanumeric() || b"./".contains(letter));
    (is_encoded && rest.len() == SALT_LENGTH + DIGEST_LENGTH).then(|| rest.split_at(SALT_LENGTH))
}

/// Each user with the hash of its password; `None` if the pages besides those of keys exceed `max_bytes`.
pub(super) async fn read_password_hashes(
    voter: &Member,
    max_bytes: usize,
) -> Result<Option<BTreeMap<Vec<u8>, Vec<u8>>>, NotCompared> {
    let Some(sieve) = read_snapshot(voter, max_bytes).await? else { return Ok(None) };
    let records = records_in(sieve).map_err(|damage| damaged(voter, &damage))?;
    let hash_of_user = |(key, value): (Key, Vec<u8>)| {
        let Key::Password(user) = key else { return None };
        Some((user, User::decode(value.as_slice()).ok()?.password))
    };
    Ok(Some(records.into_iter().filter_map(hash_of_user).collect()))
}

/// `None` if there are too many.
async fn read_records(member: &Member) -> Result<Option<Records>, NotCompared> {
    let Some(sieve) = read_snapshot(member, MAX_KEPT_BYTES).await? else { return Ok(None) };
    let records = records_in(sieve);
    let is_whole = records.is_ok();
    let mut records = records.unwrap_or_default();
    records.insert(Key::Structure, vec![is_whole.into()]);
    Ok(Some(records))
}

/// `None` if the pages besides those of keys exceed `max_bytes`.
async fn read_snapshot(member: &Member, max_bytes: usize) -> Result<Option<Sieve>, NotCompared> {
    let failed = |error| NotCompared::of(member.id, &error);
    let mut stream = member.client().maintenance_client().snapshot().await.map_err(failed)?;
    let mut sieve = Sieve::default();
    while let Some(piece) = stream.message().await.map_err(failed)? {
        sieve.push(piece.blob()).map_err(|damage| damaged(member, &damage))?;
        if sieve.kept_bytes() > max_bytes {
            return Ok(None);
        }
    }
    Ok(Some(sieve))
}

fn damaged(member: &Member, damage: &Damage) -> NotCompared {
    NotCompared::at(member.id, &format!("sends a damaged database: {damage}"))
}

/// Records are encoded again, so that the way in which a version of etcd writes them does not matter. One that cannot be decoded stays as it is.
fn records_in(sieve: Sieve) -> Result<Records, Damage> {
    let database = sieve.open()?;
    let mut records = Records::new();
    let mut read = |bucket: &[u8], key_of: fn(Vec<u8>) -> Key, normalise: fn(&[u8]) -> Option<Vec<u8>>| {
        database.for_each(bucket, &mut |key, value| {
            records.insert(key_of(key.to_vec()), normalise(value).unwrap_or_else(|| value.to_vec()));
            Ok(())
        })
    };
    read(b"lease", Key::Lease, |value| {
        let Lease { id, seconds } = Lease::decode(value).ok()?;
        Some(Lease { id, seconds: seconds.max(MAX_RAISED_TTL) }.encode_to_vec())
    })?;
    read(b"authUsers", Key::Password, normalise_user)?;
    let auth = database.bucket(b"auth")?;
    for name in ["authEnabled", "authRevision"] {
        // A missing record turns auth off, so it counts as a value.
        let value = auth.as_ref().map_or(Ok(None), |bucket| bucket.get(name.as_bytes()))?;
        records.insert(Key::Auth(name), value.unwrap_or_default());
    }
    Ok(records)
}

/// etcd 3.4 stores a hash even for a user without a password, and a newer member that applies the same entry stores none.
fn normalise_user(value: &[u8]) -> Option<Vec<u8>> {
    let user = User::decode(value).ok()?;
    let password = if user.options == NO_PASSWORD { Vec::new() } else { user.password };
    Some(User { password, options: user.options }.encode_to_vec())
}

impl Differing {
    /// Each value with the members that have it. Values are only numbered, because a password's hash is a secret.
    pub(super) fn items(&self) -> Partial<Item> {
        let mut items = Partial::new();
        for (key, values) in &self.0 {
            let (kind, owner) = match key {
                Key::Lease(id) => {
                    let id = id.as_slice().try_into().map_or(0, u64::from_be_bytes);
                    ("TTL", format!("the lease {id:016x}"))
                }
                Key::Password(user) => ("password", format!("the user {}", escaped(user))),
                Key::Auth(name) => ("value", (*name).to_owned()),
                Key::Structure => ("state", "the pages with leases and users".to_owned()),
            };
            for (number, value) in (1..).zip(values.values().collect::<BTreeSet<_>>()) {
                let holders = values.iter().filter(|(_, own)| *own == value).map(|(id, _)| *id);
                items.insert(Item::new(kind, format!("#{number} of {owner}")), holders.collect());
            }
        }
        items
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of distinct values that count, if each member has a hash whose salt and digest repeat these two characters.
    fn distinct(hashes: [&str; 3]) -> usize {
        let all = (1..).zip(hashes).map(|(id, letters)| {
            let (salt, digest) = letters.split_at(1);
            let password = format!("$2a$10${}{}", salt.repeat(SALT_LENGTH), digest.repeat(DIGEST_LENGTH));
            let user = User { password: password.into_bytes(), options: Vec::new() };
            (MemberId(id), Records::from([(Key::Password(b"alice".to_vec()), user.encode_to_vec())]))
        });
        find_differing(&all.collect()).items().len()
    }

    #[test]
    fn hashes_that_members_of_etcd_3_4_made_are_no_difference() {
        assert_eq!(distinct(["aA", "bB", "cC"]), 0);
        // One member has received another one's snapshot.
        assert_eq!(distinct(["aA", "aA", "cC"]), 0);
    }

    #[test]
    fn a_hash_counts_only_for_a_user_who_can_log_in_with_it() {
        let record = |password: &[u8], options: &[u8]| {
            normalise_user(&User { password: password.to_vec(), options: options.to_vec() }.encode_to_vec())
        };
        assert_eq!(record(b"hash", &NO_PASSWORD), record(b"", &NO_PASSWORD));
        assert_ne!(record(b"hash", &[]), record(b"", &[]));
    }

    #[test]
    fn a_damaged_salt_digest_or_form_is_a_difference() {
        for hashes in [["aA", "aA", "bA"], ["aA", "aA", "aB"], ["aA", "aA", "b!"], ["aA", "bB", "c!"]] {
            assert_eq!(distinct(hashes), 2, "{hashes:?}");
        }
    }
}
