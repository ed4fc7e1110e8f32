//! The writes that a watch has seen in one interval, by prefix and by key.

use etcd_client::{EventType, WatchResponse};

use crate::tree::{Amount, Grouping, Tree, key_as_single_part};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Writes {
    pub puts: u64,
    pub deletes: u64,
    /// Bytes of the keys and values.
    pub bytes: u64,
}

impl Writes {
    fn combine(self, other: Self, each: fn(u64, u64) -> u64) -> Self {
        Self {
            puts: each(self.puts, other.puts),
            deletes: each(self.deletes, other.deletes),
            bytes: each(self.bytes, other.bytes),
        }
    }
}

impl Amount for Writes {
    fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    fn minus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    /// A write counts like a KiB, so that both many small writes and a few large ones come first.
    fn weight(self) -> u64 {
        (self.puts + self.deletes) * 1024 + self.bytes
    }
}

#[derive(Default)]
pub struct Activity {
    pub prefixes: Tree<Writes>,
    pub keys: Tree<Writes>,
}

impl Activity {
    pub fn add(&mut self, response: &WatchResponse, grouping: &Grouping) {
        for event in response.events() {
            let Some(pair) = event.kv() else { continue };
            let Some(parts) = grouping.parts(pair.key()) else { continue };
            let puts = u64::from(event.event_type() == EventType::Put);
            let writes =
                Writes { puts, deletes: 1 - puts, bytes: (pair.key().len() + pair.value().len()) as u64 };
            self.prefixes.add(parts, writes);
            self.keys.add(key_as_single_part(pair.key()), writes);
        }
    }
}
