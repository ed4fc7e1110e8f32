//! `backup follow`: keeps every change, and begins again after a failure.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use futures::FutureExt as _;
use jiff::Timestamp;
use quorate_backup::catalog::Catalog;
use quorate_backup::follow::{FollowError, Follower, Start};
use quorate_backup::store::{Store, StoreError, StoreSettings};
use quorate_backup::timeline::Timeline;
use quorate_backup::watch_note::WatchNote;
use quorate_etcd::ClusterId;
use quorate_operator::backup::manifests::LONGEST_LAG;
use quorate_operator::listen::listen;
use tokio::signal::unix::{SignalKind, signal};

use super::location::Location;
use super::save::{Saving, Writer};
use super::{named, read};
use crate::exit::Exit;
use crate::problem::{Problem, sentences};
use crate::reach::Target;
use crate::terminal;

/// After SIGTERM the last changes may take so long to reach the store.
const LAST_WRITE: Duration = Duration::from_secs(10);
/// Pause before changes are kept again after a failure.
const AGAIN: Duration = Duration::from_secs(5);
/// After so many failures in a row it gives up. A try that has kept changes, or has watched etcd for longer than this, begins a
/// new row.
const FAILURES: u32 = 10;
const LASTING: Duration = Duration::from_mins(1);

#[derive(clap::Args, Debug)]
#[command(override_usage = "quorate backup follow [OPTIONS] [NAME] <DIRECTORY>")]
pub(super) struct Follow {
    /// Name of the EtcdCluster, which is left out with --endpoints; and the directory or bucket with its snapshots.
    #[arg(value_names = ["NAME", "DIRECTORY"], num_args = 1..=2, required = true)]
    what: Vec<PathBuf>,
    /// Serve /readyz and /metrics, which say how old the last kept state is. Without an address: on port 8080 of all.
    #[arg(long, value_name = "ADDRESS", require_equals = true)]
    #[expect(clippy::option_option, reason = "clap's form of a flag whose value is optional")]
    listen: Option<Option<SocketAddr>>,
    #[command(flatten)]
    writer: Writer,
    #[command(flatten)]
    target: Target,
}

/// One run of the command.
struct Following {
    name: Option<String>,
    path: PathBuf,
    writer: Writer,
    target: Target,
    /// The store, and the settings with which it was opened.
    opened: RefCell<Option<(StoreSettings, Arc<Store>)>>,
    /// The time until which all changes are kept, in milliseconds since 1970; 0 at first.
    kept_until: Arc<AtomicI64>,
    has_kept: Cell<bool>,
}

/// Keeps all changes. What fails is tried again for a while; then the command ends, so that its supervisor tells.
pub(super) async fn execute(arguments: Follow) -> anyhow::Result<Exit> {
    let Follow { what, listen: address, writer, target } = arguments;
    let (name, path) = named(what, &target)?;
    if writer.access.open(&path)?.name.is_some() {
        return Err(Problem::Usage(format!("{} is no directory that exists", path.display())).into());
    }
    let kept_until = Arc::new(AtomicI64::new(0));
    if let Some(address) = address {
        tokio::spawn(axum::serve(listen(address).await?, routes(&kept_until)).into_future());
    }
    let mut terminate = signal(SignalKind::terminate()).context("could not listen to signals")?;
    let stop = async move { terminate.recv().await }.map(drop).shared();
    let following = Following {
        name,
        path,
        writer,
        target,
        opened: RefCell::default(),
        kept_until,
        has_kept: Cell::default(),
    };
    tokio::select! {
        ended = following.run(&stop) => ended.map(|()| Exit::Done),
        () = stop.clone().then(|()| tokio::time::sleep(LAST_WRITE)) => Ok(Exit::Done),
    }
}

impl Following {
    async fn run(&self, stop: &(impl Future<Output = ()> + Clone)) -> anyhow::Result<()> {
        let (mut gap, mut failures) = (false, 0);
        loop {
            let begun = Instant::now();
            let Err(problem) = self.follow_once(gap, stop.clone()).await else { return Ok(()) };
            let failed = problem.downcast_ref::<FollowError>();
            gap = matches!(failed, Some(FollowError::Compacted(_) | FollowError::Skipped(_)));
            let has_watched = begun.elapsed() > LASTING && matches!(failed, Some(FollowError::Etcd(_)));
            failures = if self.has_kept.take() || has_watched { 1 } else { failures + 1 };
            if failures == FAILURES {
                return Err(problem);
            }
            terminal::print_error(&sentences(&problem));
            if tokio::time::timeout(AGAIN, stop.clone()).await.is_ok() {
                return Ok(());
            }
        }
    }

