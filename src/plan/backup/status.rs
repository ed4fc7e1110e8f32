//! The status of a backup. Pure: the time is an argument.

use jiff::{SignedDuration, Timestamp};
use quorate_api::backup::{BackupMade, BackupStatus, BackupWindow, Drill};
use quorate_api::condition::{
    BACKUP_PROVEN, CHANGES_KEPT, PAUSED, READY, RECONCILING, STALLED, Statement, headline,
};
use quorate_api::quantity::format_bytes;
use quorate_api::reason::Reason;
use quorate_api::{EtcdCluster, condition};
use quorate_report::backup::manifest::Window;

use super::cron::{NextRun, next_run};
use super::manifests::follower_name;
use super::observed::{End, FOLLOWER_PATIENCE, Observed, cluster_id_in};
use super::restore_test;
use super::store::describe_missing;
use super::task::{Schedule, Task};
use crate::observed::next_pod::Missing;

/// A backup that is not made this long after it was due counts as failed.
const MAX_LATENESS: SignedDuration = SignedDuration::from_hours(1);

/// A missing object stalls a backup only after this time. It may be applied a little later, and Flux gives up at once on anything that is
/// Stalled.
const REFERENCE_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// What stands in the way of the Jobs: a reason and a sentence.
pub type BackupFinding = (Reason, String);

/// The new status.
pub fn status(
    before: &BackupStatus,
    task: &Task,
    observed: &Observed,
    finding: Option<&BackupFinding>,
    now: Timestamp,
) -> BackupStatus {
    let mut after = before.clone();
    // The Pod of a newer backup may be gone.
    let is_new = |end: &End| last_time(before).is_none_or(|last| end.at >= last);
    if let Some((end, made)) = observed.last_proven().filter(|(end, _)| is_new(end)) {
        after.last = Some(BackupMade {
            file: made.file.clone(),
            time: end.at.to_string(),
            revision: made.revision,
            keys: i64::try_from(made.keys).unwrap_or(i64::MAX),
            size: format_bytes(made.bytes),
            proof: made.proof.clone(),
            encrypted: made.encrypted,
            not_deleted: made.not_deleted.clone(),
            not_recoverable: made.not_recoverable.clone(),
            unreadable: made.unreadable.clone(),
        });
        after.windows = made.windows.iter().map(window_status).collect();
    }
    if task.schedule.as_ref().is_none_or(|schedule| schedule.restore_test_days.is_none()) {
        after.drill = None;
    } else if after.last.is_some() {
        after.drill = restore_test::result(task, observed, now).or(after.drill);
    }
    let is_protected = observed.cluster.as_ref().is_some_and(|cluster| cluster.spec.deletion_protection);
    after.protected_claim =
        if is_protected && task.schedule.is_some() { task.store.claim_name.clone() } else { None };
    after.keep_daily = task.schedule.as_ref().map(Schedule::keep_daily);
    let running = task.schedule.as_ref().filter(|schedule| !schedule.paused && !observed.is_stopped());
    after.due = running
        .and_then(|schedule| next_due_time(before, &after, task, schedule, now))
        .map(|due| due.to_string());
    let finding = finding.cloned().unwrap_or_else(|| current_finding(&after, task, observed, now));
    let changes = running.is_some_and(|schedule| schedule.continuous).then(|| changes_kept(&after, observed));
    set_conditions(&mut after, before, task, finding, changes, now);
    after
}

fn last_time(status: &BackupStatus) -> Option<Timestamp> {
    status.last.as_ref()?.time.parse().ok()
}

