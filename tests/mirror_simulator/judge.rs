//! Checks the invariants I1 to I7 of `src/mirror/lib.rs`, and N3 to N5 of the engine, after every transaction of a mirror.

use std::collections::BTreeMap;

use quorate_mirror::config::{Config, LeasePolicy, MirrorId};
use quorate_mirror::engine::transaction::TtlClass;

use quorate_mirror::keyspace::{Fate, Keyspace, OWN_KEYS};
use quorate_mirror::store::checkpoint::{Checkpoint, Position};
use quorate_mirror::store::ledger::Ledger;
use quorate_mirror::store::saved;
use quorate_mirror::text::shown;

use super::etcd::{Etcd, holding, long_ttl};
use super::pair::Pair;
use super::{STRANGERS, keyspace};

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
        let has_scanned = new.last_change.is_some_and(|last| last.scanned == new.position.revision());
        forward(old, &new, has_scanned && !pair.before.is_empty() && !pair.approved.is_empty())?;
    }
    pair.divided += u64::from(matches!(new.position, Position::Stream { offset: 1.., .. }));
    let config = pair.target.own_keys().config_of(&new).map_err(|error| format!("I2 one step: {error}"))?;
    let keyspace = keyspace(&config);
    if let Some(old) = old.filter(|_| !data.is_empty()) {
        decided_first(pair, before)?;
        for key in data {
            own_key_only(pair, before, &keyspace, key, [&old, &new])?;
        }
    }
    exact(pair, &keyspace, &config, &new)
}

/// The counter increases by one: no transaction was applied twice, and no other writer came in between.
fn counter(old: &Checkpoint, new: &Checkpoint) -> Result<(), String> {
    if new.counter == old.counter + 1 {
        return Ok(());
    }
    Err(format!("I6 once: checkpoint {} after {}", new.counter, old.counter))
}

fn forward(old: &Checkpoint, new: &Checkpoint, is_approved: bool) -> Result<(), String> {
    // A user has approved a new start after the source was restored to an older state.
    if new.source.applied < old.source.applied || is_approved {
        return Ok(());
    }
    match (&old.position, &new.position) {
        (Position::Stream { revision: old, .. }, Position::Stream { revision: new, .. }) if new < old => {
            Err(format!("I5 forward: revision {new} after {old}"))
        }
        _ => Ok(()),
    }
}

/// No data are written while a decision is due.
fn decided_first(pair: &Pair, before: &Etcd) -> Result<(), String> {
    let policy = pair.policy;
    if pair.was_occupied && pair.approved.is_empty() && !policy.overwrite && !policy.prune {
        return Err("N4 compare first: keys are written to a target that differs".to_owned());
    }
    match ledger(before) {
        Ledger { halt: Some(halt), approval: None, .. } => {
            Err(format!("N5 stop lasts: keys are written despite {halt:?}"))
        }
        Ledger { .. } => Ok(()),
    }
}

fn ledger(target: &Etcd) -> Ledger {
    let stored = target.stored(&MirrorId::new("default").unwrap().key("ledger"));
    stored.map_or_default(|stored| Ledger::parse(&stored.value).unwrap())
}

/// Another client's value is discarded only by a write of the source to that key, or with an approval.
fn own_key_only(
    pair: &mut Pair,
    before: &Etcd,
    keyspace: &Keyspace,
    key: &[u8],
    [old, new]: [&Checkpoint; 2],
) -> Result<(), String> {
    let name = shown(key);
    let is_named = pair.approved.iter().any(|plan| plan.keys.contains(&name));
    let stranger = before.stored(key).filter(|stored| STRANGERS.contains(&stored.value.as_slice()));
    let Fate::Mirrored(source) = keyspace.of_target(key) else {
        let is_leftover = is_named && stranger.is_none() && pair.reconfigured > 0;
        return if is_leftover { Ok(()) } else { Err(format!("I7 its own: {name} is not mirrored")) };
    };
    pair.foreign.remove(key);
    let Some(stranger) = stranger else { return Ok(()) };
    let is_streamed = match &new.position {
        Position::Stream { .. } => old.position.scan().is_none(),
        Position::First(scan) | Position::Resync(scan) => {
            scan.cursor.as_ref().is_some_and(|cursor| source < *cursor)
        }
    };
    let since = if pair.before.is_empty() { old.position.known() } else { 0 };
    let is_allowed = pair.repair || pair.policy.overwrite || pair.policy.prune;
    if is_allowed
        || (is_streamed && is_changed_since(&pair.source, &source, since))
        || is_streamed && !pair.before.is_empty()
    {
        return Ok(());
    }
    if !is_named {
        return Err(format!("N3 its own: {name} has another client's value, and no approved plan names it"));
    }
    let saved = pair.target.stored(&saved::name(&MirrorId::new("default").unwrap(), key, stranger.modified));
    if saved.is_none_or(|saved| saved.value != stranger.value) {
        return Err(format!("N3 saved: the value of {name} is gone"));
    }
    Ok(())
}

