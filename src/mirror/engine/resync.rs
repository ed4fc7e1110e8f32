//! Compares a page of both sides, and decides what may be done about each difference.
//!
//! Pages are compared in the order of source keys. Target keys that the mirror wrote before are made equal to the
//! source. For other target keys, a missing one is added if it is still missing at that time, and any other difference
//! needs permission.

use std::collections::BTreeSet;

use quorate_report::mirror::leases::HoldingLeases;

use super::batch::KeyChange;
use super::transaction::Op;
use crate::config::{Config, InitialSyncPolicy, LeasePolicy};
use crate::keyspace::{Fate, InvalidKeyspace, Keyspace};
use crate::store::checkpoint::{Area, Scan};

/// A key in a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageEntry {
    /// Name in the etcd that the page was read from.
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    /// The key's lease; 0 if it has none.
    pub lease: i64,
    /// Revision of the key's last change.
    pub modified: i64,
}

/// A part of a range, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The keys with their values.
    pub entries: Vec<PageEntry>,
    /// Revision of the store at the read.
    pub revision: i64,
    /// Whether the range has more keys after the last entry.
    pub more: bool,
}

/// Kind of a difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The target lacks the key.
    Missing(PageEntry),
    /// The target has another value, or the wrong lease.
    Differing(PageEntry),
    /// The source lacks the key.
    Extra,
}

/// A key that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Differing {
    /// Name in the source.
    pub key: Vec<u8>,
    /// Name in the target.
    pub target: Vec<u8>,
    /// Kind of the difference.
    pub difference: Difference,
    /// Revision of the key's last change in the target; 0 if it does not exist there.
    pub modified: i64,
}

/// Number of keys by result of the comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Equal on both sides.
    pub equal: u64,
    /// In the source only.
    pub missing: u64,
    /// On both sides, but not equal.
    pub differing: u64,
    /// In the target only.
    pub extra: u64,
}

impl Page {
    /// Limit of keys in a page that is only compared. etcd counts the whole rest of the range for every page, so the time
    /// for many small keys depends on the number of pages.
    pub(crate) const MOST_KEYS: usize = 32_768;

    /// How many keys the next page may have, so that it has about `bytes`. `keys` was the limit of this page. Later keys may
    /// be larger than these, so the limit grows sixteenfold at most.
    pub(crate) fn next_size(&self, keys: usize, bytes: usize) -> usize {
        let total_bytes: usize = self.entries.iter().map(|entry| entry.key.len() + entry.value.len()).sum();
        let bytes_per_key = (total_bytes / self.entries.len().max(1)).max(1);
        (bytes / bytes_per_key).clamp(1, keys.saturating_mul(16).max(1))
    }
}

impl Counts {
    /// Counts the differences of a page.
    pub fn add(&mut self, differing: &[Differing]) {
        for key in differing {
            *match key.difference {
                Difference::Missing(_) => &mut self.missing,
                Difference::Differing(_) => &mut self.differing,
                Difference::Extra => &mut self.extra,
            } += 1;
        }
    }
}

/// The name of this key on the other side would be empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nameless(pub Vec<u8>);

/// Compares the entries of both sides in corresponding spans, both sorted by key. Target names are converted to source
/// names. `holding` has the leases of copies that have none of their own.
pub fn compare(
    keyspace: &Keyspace,
    leases: LeasePolicy,
    holding: HoldingLeases,
    source: &[PageEntry],
    target: &[PageEntry],
) -> Result<Compared, Nameless> {
    let mut source = mirrored_entries(source, |key| keyspace.of_source(key))?.into_iter();
    let mut target = mirrored_entries(target, |key| keyspace.of_target(key))?.into_iter();
    let mut compared = Compared::default();
    let mut next_source = next_copied(&mut source, leases);
    let mut next_target = target.next();
    loop {
        // Entries are merged in the order of source names. Each entry comes with its name in the other etcd.
        let order = match (&next_source, &next_target) {
            (None, None) => break,
            (Some(_), None) => std::cmp::Ordering::Less,
            (None, Some(_)) => std::cmp::Ordering::Greater,
            (Some((entry, _)), Some((_, name))) => entry.key.cmp(name),
        };
        match order {
            std::cmp::Ordering::Less => {
                if let Some((entry, name)) = next_source.take() {
                    compared.push(entry.key.clone(), name, Difference::Missing(entry.clone()), 0);
                }
                next_source = next_copied(&mut source, leases);
            }
            std::cmp::Ordering::Greater => {
                if let Some((entry, name)) = next_target.take() {
                    compared.push(name, entry.key.clone(), Difference::Extra, entry.modified);
                }
                next_target = target.next();
            }
            std::cmp::Ordering::Equal => {
                if let (Some((entry, name)), Some((other, _))) = (next_source.take(), next_target.take()) {
                    if entry.value == other.value && leases.fits(entry.lease, other.lease, holding) {
                        compared.equal += 1;
                        compared.record_lease(leases, other.lease);
                    } else {
                        let difference = Difference::Differing(entry.clone());
                        compared.push(entry.key.clone(), name, difference, other.modified);
                    }
                }
                next_source = next_copied(&mut source, leases);
                next_target = target.next();
            }
        }
    }
    Ok(compared)
}

