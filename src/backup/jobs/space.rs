//! How many backups a volume has space for.

use std::error::Error;
use std::io;

use quorate_report::backup::name;

use crate::change_log::Piece;
use crate::series::Series;
use crate::store::{Store, StoredFile};

/// What a schedule has stored in a directory, and how much space is left there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Space {
    free_bytes: u64,
    /// The snapshots that retention can delete.
    snapshots: u64,
    snapshot_bytes: u64,
    newest_bytes: u64,
    change_bytes: u64,
}

impl Space {
    /// `None` for a bucket, and before the first snapshot.
    pub(super) async fn read(store: &Store, series: &Series) -> Option<Self> {
        Self::of(store.free_bytes()?, &store.list().await.ok()?, series)
    }

    fn of(free_bytes: u64, files: &[StoredFile], series: &Series) -> Option<Self> {
        let cluster = |begin: &str| Some(begin.rsplit_once('-')?.0.to_owned());
        let is_own = |file: &&StoredFile| {
            name::parse(&file.name).is_some_and(|name| {
                cluster(name.cluster) == cluster(series.begin())
                    && !name.lasting
                    && (name.schedule.is_none() || name.schedule == series.schedule())
            })
        };
        let snapshots = || files.iter().filter(is_own);
        let changes = files.iter().filter(|file| Piece::parse(&file.name, series.begin()).is_some());
        Some(Self {
            free_bytes,
            snapshots: snapshots().count() as u64,
            snapshot_bytes: snapshots().map(|file| file.bytes).sum(),
            newest_bytes: snapshots().max_by_key(|file| file.changed)?.bytes,
            change_bytes: changes.map(|file| file.bytes).sum(),
        })
    }

    /// Whether another snapshot fits that is a tenth larger than the newest one.
    pub(super) fn fits_another(self) -> bool {
        self.free_bytes >= self.newest_bytes + self.newest_bytes / 10
    }

    /// How many snapshots like the newest one can be kept, each with its changes. The next one is written before the oldest is deleted.
    pub(super) fn fitting_backups(self) -> u64 {
        let usable = self.free_bytes + self.snapshot_bytes + self.change_bytes;
        let changes_of_one = self.change_bytes / self.snapshots.saturating_sub(1).max(1);
        usable.saturating_sub(self.newest_bytes) / (self.newest_bytes + changes_of_one).max(1)
    }
}

/// Whether a full file system is among the causes of an error.
pub(super) fn is_storage_full(error: &(dyn Error + 'static)) -> bool {
    let is_full =
        |cause: &io::Error| matches!(cause.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    std::iter::successors(Some(error), |cause| (*cause).source())
        .filter_map(|cause| cause.downcast_ref())
        .any(is_full)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use jiff::Timestamp;
    use quorate_etcd::ClusterId;

    use super::*;

    #[test]
    fn the_backups_that_fit_leave_space_for_the_next_one_and_for_the_changes() {
        let series = Series::new("main", ClusterId(7)).of_schedule(Some("main"));
        let file = |name, second, bytes| StoredFile {
            name,
            bytes,
            changed: SystemTime::UNIX_EPOCH + Duration::from_secs(second),
        };
        let snapshot = |series: &Series, second: u64, lasting, bytes| {
            file(
                series.next(Timestamp::from_second(second.cast_signed()).unwrap(), true, lasting),
                second,
                bytes,
            )
        };
        let mut files = vec![snapshot(&series, 1, false, 50), snapshot(&series, 2, false, 100)];
        let fitting =
            |free, files: &[StoredFile]| Space::of(free, files, &series).map(Space::fitting_backups);
        assert_eq!([0, 49, 50, 350].map(|free| fitting(free, &files)), [0, 0, 1, 4].map(Some));
        files.push(snapshot(&series, 3, true, 900));
        files.push(snapshot(&series.clone().of_schedule(Some("other")), 4, false, 900));
        assert_eq!(fitting(350, &files), Some(4), "retention frees nothing of these");
        files.push(file(Piece::new(&series, 2..=9, 0).name, 5, 100));
        assert_eq!(fitting(350, &files), Some(2));
        assert_eq!(fitting(350, &[]), None);
    }
}
