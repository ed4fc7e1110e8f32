//! Checks the invariants I1 to I7 of `src/mirror/lib.rs` after every transaction of a mirror.

use std::collections::BTreeMap;

use quorate_mirror::config::{Config, LeasePolicy, MirrorId};
use quorate_mirror::engine::resync::Owned;
use quorate_mirror::engine::transaction::Lease;
use quorate_mirror::keyspace::{Fate, Keyspace, OWN_KEYS};
use quorate_mirror::store::checkpoint::{Checkpoint, Position, Scan};

use super::etcd::{Change, Etcd, holding};
use super::keyspace;
use super::pair::Pair;

/// Keys by their source names.
type State = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

/// Checks the change from `before` by the last transaction.
pub(super) fn transaction(pair: &mut Pair, before: &Etcd) -> Result<(), String> {
    let id = MirrorId::new("default").unwrap();
    let key = id.key("checkpoint");
    let at = usize::try_from(pair.target.revision).unwrap();
    let changed = pair.target.history[at].clone();
    let data: Vec<&[u8]> =
        changed.iter().map(|change| change.key.as_slice()).filter(|key| !key.starts_with(OWN_KEYS)).collect();
    let wrote = changed.iter().any(|change| change.key == key);
    if !data.is_empty() && !wrote {
        return Err(format!("I2 one step: {} keys without a checkpoint", data.len()));
    }
    if !wrote {
        return Ok(());
    }
    let parse = |etcd: &Etcd| etcd.stored(&key).map(|stored| Checkpoint::parse(&stored.value).unwrap());
    let old = parse(before);
    let new = parse(&pair.target).unwrap();
    if let Some(old) = &old {
        counter(old, &new)?;
        forward(old, &new)?;
    }
    pair.divided += u64::from(matches!(new.position, Position::Stream { offset: 1.., .. }));
    let keyspace = keyspace(&new.config);
    own_keys_only(pair, before, &keyspace, &data, old.as_ref())?;
    exact(pair, &keyspace, &new)
}

/// The counter increases by one: no transaction was applied twice, and no other writer came in between.
fn counter(old: &Checkpoint, new: &Checkpoint) -> Result<(), String> {
    if new.counter == old.counter + 1 {
        return Ok(());
    }
    Err(format!("I6 once: checkpoint {} after {}", new.counter, old.counter))
}

fn forward(old: &Checkpoint, new: &Checkpoint) -> Result<(), String> {
    // A user has approved a new start after the source was restored to an older state.
    if new.source.applied < old.source.applied {
        return Ok(());
    }
    match (&old.position, &new.position) {
        (Position::Stream { revision: old, .. }, Position::Stream { revision: new, .. }) if new < old => {
            Err(format!("I5 forward: revision {new} after {old}"))
        }
        _ => Ok(()),
    }
}

fn own_keys_only(
    pair: &mut Pair,
    before: &Etcd,
    keyspace: &Keyspace,
    data: &[&[u8]],
    old: Option<&Checkpoint>,
) -> Result<(), String> {
    for key in data {
        let shown = key.escape_ascii();
        let Fate::Mirrored(source) = keyspace.of_target(key) else {
            return Err(format!("I7 its own: {shown} is not mirrored"));
        };
        if !pair.foreign.contains(*key) {
            continue;
        }
        // In the range that the mirror had passed before this transaction, another client may have created the key
        // since.
        let passed = match old.map(|old| &old.position) {
            None => false,
            Some(Position::Stream { .. } | Position::Resync(_)) => true,
            Some(Position::First(scan)) => {
                scan.cursor.as_ref().is_some_and(|cursor| source < *cursor)
                    || Owned::new(scan).unwrap().has(key, 0)
                    || came_later(before, keyspace, scan, key, &source)
                    || pair.unseen.contains(*key) && is_changed_since(&pair.source, &source, scan.revision)
            }
        };
        if !passed && !pair.policy.overwrite && !pair.policy.prune {
            return Err(format!("I7 its own: {shown} existed before, and was changed without permission"));
        }
        pair.foreign.remove(*key);
    }
    Ok(())
}

