//! Writes the keys that differ, and reports them.

use std::collections::BTreeSet;

use anyhow::Context as _;
use etcd_client::Client;
use quorate_backup::restore::{KeyState, Wanted, changed_since_comparison, restore};
use quorate_etcd::bolt::Damage;
use quorate_etcd::key::escaped;

use super::arguments::Arguments;
use super::counts::Counts;
use crate::exit::Exit;
use crate::terminal;

/// How many keys of each kind are shown.
const MAX_SHOWN_KEYS: usize = 10;

/// The keys of one kind.
#[derive(Default)]
struct Listed {
    count: usize,
    first: Vec<String>,
}

impl Listed {
    fn add(&mut self, key: &[u8]) {
        self.count += 1;
        if self.first.len() < MAX_SHOWN_KEYS {
            self.first.push(escaped(key));
        }
    }

    fn describe(&self, what: &str) -> String {
        let Self { count, first } = self;
        match count - first.len() {
            _ if *count == 0 => String::new(),
            0 => format!("{count} {what}:\n  {}\n", first.join("\n  ")),
            more => format!("{count} {what}:\n  {}\n  … and {more} more\n", first.join("\n  ")),
        }
    }
}

pub(super) struct Report<'a> {
    arguments: &'a Arguments,
    /// The revision at which etcd's keys were judged.
    until: i64,
    deleted: Listed,
    changed: Listed,
    /// The keys that would be written, but that a client has changed after that revision.
    changed_later: Listed,
}

impl<'a> Report<'a> {
    pub(super) fn new(arguments: &'a Arguments, until: i64) -> Self {
        let [deleted, changed, changed_later] = Default::default();
        Self { arguments, until, deleted, changed, changed_later }
    }

    /// Records the next keys, and writes them if that is asked for. `value` reads a value from its record.
    pub(super) async fn add(
        &mut self,
        states: &[KeyState],
        client: &Client,
        value: impl Fn(&[u8]) -> Result<Vec<u8>, Damage>,
    ) -> anyhow::Result<()> {
        let wanted: Vec<&Wanted> = states
            .iter()
            .filter_map(|state| match state {
                KeyState::Deleted(key) => Some(key),
                KeyState::Changed(key) => self.arguments.overwrite.then_some(key),
                KeyState::Same | KeyState::New(_) | KeyState::Expired => None,
            })
            .collect();
        let left = if self.arguments.yes {
            restore(client, &wanted, value)
                .await
                .context("not all keys were written; when the cause is gone, repeat the command")?
        } else if self.arguments.has_until() {
            changed_since_comparison(client, &wanted).await.context("could not compare the keys")?
        } else {
            BTreeSet::new()
        };
        for state in states {
            match state {
                KeyState::Deleted(one) | KeyState::Changed(one) if left.contains(one.key.as_slice()) => {
                    self.changed_later.add(&one.key);
                }
                KeyState::Deleted(one) => self.deleted.add(&one.key),
                KeyState::Changed(one) => self.changed.add(&one.key),
                KeyState::Same | KeyState::New(_) | KeyState::Expired => {}
            }
        }
        Ok(())
    }

    /// The lines about the comparison with a revision.
    pub(super) fn describe(&self, counts: &Counts, revision: i64) -> String {
        let Counts { same, new, expired, .. } = *counts;
        let mut text = format!("Compared with revision {revision}: {same} unchanged.\n");
        let of_changed = if self.arguments.overwrite {
            "changed, to revert"
        } else {
            "changed, left alone (--overwrite reverts them)"
        };
        text.push_str(&self.deleted.describe("deleted, to restore"));
        text.push_str(&self.changed.describe(of_changed));
        text.push_str(
            &self.changed_later.describe(&format!("changed after revision {}, left alone", self.until)),
        );
        if new > 0 {
            text.push_str(&format!("{new} new, left alone.\n"));
        }
        if expired > 0 {
            text.push_str(&format!("{expired} deleted with their leases, not restored.\n"));
        }
        text
    }

    /// Prints what was written, or the command that writes it. `state` has the flags that name where the values are from.
    pub(super) async fn finish(&self, state: Vec<String>) -> anyhow::Result<Exit> {
        let reverted = if self.arguments.overwrite { self.changed.count } else { 0 };
        let wanted = self.deleted.count + reverted;
        if !self.arguments.yes {
            if wanted > 0 {
                let command = self.arguments.approving_command(state, self.until).await?;
                terminal::print(&format!("Nothing was written. To write these keys, run:\n  {command}\n"))?;
            }
            return Ok(Exit::Done);
        }
        if wanted + self.changed_later.count > 0 {
            terminal::print(&format!("Keys written: {wanted}.\n"))?;
        }
        if self.changed_later.count > 0 {
            terminal::print(
                "To list the keys that have changed meanwhile, repeat the command without --until and --yes.\n",
            )?;
            return Ok(Exit::Degraded);
        }
        Ok(Exit::Done)
    }
}
