//! Finds the state that a user means in a store, and makes its snapshot.

use std::fs::File;
use std::time::Duration;

use anyhow::Context as _;
use jiff::Timestamp;
use quorate_backup::catalog::Catalog;
use quorate_backup::change_log::Piece;
use quorate_backup::choose::{Choice, Refusal, Request, Target, choose, timelines};
use quorate_backup::follow::NOTE_INTERVAL;
use quorate_backup::inspect::{Snapshot, inspect};
use quorate_backup::rebuild::{Edits, Moment, Rebuild, RebuildError, has_all_leases};
use quorate_backup::series;
use quorate_backup::store::{Local, StoreError};
use quorate_backup::timeline::Stretch;

use super::location::Location;
use super::time::utc;
use super::timeline::{KEPT, describe_window};
use crate::output::Output;
use crate::problem::Problem;
use crate::terminal;
use crate::terminal::Progress;

/// Pause before the store is read again for a follower's next note, and how late that may be.
const AGAIN: Duration = Duration::from_secs(3);
const NOTE_DELAY: Duration = Duration::from_secs(10);
/// A refusal names so many ranges of revisions.
const SHOWN: usize = 10;

impl Location {
    /// The state that is meant, or the refusal with the store's content.
    pub(super) async fn try_choose(
        &self,
        request: &Request,
    ) -> anyhow::Result<(Catalog, Result<Choice, Refusal>)> {
        let request =
            &Request { file: self.name.clone().or_else(|| request.file.clone()), ..request.clone() };
        loop {
            let catalog = match self.catalog_for(request).await {
                // A named file needs no permission for others.
                Err(error)
                    if error.is_denied() && request.file.is_some() && request.target == Target::Backup =>
                {
                    Catalog::default()
                }
                catalog => catalog?,
            };
            let now = Timestamp::now().as_millisecond();
            let choice = choose(&self.store, &catalog, request, now).await;
            // The follower of an idle etcd notes only once a minute that nothing has happened.
            let is_noted = || catalog.timelines.iter().any(|timeline| !timeline.notes.is_empty());
            let is_fresh = |until: i64| {
                u128::try_from(now - until).is_ok_and(|age| age < (NOTE_INTERVAL + NOTE_DELAY).as_millis())
            };
            match choice {
                Err(Refusal::AfterEnd { until, .. }) if is_noted() && is_fresh(until) => {
                    tokio::time::sleep(AGAIN).await;
                }
                choice => return Ok((catalog, choice)),
            }
        }
    }

    /// The state that is meant.
    pub(super) async fn choose(&self, request: &Request) -> anyhow::Result<(Catalog, Choice)> {
        let (catalog, choice) = self.try_choose(request).await?;
        let choice = choice.map_err(|refusal| self.refused(&catalog, request, refusal))?;
        Ok((catalog, choice))
    }

    /// The named file, or the newest backup.
    pub(crate) async fn newest(&self, request: &Request) -> anyhow::Result<String> {
        match &self.name {
            Some(name) => Ok(name.clone()),
            None => Ok(self.choose(request).await?.1.file),
        }
    }

    /// What the store has of the clusters that may be meant.
    pub(crate) async fn catalog_for(&self, request: &Request) -> Result<Catalog, StoreError> {
        Catalog::read(&self.store, |cluster| request.concerns(cluster)).await?.complete()
    }

    /// A refusal, with what can be had instead.
    pub(crate) fn refused(&self, catalog: &Catalog, request: &Request, refusal: Refusal) -> anyhow::Error {
        let kept = || {
            let timelines = timelines(catalog, request).unwrap_or_default();
            let stretches: Vec<Stretch> =
                timelines.iter().flat_map(|timeline| timeline.stretches()).collect();
            let described = |stretch: &Stretch| {
                let id =
                    if timelines.len() > 1 { format!(" of {}", stretch.timeline.id) } else { String::new() };
                format!("{}{id}", describe_window(&stretch.window))
            };
            let earlier = stretches.len().saturating_sub(SHOWN);
            let shown: Vec<String> = stretches.iter().skip(earlier).map(described).collect();
            format!("{KEPT}: {}{}.", if earlier > 0 { "…, " } else { "" }, shown.join(", "))
        };
        let here = self.here();
        match refusal {
            Refusal::Empty => self.nothing(),
            Refusal::Changes(error @ RebuildError::Unwatched(_)) => Problem::Other(error.to_string()).into(),
            Refusal::Changes(error) => error.into(),
            Refusal::NotKept(_) | Refusal::AfterEnd { .. } => {
                Problem::Other(format!("{refusal}. {}", kept())).into()
            }
            Refusal::SeveralIds(_) => Problem::Usage(format!("{here}: {refusal}. {}", kept())).into(),
            Refusal::OnlyOthers { .. }
            | Refusal::SeveralClusters(_)
            | Refusal::SeveralFiles(_)
            | Refusal::Tie(_)
            | Refusal::Future(_) => Problem::Usage(format!("{here}: {refusal}")).into(),
        }
    }