/// Whether the scan had already compared later keys, and added some of them, when this key was created. A checkpoint
/// does not contain its own revision.
fn came_later(before: &Etcd, keyspace: &Keyspace, scan: &Scan, key: &[u8], source: &[u8]) -> bool {
    let modified = |key: &[u8]| before.stored(key).map(|stored| stored.modified);
    let newest = modified(&MirrorId::new("default").unwrap().key("checkpoint"));
    let is_later = |change: &Change| matches!(keyspace.of_target(&change.key), Fate::Mirrored(other) if *other > *source);
    let added_later = |revision: i64| before.history[usize::try_from(revision).unwrap()].iter().any(is_later);
    let mut added = scan.written.iter().copied().chain(newest);
    added.any(|revision| modified(key).is_some_and(|made| revision < made) && added_later(revision))
}

/// Whether the source has changed this key after its page was read. The mirror then writes it as it does while it streams.
fn is_changed_since(source: &Etcd, key: &[u8], revision: i64) -> bool {
    let later = source.history.iter().skip(usize::try_from(revision).unwrap() + 1);
    later.flatten().any(|change| change.key == key)
}

fn exact(pair: &Pair, keyspace: &Keyspace, new: &Checkpoint) -> Result<(), String> {
    let held = target(&pair.target, keyspace, pair);
    let sources = || pair.before.iter().chain([&pair.source]);
    // Keys deleted with an expired target lease are missing until they are written again, at the latest by the end.
    let stays = |key: &[u8]| match keyspace.of_source(key) {
        Fate::Mirrored(target) => !pair.target.lapsed.contains(&target),
        Fate::Ignored | Fate::OwnKey | Fate::Outside | Fate::Nameless => true,
    };
    let at = |etcd: &Etcd, revision| {
        let mut state = source(etcd, revision, keyspace, &new.config, pair);
        state.retain(|key, _| stays(key));
        state
    };
    match &new.position {
        Position::Stream { revision, offset: 0 } => {
            if sources().any(|etcd| at(etcd, *revision) == held) {
                return Ok(());
            }
            let want = at(&pair.source, *revision);
            Err(format!("I1 exact: at {revision} {}", difference(&want, &held)))
        }
        Position::Stream { revision, .. } => {
            let either = |etcd: &Etcd| {
                let one = at(etcd, revision - 1);
                let other = at(etcd, *revision);
                held.iter().all(|(key, value)| one.get(key) == Some(value) || other.get(key) == Some(value))
            };
            if sources().any(either) { Ok(()) } else { Err(format!("I4 whole: at {revision}, in part")) }
        }
        Position::First(scan) | Position::Resync(scan) => {
            let Some(cursor) = &scan.cursor else { return Ok(()) };
            let done = |state: &State| -> State {
                state.range(..cursor.clone()).map(|(key, value)| (key.clone(), value.clone())).collect()
            };
            let held = done(&held);
            // A divided revision is partly done, and its checkpoint does not say so.
            let divided = pair.limits.level < 128;
            if divided || sources().any(|etcd| done(&at(etcd, scan.revision)) == held) {
                return Ok(());
            }
            let want = done(&at(&pair.source, scan.revision));
            Err(format!(
                "I1 exact: scan at {} before {}: {}",
                scan.revision,
                cursor.escape_ascii(),
                difference(&want, &held)
            ))
        }
    }
}

/// Whether another client has written this target key.
fn is_written_by_others(pair: &Pair, target: &[u8]) -> bool {
    pair.foreign.contains(target) || pair.meddled.contains(target)
}

