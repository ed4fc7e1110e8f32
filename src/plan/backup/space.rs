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
/// The rules that keep one backup of each period, and the most days of such a period.
const TIERS: [(&str, i64); 3] = [("daily", 1), ("weekly", 7), ("monthly", 31)];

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
    let kept = count_kept(schedule, mean_interval(schedule, now));
    if kept <= fitting {
        return None;
    }
    let message = format!(
        "The volume {claim} can keep {} of the present size, and the schedule keeps up to {kept}. When it is full, hourly backups are deleted early, and then daily ones. Expand the volume{}.",
        counted(fitting, "backup"),
        describe_lower_limits(schedule, fitting, now)
    );
    let statement = Statement { type_: STORE_TOO_SMALL, status: true, reason: Reason::VolumeFull, message };
    condition::set(&before.conditions, &[statement], task.generation, now).pop()
}

/// The edit after which the backups fit, to follow "Expand the volume".
fn describe_lower_limits(schedule: &Schedule, fitting: u64, now: Timestamp) -> String {
    let interval = mean_interval(schedule, now);
    let fits = |keep: &i32| count_kept(&Schedule { keep: *keep, ..schedule.clone() }, interval) <= fitting;
    match (1..schedule.keep).rfind(fits) {
        Some(keep) => format!(", or set spec.keep to {keep}"),
        None if fitting == 0 => String::new(),
        None if schedule.keep_also.len() == 1 => {
            format!(", or set spec.keep to 1 and spec.keepDaily to {fitting}")
        }
        None => format!(", or lower the keep fields to {fitting} in all"),
    }
}

/// The most backups that a schedule keeps, apart from those that are made out of turn. `interval` is in seconds.
fn count_kept(schedule: &Schedule, interval: Option<i64>) -> u64 {
    let rules = || schedule.keep_also.iter().map(|(rule, count)| (*rule, i64::from(*count)));
    let days = rules().find(|(rule, _)| *rule == "days").zip(interval);
    let recent =
        days.map_or(0, |((_, days), seconds)| days * DAY_SECONDS / seconds + 1).max(schedule.keep.into());
    let in_tier = |(rule, count): (&str, i64)| {
        let (_, period_days) = TIERS.iter().find(|(tier, _)| *tier == rule)?;
        // The newest backups of a tier are recent ones.
        let periods = (recent - 1) * interval.unwrap_or(0) / (period_days * DAY_SECONDS) + 1;
        Some((count - periods.min(recent)).max(0))
    };
    (recent + rules().filter_map(in_tier).sum::<i64>()).unsigned_abs()
}

/// The mean time between two runs, in seconds. The sample begins with the year, so that the result is the same in each reconcile.
fn mean_interval(schedule: &Schedule, now: Timestamp) -> Option<i64> {
    let next = |after| next_run(&schedule.cron, &schedule.time_zone, after).time();
    let year = 365 * DAY_SECONDS;
    let first = next(Timestamp::from_second(now.as_second() / year * year).ok()?)?;
    let last = (0..SAMPLED_RUNS).try_fold(first, |after, _| next(after))?;
    Some((last.duration_since(first).as_secs() / SAMPLED_RUNS).max(1))
}
