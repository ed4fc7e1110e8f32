//! Shows the steps of a switchover until it has ended.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use kube::api::Api;
use kube::runtime::{WatchStreamExt as _, watcher};
use quorate_api::EtcdMirror;
use quorate_api::condition::{PAUSED, READY, STALLED, is_true};
use quorate_api::mirror::{EtcdMirrorSpec, EtcdMirrorStatus, FenceMode, SwitchStatus};
use quorate_api::reason::Reason;

use super::status::escape_unprintable;
use crate::connect::Host;
use crate::exit::Exit;
use crate::problem::Problem;
use crate::terminal;

/// What a shell reports for a program that Ctrl-C has ended.
const EXIT_INTERRUPTED: u8 = 130;
/// The reasons with which a switch is refused, or does not end.
const REASONS_OF_SWITCH: [Reason; 10] = [
    Reason::FenceMissing,
    Reason::RestartUnconfirmed,
    Reason::FenceRefused,
    Reason::SwitchRefused,
    Reason::SwitchUnfinished,
    Reason::WritersKeptOut,
    Reason::ActiveMismatch,
    Reason::FailoverRefused,
    Reason::SiteReturned,
    Reason::SiteGivenUp,
];

/// Prints every step until the switchover has ended. Prints `next_steps` if the wait times out or is interrupted.
pub(super) async fn follow_switchover(
    host: &Host,
    name: &str,
    to: &str,
    before: &EtcdMirrorStatus,
    timeout: Duration,
    next_steps: &str,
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
            let (line, ended) = current_step(object, to, before);
            if line != last {
                terminal::print(&format!("{}\n", escape_unprintable(line.trim_end())))?;
                last = line;
            }
            if let Some(exit) = ended {
                return Ok(exit);
            }
        }
        anyhow::Ok(Exit::Unavailable)
    };
    let (why, exit) = tokio::select! {
        ended = watched => return ended,
        () = tokio::time::sleep(timeout) => (format!("Not done within {} s.", timeout.as_secs_f64()), Exit::Timeout),
        Ok(()) = tokio::signal::ctrl_c() => ("\nInterrupted.".to_owned(), Exit::Program(EXIT_INTERRUPTED)),
    };
    terminal::print_error(&format!("{why} {next_steps}"));
    Ok(exit)
}

/// The line to print and the exit code, if any. A status that is older than the spec is not evaluated.
fn current_step(object: EtcdMirror, to: &str, before: &EtcdMirrorStatus) -> (String, Option<Exit>) {
    let status = object.status.unwrap_or_default();
    if status.observed_generation < object.metadata.generation {
        return ("Waiting    for the operator\n".to_owned(), None);
    }
    describe_progress(&object.spec, &status_since(status, before), to)
}

/// Why the switchover has not begun.
fn why_not_begun(status: &EtcdMirrorStatus) -> &str {
    let reasons =
        [Reason::PausedByUser, Reason::StoppedByUser, Reason::AgentDown].map(|reason| reason.to_string());
    let mut conditions = status.conditions.iter().filter(|one| [PAUSED, READY].contains(&one.type_.as_str()));
    conditions
        .find(|one| reasons.contains(&one.reason))
        .or_else(|| status.conditions.iter().find(|one| one.type_ == STALLED))
        .map_or("for the agent", |one| &one.message)
}

/// Whether a Stalled condition with this reason may concern only the site in `spec.givesUp`, whose EtcdCluster and Secrets a
/// failover does not need. A condition has no field for its site, so the command keeps waiting in case of doubt.
fn may_concern_lost_site(spec: &EtcdMirrorSpec, status: &EtcdMirrorStatus, reason: &str) -> bool {
    let is = |expected: Reason| Reason::parse(reason) == Some(expected);
    let Some(lost) = spec.gives_up.as_ref().map(|gives_up| &gives_up.site) else {
        return is(Reason::SiteMissing);
    };
    let is_lost = status.failover.as_ref().is_some_and(|failover| failover.site == *lost)
        || !status.sites.iter().any(|site| site.name == *lost && site.reachable);
    let lacks_root_entry = spec.fence.as_ref().is_some_and(|fence| {
        fence.mode == FenceMode::Roles && fence.root.iter().all(|root| root.site != *lost)
    });
    let lacks_credentials = is(Reason::SecretDamaged) || (is(Reason::InvalidSpec) && lacks_root_entry);
    is(Reason::SiteMissing) || is(Reason::ConsentMissing) || (is_lost && lacks_credentials)
}