    /// The snapshot of the state that is meant. Its file has no name any more. Beside JSON nothing is printed, because a Pod's
    /// log does not keep standard error apart.
    pub(crate) async fn snapshot(&self, request: &Request, output: Output) -> anyhow::Result<Snapshot> {
        let (_, choice) = self.choose(request).await?;
        if choice.revision.is_some() && !output.is_json() {
            terminal::print(&format!("{}.\n", self.describe(&choice, request)))?;
        } else if self.name.is_none() && request.file.is_none() && !output.is_json() {
            terminal::print(&format!(
                "{} is the newest.{}\n",
                self.describe(&choice, request),
                later(&choice, request).map(|note| format!(" {note}")).unwrap_or_default()
            ))?;
        }
        let base = self.open(&choice.file).await?;
        let Some(revision) = choice.revision.filter(|_| !choice.pieces.is_empty()) else { return Ok(base) };
        let mut file = self.store.scratch()?;
        self.rebuild(&base, (&choice.pieces, revision), &Edits::default(), revision, file.as_file_mut())
            .await?;
        drop(base);
        Ok(inspect(file.path())?)
    }

    /// The path of the snapshot, or the revision and where it comes from. The plugin of v0.1.0 reads how this begins.
    pub(super) fn describe(&self, choice: &Choice, request: &Request) -> String {
        let file = self.store.place(&choice.file);
        let Some(revision) = choice.revision else { return file };
        let more = match request.target {
            Target::Time(time) => format!(", as at {} UTC", utc(time)),
            Target::Latest => ", the last one that is kept".to_owned(),
            Target::Backup | Target::Revision(_) => String::new(),
        };
        format!("Revision {revision}{more}, from {file}")
    }

    pub(crate) async fn fetch(&self, name: &str) -> anyhow::Result<Local> {
        let progress = Progress::new("read");
        Ok(self.store.fetch(name, |done, all| progress.report(done, all)).await?)
    }

    /// Fetches a snapshot, and checks that it is whole.
    pub(super) async fn open(&self, name: &str) -> anyhow::Result<Snapshot> {
        inspect(&self.fetch(name).await?.path)
            .with_context(|| format!("{} cannot be used", self.store.place(name)))
    }

    /// Writes the snapshot of a revision into an empty file. Returns the hash of all history after `compacted`.
    pub(super) async fn rebuild(
        &self,
        base: &Snapshot,
        (pieces, revision): (&[Piece], i64),
        edits: &Edits,
        compacted: i64,
        into: &mut File,
    ) -> anyhow::Result<u32> {
        let rebuild = Rebuild::plan(base, Moment::Revision(revision), self.store.pieces(pieces)).await?;
        let reached = rebuild.revision;
        anyhow::ensure!(
            reached == revision,
            "the files lead to revision {reached}, and their names to {revision}"
        );
        Ok(rebuild.write(self.store.pieces(pieces), edits, compacted, into).await?)
    }

    /// Whether the changes lead from one snapshot to the other, by etcd's own hash.
    pub(super) async fn leads_to(&self, before: &str, pieces: &[Piece], after: &str) -> anyhow::Result<bool> {
        let base = self.open(before).await?;
        let wanted = self.open(after).await?;
        let compacted = base.contents.compacted.max(wanted.contents.compacted);
        let (revision, keys) = (wanted.contents.revision, wanted.contents.keys());
        let theirs = wanted.contents.hash(&wanted.database, compacted)?;
        drop(wanted);
        let mut file = self.store.scratch()?;
        let ours =
            self.rebuild(&base, (pieces, revision), &Edits::default(), compacted, file.as_file_mut()).await?;
        drop(base);
        let made = inspect(file.path())?;
        // Without keys, the hash also covers what the later one has discarded.
        Ok(made.contents.keys() == keys && (keys == 0 || ours == theirs) && has_all_leases(&made)?)
    }

    /// Checks that the changes lead to this snapshot from the one before. Returns that one, if there are such changes.
    pub(super) async fn prove_changes(
        &self,
        catalog: &Catalog,
        name: &str,
    ) -> anyhow::Result<Option<String>> {
        let timeline = series::parse(name).and_then(|name| catalog.timeline(name.cluster));
        let revision =
            timeline.and_then(|timeline| timeline.backups.iter().find(|one| one.file == name)?.revision());
        for stretch in timeline.iter().flat_map(|timeline| timeline.stretches()) {
            let found = stretch.pairs().into_iter().find(|(_, (after, _))| Some(*after) == revision);
            let Some(((from, before), (to, _))) = found else { continue };
            let wrong = || format!("the changes do not lead from {} to {name}", before.file);
            if !self.leads_to(&before.file, &stretch.between(from, to), name).await.with_context(wrong)? {
                return Err(Problem::Other(wrong()).into());
            }
            return Ok(Some(before.file.clone()));
        }
        Ok(None)
    }
}

/// Says what a user who has named no state would miss.
pub(super) fn later(choice: &Choice, request: &Request) -> Option<String> {
    let later = Some(choice.later).filter(|later| *later > 0 && request.target == Target::Backup)?;
    let revisions = if later == 1 { "revision is" } else { "revisions are" };
    Some(format!("{later} later {revisions} kept: ask for `latest` to get all."))
}
