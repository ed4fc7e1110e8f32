//! Whether the volume of a schedule has space for all the backups that it keeps.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use quorate_api::backup::BackupStatus;
use quorate_api::condition::{self, STORE_TOO_SMALL, Statement};
use quorate_api::reason::Reason;
use quorate_report::counted;

use super::cron::next_run;
use super::task::{Schedule, Task};

/// The interval of a schedule is the mean of this many intervals.
const SAMPLED_RUNS: i64 = 8;
const DAY_SECONDS: i64 = 86_400;

/// The condition StoreTooSmall, while it is true. `fitting` is from the newest Pod. Without that Pod the condition stays until an edit.
pub fn store_too_small(
    before: &BackupStatus,
    task: &Task,
    fitting: Option<u64>,
    now: Timestamp,
) -> Option<Condition> {
    let schedule = task.schedule.as_ref()?;
    let claim = task.store.claim_name.as_ref()?;
    let Some(fitting) = fitting else {
        let is_current = |one: &&Condition| {
            one.type_ == STORE_TOO_SMALL && one.observed_generation == Some(task.generation)
        };
        return before.last.as_ref().and(before.conditions.iter().find(is_current).cloned());
    };
    let kept = count_kept(schedule, now);
    if kept <= fitting {
        return None;
    }
    let remedy = match fitting {
        0 => String::new(),
        _ if schedule.keep_also.is_empty() => format!(", or set spec.keep to {fitting}"),
        _ => format!(", or lower the keep fields to {fitting} in all"),
    };
    let message = format!(
        "The volume {claim} can keep {} of the present size, and the schedule keeps up to {kept}. Expand the volume{remedy}.",
        counted(fitting, "backup")
    );
    let statement = Statement { type_: STORE_TOO_SMALL, status: true, reason: Reason::VolumeFull, message };
    condition::set(&before.conditions, &[statement], task.generation, now).pop()
}

/// The most backups that a schedule keeps, apart from those that are made out of turn.
fn count_kept(schedule: &Schedule, now: Timestamp) -> u64 {
    let mut recent = i64::from(schedule.keep);
    let mut in_tiers = 0;
    for (rule, count) in &schedule.keep_also {
        if *rule == "days" {
            let runs =
                mean_interval(schedule, now).map_or(0, |seconds| i64::from(*count) * DAY_SECONDS / seconds);
            recent = recent.max(runs + 1);
        } else {
            // The newest backup of a tier is a recent one.
            in_tiers += i64::from(*count) - 1;
        }
    }
    (recent + in_tiers).unsigned_abs()
}

/// The mean time between two runs, in seconds. The sample begins with the year, so that the result is the same in each reconcile.
fn mean_interval(schedule: &Schedule, now: Timestamp) -> Option<i64> {
    let next = |after| next_run(&schedule.cron, &schedule.time_zone, after).time();
    let year = 365 * DAY_SECONDS;
    let first = next(Timestamp::from_second(now.as_second() / year * year).ok()?)?;
    let last = (0..SAMPLED_RUNS).try_fold(first, |after, _| next(after))?;
    Some((last.duration_since(first).as_secs() / SAMPLED_RUNS).max(1))
}