/// Removes what was already in the status before this command: a switchover that had ended, because a cancelled one may
/// have had the same sites, and the reasons why nothing was switched, because this command has solved them.
fn status_since(mut status: EtcdMirrorStatus, before: &EtcdMirrorStatus) -> EtcdMirrorStatus {
    status.switch.take_if(|switch| switch.finished_at.is_some() && Some(&*switch) == before.switch.as_ref());
    let resolved_reasons = [
        Reason::FenceMissing,
        Reason::RestartUnconfirmed,
        Reason::SwitchRefused,
        Reason::FailoverRefused,
        Reason::ActiveMismatch,
        Reason::WritersKeptOut,
    ]
    .map(|reason| reason.to_string());
    status.conditions.retain(|condition| {
        !resolved_reasons.contains(&condition.reason) || !before.conditions.contains(condition)
    });
    status
}

/// Whether a Stalled condition with this reason means that the switch has failed, or cannot begin.
fn fails_switch(
    spec: &EtcdMirrorSpec,
    status: &EtcdMirrorStatus,
    switch: &SwitchStatus,
    reason: &str,
) -> bool {
    let is_one_of =
        |reasons: &[Reason]| Reason::parse(reason).is_some_and(|reason| reasons.contains(&reason));
    match switch.step.as_str() {
        "Done" if status.source.as_ref() == Some(&switch.to) => is_one_of(&[Reason::WritersKeptOut]),
        _ if is_one_of(&REASONS_OF_SWITCH) => true,
        _ if may_concern_lost_site(spec, status, reason) => false,
        // If these refuse the switchover, the agent reports SwitchRefused.
        "" | "Done" if is_one_of(&[Reason::ForeignWrites]) => false,
        "" | "Done" if is_one_of(&[Reason::TargetDiffers]) => status.phase.as_deref() == Some("Stalled"),
        "" | "Done" | "Abort" | "Aborted" => true,
        // The steps go on as long as the agent runs.
        _ => status.agent.is_none(),
    }
}