/// Mirrored source keys at a revision.
fn source(etcd: &Etcd, revision: i64, keyspace: &Keyspace, config: &Config, pair: &Pair) -> State {
    let copied = etcd.state_at(revision).into_iter().filter_map(|(key, (value, lease))| {
        let Fate::Mirrored(target) = keyspace.of_source(&key) else { return None };
        let kept = !is_written_by_others(pair, &target) && (lease == 0 || config.leases != LeasePolicy::Skip);
        let lease = match config.leases.of(lease) {
            Lease::None => 0,
            Lease::Holding => holding().of(&target),
            Lease::Same(id) => id,
        };
        kept.then_some((key, (value, lease)))
    });
    copied.collect()
}

/// Mirrored target keys, by their source names.
fn target(etcd: &Etcd, keyspace: &Keyspace, pair: &Pair) -> State {
    let kept = etcd.keys.iter().filter(|(key, _)| !is_written_by_others(pair, key));
    let named = kept.filter_map(|(key, value)| match keyspace.of_target(key) {
        Fate::Mirrored(source) => Some((source, (value.bytes.clone(), value.lease))),
        Fate::Ignored | Fate::OwnKey | Fate::Outside | Fate::Nameless => None,
    });
    named.collect()
}

fn difference(want: &State, held: &State) -> String {
    let keys = want.keys().chain(held.keys());
    let differing = keys.filter(|key| want.get(*key) != held.get(*key));
    let shown = differing.take(4).map(|key| {
        let value = |state: &State| {
            state
                .get(key)
                .map_or("-".to_owned(), |(value, lease)| format!("{}*{lease}", value.escape_ascii()))
        };
        format!("{} should be {} and is {}", key.escape_ascii(), value(want), value(held))
    });
    shown.collect::<Vec<_>>().join(", ")
}

fn checkpoint(pair: &Pair) -> Option<Checkpoint> {
    let stored = pair.target.stored(&MirrorId::new("default").unwrap().key("checkpoint"));
    stored.map(|stored| Checkpoint::parse(&stored.value).unwrap())
}

/// Whether the key is missing in the target, and no mirror has reached it yet.
pub(super) fn untouched(pair: &Pair, key: &[u8]) -> bool {
    let position = checkpoint(pair).map(|checkpoint| checkpoint.position);
    let keyspace = keyspace(&pair.config);
    let Fate::Mirrored(source) = keyspace.of_target(key) else { return false };
    let before = match position {
        None => true,
        Some(Position::First(scan)) => {
            scan.cursor.is_none_or(|cursor| source >= cursor) && scan.owned.is_empty()
        }
        Some(Position::Resync(_) | Position::Stream { .. }) => false,
    };
    before && !pair.target.keys.contains_key(key)
}

/// The source's applied index in the checkpoint.
pub(super) fn applied(pair: &Pair) -> Option<u64> {
    checkpoint(pair).map(|checkpoint| checkpoint.source.applied)
}

/// Whether the first sync has ended.
pub(super) fn streams(pair: &Pair) -> bool {
    checkpoint(pair).is_some_and(|checkpoint| matches!(checkpoint.position, Position::Stream { .. }))
}

/// Whether the first sync has ended, and the checkpoint has the current configuration.
pub(super) fn follows(pair: &Pair) -> bool {
    streams(pair) && checkpoint(pair).is_some_and(|checkpoint| checkpoint.config == pair.config)
}

/// At the end both sides must be equal, whatever other clients have written.
pub(super) fn end(pair: &mut Pair) -> Result<(), String> {
    let meddled = std::mem::take(&mut pair.meddled);
    let alike = alike(pair);
    pair.meddled = meddled;
    alike
}

fn alike(pair: &Pair) -> Result<(), String> {
    let keyspace = keyspace(&pair.config);
    let want = source(&pair.source, pair.source.revision, &keyspace, &pair.config, pair);
    let held = target(&pair.target, &keyspace, pair);
    if want == held { Ok(()) } else { Err(format!("end: {}", difference(&want, &held))) }
}