/// When the backup after the last one is due. A time that has passed stays until a backup is made or the schedule is paused.
fn next_due_time(
    before: &BackupStatus,
    after: &BackupStatus,
    task: &Task,
    schedule: &Schedule,
    now: Timestamp,
) -> Option<Timestamp> {
    let run_after = |time| next_run(&schedule.cron, &schedule.time_zone, time).time();
    let is_edited = before.observed_generation != Some(task.generation);
    match before.due.as_ref().and_then(|due| due.parse::<Timestamp>().ok()) {
        Some(due) if last_time(before) == last_time(after) && (due <= now || !is_edited) => Some(due),
        // A run that was missed during a pause or a hibernation is due now, cut to the second like the creation time of a Job.
        None if last_time(after).and_then(run_after).is_some_and(|missed| missed <= now) => {
            Timestamp::from_second(now.as_second()).ok()
        }
        Some(_) | None => run_after(now),
    }
}

fn changes_kept(status: &BackupStatus, observed: &Observed) -> Statement {
    let message = match &observed.stuck {
        _ if observed.follows() => "Every change is kept.".to_owned(),
        Some(why) => format!("The last changes are not in the store: {}.", why.trim_end_matches('.')),
        None if status.last.is_none() => "Changes are stored after the first backup.".to_owned(),
        None if observed.awaits_follower() => {
            "New changes are stored as soon as the Pod for that has started.".to_owned()
        }
        None => "The last changes are not in the store.".to_owned(),
    };
    let reason = if observed.follows() { Reason::BackupDone } else { Reason::BackupRunning };
    Statement { type_: CHANGES_KEPT, status: observed.follows(), reason, message }
}

/// The finding about a store that refers to missing objects, unless no backup is wanted any more.
pub fn missing_references(
    before: &BackupStatus,
    task: &Task,
    observed: &Observed,
    now: Timestamp,
) -> Option<BackupFinding> {
    let missing = &observed.store.missing;
    let (is_wanted, correction) = match &task.schedule {
        Some(schedule) => (!schedule.paused, "correct spec.store"),
        None => (before.last.is_none() && observed.last_end().is_none(), "create another EtcdBackup"),
    };
    if missing.is_empty() || !is_wanted {
        return None;
    }
    let unready = before.conditions.iter().find(|one| one.type_ == READY && one.status == "False");
    let is_lasting = unready.is_some_and(|unready| unready.last_transition_time.0 + REFERENCE_GRACE <= now);
    let reason = if is_lasting { Reason::BackupFailed } else { Reason::BackupRunning };
    let remedy = if missing.iter().any(|one| matches!(one, Missing::DeletedClaim(_))) {
        "To keep its backups, set the reclaim policy of its PersistentVolume to Retain. Then name another store, which releases the claim".to_owned()
    } else {
        format!("Create it, or {correction}")
    };
    Some((reason, format!("The store cannot be used: {}. {remedy}.", describe_missing(missing))))
}

/// Why the changes between backups are not kept, once that is more than a start or a short outage.
fn follower_problem(
    status: &BackupStatus,
    task: &Task,
    observed: &Observed,
    now: Timestamp,
) -> Option<String> {
    if !is_continuous(task) || observed.follows() {
        return None;
    }
    let lagging = status.conditions.iter().find(|one| one.type_ == CHANGES_KEPT && one.status == "False");
    let since = lagging
        .map(|one| one.last_transition_time.0)
        .filter(|since| *since + FOLLOWER_PATIENCE < now && !observed.awaits_follower());
    let silent = |since| {
        format!(
            "none has reached the store since {since}. kubectl logs deployment/{} says why",
            follower_name(task)
        )
    };
    observed.stuck.clone().or_else(|| since.map(silent))
}

/// Why the schedule does not keep its times, whatever its Pods report.
fn find_lateness(status: &BackupStatus, task: &Task, now: Timestamp) -> Option<BackupFinding> {
    let schedule = task.schedule.as_ref()?;
    let Some(due) = status.due.as_ref().and_then(|due| due.parse::<Timestamp>().ok()) else {
        let never = || {
            (
                Reason::InvalidSpec,
                "spec.schedule names a day that does not exist, so it never runs. Correct it.".to_owned(),
            )
        };
        return (next_run(&schedule.cron, &schedule.time_zone, now) == NextRun::Never).then(never);
    };
    let message = || {
        format!(
            "The backup that was due at {due} is not made. kubectl describe cronjob {} says why.",
            task.name
        )
    };
    (due + MAX_LATENESS < now).then(|| (Reason::BackupFailed, message()))
}