/// A line about the switch to `to`, and the exit code if it has ended.
fn describe_progress(spec: &EtcdMirrorSpec, status: &EtcdMirrorStatus, to: &str) -> (String, Option<Exit>) {
    let switch = status.switch.clone().filter(|switch| switch.to == to).unwrap_or_default();
    let stalled = status.conditions.iter().find(|condition| condition.type_ == STALLED);
    if let Some(stalled) = stalled
        && fails_switch(spec, status, &switch, &stalled.reason)
    {
        return (format!("Stalled    {}\n", stalled.message), Some(Exit::Unavailable));
    }
    // An agent that was restarted after the switch does not know its steps. The active site is recorded in etcd.
    let is_ready = is_true(&status.conditions, READY);
    let is_active = status.source.as_deref() == Some(to);
    match switch.step.as_str() {
        "Done" if is_active => (format!("Done       {to} is active\n"), Some(Exit::Done)),
        "" if is_active && is_ready => (format!("Done       {to} is active\n"), Some(Exit::Done)),
        "Aborted" => ("Aborted    the old site stays active\n".to_owned(), Some(Exit::Unavailable)),
        "" | "Done" if status.observes => ("Waiting    for the agent at the other site\n".to_owned(), None),
        "" | "Done" => (format!("Waiting    {}\n", why_not_begun(status)), None),
        step => (format!("{step:<10} {} -> {}\n", switch.from, switch.to), None),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::samples::{condition, mirror};
    use super::*;

    #[test]
    fn the_steps_of_a_switch_are_shown_until_it_is_over() {
        let spec = mirror(&json!({}), json!({})).spec;
        let of = |status: Value| describe_progress(&spec, &serde_json::from_value(status).unwrap(), "north");
        let at = |step: &str, source: &str| {
            of(json!({"source": source, "switch": {"from": "south", "to": "north", "step": step}}))
        };
        assert_eq!(of(json!({})), ("Waiting    for the agent\n".to_owned(), None));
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
            assert_eq!(
                describe_progress(&spec, &status_since(told(), &told()), "north").1,
                None,
                "the status had this before"
            );
            assert_eq!(
                describe_progress(&spec, &status_since(told(), &status(json!({}))), "north").1,
                Some(Exit::Unavailable)
            );
        }
        let exchanged =
            of(json!({"source": "north", "conditions": [condition("Ready", "True", "Healthy", "")]}));
        assert_eq!(exchanged.1, Some(Exit::Done), "by an earlier agent");
        let stalled =
            of(json!({"conditions": [condition("Stalled", "True", "FenceRefused", "Auth is off.")]}));
        assert_eq!(stalled, ("Stalled    Auth is off.\n".to_owned(), Some(Exit::Unavailable)));
    }

    #[test]
    fn only_what_holds_the_switch_up_ends_the_wait() {
        let of = |observed: i64, condition: Value| {
            let mut object =
                mirror(&json!({}), json!({"observedGeneration": observed, "conditions": [condition]}));
            object.metadata.generation = Some(2);
            current_step(object, "north", &EtcdMirrorStatus::default())
        };
        let damaged = |message: &str| condition("Stalled", "True", "SecretDamaged", message);
        assert_eq!(of(1, damaged("Gone.")), ("Waiting    for the operator\n".to_owned(), None));
        assert_eq!(of(2, damaged("Gone.")).1, Some(Exit::Unavailable));
        let paused = condition("Paused", "True", "PausedByUser", "It is paused.");
        assert_eq!(of(2, paused), ("Waiting    It is paused.\n".to_owned(), None));
    }

    #[test]
    fn a_failover_is_awaited_although_the_lost_site_lacks_something() {
        let failover = json!({"active": "north", "givesUp": {"site": "south", "term": 1}});
        let step = |spec: &Value, reason: &str, reachable: bool| {
            let status = json!({
                "source": "south", "sites": [{"name": "south", "reachable": reachable}],
                "conditions": [condition("Stalled", "True", reason, "Why.")],
            });
            current_step(mirror(spec, status), "north", &EtcdMirrorStatus::default())
        };
        let waits = ("Waiting    Why.\n".to_owned(), None);
        let ends = ("Stalled    Why.\n".to_owned(), Some(Exit::Unavailable));
        for reason in ["SiteMissing", "ConsentMissing", "SecretDamaged"] {
            assert_eq!(step(&failover, reason, false), waits, "{reason}");
        }
        for reason in ["FailoverRefused", "WritersKeptOut", "InvalidSpec"] {
            assert_eq!(step(&failover, reason, false), ends, "{reason}");
        }
        assert_eq!(step(&failover, "SecretDamaged", true), ends, "the site answers");
        assert_eq!(step(&json!({"active": "north"}), "SecretDamaged", false), ends, "no site is given up");
        let mut fenced = failover;
        fenced["fence"] = json!({"mode": "Roles"});
        assert_eq!(step(&fenced, "InvalidSpec", false), waits, "fence.root lacks the lost site");
    }

    #[test]
    fn the_wait_fails_only_if_the_switchover_does() {
        let exit = |reason: &str, phase: &str, step: Option<&str>| {
            let source = if matches!(step, Some("Reverse" | "Done")) { "north" } else { "south" };
            let status = json!({
                "source": source, "phase": phase, "agent": "dc-agent-1",
                "switch": step.map(|step| json!({"from": "south", "to": "north", "step": step})),
                "conditions": [condition("Stalled", "True", reason, "Why.")],
            });
            current_step(mirror(&json!({"active": "north"}), status), "north", &EtcdMirrorStatus::default()).1
        };
        for reason in ["ForeignWrites", "TargetDiffers"] {
            assert_eq!(exit(reason, "Streaming", None), None, "the agent decides about {reason}");
        }
        for reason in ["ForeignWrites", "SecretDamaged"] {
            assert_eq!(exit(reason, "Stalled", Some("Drain")), None, "{reason}");
            assert_eq!(exit(reason, "Stalled", Some("Done")), Some(Exit::Done), "{reason}");
        }
        for (reason, phase, step) in [
            ("SwitchRefused", "Streaming", None),
            ("SwitchRefused", "Streaming", Some("Verify")),
            ("PermissionDenied", "Streaming", Some("Abort")),
            ("TargetDiffers", "Stalled", None),
            ("SwitchUnfinished", "Stalled", Some("Reverse")),
            ("SiteReturned", "Stalled", Some("Reverse")),
            ("WritersKeptOut", "Streaming", Some("Done")),
        ] {
            assert_eq!(exit(reason, phase, step), Some(Exit::Unavailable), "{reason} {step:?}");
        }
    }
}
