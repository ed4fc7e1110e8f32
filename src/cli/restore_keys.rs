//! `restore-keys`: shows how keys differ from those in a snapshot, and writes them back when asked to.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use etcd_client::Client;
use quorate_backup::choose::Request;
use quorate_backup::contents::value_of;
use quorate_backup::inspect::Snapshot;
use quorate_backup::restore::{Comparison, KeyState, restore};
use quorate_etcd::key::{Key, escaped};

use crate::backup::location::StoreOptions;
use crate::backup::schedule::{Schedule, ScheduleChoice};
use crate::backup::state;
use crate::backup::when::{ForCluster, When};
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::reach::{Members, Target};
use crate::terminal;

/// How many keys of each kind are shown.
const SHOWN: usize = 10;

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    #[command(flatten)]
    sides: Sides,
    /// Write the keys that are gone. Without this, the command only shows what it would write.
    #[arg(long)]
    yes: bool,
    /// Also give keys that have changed since the snapshot their old values.
    #[arg(long)]
    overwrite: bool,
}

/// A snapshot and an etcd whose keys are compared.
#[derive(clap::Args, Debug)]
pub(crate) struct Sides {
    /// Name of the EtcdCluster; left out with --endpoints.
    #[arg(value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// The snapshot, from `backup save` or `etcdctl snapshot save`; or a directory or bucket, for the newest one in it.
    /// Default: the store of the cluster's EtcdBackupSchedule.
    #[arg(long, value_name = "FILE", conflicts_with = "schedule")]
    pub(crate) from: Option<PathBuf>,
    #[command(flatten)]
    choice: ScheduleChoice,
    #[command(flatten)]
    when: When,
    #[command(flatten)]
    for_cluster: ForCluster,
    /// Only keys with this prefix, such as /app/. An empty one means all. A backslash has no special meaning.
    #[arg(long, value_name = "PREFIX", required_unless_present = "escaped_prefix")]
    prefix: Option<String>,
    /// The prefix as keys are printed: any byte can be written as \xNN, and a backslash is \\.
    #[arg(long, value_name = "PREFIX", conflicts_with = "prefix")]
    escaped_prefix: Option<Key>,
    #[command(flatten)]
    access: StoreOptions,
    #[command(flatten)]
    pub(crate) target: Target,
}

/// A comparison under way. Forwarded ports are closed when this is dropped.
pub(crate) struct KeyComparison {
    pub(crate) snapshot: Snapshot,
    comparison: Comparison,
    pub(crate) counts: Counts,
    client: Client,
    _members: Members,
}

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
    fn is_empty(&self) -> bool {
        self.same + self.deleted + self.changed + self.new + self.expired == 0
    }
}

impl KeyComparison {
    /// The states of the next keys, in their order.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Option<Vec<KeyState>>> {
        let states = self.comparison.next(&mut self.client).await.context("could not compare the keys")?;
        for state in states.iter().flatten() {
            *match state {
                KeyState::Same => &mut self.counts.same,
                KeyState::Deleted(_) => &mut self.counts.deleted,
                KeyState::Changed(_) => &mut self.counts.changed,
                KeyState::New(_) => &mut self.counts.new,
                KeyState::Expired => &mut self.counts.expired,
            } += 1;
        }
        Ok(states)
    }
}

impl Sides {
    pub(crate) fn prefix(&self) -> &[u8] {
        let literal = self.prefix.as_deref().unwrap_or_default();
        self.escaped_prefix.as_ref().map_or(literal.as_bytes(), |key| &key.0)
    }

