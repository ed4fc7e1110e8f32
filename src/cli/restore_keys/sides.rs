//! The snapshot and the etcd whose keys `restore-keys` and `diff` compare.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use etcd_client::Client;
use quorate_backup::choose::{Choice, Request};
use quorate_backup::inspect::Snapshot;
use quorate_backup::jobs::location::Location;
use quorate_backup::restore::{Comparison, KeyState, RestoreError};
use quorate_client::error::{EtcdError, classify};
use quorate_etcd::key::Key;
use quorate_etcd::read_limits::Sizing;

use super::counts::Counts;
use crate::backup::location::StoreOptions;
use crate::backup::schedule::{Schedule, ScheduleChoice};
use crate::backup::state;
use crate::backup::when::{ForCluster, When};
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::reach::{Members, Target};

/// A snapshot and an etcd whose keys are compared.
#[derive(clap::Args, Debug)]
pub(crate) struct Sides {
    /// Name of the EtcdCluster; left out with --endpoints.
    #[arg(value_name = "NAME", value_parser = crate::object_name::parse_cluster)]
    pub(crate) name: Option<String>,
    /// The snapshot, from `backup save` or `etcdctl snapshot save`; or a directory or bucket with backups.
    /// Default: the store of the cluster's EtcdBackupSchedule.
    #[arg(long, value_name = "FILE", conflicts_with = "schedule")]
    pub(crate) from: Option<PathBuf>,
    #[command(flatten)]
    pub(super) choice: ScheduleChoice,
    #[command(flatten)]
    pub(super) when: When,
    #[command(flatten)]
    pub(super) for_cluster: ForCluster,
    /// Only keys with this prefix, such as /app/. An empty one means all. A backslash has no special meaning.
    #[arg(long, value_name = "PREFIX", required_unless_present = "escaped_prefix")]
    pub(super) prefix: Option<String>,
    /// The prefix as keys are printed: any byte can be written as \xNN, and a backslash is \\.
    #[arg(long, value_name = "PREFIX", conflicts_with = "prefix")]
    pub(super) escaped_prefix: Option<Key>,
    #[command(flatten)]
    pub(super) access: StoreOptions,
    #[command(flatten)]
    pub(crate) target: Target,
}

/// A comparison under way. Forwarded ports are closed when this is dropped.
pub(crate) struct KeyComparison {
    pub(crate) snapshot: Snapshot,
    pub(super) comparison: Comparison,
    pub(crate) counts: Counts,
    pub(super) client: Client,
    pub(super) members: Members,
    pub(super) choice: Choice,
}

impl KeyComparison {
    /// The states of the next keys, in their order.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Option<Vec<KeyState>>> {
        let states = match self.comparison.next(&mut self.client).await {
            Err(RestoreError::Etcd(error)) if classify(&error) == Some(EtcdError::Compacted) => {
                let what = "etcd has compacted the revision at which the keys are listed: list them again, without --until and --yes";
                return Err(Problem::Other(what.to_owned()).into());
            }
            states => states.context("could not compare the keys")?,
        };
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
    pub(crate) async fn run_in_pod(&self, verb: &str, flags: Vec<String>) -> anyhow::Result<Exit> {
        let (schedule, flags) = self.schedule(flags).await?;
        schedule.run_with_etcd(&[verb, "--from"], flags).await
    }

    /// Whether a flag names a schedule, or a state in its store.
    pub(crate) fn chooses_a_backup(&self) -> bool {
        self.choice.schedule.is_some() || !self.when.arguments().is_empty()
    }

    /// Whether a time, a revision, a file or another cluster is named.
    pub(super) fn names_a_state(&self) -> anyhow::Result<bool> {
        let place = self.from.as_ref().map(|from| self.access.open(from)).transpose()?;
        Ok(!self.when.arguments().is_empty() || place.is_some_and(|place| place.name.is_some()))
    }

    /// The cluster's schedule, and all flags for a command in its Pod.
    pub(crate) async fn schedule(&self, flags: Vec<String>) -> anyhow::Result<(Schedule, Vec<String>)> {
        Ok((self.find_schedule().await?, self.flags(flags)))
    }

    pub(super) async fn find_schedule(&self) -> anyhow::Result<Schedule> {
        let name = if self.target.is_foreign() { None } else { self.name.as_ref() };
        let Some(name) = name else {
            let what = "give the NAME of an EtcdCluster, or --from and --endpoints";
            return Err(Problem::Usage(what.to_owned()).into());
        };
        self.choice.find(&self.target.connection, name).await
    }

    /// Adds the prefix and the state to the flags of a command in a Pod.
    pub(super) fn flags(&self, mut flags: Vec<String>) -> Vec<String> {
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

    pub(super) fn request(&self) -> Request {
        // In a Pod, the command that has created the Pod has already printed how `--at` was understood.
        if self.for_cluster.for_cluster.is_none() {
            self.when.echo();
        }
        let request = self.when.request(&self.for_cluster);
        Request { for_cluster: request.for_cluster.or_else(|| self.name.clone()), ..request }
    }

    pub(crate) async fn snapshot(&self, from: &Path, output: Output) -> anyhow::Result<Snapshot> {
        Ok(state::fetch_snapshot(&self.access.open(from)?, &self.request(), output, None).await?.0)
    }

    /// Begins to compare the snapshot with etcd.
    pub(crate) async fn compare(&self, from: &Path, output: Output) -> anyhow::Result<KeyComparison> {
        self.compare_state(&self.access.open(from)?, &self.request(), output, None).await
    }

    /// Begins to compare a state with etcd. `alternative` is a sentence for a revision that the store lacks.
    pub(super) async fn compare_state(
        &self,
        place: &Location,
        request: &Request,
        output: Output,
        alternative: Option<&str>,
    ) -> anyhow::Result<KeyComparison> {
        if request.target.is_last_state() {
            let (id, revision) = self.members().await?.head()?;
            place.wait_for_revision(request, &id.to_string(), revision).await?;
        }
        let (snapshot, choice) = state::fetch_snapshot(place, request, output, alternative).await?;
        let comparison =
            Comparison::of(&snapshot, self.prefix()).context("could not sort the snapshot's keys")?;
        let members = self.members().await?;
        let client = members.dialer.connect(members.best()?.1).await?;
        let used_bytes =
            members.reading().iter().map(|(_, answer)| answer.db_used_bytes.unsigned_abs()).max();
        let comparison = comparison
            .within(Sizing { limits: members.read_limits, used_bytes: used_bytes.unwrap_or_default() });
        Ok(KeyComparison { snapshot, comparison, counts: Counts::default(), client, members, choice })
    }
}
