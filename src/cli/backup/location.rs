//! Where snapshots are kept, as users name it: a file, a folder, or the URL of a bucket.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use futures::{StreamExt as _, stream};
use quorate_api::quantity::format_bytes;
use quorate_backup::manifest::{Manifest, beside};
use quorate_backup::series;
use quorate_backup::series::Series;
use quorate_backup::store::{Kept, Local, Store, StoreError, StoreSettings};

use super::when::When;
use super::{describe, open};
use crate::problem::{Problem, sentences};
use crate::style::{Cell, Ink, Style, grouped, table};
use crate::terminal::{Color, Progress};
use crate::{Exit, terminal};

/// With these the names of environment variables for buckets and for encryption begin.
const KNOWN: [&str; 4] = ["AWS_", "AZURE_", "GOOGLE_", "AGE_"];
/// Small files that are read at the same time.
pub(super) const AT_ONCE: usize = 16;
/// The clock that named a backup may be so far ahead of this one.
const AHEAD: jiff::SignedDuration = jiff::SignedDuration::from_mins(10);
/// Longer credentials are a mistake.
const LONGEST: u64 = 1 << 20;

/// How to reach a bucket, and to read what is encrypted.
#[derive(clap::Args, Debug)]
pub(crate) struct StoreOptions {
    /// Folder with the credentials of a bucket, in files named like the environment variables that are used without it, such as
    /// AWS_ACCESS_KEY_ID. A file ca.crt has the authorities of the bucket's own certificate. With AGE_RECIPIENTS (age1…), what is
    /// written gets encrypted for these keys; with AGE_IDENTITY (AGE-SECRET-KEY-1…) it can be read.
    #[arg(long, value_name = "FOLDER")]
    credentials: Option<PathBuf>,
}

/// A folder or bucket, and the name of a file in it if one was given.
pub(crate) struct Location {
    pub(super) store: Store,
    pub(super) name: Option<String>,
}

impl StoreOptions {
    /// Finds out what kind of place it is. A folder must exist.
    pub(crate) fn open(&self, place: &Path) -> anyhow::Result<Location> {
        let text = place.to_string_lossy();
        let (store, name) = if text.contains("://") {
            match text.rsplit_once('/').filter(|(_, name)| name.ends_with(series::END)) {
                Some((bucket, name)) => (Store::open(bucket, &self.settings()?)?, Some(name.to_owned())),
                None => (Store::open(&text, &self.settings()?)?, None),
            }
        } else if place.is_dir() {
            (Store::open(&text, &self.settings()?)?, None)
        } else {
            let name = place.file_name().and_then(|name| name.to_str()).ok_or_else(|| {
                Problem::Usage(format!("{text} is neither a file nor a folder that exists"))
            })?;
            let folder = place.parent().unwrap_or(Path::new("")).to_string_lossy();
            (Store::open(&folder, &self.settings()?)?, Some(name.to_owned()))
        };
        Ok(Location { store, name })
    }

    fn settings(&self) -> anyhow::Result<StoreSettings> {
        let known = |name: &str| KNOWN.iter().any(|cloud| name.starts_with(cloud));
        let mut settings: StoreSettings = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| known(name))
            .map(|(name, value)| (name.to_lowercase(), value))
            .collect();
        let Some(folder) = &self.credentials else { return Ok(settings) };
        let read = || format!("could not read the credentials in {}", folder.display());
        for entry in std::fs::read_dir(folder).with_context(read)? {
            let path = entry.with_context(read)?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
            // A mounted Secret also has hidden folders.
            if name.starts_with('.') || !path.is_file() {
                continue;
            }
            if path.metadata().with_context(read)?.len() > LONGEST {
                return Err(Problem::Usage(format!("{} is too long for credentials", path.display())).into());
            }
            let value = std::fs::read_to_string(&path).with_context(read)?;
            settings.insert(name.to_lowercase(), value.trim_end_matches(['\r', '\n']).to_owned());
        }
        Ok(settings)
    }
}

