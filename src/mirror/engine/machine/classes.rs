//! With `leases: Strip`, finds the holding lease for each copy of a leased key.
//!
//! **Invariant (E5), a copy knows its TTL:** a copy is written with a holding lease whose class is at least the TTL of its lease in
//! the source. So a promotion needs no source to let it expire no earlier than there. A lease that the source no longer has is of the
//! shortest class, because the deletes of its keys follow.

use super::Machine;
use crate::config::LeasePolicy;
use crate::engine::resync::{Difference, Differing, PageEntry};
use crate::engine::transaction::{Lease, Op, TtlClass};
use crate::keyspace::Fate;

impl Machine {
    /// Has the unknown ones among these source leases requested. Returns whether there are none.
    fn want_classes(&mut self, ids: impl Iterator<Item = i64>) -> bool {
        self.leases.wanted = ids.filter(|id| !self.classes.of_leases.contains_key(id)).collect();
        self.leases.wanted.is_empty()
    }

    /// Replaces the source's leases in these changes by holding leases. Returns `false` while a class is unknown.
    pub(super) fn assign_holding_leases(&mut self, ops: &mut [Op]) -> bool {
        let source_lease = |op: &Op| if let Lease::Same(id) = op.lease() { Some(id) } else { None };
        if !self.want_classes(ops.iter().filter_map(source_lease)) {
            return false;
        }
        for op in ops {
            if let Some(class) = source_lease(op).and_then(|id| self.classes.of_leases.get(&id)) {
                op.set_lease(Lease::Holding(*class));
            }
        }
        true
    }

    /// A class of these changes whose holding leases may not exist yet.
    pub(super) fn ungranted_class(&self, ops: &[Op]) -> Option<TtlClass> {
        let class = |op: &Op| if let Lease::Holding(class) = op.lease() { Some(class) } else { None };
        // The first holding lease also shows that an agent runs: see `release`.
        let mut classes = ops.iter().filter_map(class).flat_map(|class| [TtlClass::SHORTEST, class]);
        classes.find(|class| !self.classes.granted.contains(class))
    }

    /// The copies in a page that have the right value, but too short a class. `None` while a class is unknown.
    pub(super) fn find_short_lived_copies(
        &mut self,
        source: &[PageEntry],
        target: &[PageEntry],
    ) -> Option<Vec<Differing>> {
        if self.settings.config.leases != LeasePolicy::Strip {
            return Some(Vec::new());
        }
        let holding = self.settings.id.holding_leases();
        let copies = target.iter().filter_map(|copy| {
            let class = holding.class_of(copy.lease)?;
            let Fate::Mirrored(name) = self.keyspace.of_target(&copy.key) else { return None };
            let original = source.get(source.binary_search_by(|entry| entry.key.cmp(&name)).ok()?)?;
            (original.lease != 0 && original.value == copy.value).then_some((original, copy, class))
        });
        let mut copies: Vec<_> = copies.collect();
        if !self.want_classes(copies.iter().map(|(original, ..)| original.lease)) {
            return None;
        }
        copies.retain(|(original, _, class)| self.classes.of_leases.get(&original.lease) > Some(class));
        let difference = |(original, copy, _): (&PageEntry, &PageEntry, TtlClass)| Differing {
            key: original.key.clone(),
            target: copy.key.clone(),
            difference: Difference::Differing(original.clone()),
            modified: copy.modified,
            held: copy.value.clone(),
        };
        Some(copies.into_iter().map(difference).collect())
    }
}