fn window_status(window: &Window) -> BackupWindow {
    let time = |at: i64| Timestamp::from_millisecond(at).unwrap_or_default().to_string();
    let from = time(window.since.min(window.at));
    let to = time(window.at);
    BackupWindow { first_revision: window.first, last_revision: window.last, from, to }
}

fn is_continuous(task: &Task) -> bool {
    task.schedule.as_ref().is_some_and(|schedule| schedule.continuous)
}

/// The reason and message for the status, from the first case that applies.
fn current_finding(status: &BackupStatus, task: &Task, observed: &Observed, now: Timestamp) -> BackupFinding {
    let next_step = if task.schedule.is_some() {
        "The next one is made as scheduled"
    } else {
        "Create another EtcdBackup"
    };
    if task.schedule.as_ref().is_some_and(|schedule| schedule.paused) {
        return (Reason::PausedByUser, "No backups are made, because spec.paused is true.".to_owned());
    }
    if observed.is_stopped() && (task.schedule.is_some() || observed.job.is_none() && status.last.is_none()) {
        let message = format!("Backups wait while the members of {} are stopped.", task.cluster);
        return (Reason::Hibernated, message);
    }
    if let Some(why) = observed.overdue(status.last.as_ref(), now) {
        return (
            Reason::BackupFailed,
            format!("The newest backup is not made: {}.", why.trim_end_matches('.')),
        );
    }
    match observed.last_end().filter(|end| last_time(status).is_none_or(|last| end.at >= last)) {
        Some(End { result: Err(why), .. }) => {
            (Reason::BackupFailed, format!("No backup could be made: {why}. {next_step}."))
        }
        Some(End { result: Ok(made), .. }) if !made.proven => (
            Reason::BackupUnproven,
            format!("{} may lack the last writes. {} {next_step}.", made.file, made.proof),
        ),
        Some(_) | None if let Some(finding) = find_lateness(status, task, now) => finding,
        Some(_) | None if task.schedule.is_some() && is_of_another_cluster(status, observed) => (
            Reason::BackupRunning,
            format!(
                "The last backup is of another cluster ID. A new one is made as soon as {} serves.",
                task.cluster
            ),
        ),
        Some(_) | None if let Some(why) = follower_problem(status, task, observed, now) => (
            Reason::BackupFailed,
            format!(
                "The changes since the last backup are not kept: {}. It is tried again.",
                why.trim_end_matches('.')
            ),
        ),
        // The former Pod goes on with the former credentials and keys.
        Some(_) | None
            if let Some(why) = observed.stuck.as_ref()
                && is_continuous(task) =>
        {
            (
                Reason::BackupFailed,
                format!("The follower with the edited spec does not start: {}.", why.trim_end_matches('.')),
            )
        }
        Some(_) | None
            if let Some(why) = status.last.as_ref().and_then(|last| last.not_recoverable.as_ref()) =>
        {
            (
                Reason::RecoveryBlocked,
                format!(
                    "Backups are made, but a recovery from them would stop: {}. Then run kubectl quorate backup now {} -n {}.",
                    why.trim_end_matches('.'),
                    task.cluster,
                    task.namespace
                ),
            )
        }
        Some(_) | None if let Some(why) = status.drill.as_ref().and_then(|test| test.problem.as_ref()) => {
            not_restored(why)
        }
        Some(_) | None if status.last.is_some() => {
            let last = status.last.clone().unwrap_or_default();
            let test = match &status.drill {
                Some(Drill { time, seconds: Some(seconds), .. }) => {
                    let day = time.split('T').next().unwrap_or_default();
                    format!(" On {day} a backup was restored as a test, in {seconds} s.")
                }
                Some(_) | None => String::new(),
            };
            let BackupMade { file, revision, keys, size, proof, encrypted, not_deleted, unreadable, .. } =
                last;
            let encrypted = encrypted.map_or("", |is| if is { ", encrypted" } else { ", not encrypted" });
            let not_deleted_note = not_deleted.map_or_default(|why| {
                format!(" Outdated files are NOT deleted: {}.", why.trim_end_matches('.'))
            });
            let unreadable = unreadable.map_or_default(|why| {
                format!(" Older backups cannot be read ({}).", why.trim_end_matches('.'))
            });
            let changes_note = match (is_continuous(task), observed.follows()) {
                (false, _) => "",
                (true, false) => " The changes since then are not kept yet.",
                (true, true) => " Every change since then is kept, too.",
            };
            (
                Reason::BackupDone,
                format!(
                    "{file} has revision {revision}, {}, {size}{encrypted}. {proof}{changes_note}{test}{not_deleted_note}{unreadable}",
                    quorate_report::counted_plainly(keys, "key")
                ),
            )
        }
        Some(_) | None => {
            let waits = observed.runs.last().and_then(|run| run.waits.as_deref());
            let explanation = waits.map_or_else(
                || "The backup is being made.".to_owned(),
                |waits| format!("The backup waits for its Pod: {waits}."),
            );
            (Reason::BackupRunning, explanation)
        }
    }
}

