//! States between two snapshots, from the changes that `quorate backup follow` keeps.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate_backup::change_log::Piece;
use quorate_backup::inspect::Snapshot;
use quorate_backup::rebuild::{Moment, Rebuilt, has_all_leases, rebuild};
use quorate_backup::recovery_chain::{Base, Missing, Window, had_begun, recovery_chain, windows};
use quorate_backup::series;
use quorate_backup::series::Series;
use quorate_backup::store::{Kept, Local};
use tempfile::NamedTempFile;

use super::location::{AT_ONCE, Location};
use super::{open, timeline};
use crate::problem::Problem;
use crate::style::Style;
use crate::terminal;

const KEPT: &str = "Revisions that can come back, and their times (UTC)";

impl Location {
    /// Makes the snapshot of a moment in an empty file. Returns its revision and a description.
    pub(super) async fn rebuild(&self, moment: Moment, into: &mut File) -> anyhow::Result<(i64, String)> {
        if self.name.is_some() {
            let what = "name the folder or bucket, not a file, for a moment between two snapshots";
            return Err(Problem::Usage(what.to_owned()).into());
        }
        let files = self.store.list().await?;
        let names = self.successors(&files).await.ok_or_else(|| {
            let what = format!("{} has snapshots of several clusters: use a folder for each", self.here());
            Problem::Usage(what)
        })?;
        if names.is_empty() {
            return Err(self.nothing());
        }
        let mut clusters = Vec::new();
        for cluster in names {
            clusters.push((self.bases(&files, cluster).await, changes(&files, cluster)));
        }
        let then = clusters.iter().find(|(bases, _)| had_begun(moment, bases));
        let found =
            then.map_or(Err(Missing::TooEarly), |(bases, pieces)| recovery_chain(moment, bases, pieces));
        let (base, needed) = found.map_err(|why| {
            let all = clusters.iter().rev().flat_map(|(bases, pieces)| windows(bases, pieces));
            let all = all.map(|window| timeline::describe_window(&window)).collect::<Vec<_>>().join(", ");
            Problem::Other(format!("that moment is not kept: {why}. {KEPT}: {all}."))
        })?;
        let Rebuilt { revision, passed } = self.make(base, &needed, moment, into).await?;
        let more = match moment {
            Moment::Revision(_) => String::new(),
            Moment::Time(time) if passed => format!(", as at {} UTC", timeline::time(time)),
            Moment::Time(_) => ", the last one that is kept".to_owned(),
        };
        Ok((revision, format!("Revision {revision}{more}, from {}", self.store.place(&base.name))))
    }

    async fn make(
        &self,
        base: &Base,
        needed: &[&Piece],
        moment: Moment,
        into: &mut File,
    ) -> anyhow::Result<Rebuilt> {
        let snapshot = open(&self.fetch(&base.name).await?.path)?;
        let fetched = stream::iter(needed).map(|piece| self.store.fetch(&piece.name, |_, _| ()));
        let fetched: Vec<Local> = fetched.buffered(AT_ONCE).try_collect().await?;
        let paths: Vec<(&str, &Path)> = needed
            .iter()
            .zip(&fetched)
            .map(|(piece, file)| (piece.name.as_str(), file.path.as_path()))
            .collect();
        Ok(rebuild(&snapshot, &paths, moment, into)?)
    }

    /// Checks that the changes between two snapshots lead from the one to the other. Returns for how many they do, and do not.
    pub(super) async fn check_changes(&self) -> anyhow::Result<(usize, usize)> {
        let (files, mut right, mut wrong) = (self.store.list().await?, 0, 0);
        for cluster in clusters(&files) {
            let pieces = changes(&files, cluster);
            let mut bases = if pieces.is_empty() { Vec::new() } else { self.bases(&files, cluster).await };
            bases.sort_unstable_by_key(|base| (base.revision, base.made));
            for pair in bases.windows(2) {
                let [before, after] = pair else { continue };
                let moment = Moment::Revision(after.revision);
                let Ok((_, needed)) = recovery_chain(moment, std::slice::from_ref(before), &pieces) else {
                    continue;
                };
                if needed.is_empty() {
                    continue;
                }
                let mut file = NamedTempFile::new().context("no file can be made")?;
                let found = match self.is_reached(before, &needed, after, &mut file).await {
                    Ok(true) => {
                        right += 1;
                        "the changes between them are whole".to_owned()
                    }
                    other => {
                        wrong += 1;
                        let why = other.err().map(|error| format!(": {}", error.root_cause()));
                        format!(
                            "DAMAGED: the changes do not lead from one to the other{}",
                            why.unwrap_or_default()
                        )
                    }
                };
                terminal::print(&format!(
                    "{} to {}: {found}.\n",
                    self.store.place(&before.name),
                    after.name
                ))?;
            }
        }
        Ok((right, wrong))
    }