impl Location {
    /// The snapshots, the newest first. At least one.
    async fn snapshots(&self) -> anyhow::Result<Vec<Kept>> {
        let mut found = self.store.list().await?;
        found.retain(|file| file.name.ends_with(series::END));
        // A copy of the folder may have other times.
        let made = |file: &Kept| {
            let told = series::parse(&file.name).and_then(|name| name.made());
            let changed = || jiff::Timestamp::try_from(file.changed).unwrap_or_default().as_millisecond();
            told.unwrap_or_else(changed)
        };
        found.sort_by_cached_key(|file| std::cmp::Reverse(made(file)));
        if found.is_empty() { Err(self.nothing()) } else { Ok(found) }
    }

    /// The named file, or the newest snapshot of a place with those of one cluster; or the state at a moment.
    pub(crate) async fn newest(&self, when: &When) -> anyhow::Result<Local> {
        let Some(moment) = when.moment()? else { return self.fetch(&self.newest_name().await?).await };
        let mut file = tempfile::NamedTempFile::new().context("no file can be made")?;
        let (_, what) = self.rebuild(moment, file.as_file_mut()).await?;
        terminal::print(&format!("{what}.\n"))?;
        Ok(Local::made(file))
    }

    /// The place without a slash at the end.
    pub(super) fn here(&self) -> String {
        self.store.place("").trim_end_matches('/').to_owned()
    }

    pub(super) fn nothing(&self) -> anyhow::Error {
        Problem::Other(format!("{} has no snapshots (*{})", self.here(), series::END)).into()
    }

    pub(super) async fn newest_name(&self) -> anyhow::Result<String> {
        if let Some(name) = &self.name {
            return Ok(name.clone());
        }
        let snapshots = self.snapshots().await?;
        let are_named = snapshots.iter().all(|file| series::parse(&file.name).is_some());
        if snapshots.len() > 1 && (!are_named || self.successors(&snapshots).await.is_none()) {
            let what = format!("{} has snapshots of several clusters: name one file", self.here());
            return Err(Problem::Usage(what).into());
        }
        let newest = snapshots.first().map(|file| file.name.clone()).unwrap_or_default();
        let soon = (jiff::Timestamp::now() + AHEAD).as_millisecond();
        if snapshots.len() > 1 && series::parse(&newest).and_then(|name| name.made()) > Some(soon) {
            let what = format!(
                "{} is dated in the future, so the newest backup is not known: check the clocks, and name one file",
                self.store.place(&newest)
            );
            return Err(Problem::Usage(what).into());
        }
        terminal::print(&format!("{} is the newest.\n", self.store.place(&newest)))?;
        Ok(newest)
    }