/// Whether the source has changed this key after this revision.
fn is_changed_since(source: &Etcd, key: &[u8], revision: i64) -> bool {
    let later = source.history.iter().skip(usize::try_from(revision).unwrap() + 1);
    later.flatten().any(|change| change.key == key)
}

fn exact(pair: &Pair, keyspace: &Keyspace, config: &Config, new: &Checkpoint) -> Result<(), String> {
    let mut held = target(&pair.target, keyspace, pair);
    // A scan leaves a key alone whose writer is unknown, because the target has compacted its last change unchecked.
    let unchecked = ledger(&pair.target).foreign;
    let is_unchecked = |key: &[u8]| {
        let Fate::Mirrored(target) = keyspace.of_source(key) else { return false };
        let modified = pair.target.stored(&target).map_or(i64::MAX, |stored| stored.modified);
        modified <= pair.target.compacted && (unchecked.contains(modified) || modified > new.checked_through)
    };
    held.retain(|key, _| !is_unchecked(key));
    let sources = || pair.before.iter().chain([&pair.source]);
    // Keys deleted with an expired target lease are missing until they are written again, at the latest by the end.
    let stays = |key: &[u8]| match keyspace.of_source(key) {
        Fate::Mirrored(target) => !pair.target.lapsed.contains(&target),
        Fate::Ignored | Fate::OwnKey | Fate::Outside | Fate::Nameless => true,
    };
    let at = |etcd: &Etcd, revision| {
        let mut state = source(etcd, revision, keyspace, config, pair);
        state.retain(|key, _| stays(key) && !is_unchecked(key));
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
        let is_parked = lease != 0 && config.leases != LeasePolicy::Recreate;
        let lease = if is_parked { holding().of(&target, TtlClass::SHORTEST) } else { lease };
        kept.then_some((key, (value, lease)))
    });
    copied.collect()
}

/// Mirrored target keys, by their source names.
fn target(etcd: &Etcd, keyspace: &Keyspace, pair: &Pair) -> State {
    let kept = etcd.keys.iter().filter(|(key, _)| !is_written_by_others(pair, key));
    let named = kept.filter_map(|(key, value)| match keyspace.of_target(key) {
        Fate::Mirrored(source) => Some((source, (value.bytes.clone(), any_class(key, value.lease)))),
        Fate::Ignored | Fate::OwnKey | Fate::Outside | Fate::Nameless => None,
    });
    named.collect()
}

/// A lease, with all classes of holding leases taken for one. A scan leaves a copy in a class that is too long.
fn any_class(key: &[u8], lease: i64) -> i64 {
    let is_parked = holding().class_of(lease).is_some_and(|class| holding().of(key, class) == lease);
    if is_parked { holding().of(key, TtlClass::SHORTEST) } else { lease }
}

/// No copy would expire earlier than its original after a promotion.
fn long_enough(pair: &Pair, keyspace: &Keyspace) -> Result<(), String> {
    for (key, copy) in &pair.target.keys {
        if let (Some(class), Fate::Mirrored(name)) = (holding().class_of(copy.lease), keyspace.of_target(key))
            && pair.source.keys.get(&name).is_some_and(|original| class.seconds() < long_ttl(original.lease))
        {
            return Err(format!("E5 TTL: {} would expire after {} s", key.escape_ascii(), class.seconds()));
        }
    }
    Ok(())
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

/// Whether a rollback of the source is certain to be found by the last change in the checkpoint, if the source keeps its history.
pub(super) fn knows_last_change(pair: &Pair) -> bool {
    let last = checkpoint(pair)
        .filter(|stored| matches!(stored.position, Position::Stream { offset: 0, .. }))
        .and_then(|stored| stored.last_change);
    follows(pair) && last.is_some_and(|last| last.scanned == 0 && last.revision > pair.source.compacted)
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
    streams(pair) && checkpoint(pair).is_some_and(|checkpoint| checkpoint.config.is(&pair.config))
}

/// At the end both sides must be equal, whatever other clients have written.
pub(super) fn end(pair: &mut Pair) -> Result<(), String> {
    let meddled = std::mem::take(&mut pair.meddled);
    let foreign = std::mem::take(&mut pair.foreign);
    let alike = alike(pair);
    pair.meddled = meddled;
    pair.foreign = foreign;
    alike
}

fn alike(pair: &Pair) -> Result<(), String> {
    let keyspace = keyspace(&pair.config);
    let want = source(&pair.source, pair.source.revision, &keyspace, &pair.config, pair);
    let held = target(&pair.target, &keyspace, pair);
    if want == held {
        long_enough(pair, &keyspace)
    } else {
        Err(format!("end: {}", difference(&want, &held)))
    }
}
