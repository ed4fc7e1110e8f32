//! `backup follow`: keeps every change, and begins again after a failure.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use jiff::Timestamp;
use quorate_backup::follow::{FollowError, Start, follow};
use quorate_backup::series::Series;
use quorate_client::connect::connect_to_watch;
use quorate_etcd::ClusterId;

use super::location::{Location, StoreOptions};
use super::{named, read, snapshot_of};
use crate::problem::{Problem, sentences};
use crate::reach::Target;
use crate::{Exit, terminal};

/// Pause before changes are kept again after a failure.
const AGAIN: Duration = Duration::from_secs(5);
/// After so many failures in a row it gives up. A try that has kept changes, or has watched etcd for longer than this, begins a
/// new row.
const FAILURES: u32 = 10;
const LASTING: Duration = Duration::from_mins(1);

#[derive(clap::Args, Debug)]
#[command(override_usage = "quorate backup follow [OPTIONS] [NAME] <FOLDER>")]
pub(super) struct Follow {
    /// Name of the EtcdCluster, which is left out with --endpoints; and the folder or bucket with its snapshots.
    #[arg(value_names = ["NAME", "FOLDER"], num_args = 1..=2, required = true)]
    what: Vec<PathBuf>,
    /// With --endpoints, the cluster's name for the names of files.
    #[arg(long = "name", value_name = "NAME", default_value = "etcd")]
    series: String,
    #[command(flatten)]
    access: StoreOptions,
    #[command(flatten)]
    target: Target,
}

/// Keeps all changes. What fails is tried again for a while; then the command ends, so that its supervisor tells.
pub(super) async fn keep_changes(arguments: Follow) -> anyhow::Result<Exit> {
    let Follow { what, series, access, target } = arguments;
    let (name, path) = named(what, &target)?;
    let place = access.open(&path)?;
    if place.name.is_some() {
        return Err(Problem::Usage(format!("{} is no folder that exists", path.display())).into());
    }
    let (mut gap, mut failures) = (false, 0);
    loop {
        let (series, begun) = (name.as_deref().unwrap_or(&series), Instant::now());
        let has_kept = Cell::new(false);
        let failed = follow_once(&target, name.as_deref(), &place, series, (gap, &has_kept)).await;
        gap = matches!(failed, Ok(FollowError::Compacted(_) | FollowError::Skipped(_)));
        let has_watched = begun.elapsed() > LASTING && matches!(failed, Ok(FollowError::Etcd(_)));
        let problem = failed.map_or_else(|error| error, Into::into);
        failures = if has_kept.get() || has_watched { 1 } else { failures + 1 };
        if failures == FAILURES {
            return Err(problem);
        }
        terminal::print_error(&sentences(&problem));
        tokio::time::sleep(AGAIN).await;
    }
}

/// Keeps changes until that fails. They begin with a snapshot, and so does what comes after a gap.
async fn follow_once(
    target: &Target,
    name: Option<&str>,
    place: &Location,
    series: &str,
    (gap, has_kept): (bool, &Cell<bool>),
) -> anyhow::Result<FollowError> {
    let members = target.open(name).await?;
    let member = members.best()?;
    let address = members.addresses.get(member).context("its address is not known")?;
    let mut client = connect_to_watch(address, members.identity.as_ref()).await?;
    let answer = read(&mut client, member).await?;
    let (cluster, head) = answer.header().map_or((0, 0), |header| (header.cluster_id(), header.revision()));
    let files = Series::new(series, ClusterId(cluster));
    let before = place.kept(&files).await?.pop().filter(|_| !gap);
    if let Some(before) = before.filter(|before| before.last > head) {
        let what = format!(
            "{member} is at revision {head}, but {} is kept already: its data were set back. Use another folder",
            before.last
        );
        return Err(Problem::Other(what).into());
    }
    let (kept, since) =
        before.map_or((head, Timestamp::now().as_millisecond()), |before| (before.last, before.at));
    terminal::print(&format!("Every change of {member} is kept from revision {kept} on.\n"))?;
    let start = Start { kept, since, head };
    let follows = follow(&client, &place.store, &files, start, |_| has_kept.set(true));
    // Meanwhile, since etcd may discard its history before a large one is saved.
    let snapshot = async {
        if before.is_none() {
            snapshot_of(&members, place, series, (None, false), None).await?;
        }
        std::future::pending::<anyhow::Result<FollowError>>().await
    };
    tokio::select! {
        Err(failed) = follows => Ok(failed),
        failed = snapshot => failed,
    }
}
