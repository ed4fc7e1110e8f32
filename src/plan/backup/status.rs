//! The status of a backup. Pure: the time is an argument.

use jiff::{SignedDuration, Timestamp};
use quorate_api::backup::{BackupMade, BackupStatus, BackupWindow, Drill};
use quorate_api::condition;
use quorate_api::condition::{
    BACKUP_PROVEN, CHANGES_KEPT, PAUSED, READY, RECONCILING, STALLED, Statement, headline,
};
use quorate_api::quantity::format_bytes;
use quorate_api::reason::Reason;
use quorate_report::backup::manifest::Window;

use super::cron::{NextRun, next_run};
use super::manifests::changes;
use super::observed::{End, FOLLOWER_PATIENCE, Observed};
use super::restore_test;
use super::task::{Schedule, Task};

/// A backup may end so long after it was due.
const LATEST: SignedDuration = SignedDuration::from_hours(1);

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
        after.windows = made.windows.iter().map(window).collect();
    }
    after.drill = restore_test::result(task, observed, now)
        .or(after.drill)
        .filter(|_| task.rhythm.as_ref().is_some_and(|rhythm| rhythm.drill_every_days.is_some()));
    let running = task.rhythm.as_ref().filter(|rhythm| !rhythm.paused && !observed.is_stopped());
    after.due = running.and_then(|rhythm| due(before, &after, task, rhythm, now)).map(|due| due.to_string());
    let finding = finding.cloned().unwrap_or_else(|| current_finding(&after, task, observed, now));
    let changes = running.filter(|rhythm| rhythm.continuous).map(|_| changes_kept(observed));
    set_conditions(&mut after, before, task, finding, changes, now);
    after
}

fn last_time(status: &BackupStatus) -> Option<Timestamp> {
    status.last.as_ref()?.time.parse().ok()
}

/// When the backup after the last one is due. Only a backup or a pause lets a time go that is over.
fn due(
    before: &BackupStatus,
    after: &BackupStatus,
    task: &Task,
    rhythm: &Schedule,
    now: Timestamp,
) -> Option<Timestamp> {
    let is_edited = before.observed_generation != Some(task.generation);
    let known = before.due.as_ref().and_then(|due| due.parse::<Timestamp>().ok());
    let known = known.filter(|due| last_time(before) == last_time(after) && (*due < now || !is_edited));
    known.or_else(|| match next_run(&rhythm.schedule, &rhythm.time_zone, now) {
        NextRun::At(at) => Some(at),
        NextRun::Never | NextRun::Unknown => None,
    })
}

fn changes_kept(observed: &Observed) -> Statement {
    let (reason, message) = if observed.follows() {
        (Reason::BackupDone, "Every change is kept.")
    } else if observed.awaits_follower() && observed.stuck.is_none() {
        (
            Reason::BackupRunning,
            "New changes are stored as soon as the Pod for that has started, which needs no action.",
        )
    } else {
        (Reason::BackupRunning, "The last changes are not in the store.")
    };
    Statement { type_: CHANGES_KEPT, status: observed.follows(), reason, message: message.to_owned() }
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
            changes(task)
        )
    };
    observed.stuck.clone().or_else(|| since.map(silent))
}

/// Why the schedule does not keep its times, whatever its Pods say.
fn late(status: &BackupStatus, task: &Task, now: Timestamp) -> Option<BackupFinding> {
    let rhythm = task.rhythm.as_ref()?;
    let Some(due) = status.due.as_ref().and_then(|due| due.parse::<Timestamp>().ok()) else {
        let never = || {
            (
                Reason::InvalidSpec,
                "spec.schedule names a day that does not exist, so it never runs. Correct it.".to_owned(),
            )
        };
        return (next_run(&rhythm.schedule, &rhythm.time_zone, now) == NextRun::Never).then(never);
    };
    let message = || {
        format!(
            "The backup that was due at {due} is not made. kubectl describe cronjob {} says why.",
            task.name
        )
    };
    (due + LATEST < now).then(|| (Reason::BackupFailed, message()))
}

fn window(window: &Window) -> BackupWindow {
    let time = |at: i64| Timestamp::from_millisecond(at).unwrap_or_default().to_string();
    let (from, to) = (time(window.since.min(window.at)), time(window.at));
    BackupWindow { first_revision: window.first, last_revision: window.last, from, to }
}

fn is_continuous(task: &Task) -> bool {
    task.rhythm.as_ref().is_some_and(|rhythm| rhythm.continuous)
}