/// Result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    /// Number of equal keys.
    pub equal: u64,
    /// The differences, in order.
    pub differing: Vec<Differing>,
    /// Leases of the equal keys, if the target is to have the same leases as the source.
    pub leases: BTreeSet<i64>,
}

impl Compared {
    fn record_lease(&mut self, leases: LeasePolicy, lease: i64) {
        if leases == LeasePolicy::Recreate && lease != 0 {
            self.leases.insert(lease);
        }
    }

    fn push(&mut self, key: Vec<u8>, target: Vec<u8>, difference: Difference, modified: i64) {
        self.differing.push(Differing { key, target, difference, modified });
    }
}

/// The mirrored entries with their names on the other side.
fn mirrored_entries(
    entries: &[PageEntry],
    fate: impl Fn(&[u8]) -> Fate,
) -> Result<Vec<(&PageEntry, Vec<u8>)>, Nameless> {
    let mut mirrored = Vec::with_capacity(entries.len());
    for entry in entries {
        match fate(&entry.key) {
            Fate::Mirrored(name) => mirrored.push((entry, name)),
            Fate::Nameless => return Err(Nameless(entry.key.clone())),
            Fate::Ignored | Fate::OwnKey | Fate::Outside => {}
        }
    }
    Ok(mirrored)
}

/// The next source entry that `leases: Skip` does not leave out.
fn next_copied<'a>(
    source: &mut impl Iterator<Item = (&'a PageEntry, Vec<u8>)>,
    leases: LeasePolicy,
) -> Option<(&'a PageEntry, Vec<u8>)> {
    source.find(|(entry, _)| entry.lease == 0 || leases != LeasePolicy::Skip)
}

/// The parts of the target that the mirror has written, with compiled patterns.
#[derive(Clone, Debug)]
pub struct Owned {
    areas: Vec<(Keyspace, Option<Vec<u8>>)>,
    /// Target revisions of the scan's own transactions.
    written: Vec<i64>,
}

impl Owned {
    /// Compiles the areas of a scan.
    pub fn new(scan: &Scan) -> Result<Self, InvalidKeyspace> {
        let compiled = scan.owned.iter().map(|area| Ok((area.config.keyspace()?, area.below.clone())));
        Ok(Self { areas: compiled.collect::<Result<_, _>>()?, written: scan.written.clone() })
    }

    /// Whether the mirror has written this target key, or has found it equal to the source.
    pub fn has(&self, target: &[u8], modified: i64) -> bool {
        self.written.contains(&modified)
            || self.areas.iter().any(|(keyspace, below)| match keyspace.of_target(target) {
                Fate::Mirrored(source) => below.as_ref().is_none_or(|below| source < *below),
                Fate::Ignored | Fate::OwnKey | Fate::Outside | Fate::Nameless => false,
            })
    }
}

/// The operation for a difference; `None` if it needs a permission that was not given.
pub fn remedy(
    differing: &Differing,
    owned: &Owned,
    policy: InitialSyncPolicy,
    leases: LeasePolicy,
) -> Option<Op> {
    let key = differing.target.clone();
    let is_owned = owned.has(&key, differing.modified);
    match &differing.difference {
        Difference::Missing(entry) if is_owned => Some(put_op(key, entry, leases)),
        Difference::Missing(entry) => {
            Some(Op::Add { key, value: entry.value.clone(), lease: leases.of(entry.lease) })
        }
        Difference::Differing(entry) => (is_owned || policy.overwrite).then(|| put_op(key, entry, leases)),
        Difference::Extra => (is_owned || policy.prune).then_some(Op::Delete(key)),
    }
}

fn put_op(key: Vec<u8>, entry: &PageEntry, leases: LeasePolicy) -> Op {
    Op::Put { key, value: entry.value.clone(), lease: leases.of(entry.lease) }
}

/// The areas that belong to the mirror when a scan begins: the earlier ones, and what the last scan has finished.
pub(crate) fn owned_after(scan: &Scan, config: &Config) -> Vec<Area> {
    let mut areas = scan.owned.clone();
    let Some(cursor) = &scan.cursor else { return areas };
    let same = areas.iter_mut().find(|area| area.config == *config);
    match same {
        Some(Area { below: None, .. }) => {}
        Some(Area { below: Some(below), .. }) => {
            if cursor > below {
                below.clone_from(cursor);
            }
        }
        None => areas.push(Area { config: config.clone(), below: Some(cursor.clone()) }),
    }
    areas
}

