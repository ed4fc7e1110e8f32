//! `restore-keys`: shows how keys differ from those in a snapshot, and writes them back when asked to.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use etcd_client::Client;
use quorate_backup::contents::{Keys, value_of};
use quorate_backup::inspect::Snapshot;
use quorate_backup::restore::{KeyDifferences, Wanted, compare, restore};
use quorate_backup::store::Local;
use quorate_client::connect::connect;

use crate::backup::location::StoreOptions;
use crate::backup::schedule::ScheduleChoice;
use crate::backup::when::When;
use crate::problem::Problem;
use crate::reach::{Members, Target};
use crate::terminal::Progress;
use crate::{Exit, backup, terminal};

/// How many keys of each kind are shown.
const SHOWN: usize = 10;

/// Arguments of `restore-keys`.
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
    name: Option<String>,
    /// The snapshot, from `backup save` or `etcdctl snapshot save`; or a folder or bucket, for the newest one in it.
    /// Default: the store of the cluster's EtcdBackupSchedule.
    #[arg(long, value_name = "FILE", conflicts_with = "schedule")]
    pub(crate) from: Option<PathBuf>,
    #[command(flatten)]
    choice: ScheduleChoice,
    #[command(flatten)]
    when: When,
    /// Only keys that begin so, such as /app/. An empty one means all.
    #[arg(long, value_name = "PREFIX")]
    prefix: String,
    #[command(flatten)]
    access: StoreOptions,
    #[command(flatten)]
    target: Target,
}

/// What was compared. Forwarded ports are closed, and a fetched snapshot goes, when this is dropped.
pub(crate) struct KeyComparison {
    pub(crate) snapshot: Snapshot,
    pub(crate) difference: KeyDifferences,
    client: Client,
    _held: (Local, Members),
}

impl Sides {
    /// Runs the command `verb` where the backups of the cluster's schedule are.
    pub(crate) async fn in_a_pod(&self, verb: &str, mut flags: Vec<String>) -> anyhow::Result<Exit> {
        let name = self.name.as_ref().filter(|_| !self.target.is_foreign());
        let what = "give the NAME of an EtcdCluster, or --from and --endpoints";
        let name = name.ok_or_else(|| Problem::Usage(what.to_owned()))?;
        flags.push(format!("--prefix={}", self.prefix));
        flags.extend(self.when.argument()?);
        self.choice.find(&self.target.connection, name).await?.run_with_etcd(&[verb, "--from"], flags).await
    }

    /// Compares them.
    pub(crate) async fn compare(&self, from: &Path) -> anyhow::Result<KeyComparison> {
        let Self { name, when, prefix, access, target, .. } = self;
        let file = access.open(from)?.newest(when).await?;
        let snapshot = backup::open(&file.path)?;
        let keys = Keys::under(&snapshot.database, prefix.as_bytes())?;
        let members = target.open(name.as_deref()).await?;
        let member = members.best()?;
        let address = members.addresses.get(member).context("its address is not known")?;
        let mut client = connect(address, members.identity.as_ref()).await?;
        let difference = compare(&mut client, prefix.as_bytes(), keys)
            .await
            .with_context(|| format!("could not read the keys of {member}"))?;
        Ok(KeyComparison { snapshot, difference, client, _held: (file, members) })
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
    let KeyComparison { snapshot, difference, mut client, _held } = sides.compare(from).await?;
    terminal::print(&report(&difference, snapshot.contents.revision, overwrite))?;
    let mut wanted = difference.gone;
    if overwrite {
        wanted.extend(difference.changed);
    }
    let count = wanted.len();
    if count == 0 {
        return Ok(Exit::Done);
    }
    if !yes {
        terminal::print("Nothing was written. To write, repeat the command with --yes.\n")?;
        return Ok(Exit::Done);
    }
    let progress = Progress::new("written");
    let value = |record: &[u8]| value_of(&snapshot.database, record);
    let overtaken = restore(&mut client, wanted, value, |done| progress.report(done as u64, count as u64))
        .await
        .context("not all keys were written; repeat the command")?;
    drop(progress);
    terminal::print(&format!("{} keys were written.\n", count - overtaken))?;
    if overtaken > 0 {
        terminal::print(&format!("{overtaken} have changed meanwhile and were left. Repeat the command.\n"))?;
        return Ok(Exit::Degraded);
    }
    Ok(Exit::Done)
}

/// A key as text in one line.
pub(crate) fn readable(key: &[u8]) -> String {
    String::from_utf8_lossy(key).escape_debug().to_string()
}

fn report(difference: &KeyDifferences, revision: i64, overwrite: bool) -> String {
    let KeyDifferences { gone, changed, same, only_now, leased } = difference;
    let mut text = format!("Since revision {revision}: {same} keys are as they were.\n");
    let mut list_keys = |what: &str, keys: &[Wanted]| {
        if keys.is_empty() {
            return;
        }
        text.push_str(&format!("{} {what}\n", keys.len()));
        for one in keys.iter().take(SHOWN) {
            text.push_str(&format!("  {}\n", readable(&one.key)));
        }
        if keys.len() > SHOWN {
            text.push_str(&format!("  … and {} more\n", keys.len() - SHOWN));
        }
    };
    list_keys("are gone, and come back:", gone);
    let stay = "have another value, and keep it (--overwrite gives them the old one):";
    list_keys(if overwrite { "have another value, and get the old one:" } else { stay }, changed);
    if !only_now.is_empty() {
        text.push_str(&format!("{} are newer, and stay.\n", only_now.len()));
    }
    if *leased > 0 {
        text.push_str(&format!("{leased} had leases, whose owners are gone: they do not come back.\n"));
    }
    text
}
