//! `mirror verify`: requests a comparison of both sites, and waits for its result.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt as _;
use quorate_api::EtcdMirror;
use quorate_api::mirror::MirrorState;
use quorate_plan::names::VERIFY;

use super::edit::{EditArguments, annotate_for_agent, read_mirror};
use super::status::{POLL_INTERVAL, are_equal, escape_unprintable, format_advice, format_verification};
use crate::connect::{Host, parse_duration};
use crate::exit::Exit;
use crate::terminal;

/// Arguments of `verify`.
#[derive(clap::Args, Debug)]
pub(crate) struct VerifyArguments {
    #[command(flatten)]
    change: EditArguments,
    /// Wait for the result, at most for this time. Exits with 0 if the sites are equal, 1 if they differ, 2 if the mirror
    /// copies nothing, and 5 when the time is over.
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "15m", value_parser = parse_duration)]
    wait: Option<Duration>,
}

pub(super) async fn request_verification(
    VerifyArguments { change, wait }: &VerifyArguments,
) -> anyhow::Result<Exit> {
    let (host, before) = annotate_for_agent(change, VERIFY, &Timestamp::now().to_string()).await?;
    if change.dry_run {
        return Ok(Exit::Done);
    }
    let later = format!(
        "The result will be in the line Verified of: kubectl quorate mirror status {} -n {}",
        change.named.name, host.namespace
    );
    let Some(wait) = *wait else {
        terminal::print(&format!("{later}\n"))?;
        return Ok(Exit::Done);
    };
    let Ok(ended) = tokio::time::timeout(wait, wait_for_outcome(&host, &before)).await else {
        terminal::print_error(&format!("Not done within {} s. {later}", wait.as_secs_f64()));
        return Ok(Exit::Timeout);
    };
    let (line, exit) = ended?;
    terminal::print(&format!("{}\n", escape_unprintable(&line)))?;
    Ok(exit)
}

async fn wait_for_outcome(host: &Host, before: &EtcdMirror) -> anyhow::Result<(String, Exit)> {
    loop {
        match read_mirror(host, &before.name_any()).await {
            Ok(object) => {
                if let Some(ended) = outcome(&object, before) {
                    return Ok(ended);
                }
            }
            Err(problem) if problem.is_transient() => terminal::print_error(&format!("{problem}; retrying.")),
            Err(problem) => return Err(problem.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The line to print and the exit code, once they are known. `before` is the object from before the request.
fn outcome(object: &EtcdMirror, before: &EtcdMirror) -> Option<(String, Exit)> {
    if object.spec.state != MirrorState::Running {
        let line = format!(
            "The sites are not compared while the mirror is {:?}. To continue: kubectl quorate mirror resume {}",
            object.spec.state,
            object.name_any()
        );
        return Some((line, Exit::Unavailable));
    }
    let status =
        object.status.as_ref().filter(|status| status.observed_generation >= object.metadata.generation)?;
    // The source is compared at the checkpoint, so a target that has stopped following would pass as equal.
    if status.phase.as_deref() == Some("Stalled") {
        return Some((
            format!("The mirror copies nothing. {}", format_advice(&object.name_any(), status)),
            Exit::Unavailable,
        ));
    }
    // A later request may have replaced this one, and answers it too. One that was done before does not.
    let requested = object.annotations().get(VERIFY)?;
    if finished_request(object) != Some(requested) || finished_request(before) == Some(requested) {
        return None;
    }
    let last = status.verification.as_ref()?;
    Some((format_verification(last), if are_equal(last) { Exit::Done } else { Exit::Degraded }))
}

fn finished_request(object: &EtcdMirror) -> Option<&String> {
    object.status.as_ref()?.requests_done.as_ref()?.verify.as_ref()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::samples::mirror;
    use super::*;

    fn compared(spec: &Value, phase: &str, [requested, done]: [&str; 2], extra: i64) -> EtcdMirror {
        let verification = json!({"time": "2026-01-02T03:00:00Z", "revision": 9, "keys": 2, "missing": 0,
            "extra": extra, "different": 0});
        let status = json!({"phase": phase, "verification": verification, "requestsDone": {"verify": done}});
        let mut object = mirror(spec, status);
        object.annotations_mut().insert(VERIFY.to_owned(), requested.to_owned());
        object
    }

    #[test]
    fn only_a_new_comparison_of_a_copying_mirror_decides_the_exit_code() {
        let running = json!({});
        let paused = json!({"state": "Paused"});
        let before = compared(&running, "Streaming", ["old", "old"], 0);
        for (spec, phase, requests, extra, expected) in [
            (&running, "Streaming", ["new", "old"], 0, None),
            (&running, "Streaming", ["old", "old"], 0, None),
            (&running, "Streaming", ["new", "new"], 0, Some(Exit::Done)),
            (&running, "Streaming", ["new", "new"], 1, Some(Exit::Degraded)),
            (&running, "Stalled", ["new", "new"], 0, Some(Exit::Unavailable)),
            (&paused, "Paused", ["new", "old"], 0, Some(Exit::Unavailable)),
        ] {
            let exit = outcome(&compared(spec, phase, requests, extra), &before).map(|(_, exit)| exit);
            assert_eq!(exit, expected, "{phase} {requests:?} {extra}");
        }
    }
}