/// Whether the last backup is from before a restore, or from before an edit of `spec.clusterRef`.
fn is_of_another_cluster(status: &BackupStatus, observed: &Observed) -> bool {
    let of_backup = status.last.as_ref().and_then(|last| cluster_id_in(&last.file));
    let present = observed.cluster.as_ref().and_then(EtcdCluster::cluster_id);
    of_backup.zip(present).is_some_and(|(of_backup, present)| of_backup != present)
}

fn not_restored(why: &str) -> BackupFinding {
    let why = why.trim_end_matches('.');
    (
        Reason::RestoreFailed,
        format!("The newest backup could not be restored as a test: {why}. It is tried again."),
    )
}

/// What the last restore test has shown.
fn restore_test_condition(test: &Drill) -> Statement {
    let restored = || {
        let seconds = test.seconds.unwrap_or_default();
        (Reason::BackupDone, format!("At {} a backup was restored as a test, in {seconds} s.", test.time))
    };
    let (reason, message) = test.problem.as_deref().map_or_else(restored, not_restored);
    Statement { type_: BACKUP_PROVEN, status: test.problem.is_none(), reason, message }
}

fn set_conditions(
    after: &mut BackupStatus,
    before: &BackupStatus,
    task: &Task,
    (reason, message): BackupFinding,
    changes: Option<Statement>,
    now: Timestamp,
) {
    let statement = |type_, status| Statement { type_, status, reason, message: message.clone() };
    let mut statements = if reason == Reason::BackupDone {
        vec![statement(READY, true)]
    } else {
        let is = |other| reason == other;
        let condition_type = if is(Reason::BackupRunning) {
            RECONCILING
        } else if is(Reason::PausedByUser) || is(Reason::Hibernated) {
            PAUSED
        } else {
            STALLED
        };
        vec![statement(condition_type, true), statement(READY, false)]
    };
    statements.extend(after.drill.as_ref().map(restore_test_condition).into_iter().chain(changes));
    let (headline_reason, summary) = headline(statements.first());
    after.reason = Some(headline_reason);
    after.summary = Some(summary);
    after.observed_generation = Some(task.generation);
    after.conditions = condition::set(&before.conditions, &statements, task.generation, now);
}

/// The status of an object with an invalid spec.
pub fn invalid(before: &BackupStatus, task: &Task, why: &str, now: Timestamp) -> BackupStatus {
    let mut after = before.clone();
    set_conditions(&mut after, before, task, (Reason::InvalidSpec, why.to_owned()), None, now);
    after
}
