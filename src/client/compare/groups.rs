//! Which members have been equal in everything so far.

use std::collections::BTreeMap;

use quorate_etcd::MemberId;
use quorate_etcd::hash::{Compared, KeyHash, Subject};
use quorate_etcd::progress::GroupNumbers;

use super::member::Member;

/// The number of each member's group. Groups are numbered in the order of the IDs, so the same groups have the same numbers.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Groups(pub(super) GroupNumbers);

impl Groups {
    pub(super) fn of(members: &[Member]) -> Self {
        Self(members.iter().map(|member| (member.id, 0)).collect())
    }

    /// Separates the members that differ in a property.
    pub(super) fn split<T: Ord>(&mut self, property: impl Fn(MemberId) -> T) {
        let mut numbers = BTreeMap::new();
        for (next, (id, group)) in (0..).zip(&mut self.0) {
            *group = *numbers.entry((*group, property(*id))).or_insert(next);
        }
    }

    pub(super) fn differ(&self) -> bool {
        self.0.values().any(|group| *group != 0)
    }

    /// The groups as the result of a comparison. The numbers serve as hashes, which therefore cannot collide.
    pub(super) fn into_compared(self, subject: Subject) -> Compared {
        Compared {
            subject,
            hashes: self.0.into_iter().map(|(id, group)| (id, KeyHash::of_keys(group))).collect(),
        }
    }
}
