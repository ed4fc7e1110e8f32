//! Checks the target's history against the source's: invariants I1, I2, I5 and I7, at every revision of the target.

use std::collections::{BTreeMap, BTreeSet};

use quorate_mirror::store::checkpoint::{Checkpoint, Position};
use quorate_real_etcd::Change;

/// Keys of one side, under their target names.
type Keys = BTreeMap<Vec<u8>, Vec<u8>>;

/// Counts of the check, so that a test can see that it was not empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// Checkpoints at which both sides were compared.
    pub(crate) exact: usize,
    /// Changes of mirrored keys in the target.
    pub(crate) changes: usize,
    /// Checkpoints of scans.
    pub(crate) scans: usize,
}

/// Checks the recordings of a source and a target whose mirrored parts were empty at the start. `name` returns the
/// target name of a mirrored source key, and `ours` says whether a target key may belong to the mirror.
pub(crate) fn judge(
    source: &[Change],
    target: &[Change],
    name: impl Fn(&[u8]) -> Option<Vec<u8>>,
    ours: impl Fn(&[u8]) -> bool,
) -> Verdict {
    let mut judge = Judge::default();
    let mut source = source.iter().peekable();
    for revision in target.chunk_by(|one, other| one.revision == other.revision) {
        let at = revision[0].revision;
        let (own, data): (Vec<_>, Vec<_>) =
            revision.iter().partition(|change| change.key.starts_with(b"/__quorate/"));
        let checkpoint = own.iter().find(|change| change.key.ends_with(b"/checkpoint"));
        let Some(checkpoint) = checkpoint.and_then(|change| change.value.as_ref()) else {
            assert!(data.is_empty(), "I2: revision {at} of the target has data and no checkpoint: {data:?}");
            continue;
        };
        for change in data {
            assert!(ours(&change.key), "I7: revision {at} of the target changes {:?}", shown(&change.key));
            judge.verdict.changes += 1;
            judge.target(&change.key, change.value.clone());
        }
        let checkpoint = Checkpoint::parse(checkpoint).unwrap();
        let Position::Stream { revision, offset } = checkpoint.position else {
            judge.verdict.scans += 1;
            continue;
        };
        assert!(revision >= judge.reached, "I5: {revision} after {} at {at} of the target", judge.reached);
        judge.reached = revision;
        while let Some(change) = source.next_if(|change| change.revision <= revision) {
            if let Some(key) = name(&change.key) {
                judge.source(&key, change.value.clone());
            }
        }
        if offset == 0 {
            judge.compare(at, revision);
        }
    }
    judge.verdict
}

/// The changes of one mirror in the recording of a side that several mirrors use: keys with this prefix, and the
/// mirror's own keys.
pub(crate) fn only(changes: &[Change], id: &str, prefix: &str) -> Vec<Change> {
    let own = format!("/__quorate/mirror/{id}/");
    let concerns =
        |change: &&Change| [prefix, &own].iter().any(|front| change.key.starts_with(front.as_bytes()));
    changes.iter().filter(concerns).cloned().collect()
}

/// Number of writes that did not change the value. Deletes of missing keys are not counted, because etcd makes no
/// revision for them.
pub(crate) fn needless(changes: &[Change]) -> usize {
    let mut held = Keys::new();
    let mut needless = 0;
    for change in changes.iter().filter(|change| !change.key.starts_with(b"/__quorate/")) {
        needless += usize::from(change.value.is_some() && held.get(&change.key) == change.value.as_ref());
        set(&mut held, &change.key, change.value.clone());
    }
    needless
}

#[derive(Default)]
struct Judge {
    source: Keys,
    target: Keys,
    /// Keys that differ between both sides.
    differing: BTreeSet<Vec<u8>>,
    reached: i64,
    verdict: Verdict,
}

impl Judge {
    fn source(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        set(&mut self.source, key, value);
        self.look(key);
    }

    fn target(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        set(&mut self.target, key, value);
        self.look(key);
    }

    fn look(&mut self, key: &[u8]) {
        if self.source.get(key) == self.target.get(key) {
            self.differing.remove(key);
        } else {
            self.differing.insert(key.to_vec());
        }
    }

    fn compare(&mut self, at: i64, revision: i64) {
        let differing: Vec<_> = self.differing.iter().take(5).map(|key| shown(key)).collect();
        let number = self.differing.len();
        assert!(
            differing.is_empty(),
            "I1: at revision {at} of the target, which says that it is revision {revision} of the source, {number} \
             keys differ, such as {differing:?}"
        );
        self.verdict.exact += 1;
    }
}

fn set(keys: &mut Keys, key: &[u8], value: Option<Vec<u8>>) {
    match value {
        Some(value) => drop(keys.insert(key.to_vec(), value)),
        None => drop(keys.remove(key)),
    }
}

fn shown(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}