/// The changes that a scan must write at `cursor`. Those of later keys will be in later pages.
pub fn behind(changes: &[KeyChange], cursor: Option<&[u8]>) -> Vec<KeyChange> {
    let Some(cursor) = cursor else { return Vec::new() };
    changes.iter().filter(|change| change.key.as_slice() < cursor).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::Side;

    fn entries(keys: &[(&str, &str)]) -> Vec<PageEntry> {
        let entry = |(key, value): &(&str, &str)| PageEntry {
            key: (*key).into(),
            value: (*value).into(),
            lease: 0,
            modified: 1,
        };
        keys.iter().map(entry).collect()
    }

    fn compared(source: &[(&str, &str)], target: &[(&str, &str)], patterns: &[&str]) -> String {
        let ignore = patterns.iter().map(|pattern| (*pattern).to_owned()).collect();
        let config = Config { ignore, ignore_at: Side::Source, ..Config::whole() };
        let keyspace = config.keyspace().unwrap();
        let compared = compare(
            &keyspace,
            LeasePolicy::Strip,
            HoldingLeases::of_mirror("default"),
            &entries(source),
            &entries(target),
        )
        .unwrap();
        let shown = compared.differing.iter().map(|key| {
            let sign = match key.difference {
                Difference::Missing(_) => '+',
                Difference::Differing(_) => '~',
                Difference::Extra => '-',
            };
            format!("{sign}{}", String::from_utf8_lossy(&key.key))
        });
        format!("{} equal {}", compared.equal, shown.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn pages_are_merged() {
        let source = [("a", "1"), ("c", "1"), ("d", "1")];
        let target = [("b", "1"), ("c", "2"), ("d", "1"), ("e", "1")];
        assert_eq!(compared(&source, &target, &[]), "1 equal +a -b ~c -e");
        assert_eq!(compared(&source, &target, &["[abe]"]), "1 equal ~c");
        assert_eq!(compared(&[], &target, &[]), "0 equal -b -c -d -e");
        assert_eq!(compared(&source, &[], &[]), "0 equal +a +c +d");
    }

    #[test]
    fn only_keys_of_the_mirror_are_changed_without_permission() {
        let config = Config::whole();
        let area = Area { config: config.clone(), below: Some(b"m".to_vec()) };
        let scan = Scan { owned: vec![area], written: vec![77], ..Scan::new(1) };
        let owned = Owned::new(&scan).unwrap();
        let entry = PageEntry { key: b"k".to_vec(), value: b"v".to_vec(), lease: 0, modified: 1 };
        let differing = |key: &str, difference: Difference| Differing {
            key: key.into(),
            target: key.into(),
            difference,
            modified: if key == "z" { 77 } else { 5 },
        };
        let ask = |key: &str, difference: Difference, policy: InitialSyncPolicy| {
            remedy(&differing(key, difference), &owned, policy, LeasePolicy::Strip)
        };
        let careful = InitialSyncPolicy::default();
        assert!(matches!(ask("k", Difference::Extra, careful), Some(Op::Delete(_))));
        assert!(matches!(ask("k", Difference::Differing(entry.clone()), careful), Some(Op::Put { .. })));
        assert!(matches!(ask("k", Difference::Missing(entry.clone()), careful), Some(Op::Put { .. })));
        assert!(matches!(ask("x", Difference::Missing(entry.clone()), careful), Some(Op::Add { .. })));
        assert!(
            matches!(ask("z", Difference::Extra, careful), Some(Op::Delete(_))),
            "written by the scan itself"
        );
        assert_eq!(ask("x", Difference::Extra, InitialSyncPolicy { overwrite: true, prune: false }), None);
        assert_eq!(
            ask(
                "x",
                Difference::Differing(entry.clone()),
                InitialSyncPolicy { overwrite: false, prune: true }
            ),
            None
        );
        assert!(
            ask("x", Difference::Differing(entry), InitialSyncPolicy { overwrite: true, prune: false })
                .is_some()
        );
        assert!(ask("x", Difference::Extra, InitialSyncPolicy { overwrite: false, prune: true }).is_some());
    }

    #[test]
    fn a_scan_that_begins_again_keeps_what_it_has_done() {
        let config = Config::whole();
        let scan = |cursor: Option<&str>, owned: Vec<Area>| Scan {
            cursor: cursor.map(Into::into),
            owned,
            ..Scan::new(1)
        };
        assert_eq!(owned_after(&scan(None, Vec::new()), &config), []);
        let once = owned_after(&scan(Some("m"), Vec::new()), &config);
        assert_eq!(once, [Area { config: config.clone(), below: Some(b"m".to_vec()) }]);
        assert_eq!(owned_after(&scan(Some("c"), once.clone()), &config), once, "less than before");
        let all = vec![Area { config: config.clone(), below: None }];
        assert_eq!(owned_after(&scan(Some("c"), all.clone()), &config), all);
    }

    #[test]
    fn changes_above_the_cursor_wait_for_their_page() {
        let change = |key: &str| KeyChange { key: key.into(), value: None, lease: 0 };
        let changes = [change("a"), change("c"), change("m")];
        assert_eq!(behind(&changes, Some(b"c\0")), [change("a"), change("c")]);
        assert_eq!(behind(&changes, Some(b"c")), [change("a")]);
        assert_eq!(behind(&changes, None), []);
    }
}
