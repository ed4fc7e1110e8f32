//! Shows the steps of a switchover until it has ended.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use kube::api::Api;
use kube::runtime::{WatchStreamExt as _, watcher};
use quorate_api::EtcdMirror;
use quorate_api::mirror::EtcdMirrorStatus;
use quorate_api::reason::Reason;

use crate::connect::Host;
use crate::exit::Exit;
use crate::problem::Problem;
use crate::terminal;

/// Prints every step until the switch has ended.
pub(super) async fn follow(
    host: &Host,
    name: &str,
    (to, before): (&str, &EtcdMirrorStatus),
    longest: Duration,
) -> anyhow::Result<Exit> {
    let api: Api<EtcdMirror> = Api::namespaced(host.client.clone(), &host.namespace);
    let mut changes = watcher::watch_object(api, name).default_backoff().boxed();
    let mut last = String::new();
    let watched = async {
        while let Some(object) = changes.try_next().await? {
            let Some(object) = object else {
                let what = format!("the EtcdMirror {}/{name} was deleted", host.namespace);
                return Err(Problem::Other(what).into());
            };
            let status = object.status.unwrap_or_default();
            let (line, ended) = progress(&since(status, before), to);
            if line != last {
                terminal::print(&line)?;
                last = line;
            }
            if let Some(exit) = ended {
                return Ok(exit);
            }
        }
        anyhow::Ok(Exit::Unavailable)
    };
    if let Ok(ended) = tokio::time::timeout(longest, watched).await {
        return ended;
    }
    let seconds = longest.as_secs_f64();
    terminal::print_error(&format!(
        "not done within {seconds} s; the switch continues: kubectl quorate mirror status {name}"
    ));
    Ok(Exit::Timeout)
}

/// Removes what was already in the status before this command: a switch that had ended, because a cancelled one may
/// have had the same sites, and the reasons why nothing was switched, because this command has solved them.
fn since(mut status: EtcdMirrorStatus, before: &EtcdMirrorStatus) -> EtcdMirrorStatus {
    status.switch.take_if(|switch| switch.finished_at.is_some() && Some(&*switch) == before.switch.as_ref());
    let answered = [
        Reason::FenceMissing,
        Reason::SwitchRefused,
        Reason::FailoverRefused,
        Reason::ActiveMismatch,
        Reason::WritersKeptOut,
    ]
    .map(|reason| reason.to_string());
    status
        .conditions
        .retain(|condition| !answered.contains(&condition.reason) || !before.conditions.contains(condition));
    status
}

/// A line about the switch to `to`, and the exit code if it has ended.
fn progress(status: &EtcdMirrorStatus, to: &str) -> (String, Option<Exit>) {
    let switch = status.switch.clone().filter(|switch| switch.to == to).unwrap_or_default();
    let stalled = status.conditions.iter().find(|condition| condition.type_ == "Stalled");
    // The EtcdCluster of a site that is given up may be gone.
    if let Some(stalled) = stalled.filter(|stalled| stalled.reason != Reason::SiteMissing.to_string()) {
        return (format!("Stalled    {}\n", stalled.message), Some(Exit::Unavailable));
    }
    // An agent that was restarted after the switch does not know its steps. The active site is recorded in etcd.
    let mut conditions = status.conditions.iter();
    let is_ready = conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True");
    let is_active = status.source.as_deref() == Some(to);
    match switch.step.as_str() {
        "Done" if is_active => (format!("Done       {to} is active\n"), Some(Exit::Done)),
        "" if is_active && is_ready => (format!("Done       {to} is active\n"), Some(Exit::Done)),
        "Aborted" => ("Aborted    the old site stays active\n".to_owned(), Some(Exit::Unavailable)),
        "" | "Done" if status.observes => ("Waiting    for the agent at the other site\n".to_owned(), None),
        "" | "Done" => ("Waiting    the agent is restarting\n".to_owned(), None),
        step => (format!("{step:<10} {} -> {}\n", switch.from, switch.to), None),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::samples::condition;
    use super::*;

    #[test]
    fn the_steps_of_a_switch_are_shown_until_it_is_over() {
        let of = |status: Value| progress(&serde_json::from_value(status).unwrap(), "north");
        let at = |step: &str, source: &str| {
            of(json!({"source": source, "switch": {"from": "south", "to": "north", "step": step}}))
        };
        assert_eq!(of(json!({})), ("Waiting    the agent is restarting\n".to_owned(), None));
        assert_eq!(at("Drain", "south"), ("Drain      south -> north\n".to_owned(), None));
        assert_eq!(at("Done", "north").1, Some(Exit::Done));
        assert_eq!(at("Aborted", "south").1, Some(Exit::Unavailable));
        let earlier =
            of(json!({"source": "south", "switch": {"from": "north", "to": "south", "step": "Done"}}));
        assert_eq!(earlier.1, None, "this is an earlier switch");
        let aborted =
            json!({"from": "south", "to": "north", "step": "Aborted", "finishedAt": "2026-01-02T03:04:09Z"});
        let status = |value| serde_json::from_value::<EtcdMirrorStatus>(value).unwrap();
        let missing = json!([condition("Stalled", "True", "FenceMissing", "Nothing keeps writers out.")]);
        for told in
            [json!({"source": "south", "switch": aborted}), json!({"source": "south", "conditions": missing})]
        {
            let told = || status(told.clone());
            assert_eq!(progress(&since(told(), &told()), "north").1, None, "the status had this before");
            assert_eq!(progress(&since(told(), &status(json!({}))), "north").1, Some(Exit::Unavailable));
        }
        let exchanged =
            of(json!({"source": "north", "conditions": [condition("Ready", "True", "Healthy", "")]}));
        assert_eq!(exchanged.1, Some(Exit::Done), "by an earlier agent");
        let stalled =
            of(json!({"conditions": [condition("Stalled", "True", "FenceRefused", "Auth is off.")]}));
        assert_eq!(stalled, ("Stalled    Auth is off.\n".to_owned(), Some(Exit::Unavailable)));
    }
}