/// The state that the newest Pod shows.
fn current_finding(status: &BackupStatus, task: &Task, observed: &Observed, now: Timestamp) -> BackupFinding {
    let again =
        if task.rhythm.is_some() { "The next one is made as scheduled" } else { "Create another EtcdBackup" };
    if task.rhythm.as_ref().is_some_and(|rhythm| rhythm.paused) {
        return (Reason::PausedByUser, "No backups are made, because spec.paused is true.".to_owned());
    }
    if observed.is_stopped() && (task.rhythm.is_some() || observed.job.is_none() && status.last.is_none()) {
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
            (Reason::BackupFailed, format!("No backup could be made: {why}. {again}."))
        }
        Some(End { result: Ok(made), .. }) if !made.proven => (
            Reason::BackupUnproven,
            format!("{} may lack the last writes. {} {again}.", made.file, made.proof),
        ),
        Some(_) | None if let Some(finding) = late(status, task, now) => finding,
        Some(_) | None if let Some(why) = follower_problem(status, task, observed, now) => (
            Reason::BackupFailed,
            format!(
                "The changes since the last backup are not kept: {}. It is tried again.",
                why.trim_end_matches('.')
            ),
        ),
        // The former Pod goes on with the former credentials and keys.
        Some(_) | None if let Some(why) = observed.stuck.as_ref().filter(|_| is_continuous(task)) => (
            Reason::BackupFailed,
            format!("The follower with the edited spec does not start: {}.", why.trim_end_matches('.')),
        ),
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
        Some(_) | None if let Some(why) = status.drill.as_ref().and_then(|drill| drill.problem.as_ref()) => {
            not_restored(why)
        }
        Some(_) | None if status.last.is_some() => {
            let last = status.last.clone().unwrap_or_default();
            let drill = match &status.drill {
                Some(Drill { time, seconds: Some(seconds), .. }) => {
                    let day = time.split('T').next().unwrap_or_default();
                    format!(" On {day} a backup was restored as a test, in {seconds} s.")
                }
                Some(_) | None => String::new(),
            };
            let BackupMade { file, revision, keys, size, proof, encrypted, not_deleted, unreadable, .. } =
                last;
            let encrypted = encrypted.map_or("", |is| if is { ", encrypted" } else { ", not encrypted" });
            let left = not_deleted
                .map(|why| format!(" Outdated files are NOT deleted: {}.", why.trim_end_matches('.')))
                .unwrap_or_default();
            let unreadable = unreadable
                .map(|why| format!(" Older backups cannot be read ({}).", why.trim_end_matches('.')))
                .unwrap_or_default();
            let more = match (is_continuous(task), observed.follows()) {
                (false, _) => "",
                (true, false) => " The changes since then are not kept yet.",
                (true, true) => " Every change since then is kept, too.",
            };
            (
                Reason::BackupDone,
                format!(
                    "{file} has revision {revision}, {keys} keys, {size}{encrypted}. {proof}{more}{drill}{left}{unreadable}"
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

fn not_restored(why: &str) -> BackupFinding {
    let why = why.trim_end_matches('.');
    (
        Reason::RestoreFailed,
        format!("The newest backup could not be restored as a test: {why}. It is tried again."),
    )
}

/// What the last restore test has shown.
fn proven(drill: &Drill) -> Statement {
    let restored = || {
        let seconds = drill.seconds.unwrap_or_default();
        (Reason::BackupDone, format!("At {} a backup was restored as a test, in {seconds} s.", drill.time))
    };
    let (reason, message) = drill.problem.as_deref().map_or_else(restored, not_restored);
    Statement { type_: BACKUP_PROVEN, status: drill.problem.is_none(), reason, message }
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
        let what = if is(Reason::BackupRunning) {
            RECONCILING
        } else if is(Reason::PausedByUser) || is(Reason::Hibernated) {
            PAUSED
        } else {
            STALLED
        };
        vec![statement(what, true), statement(READY, false)]
    };
    statements.extend(after.drill.as_ref().map(proven).into_iter().chain(changes));
    let worst = statements.first();
    (after.reason, after.summary) = {
        let (reason, summary) = headline(worst);
        (Some(reason), Some(summary))
    };
    after.observed_generation = Some(task.generation);
    after.conditions = condition::set(&before.conditions, &statements, task.generation, now);
}

/// The status of an object with an invalid spec.
pub fn invalid(before: &BackupStatus, task: &Task, why: &str, now: Timestamp) -> BackupStatus {
    let mut after = before.clone();
    set_conditions(&mut after, before, task, (Reason::InvalidSpec, why.to_owned()), None, now);
    after
}