    /// The store with the credentials and keys of this moment.
    fn store(&self) -> Result<Arc<Store>, StoreError> {
        let settings =
            self.writer.access.settings().map_err(|error| StoreError::Unusable(format!("{error:#}")))?;
        let mut opened = self.opened.borrow_mut();
        if let Some((_, store)) = opened.as_ref().filter(|(known, _)| *known == settings) {
            return Ok(Arc::clone(store));
        }
        let store =
            Arc::new(Store::open(&self.path.to_string_lossy(), &settings)?.compressing(self.writer.compress));
        *opened = Some((settings, Arc::clone(&store)));
        Ok(store)
    }

    /// Keeps changes until that fails. They begin with a snapshot, and so does what comes after a gap.
    async fn follow_once(&self, gap: bool, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        let (name, writer) = (self.name.as_deref(), &self.writer);
        let members = &self.target.open(name).await?;
        let (member, address) = members.best()?;
        let mut client = members.dialer.connect_to_watch(address).await?;
        let id = read(&mut client, member).await?.header().map_or(0, etcd_client::ResponseHeader::cluster_id);
        let series = &writer.series(name, ClusterId(id));
        let place = &Location { store: Store::clone(&*self.store()?), name: None };
        let catalog = match place.catalog_of(series).await {
            // Credentials may be for writing only.
            Err(StoreError::Denied { .. }) => Catalog::default(),
            catalog => catalog?,
        };
        let now = Timestamp::now().as_millisecond();
        let head = read(&mut client, member).await?.header().map_or(0, etcd_client::ResponseHeader::revision);
        let timeline = catalog.timeline(series.begin());
        let before = timeline.and_then(Timeline::continued).filter(|_| !gap);
        if let Some(before) = before.filter(|before| before.last > head) {
            let what = format!(
                "{member} is at revision {head}, but {} is kept already: its data were rolled back, or those of another member \
                 were discarded. If its data are right, make a new backup in the same place; otherwise use another directory",
                before.last
            );
            return Err(Problem::Other(what).into());
        }
        let (kept, since) = before.map_or((head, now), |before| (before.last, before.at));
        let note = timeline.and_then(|timeline| timeline.notes.get(&WatchNote::name(series)));
        let encrypted = if place.store.encrypts() { "encrypted" } else { "not encrypted" };
        terminal::print(&format!(
            "Every change of {member} is kept from revision {kept} on, {encrypted}.\n"
        ))?;
        let on_progress = |revision: i64, until: i64| {
            // A note alone does not show that the watch works.
            self.has_kept.set(self.has_kept.get() || revision > kept);
            self.kept_until.store(until, Ordering::Relaxed);
        };
        let follower =
            Follower { client: &client, series, store: &|| self.store(), on_progress: &on_progress };
        let follows = follower.run(
            Start { kept, since, head },
            note.map(|(_, note)| note.clone()).unwrap_or_default(),
            stop,
        );
        // Meanwhile, since etcd may discard its history before a large one is saved.
        let snapshot = async {
            if before.is_none() {
                Saving { members, place, name, writer, retention: None, lasting: false }.save().await?;
            }
            std::future::pending().await
        };
        tokio::select! {
            ended = follows => Ok(ended?),
            failed = snapshot => failed,
        }
    }
}

fn routes(kept_until: &Arc<AtomicI64>) -> Router {
    let (probed, scraped) = (Arc::clone(kept_until), Arc::clone(kept_until));
    let readiness = async move || {
        let lag = Timestamp::now().as_millisecond() - probed.load(Ordering::Relaxed);
        if i128::from(lag) < LONGEST_LAG.as_millis() {
            (StatusCode::OK, "ok")
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, "the last changes are not kept")
        }
    };
    let metrics = async move || {
        const NAME: &str = "quorate_backup_changes_kept_timestamp_seconds";
        let seconds = scraped.load(Ordering::Relaxed) / 1000;
        format!(
            "# HELP {NAME} The time until which every change is in the store.\n# TYPE {NAME} gauge\n{NAME} {seconds}\n"
        )
    };
    Router::new().route("/readyz", get(readiness)).route("/metrics", get(metrics))
}
