//! Reports long work in a few lines. Work that ends soon prints nothing.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Work is announced when it has taken this long.
const FIRST_REPORT: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_mins(2);

/// The steps that are running within [`with_estimate`], which reports for all of them; `None` outside of it.
static STEPS: Mutex<Option<Vec<String>>> = Mutex::new(None);

/// Does work that prints nothing by itself, such as "building etcd".
pub(crate) fn step<T>(what: &str, work: impl FnOnce() -> T) -> T {
    if change_steps(|steps| steps.push(what.to_owned())).is_some() {
        let outcome = work();
        change_steps(|steps| steps.retain(|step| step != what));
        return outcome;
    }
    let report = |elapsed: Duration| match elapsed.as_secs() / 60 {
        0 => eprintln!("  {what} …"),
        minutes => eprintln!("  {what}, for {minutes} min …"),
    };
    reporting(report, work)
}

/// Does work that consists of steps, and reports which of them are running, and how much of the estimated time is left.
pub(crate) fn with_estimate<T>(estimate: Duration, work: impl FnOnce() -> T) -> T {
    let report = |elapsed| {
        let steps = change_steps(|steps| steps.join(", ")).unwrap_or_default();
        let steps = if steps.is_empty() { "unpacking programs" } else { &steps };
        eprintln!("  {}: {steps} …", describe_time_left(estimate, elapsed));
    };
    *STEPS.lock().unwrap_or_else(PoisonError::into_inner) = Some(Vec::new());
    let outcome = reporting(report, work);
    *STEPS.lock().unwrap_or_else(PoisonError::into_inner) = None;
    outcome
}

fn describe_time_left(estimate: Duration, elapsed: Duration) -> String {
    match estimate.checked_sub(elapsed) {
        Some(left) => format!("about {} min left", left.as_secs().div_ceil(60)),
        None => format!("{} min so far, more than estimated", elapsed.as_secs() / 60),
    }
}

fn change_steps<T>(change: impl FnOnce(&mut Vec<String>) -> T) -> Option<T> {
    STEPS.lock().unwrap_or_else(PoisonError::into_inner).as_mut().map(change)
}

fn reporting<T>(report: impl Fn(Duration) + Send, work: impl FnOnce() -> T) -> T {
    let begun = Instant::now();
    std::thread::scope(|scope| {
        let (done, end) = channel::<()>();
        scope.spawn(move || {
            let mut pause = FIRST_REPORT;
            while end.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                report(begun.elapsed());
                pause = REPORT_INTERVAL;
            }
        });
        let outcome = work();
        drop(done);
        outcome
    })
}
