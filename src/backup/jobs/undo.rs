//! Searches for deletions below a prefix: in etcd's own history, and in a continuous backup for what etcd has compacted.

use quorate_client::error::chain;

use super::error::JobError;
use super::location::Location;
use crate::deletions::{Deletion, Deletions};
use crate::stored_changes::{StoredChange, StoredChanges};
use crate::timeline::Timeline;

/// The most backups that the search for the last deletion reads. Several may be needed, since deletions of keys with leases are ignored.
const MAX_BACKUPS: usize = 5;

/// Which earlier deletions are needed.
#[derive(Clone, Copy)]
enum Goal {
    /// Back to the beginning of this series; with `None`, back to the last deletion.
    Series(Option<Deletion>),
    AllAfter(i64),
}

pub struct Search<'a> {
    pub deletions: Deletions,
    /// Why the store is not used any more. etcd's own history may suffice.
    pub store_error: Option<String>,
    store: Option<(&'a Location, StoredChanges<'a>)>,
}

impl<'a> Search<'a> {
    /// Begins a search. The timeline must be that of the running etcd.
    pub fn new(deletions: Deletions, store: Option<(&'a Location, &'a Timeline)>) -> Self {
        let store = store.map(|(place, timeline)| (place, StoredChanges::new(&place.store, timeline)));
        Self { deletions, store_error: None, store }
    }

    /// The last deletion, as far back as it is known, and whether it is certain that it began no earlier.
    pub async fn find_last(&mut self) -> Option<(Deletion, bool)> {
        let mut found = None;
        for backups_read in 0..=MAX_BACKUPS {
            let has_found_start;
            (found, has_found_start) = self.continue_series(i64::MAX, found).await;
            if has_found_start {
                return Some((found?, true));
            }
            if backups_read == MAX_BACKUPS || !self.read_earlier(Goal::Series(found)).await {
                break;
            }
        }
        let found = found?;
        let known_after = self.deletions.known_after();
        let last_unknown = self.time_of(known_after).await;
        Some((found, known_after <= found.begins_after() || !found.is_soon_after(last_unknown)))
    }

    /// The deletion before another one, among those that are known already.
    pub async fn find_previous(&mut self, later: Deletion) -> Option<Deletion> {
        self.continue_series(later.first_revision, None).await.0
    }

    /// Makes all deletions after a revision known, as far as the store has them.
    pub async fn read_back_to(&mut self, revision: i64) {
        self.read_earlier(Goal::AllAfter(revision)).await;
    }

    /// When a revision was made, if the store knows that.
    pub async fn time_of(&mut self, revision: i64) -> Option<i64> {
        let time = self.store.as_mut()?.1.time_of(revision).await;
        time.unwrap_or_else(|error| {
            self.stop_using_store(&error.into());
            None
        })
    }

    /// Extends `series` backwards by the known requests that belong to it. Without a series, it begins with the last request below
    /// the revision `before`. Also returns whether the series' start is certain, because an earlier request does not belong to it.
    async fn continue_series(
        &mut self,
        before: i64,
        mut series: Option<Deletion>,
    ) -> (Option<Deletion>, bool) {
        while let Some(request) =
            self.deletions.request_before(series.map_or(before, |series| series.first_revision))
        {
            let time = self.time_of(request.revision).await;
            let longer = match series {
                Some(series) => series.with_earlier(request, time),
                None => Some(Deletion::of(request, time)),
            };
            if longer.is_none() {
                return (series, true);
            }
            series = longer;
        }
        (series, false)
    }

    /// Reads a backup and the changes after it, if they may have deletions that are needed. Returns whether one was read.
    async fn read_earlier(&mut self, goal: Goal) -> bool {
        self.try_read_earlier(goal).await.unwrap_or_else(|error| {
            self.stop_using_store(&error);
            false
        })
    }

    async fn try_read_earlier(&mut self, goal: Goal) -> Result<bool, JobError> {
        let after = match goal {
            Goal::Series(series) => series.map_or(0, Deletion::begins_after),
            Goal::AllAfter(revision) => revision,
        };
        let until = self.deletions.known_after();
        if after >= until {
            return Ok(false);
        }
        let Some((place, changes)) = &self.store else { return Ok(false) };
        let Some(stretch) = changes.stretch_with(until) else { return Ok(false) };
        let prefix = self.deletions.prefix();
        let deletion =
            |change: StoredChange| (change.is_deletion && change.key.starts_with(prefix)).then_some(change);
        let next = changes.find_backwards((after, until), deletion).await?;
        let Some(next) = next else {
            self.deletions.add_none_after(after.max(stretch.window.first));
            return Ok(false);
        };
        let needed = match goal {
            Goal::Series(Some(series)) if !series.is_soon_after(next.time) => {
                self.deletions.add_none_after(next.revision);
                return Ok(false);
            }
            Goal::Series(_) => next.revision - 1,
            Goal::AllAfter(revision) => revision.max(stretch.window.first),
        };
        let base = stretch.base_for(needed).filter(|(_, backup)| !backup.is_from_tie());
        let Some((revision, backup)) = base else { return Ok(false) };
        let snapshot = place.open(&backup.file).await?;
        let pieces = stretch.between(revision, until);
        self.deletions.add_earlier(&snapshot, place.store.pieces(&pieces)).await?;
        Ok(self.deletions.known_after() < until)
    }

    fn stop_using_store(&mut self, error: &JobError) {
        self.store = None;
        self.store_error = Some(chain(error));
    }
}