    /// The clusters of these snapshots, the newest first, if each was restored from the one before. A restore raises the revision;
    /// a cluster of the same name that was made anew has a lower one, and its backups are no newer state.
    pub(super) async fn successors<'a>(&self, files: &'a [Kept]) -> Option<Vec<&'a str>> {
        let clusters = series::successors(files.iter().map(|file| file.name.as_str()))?;
        let mut later = i64::MAX;
        for cluster in clusters.iter().filter(|_| clusters.len() > 1) {
            let of = |file: &&Kept| series::parse(&file.name).is_some_and(|name| name.cluster == *cluster);
            let mut own: Vec<&Kept> = files.iter().filter(of).collect();
            own.sort_by_key(|file| std::cmp::Reverse(series::parse(&file.name).and_then(|name| name.made())));
            // A backup that was killed at its end has no manifest.
            let known = stream::iter(own).filter_map(|file| self.about(&file.name));
            let revision = std::pin::pin!(known).next().await?.revision;
            if revision >= later {
                return None;
            }
            later = revision;
        }
        Some(clusters)
    }

    pub(super) async fn fetch(&self, name: &str) -> anyhow::Result<Local> {
        let progress = Progress::new("read");
        Ok(self.store.fetch(name, |done, all| progress.report(done, all)).await?)
    }

    /// Checks the named snapshot, or all of them.
    pub(super) async fn check(&self) -> anyhow::Result<Exit> {
        if let Some(name) = &self.name {
            let snapshot = open(&self.fetch(name).await?.path)?;
            terminal::print(&format!("{}: whole. {}\n", self.store.place(name), describe(&snapshot)))?;
            return Ok(Exit::Done);
        }
        let (mut whole, mut damaged) = (0, 0);
        for file in self.snapshots().await? {
            let found = match self.fetch(&file.name).await.and_then(|file| open(&file.path)) {
                Ok(snapshot) => {
                    whole += 1;
                    format!("whole. {}", describe(&snapshot))
                }
                Err(error) => {
                    damaged += 1;
                    // Of a file that the store does not give, nothing is known.
                    let what = if error.is::<StoreError>() { "not checked" } else { "DAMAGED" };
                    format!("{what}: {}.", error.root_cause())
                }
            };
            terminal::print(&format!("{}: {found}\n", self.store.place(&file.name)))?;
        }
        let (right, wrong) = self.check_changes().await?;
        (whole, damaged) = (whole + right, damaged + wrong);
        Ok(match (whole, damaged) {
            (0, _) => Exit::Unavailable,
            (_, 0) => Exit::Done,
            (_, _) => Exit::Degraded,
        })
    }

    /// Shows what is kept, the newest first.
    pub(super) async fn list(&self) -> anyhow::Result<Exit> {
        let snapshots = self.snapshots().await?;
        let rows = stream::iter(&snapshots).map(async |file| {
            let about = self.about(&file.name).await;
            let told =
                |of: fn(&Manifest) -> i64| about.as_ref().map(of).map_or_else(|| "?".to_owned(), grouped);
            let changed = jiff::Timestamp::try_from(file.changed).unwrap_or_default();
            let (proven, ink) = match series::parse(&file.name) {
                Some(name) if name.proven => ("yes", Ink::Good),
                Some(_) => ("no", Ink::Warning),
                None => ("?", Ink::Plain),
            };
            vec![
                (changed.strftime("%Y-%m-%d %H:%M").to_string(), Ink::Plain),
                (told(|about| about.revision), Ink::Plain),
                (told(|about| i64::try_from(about.keys).unwrap_or_default()), Ink::Plain),
                (format_bytes(file.bytes), Ink::Plain),
                (proven.to_owned(), ink),
                (file.name.clone(), Ink::Plain),
            ]
        });
        let head = ["TIME (UTC)", "REVISION", "KEYS", "SIZE", "PROVEN", "FILE"];
        let head: Vec<Cell> = head.map(|name| (name.to_owned(), Ink::Heading)).into();
        let rows: Vec<Vec<Cell>> = stream::iter([head]).chain(rows.buffered(AT_ONCE)).collect().await;
        let style =
            Style { color: Color::Auto.wanted(), ascii: false, width: None, now: jiff::Timestamp::now() };
        let text = table(&rows, &style);
        terminal::print(&text)?;
        terminal::print(&self.describe_windows(&style).await?)?;
        Ok(Exit::Done)
    }

    /// What the file beside a snapshot says. Other programs make none.
    pub(super) async fn about(&self, snapshot: &str) -> Option<Manifest> {
        let file = self.store.fetch(&beside(snapshot), |_, _| ()).await.ok()?;
        serde_json::from_slice(&std::fs::read(&file.path).ok()?).ok()
    }

    /// Deletes old snapshots of a cluster, but never `new`. A file that cannot be deleted is told, and no reason to go without a
    /// new snapshot.
    pub(super) async fn tidy(&self, series: &Series, keep: u16, new: Option<&str>) -> anyhow::Result<()> {
        let files = self.store.list().await?;
        let names = files.iter().map(|file| file.name.clone());
        let deleted = async {
            for name in series.outdated(names, keep, new) {
                self.store.delete(&name).await?;
                self.store.delete(&beside(&name)).await?;
                terminal::print(&format!("{}: deleted.\n", self.store.place(&name)))?;
            }
            self.tidy_changes(series).await?;
            for name in Store::abandoned(&files) {
                self.store.delete(name).await?;
            }
            anyhow::Ok(())
        };
        if let Err(error) = deleted.await {
            terminal::print_error(&sentences(&error));
        }
        Ok(())
    }
}
