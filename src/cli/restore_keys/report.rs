//! Writes the keys that differ, and reports them.

use anyhow::Context as _;
use etcd_client::Client;
use quorate_backup::restore::{KeyState, restore};
use quorate_etcd::bolt::Damage;
use quorate_etcd::key::escaped;

use crate::exit::Exit;
use crate::terminal;

/// How many keys of each kind are shown.
const MAX_SHOWN_KEYS: usize = 10;

/// Numbers of keys by their state.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) same: usize,
    pub(crate) deleted: usize,
    pub(crate) changed: usize,
    pub(crate) new: usize,
    pub(crate) expired: usize,
}

impl Counts {
    pub(super) fn is_empty(&self) -> bool {
        self.same + self.deleted + self.changed + self.new + self.expired == 0
    }

    pub(super) fn add(&mut self, states: &[KeyState]) {
        for state in states {
            *match state {
                KeyState::Same => &mut self.same,
                KeyState::Deleted(_) => &mut self.deleted,
                KeyState::Changed(_) => &mut self.changed,
                KeyState::New(_) => &mut self.new,
                KeyState::Expired => &mut self.expired,
            } += 1;
        }
    }
}

#[derive(Default)]
pub(super) struct Report {
    writes: bool,
    overwrites: bool,
    first_deleted: Vec<String>,
    first_changed: Vec<String>,
    /// Number of keys to write.
    wanted: usize,
    /// Number of keys that were not written, because a client changed them after the comparison.
    changed_meanwhile: usize,
}

impl Report {
    pub(super) fn new(writes: bool, overwrites: bool) -> Self {
        Self { writes, overwrites, ..Self::default() }
    }

    /// Records the next keys, and writes them if that is asked for. `value` reads a value from its record.
    pub(super) async fn add(
        &mut self,
        states: Vec<KeyState>,
        client: &mut Client,
        value: impl Fn(&[u8]) -> Result<Vec<u8>, Damage>,
    ) -> anyhow::Result<()> {
        let mut wanted = Vec::new();
        for state in states {
            let (shown, key, is_wanted) = match state {
                KeyState::Deleted(key) => (&mut self.first_deleted, key, true),
                KeyState::Changed(key) => (&mut self.first_changed, key, self.overwrites),
                KeyState::Same | KeyState::New(_) | KeyState::Expired => continue,
            };
            if shown.len() < MAX_SHOWN_KEYS {
                shown.push(escaped(&key.key));
            }
            if is_wanted {
                wanted.push(key);
            }
        }
        self.wanted += wanted.len();
        if self.writes {
            let changed_meanwhile = restore(client, wanted, value, |_| ()).await;
            self.changed_meanwhile +=
                changed_meanwhile.context("not all keys were written; repeat the command")?;
        }
        Ok(())
    }

    /// The lines about the comparison with a revision.
    pub(super) fn describe(&self, counts: &Counts, revision: i64) -> String {
        let Counts { same, deleted, changed, new, expired } = *counts;
        let mut text = format!("Compared with revision {revision}: {same} unchanged.\n");
        let of_changed = if self.overwrites {
            "changed, to revert:"
        } else {
            "changed, left alone (--overwrite reverts them):"
        };
        let kinds = [
            (deleted, "deleted, to restore:", &self.first_deleted),
            (changed, of_changed, &self.first_changed),
        ];
        for (count, what, keys) in kinds.into_iter().filter(|(count, ..)| *count > 0) {
            text.push_str(&format!("{count} {what}\n  {}\n", keys.join("\n  ")));
            if count > keys.len() {
                text.push_str(&format!("  … and {} more\n", count - keys.len()));
            }
        }
        if new > 0 {
            text.push_str(&format!("{new} new, left alone.\n"));
        }
        if expired > 0 {
            text.push_str(&format!("{expired} deleted with their leases, not restored.\n"));
        }
        text
    }

    /// Prints what was written.
    pub(super) fn finish(&self) -> anyhow::Result<Exit> {
        let Self { writes, wanted, changed_meanwhile, .. } = *self;
        if wanted == 0 {
            return Ok(Exit::Done);
        }
        if !writes {
            terminal::print("Nothing was written. To write, repeat the command with --yes.\n")?;
            return Ok(Exit::Done);
        }
        terminal::print(&format!("Keys written: {}.\n", wanted - changed_meanwhile))?;
        if changed_meanwhile > 0 {
            terminal::print(&format!(
                "{changed_meanwhile} have changed meanwhile and were left. Repeat the command.\n"
            ))?;
            return Ok(Exit::Degraded);
        }
        Ok(Exit::Done)
    }
}