    /// A line for the user who has copied a printed key into --prefix, if that has matched nothing.
    pub(crate) fn hint(&self, counts: &Counts) -> &'static str {
        if counts.is_empty() && self.prefix.as_ref().is_some_and(|prefix| prefix.contains('\\')) {
            return "--prefix takes a backslash literally. For bytes that are written as \\xNN, use --escaped-prefix.\n";
        }
        ""
    }

    /// Runs the command `verb` where the backups of the cluster's schedule are.
    pub(crate) async fn in_a_pod(&self, verb: &str, flags: Vec<String>) -> anyhow::Result<Exit> {
        let (schedule, flags) = self.schedule(flags).await?;
        schedule.run_with_etcd(&[verb, "--from"], flags).await
    }

    /// Whether a flag names a schedule, or a state in its store.
    pub(crate) fn chooses_a_backup(&self) -> bool {
        self.choice.schedule.is_some() || !self.when.arguments().is_empty()
    }

    /// The cluster's schedule, and all flags for a command in its Pod.
    pub(crate) async fn schedule(&self, mut flags: Vec<String>) -> anyhow::Result<(Schedule, Vec<String>)> {
        let name = self.name.as_ref().filter(|_| !self.target.is_foreign());
        let what = "give the NAME of an EtcdCluster, or --from and --endpoints";
        let name = name.ok_or_else(|| Problem::Usage(what.to_owned()))?;
        // The image of an earlier release knows only --prefix.
        flags.push(match &self.escaped_prefix {
            Some(prefix) => format!("--escaped-prefix={prefix}"),
            None => format!("--prefix={}", self.prefix.as_deref().unwrap_or_default()),
        });
        flags.extend(self.when.arguments());
        self.when.echo();
        Ok((self.choice.find(&self.target.connection, name).await?, flags))
    }

    pub(crate) async fn members(&self) -> anyhow::Result<Members> {
        self.target.open(self.name.as_deref()).await
    }

    pub(crate) async fn snapshot(&self, from: &Path, output: Output) -> anyhow::Result<Snapshot> {
        let Self { name, when, for_cluster, access, .. } = self;
        // In a Pod, the command that has made it has said so.
        if for_cluster.for_cluster.is_none() {
            when.echo();
        }
        let request = when.request(for_cluster);
        let request = Request { for_cluster: request.for_cluster.or_else(|| name.clone()), ..request };
        state::snapshot(&access.open(from)?, &request, output).await
    }

    /// Begins to compare them.
    pub(crate) async fn compare(&self, from: &Path, output: Output) -> anyhow::Result<KeyComparison> {
        let snapshot = self.snapshot(from, output).await?;
        let comparison =
            Comparison::of(&snapshot, self.prefix()).context("could not sort the snapshot's keys")?;
        let members = self.members().await?;
        let client = members.dialer.connect(members.best()?.1).await?;
        let used_bytes =
            members.reading().iter().map(|(_, answer)| answer.db_used_bytes.unsigned_abs()).max();
        let comparison =
            comparison.with_page_keys(members.read_limits.page_keys(used_bytes.unwrap_or_default()));
        Ok(KeyComparison { snapshot, comparison, counts: Counts::default(), client, _members: members })
    }
}

/// Compares, and writes with `--yes`.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let Arguments { sides, yes, overwrite } = arguments;
    let Some(from) = &sides.from else {
        let flags = [yes.then_some("--yes"), overwrite.then_some("--overwrite")];
        return sides
            .in_a_pod("restore-keys", flags.into_iter().flatten().map(str::to_owned).collect())
            .await;
    };
    let mut keys = sides.compare(from, Output::default()).await?;
    let (mut deleted, mut changed, mut count, mut overtaken) = (Vec::new(), Vec::new(), 0, 0);
    while let Some(states) = keys.next().await? {
        let mut wanted = Vec::new();
        for state in states {
            let (shown, one, writes) = match state {
                KeyState::Deleted(one) => (&mut deleted, one, true),
                KeyState::Changed(one) => (&mut changed, one, overwrite),
                KeyState::Same | KeyState::New(_) | KeyState::Expired => continue,
            };
            shown.extend((shown.len() < SHOWN).then(|| escaped(&one.key)));
            wanted.extend(writes.then_some(one));
        }
        count += wanted.len();
        if yes {
            let value = |record: &[u8]| value_of(&keys.snapshot.database, record);
            let written = restore(&mut keys.client, wanted, value, |_| ()).await;
            overtaken += written.context("not all keys were written; repeat the command")?;
        }
    }
    terminal::print(&report(&keys.counts, [&deleted, &changed], keys.snapshot.contents.revision, overwrite))?;
    terminal::print(sides.hint(&keys.counts))?;
    if count == 0 {
        return Ok(Exit::Done);
    }
    if !yes {
        terminal::print("Nothing was written. To write, repeat the command with --yes.\n")?;
        return Ok(Exit::Done);
    }
    terminal::print(&format!("Keys written: {}.\n", count - overtaken))?;
    if overtaken > 0 {
        terminal::print(&format!("{overtaken} have changed meanwhile and were left. Repeat the command.\n"))?;
        return Ok(Exit::Degraded);
    }
    Ok(Exit::Done)
}

/// `first` has the first keys that were deleted, and that were changed.
fn report(counts: &Counts, first: [&[String]; 2], revision: i64, overwrite: bool) -> String {
    let Counts { same, deleted, changed, new, expired } = *counts;
    let mut text = format!("Compared with revision {revision}: {same} unchanged.\n");
    if counts.is_empty() {
        text.push_str("No key has this prefix, then or now. If keys were deleted before that revision, choose an earlier --at or --revision.\n");
    }
    let stay = "changed, left alone (--overwrite reverts them):";
    let kinds =
        [(deleted, "deleted, to restore:"), (changed, if overwrite { "changed, to revert:" } else { stay })];
    for ((count, what), keys) in kinds.into_iter().zip(first).filter(|((count, _), _)| *count > 0) {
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
