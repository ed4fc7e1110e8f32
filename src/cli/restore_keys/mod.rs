//! `restore-keys`: shows how keys differ from those in a snapshot, and writes them back when asked to.

mod report;
mod undo;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use etcd_client::Client;
use quorate_api::EtcdBackupSchedule;
use quorate_backup::choose::{Request, Target as StateTarget};
use quorate_backup::contents::value_of;
use quorate_backup::inspect::Snapshot;
use quorate_backup::restore::{Comparison, KeyState};
use quorate_etcd::key::Key;

pub(crate) use self::report::Counts;
use self::report::Report;
use crate::backup::location::StoreOptions;
use crate::backup::schedule::{Schedule, ScheduleChoice};
use crate::backup::state;
use crate::backup::when::{ForCluster, When};
use crate::connect::Host;
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::reach::{Members, Target};
use crate::{status, terminal};

#[derive(clap::Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Arguments {
    #[command(flatten)]
    sides: Sides,
    /// Undo the last deletion below the prefix: its keys get their last values. With --revision or --at, every key that existed then
    /// and was deleted since gets the value that it had before its first deletion.
    /// It reads etcd's own history, which needs the role root, and a continuous backup for what etcd has compacted.
    #[arg(long, conflicts_with_all = ["file", "cluster_id"])]
    undo: bool,
    /// With --undo, read only what etcd itself keeps.
    #[arg(long, requires = "undo", conflicts_with_all = ["from", "schedule", "at"])]
    no_backup: bool,
    /// Write the keys that are gone. Without this, the command only shows what it would write.
    #[arg(long)]
    yes: bool,
    /// Also give keys that have changed since the snapshot, or that were written again after the deletion, their old values.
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
    members: Members,
    /// Whether the user has named no state, and has got the newest snapshot of the running etcd.
    is_newest_snapshot: bool,
}

impl KeyComparison {
    /// The states of the next keys, in their order.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Option<Vec<KeyState>>> {
        let states = self.comparison.next(&mut self.client).await.context("could not compare the keys")?;
        self.counts.add(states.as_deref().unwrap_or_default());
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
    pub(crate) async fn schedule(&self, flags: Vec<String>) -> anyhow::Result<(Schedule, Vec<String>)> {
        let name = self.name.as_ref().filter(|_| !self.target.is_foreign());
        let what = "give the NAME of an EtcdCluster, or --from and --endpoints";
        let name = name.ok_or_else(|| Problem::Usage(what.to_owned()))?;
        let flags = self.flags(flags);
        Ok((self.choice.find(&self.target.connection, name).await?, flags))
    }

    /// Adds the prefix and the state to the flags of a command in a Pod.
    fn flags(&self, mut flags: Vec<String>) -> Vec<String> {
        // The image of an earlier release knows only --prefix.
        flags.push(match &self.escaped_prefix {
            Some(prefix) => format!("--escaped-prefix={prefix}"),
            None => format!("--prefix={}", self.prefix.as_deref().unwrap_or_default()),
        });
        flags.extend(self.when.arguments());
        self.when.echo();
        flags
    }

    pub(crate) async fn members(&self) -> anyhow::Result<Members> {
        self.target.open(self.name.as_deref()).await
    }

    fn request(&self) -> Request {
        // In a Pod, the command that has made it has said so.
        if self.for_cluster.for_cluster.is_none() {
            self.when.echo();
        }
        let request = self.when.request(&self.for_cluster);
        Request { for_cluster: request.for_cluster.or_else(|| self.name.clone()), ..request }
    }

    pub(crate) async fn snapshot(&self, from: &Path, output: Output) -> anyhow::Result<Snapshot> {
        Ok(state::snapshot(&self.access.open(from)?, &self.request(), output).await?.0)
    }

    /// Begins to compare them.
    pub(crate) async fn compare(&self, from: &Path, output: Output) -> anyhow::Result<KeyComparison> {
        let (place, request) = (self.access.open(from)?, self.request());
        if request.target == StateTarget::Latest {
            let (id, revision) = self.members().await?.head()?;
            place.wait_for_revision(&request, &id.to_string(), revision).await?;
        }
        let (snapshot, choice) = state::snapshot(&place, &request, output).await?;
        let comparison =
            Comparison::of(&snapshot, self.prefix()).context("could not sort the snapshot's keys")?;
        let members = self.members().await?;
        let client = members.dialer.connect(members.best()?.1).await?;
        let used_bytes =
            members.reading().iter().map(|(_, answer)| answer.db_used_bytes.unsigned_abs()).max();
        let comparison =
            comparison.with_page_keys(members.read_limits.page_keys(used_bytes.unwrap_or_default()));
        let is_unnamed =
            place.name.is_none() && request.file.is_none() && request.target == StateTarget::Backup;
        let is_newest_snapshot = is_unnamed && choice.cluster_id == Some(members.head()?.0.to_string());
        Ok(KeyComparison {
            snapshot,
            comparison,
            counts: Counts::default(),
            client,
            members,
            is_newest_snapshot,
        })
    }
}

impl Arguments {
    /// The flags that the same command gets in a Pod.
    fn switches(&self) -> Vec<String> {
        let all = [("--undo", self.undo), ("--yes", self.yes), ("--overwrite", self.overwrite)];
        all.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()).collect()
    }

    /// The schedules of the EtcdCluster, unless the command is about another etcd or store.
    async fn schedules(&self) -> anyhow::Result<Option<(&String, Host, Vec<EtcdBackupSchedule>)>> {
        let Sides { name: Some(name), from: None, target, .. } = &self.sides else { return Ok(None) };
        if target.is_foreign() {
            return Ok(None);
        }
        let host = target.connection.open().await?;
        let schedules = match status::backups::schedules(&host, name).await {
            // etcd's own history is left.
            Err(Problem::Forbidden(_)) if self.undo => Vec::new(),
            schedules => schedules?,
        };
        Ok(Some((name, host, schedules)))
    }
}

/// Compares, and writes with `--yes`.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    if arguments.undo {
        return undo::execute(&arguments).await;
    }
    let sides = &arguments.sides;
    let Some(from) = &sides.from else {
        if let Some((name, _, schedules)) = arguments.schedules().await?
            && schedules.is_empty()
        {
            let what = format!(
                "{name} has no EtcdBackupSchedule. To restore deleted keys from etcd's own history, add --undo"
            );
            return Err(Problem::Usage(what).into());
        }
        return sides.in_a_pod("restore-keys", arguments.switches()).await;
    };
    let mut keys = sides.compare(from, Output::default()).await?;
    let mut report = Report::new(arguments.yes, arguments.overwrite);
    while let Some(states) = keys.next().await? {
        report.add(states, &mut keys.client, |record| value_of(&keys.snapshot.database, record)).await?;
    }
    let KeyComparison { snapshot, counts, members, is_newest_snapshot, .. } = keys;
    let revision = snapshot.contents.revision;
    drop(snapshot);
    terminal::print(&report.describe(&counts, revision))?;
    if counts.is_empty() {
        terminal::print(
            "No key has this prefix, then or now. To find keys that were deleted, use --undo.\n",
        )?;
    }
    terminal::print(sides.hint(&counts))?;
    if is_newest_snapshot && counts.deleted > 0 {
        let has_written = arguments.yes;
        terminal::print(
            &undo::warn_of_outdated_values(&members, sides.prefix(), revision, has_written).await,
        )?;
    }
    report.finish()
}
