//! Which revisions have outlived `spec.compaction.retention`. etcd does not store when a revision was written, so the operator notes
//! the revision at intervals. After its start, it knows of none for one retention.

use std::collections::VecDeque;

use jiff::{SignedDuration, Timestamp};
use quorate_api::cluster::{CompactionMode, CompactionSpec};
use quorate_api::duration::parse_duration;
use quorate_etcd::ClusterId;

/// Number of revisions that are noted in one retention.
const SAMPLES: i32 = 20;

#[derive(Debug, Default)]
pub(super) struct Retention {
    cluster: Option<ClusterId>,
    /// Revisions that the cluster had reached at these times, oldest first.
    reached: VecDeque<(Timestamp, i64)>,
}

impl Retention {
    /// Notes the cluster's revision. Returns the highest one that etcd's own compaction could reach now, or 0 if none is known.
    /// `None` if compaction is off.
    pub(super) fn advance(
        &mut self,
        spec: &CompactionSpec,
        cluster: ClusterId,
        revision: i64,
        now: Timestamp,
    ) -> Option<i64> {
        let retention: SignedDuration = match spec.mode {
            CompactionMode::Disabled => return None,
            CompactionMode::Revision => return Some((revision - spec.retention.parse::<i64>().ok()?).max(0)),
            CompactionMode::Periodic => parse_duration(&spec.retention).ok()?.try_into().ok()?,
        };
        let has_gone_back = self.reached.back().is_some_and(|(at, last)| *at > now || *last > revision);
        if self.cluster.replace(cluster) != Some(cluster) || has_gone_back {
            self.reached.clear();
        }
        if self.reached.back().is_none_or(|(at, _)| now.duration_since(*at) >= retention / SAMPLES) {
            self.reached.push_back((now, revision));
        }
        let is_outlived = |(at, _): &(Timestamp, i64)| now.duration_since(*at) >= retention;
        while self.reached.get(1).is_some_and(is_outlived) {
            self.reached.pop_front();
        }
        Some(self.reached.front().copied().filter(is_outlived).map_or(0, |(_, revision)| revision))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_outlived_one_retention_after_it_was_seen() {
        let spec = |mode, retention: &str| CompactionSpec { mode, retention: retention.to_owned() };
        let mut retention = Retention::default();
        let mut at = |minute, cluster, revision| {
            let now = Timestamp::UNIX_EPOCH + SignedDuration::from_mins(minute);
            retention
                .advance(&spec(CompactionMode::Periodic, "1h"), ClusterId(cluster), revision, now)
                .unwrap()
        };
        assert_eq!(
            [at(0, 1, 10), at(30, 1, 20), at(59, 1, 30), at(60, 1, 40), at(90, 1, 50)],
            [0, 0, 0, 10, 20]
        );
        assert_eq!([at(200, 2, 60), at(260, 2, 70)], [0, 60], "another cluster");
        assert_eq!([at(330, 2, 65), at(390, 2, 80)], [0, 65], "a restore");

        let once = |spec| Retention::default().advance(&spec, ClusterId(1), 500, Timestamp::UNIX_EPOCH);
        assert_eq!(once(spec(CompactionMode::Revision, "100")), Some(400));
        assert_eq!(once(spec(CompactionMode::Disabled, "1h")), None);
    }
}