    /// Makes a snapshot once more in an empty file, from the one before it and the changes, and compares the two. Returns what
    /// it is; `None` if no changes lead to it.
    pub(super) async fn remake(
        &self,
        name: &str,
        into: &mut NamedTempFile,
    ) -> anyhow::Result<Option<String>> {
        let Some(series::Name { cluster, .. }) = series::parse(name) else { return Ok(None) };
        let files = self.store.list().await?;
        let (mut bases, pieces) = (self.bases(&files, cluster).await, changes(&files, cluster));
        let Some(after) = bases.iter().find(|base| base.name == name).cloned() else { return Ok(None) };
        bases.retain(|base| base.revision < after.revision);
        let Ok((before, needed)) = recovery_chain(Moment::Revision(after.revision), &bases, &pieces) else {
            return Ok(None);
        };
        let wrong = || format!("the changes do not lead from {} to {name}", before.name);
        if !self.is_reached(before, &needed, &after, into).await.with_context(wrong)? {
            return Err(Problem::Other(wrong()).into());
        }
        Ok(Some(format!("{}, made from {} and the changes", self.store.place(name), before.name)))
    }

    /// Whether the changes make the same database of the earlier snapshot as the later one has, by etcd's own hash.
    async fn is_reached(
        &self,
        before: &Base,
        needed: &[&Piece],
        after: &Base,
        file: &mut NamedTempFile,
    ) -> anyhow::Result<bool> {
        self.make(before, needed, Moment::Revision(after.revision), file.as_file_mut()).await?;
        let (made, wanted) = (open(file.path())?, open(&self.fetch(&after.name).await?.path)?);
        if wanted.contents.keys() == 0 {
            // Then the hash also covers what the later one has discarded.
            return Ok(made.contents.keys() == 0);
        }
        let compacted = made.contents.compacted.max(wanted.contents.compacted);
        let hash = |snapshot: &Snapshot| snapshot.contents.hash(&snapshot.database, compacted);
        Ok(hash(&made)? == hash(&wanted)? && has_all_leases(&made)?)
    }

    /// The revisions of a cluster that can come back, in order.
    pub(super) async fn kept(&self, series: &Series) -> anyhow::Result<Vec<Window>> {
        let files = self.store.list().await?;
        let bases = self.bases(&files, series.begin()).await;
        Ok(windows(&bases, &changes(&files, series.begin())))
    }

    /// The windows of a cluster; none if no changes are kept, which saves a request for each snapshot.
    pub(super) async fn followed(&self, files: &[Kept], cluster: &str) -> Vec<Window> {
        let pieces = changes(files, cluster);
        if pieces.is_empty() { Vec::new() } else { windows(&self.bases(files, cluster).await, &pieces) }
    }

    /// The snapshots of a cluster of which it is known what they hold.
    async fn bases(&self, files: &[Kept], cluster: &str) -> Vec<Base> {
        let known = files.iter().filter_map(|file| Some((file, series::parse(&file.name)?)));
        let bases =
            stream::iter(known.filter(|(_, name)| name.cluster == cluster)).map(async |(file, name)| {
                let (revision, made) = (self.about(&file.name).await?.revision, name.made()?);
                let (proven, lasting) = (name.proven, name.lasting);
                Some(Base { name: file.name.clone(), revision, made, proven, lasting })
            });
        bases.buffered(AT_ONCE).filter_map(async |base| base).collect().await
    }

    /// Says which revisions can come back, for each cluster of which changes are kept.
    pub(super) async fn describe_windows(&self, style: &Style) -> anyhow::Result<String> {
        let (files, mut text) = (self.store.list().await?, String::new());
        for cluster in clusters(&files) {
            let windows = self.followed(&files, cluster).await;
            if !windows.is_empty() {
                text.push_str(&format!("\n{KEPT}, of {cluster}:\n{}", timeline::draw(&windows, style)));
            }
        }
        Ok(text)
    }

    /// Deletes the changes from before the oldest proven snapshot.
    pub(super) async fn tidy_changes(&self, series: &Series) -> anyhow::Result<()> {
        let files = self.store.list().await?;
        let pieces = changes(&files, series.begin());
        if pieces.is_empty() {
            return Ok(());
        }
        let bases = self.bases(&files, series.begin()).await;
        let named = files.iter().filter_map(|file| series::parse(&file.name));
        if named.filter(|name| name.cluster == series.begin()).count() > bases.len() {
            // One could not be read, and may be the oldest.
            return Ok(());
        }
        let regular = || bases.iter().filter(|base| !base.lasting);
        let oldest =
            |proven: bool| regular().filter(|base| base.proven || !proven).map(|base| base.revision).min();
        let Some(oldest) = oldest(true).or_else(|| oldest(false)) else { return Ok(()) };
        for piece in pieces.iter().filter(|piece| *piece.revisions.end() <= oldest) {
            self.store.delete(&piece.name).await?;
        }
        Ok(())
    }
}

/// The clusters whose snapshots are here.
fn clusters(files: &[Kept]) -> BTreeSet<&str> {
    files.iter().filter_map(|file| Some(series::parse(&file.name)?.cluster)).collect()
}

fn changes(files: &[Kept], cluster: &str) -> Vec<Piece> {
    files.iter().filter_map(|file| Piece::parse(&file.name, cluster)).collect()
}
