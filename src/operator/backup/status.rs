//! The status of a backup. Pure: the time is an argument.

use jiff::Timestamp;
use quorate_api::backup::{BackupMade, BackupStatus, BackupWindow, Drill};
use quorate_api::condition;
use quorate_api::condition::{BACKUP_PROVEN, PAUSED, READY, RECONCILING, STALLED, Statement, headline};
use quorate_api::quantity::format_bytes;
use quorate_api::reason::Reason;
use quorate_backup::recovery_chain::Window;

use super::drill;
use super::observed::{End, Observed};
use super::task::Task;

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
    if let Some((end, made)) = observed.last_proven() {
        after.last = Some(BackupMade {
            file: made.file.clone(),
            time: end.at.to_string(),
            revision: made.revision,
            keys: i64::try_from(made.keys).unwrap_or(i64::MAX),
            size: format_bytes(made.bytes),
            proof: made.proof.clone(),
        });
        after.windows = made.windows.iter().map(window).collect();
    }
    after.drill = drill::result(task, observed, now)
        .or(after.drill)
        .filter(|_| task.rhythm.as_ref().is_some_and(|rhythm| rhythm.drill_every_days.is_some()));
    let (reason, message) = finding.cloned().unwrap_or_else(|| current_finding(&after, task, observed, now));
    set_conditions(&mut after, before, task, (reason, message), now);
    after
}

fn window(window: &Window) -> BackupWindow {
    let time = |at: i64| Timestamp::from_millisecond(at).unwrap_or_default().to_string();
    let (from, to) = (time(window.since), time(window.at));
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
    if let Some(why) = observed.overdue(status.last.as_ref(), now) {
        return (
            Reason::BackupFailed,
            format!("The newest backup is not made: {}.", why.trim_end_matches('.')),
        );
    }
    match observed.last_end() {
        Some(End { result: Err(why), .. }) => {
            (Reason::BackupFailed, format!("No backup could be made: {why}. {again}."))
        }
        Some(End { result: Ok(made), .. }) if !made.proven => (
            Reason::BackupUnproven,
            format!("{} may lack the last writes. {} {again}.", made.file, made.proof),
        ),
        Some(_) | None if let Some(why) = observed.stuck.as_ref().filter(|_| is_continuous(task)) => (
            Reason::BackupFailed,
            format!(
                "The changes since the last backup are not kept: {}. It is tried again.",
                why.trim_end_matches('.')
            ),
        ),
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
            let BackupMade { file, revision, keys, size, proof, .. } = last;
            let more = match (is_continuous(task), observed.follows()) {
                (false, _) => "",
                (true, false) => " The changes since then are not kept yet.",
                (true, true) => " Every change since then is kept, too.",
            };
            (
                Reason::BackupDone,
                format!("{file} has revision {revision}, {keys} keys, {size}. {proof}{more}{drill}"),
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

/// What the last drill has shown.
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
    now: Timestamp,
) {
    let statement = |type_, status| Statement { type_, status, reason, message: message.clone() };
    let mut statements = if reason == Reason::BackupDone {
        vec![statement(READY, true)]
    } else {
        let is = |other| reason == other;
        let what = if is(Reason::BackupRunning) {
            RECONCILING
        } else if is(Reason::PausedByUser) {
            PAUSED
        } else {
            STALLED
        };
        vec![statement(what, true), statement(READY, false)]
    };
    statements.extend(after.drill.as_ref().map(proven));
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
    set_conditions(&mut after, before, task, (Reason::InvalidSpec, why.to_owned()), now);
    after
}
