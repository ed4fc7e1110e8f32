//! `mirror status`: the state of a mirror as text, and as an exit code.

use std::fmt::Write as _;

use jiff::Timestamp;
use kube::ResourceExt as _;
use quorate_api::EtcdMirror;
use quorate_api::condition::SWITCHOVER_READY;
use quorate_api::mirror::{EtcdMirrorStatus, PatternStatus, SwitchStatus};
use serde_json::json;

use super::edit::{MirrorName, get};
use crate::exit::Exit;
use crate::output::Output;
use crate::terminal;

pub(super) async fn show(named: &MirrorName, output: Output) -> anyhow::Result<Exit> {
    let host = named.connection.open().await?;
    let object = get(&host, &named.name).await?;
    if output.is_json() {
        output.json(&json!(object))?;
    } else {
        terminal::print(&details(&object))?;
    }
    Ok(verdict(&object))
}

/// What is lost if a site is given up.
pub(super) fn missing(status: &EtcdMirrorStatus, site: &str) -> String {
    let age =
        status.lag.as_ref().and_then(|lag| lag.time.as_ref()).map(|time| format!(", which is {time} old"));
    match status.checkpoint.filter(|_| status.source.as_deref() == Some(site)) {
        Some(revision) => {
            format!(
                "Writes at {site} after its revision {revision}{} will be missing.",
                age.map(|age| age + ",").unwrap_or_default()
            )
        }
        None => format!("Writes that only {site} has will be missing."),
    }
}

fn verdict(object: &EtcdMirror) -> Exit {
    let status = object.status.clone().unwrap_or_default();
    let is = |type_: &str| {
        status.conditions.iter().any(|condition| condition.type_ == type_ && condition.status == "True")
    };
    match (is("Stalled"), is("Ready") || is("Paused")) {
        (true, _) => Exit::Unavailable,
        (false, true) => Exit::Done,
        (false, false) => Exit::Degraded,
    }
}

/// The state of a mirror, with one fact per line.
fn details(object: &EtcdMirror) -> String {
    let status = object.status.clone().unwrap_or_default();
    let text = |field: &Option<String>| field.clone().unwrap_or_else(|| "?".to_owned());
    let mut lines = format!(
        "{} ({})  {} -> {}  {}\n",
        object.name_any(),
        object.namespace().unwrap_or_default(),
        text(&status.source),
        text(&status.target),
        status.phase.as_deref().unwrap_or("Pending")
    );
    let mut line = |name: &str, fact: Option<String>| {
        if let Some(fact) = fact {
            lines += &format!("  {name:<12}{fact}\n");
        }
    };
    let number = |number: i64| quorate_report::grouped(number.saturating_abs());
    line("Lag", lag(object, &status));
    line(
        "Checkpoint",
        status.checkpoint.map(|revision| format!("revision {revision} of {}", text(&status.source))),
    );
    line("Synced", status.synced.clone());
    line(
        "Verified",
        status.verification.as_ref().map(|last| match last.missing + last.extra + last.different {
            0 => format!("equal at {}, {} keys", last.time, number(last.keys)),
            _ => format!(
                "DIFFERENT at {}: {} missing, {} extra, {} different",
                last.time, last.missing, last.extra, last.different
            ),
        }),
    );
    line(
        "Resync",
        status.last_resync.as_ref().map(|last| {
            format!(
                "{}: {} put, {} deleted, {}",
                last.time,
                number(last.puts),
                number(last.deletes),
                last.reason
            )
        }),
    );
    for PatternStatus { pattern, keys, warning } in &status.ignored {
        let keys = keys.map_or_else(|| "not counted yet".to_owned(), |keys| format!("{} keys", number(keys)));
        line(
            "Ignored",
            Some(
                format!("{pattern}  {keys}  {}", warning.as_deref().unwrap_or_default())
                    .trim_end()
                    .to_owned(),
            ),
        );
    }
    line("Agent", status.observes.then(|| format!("observes; the one at {} copies", text(&status.target))));
    let ready = status.conditions.iter().find(|condition| condition.type_ == SWITCHOVER_READY);
    line("Switchover", ready.map(|ready| ready.message.clone()));
    line("Failover", status.failover.as_ref().map(|failover| missing(&status, &failover.site)));
    line("Switch", status.switch.as_ref().map(steps));
    line("Lost", status.switch.as_ref().and_then(|switch| switch.lost.clone()));
    for site in &status.sites {
        let how = if site.reachable { "ok" } else { "DOWN" };
        let why = site.message.as_ref().map(|message| format!(", {message}")).unwrap_or_default();
        let id = site.cluster_id.as_deref().unwrap_or("unknown");
        line("Site", Some(format!("{}  {how}  cluster {id}{why}", site.name)));
    }
    line(
        "Plan",
        status.plan.as_ref().map(|plan| {
            format!(
                "waits for approval: {} keys to add, {} to overwrite, {} to delete; kubectl quorate mirror resync {} --approve {}",
                number(plan.adds),
                number(plan.overwrites),
                number(plan.deletes),
                object.name_any(),
                plan.hash
            )
        }),
    );
    line("What now", Some(advice(&status)));
    lines
}

fn lag(object: &EtcdMirror, status: &EtcdMirrorStatus) -> Option<String> {
    let lag = status.lag.as_ref()?;
    let time = lag.time.as_ref()?;
    let revisions = lag.revisions.map(|revisions| format!("{revisions} revisions, ")).unwrap_or_default();
    Some(format!("{revisions}{time} (objective {})", object.spec.lag_objective.time))
}

fn steps(switch: &SwitchStatus) -> String {
    let taken = |started: &str, finished: &Option<String>| {
        let started: Timestamp = started.parse().ok()?;
        let finished: Timestamp = finished.as_ref()?.parse().ok()?;
        Some(format!(" {:.1}s", finished.duration_since(started).as_secs_f64()))
    };
    let names = switch.steps.iter().map(|step| {
        format!("{}{}", step.name, taken(&step.started_at, &step.finished_at).unwrap_or_default())
    });
    let mut text = format!("{} -> {}: {}", switch.from, switch.to, names.collect::<Vec<_>>().join(", "));
    if let Some(finished) = &switch.finished_at {
        // Writing to a String cannot fail.
        if write!(text, "; {} at {finished}", switch.step).is_err() {
            return text;
        }
    }
    text
}

/// The message of the most serious condition.
fn advice(status: &EtcdMirrorStatus) -> String {
    let of = |type_: &str| status.conditions.iter().find(|condition| condition.type_ == type_);
    let bad_if = |type_: &str, bad: &str| of(type_).filter(|condition| condition.status == bad);
    let worst = bad_if("Stalled", "True")
        .or_else(|| bad_if("Paused", "True"))
        .or_else(|| bad_if("Ready", "False"))
        .or_else(|| bad_if("CertificatesValid", "False"))
        .or_else(|| {
            of(SWITCHOVER_READY)
                .filter(|ready| Some(&ready.reason) == status.reason.as_ref() && ready.status == "False")
        })
        .or_else(|| bad_if("Verified", "False"))
        .or_else(|| bad_if("HistoryRisk", "True"));
    match worst {
        Some(condition) => format!("{}: {}", condition.reason, condition.message),
        None if status.conditions.is_empty() => "The operator has not looked at it yet.".to_owned(),
        None => "Nothing.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::Value;

    use super::super::samples::{condition, mirror};
    use super::*;

    fn following() -> Value {
        json!({
            "phase": "Streaming", "source": "south", "target": "north", "checkpoint": 3_020_127,
            "lag": {"revisions": 0, "time": "0s"}, "synced": "1,204,331 keys",
            "sites": [{"name": "south", "clusterID": "424b", "reachable": true},
                {"name": "north", "clusterID": "1860", "reachable": true}],
            "verification": {"time": "2026-01-02T03:00:00Z", "revision": 3_020_000, "keys": 1_204_331,
                "missing": 0, "extra": 0, "different": 0},
            "conditions": [condition("Ready", "True", "Healthy", "The target follows.")],
        })
    }

    #[test]
    fn a_mirror_that_follows_fits_a_screen() {
        let object = mirror(&json!({}), following());
        expect![[r#"
            dc (prod)  south -> north  Streaming
              Lag         0 revisions, 0s (objective 1m)
              Checkpoint  revision 3020127 of south
              Synced      1,204,331 keys
              Verified    equal at 2026-01-02T03:00:00Z, 1,204,331 keys
              Site        south  ok  cluster 424b
              Site        north  ok  cluster 1860
              What now    Nothing.
        "#]]
        .assert_eq(&details(&object));
        assert_eq!(verdict(&object), Exit::Done);
    }

    #[test]
    fn one_that_waits_for_a_person_says_what_to_type() {
        let mut status = following();
        status["phase"] = "Stalled".into();
        status["plan"] = json!({"hash": "b3a1", "adds": 0, "overwrites": 12, "deletes": 4100});
        status["conditions"] = json!([
            condition("Stalled", "True", "SourceRewound", "The source is at revision 700, and was at 1000."),
            condition("Ready", "False", "SourceRewound", "The source is at revision 700, and was at 1000."),
        ]);
        let object = mirror(&json!({}), status);
        expect![[r#"
            dc (prod)  south -> north  Stalled
              Lag         0 revisions, 0s (objective 1m)
              Checkpoint  revision 3020127 of south
              Synced      1,204,331 keys
              Verified    equal at 2026-01-02T03:00:00Z, 1,204,331 keys
              Site        south  ok  cluster 424b
              Site        north  ok  cluster 1860
              Plan        waits for approval: 0 keys to add, 12 to overwrite, 4,100 to delete; kubectl quorate mirror resync dc --approve b3a1
              What now    SourceRewound: The source is at revision 700, and was at 1000.
        "#]].assert_eq(&details(&object));
        assert_eq!(verdict(&object), Exit::Unavailable);
    }

    #[test]
    fn a_mirror_that_the_operator_has_not_seen_says_so() {
        let object = mirror(&json!({}), json!({"observedGeneration": -1}));
        expect![[r#"
            dc (prod)  ? -> ?  Pending
              What now    The operator has not looked at it yet.
        "#]]
        .assert_eq(&details(&object));
        assert_eq!(verdict(&object), Exit::Degraded);
    }

    #[test]
    fn a_switch_shows_how_long_its_steps_took() {
        let switch: SwitchStatus = serde_json::from_value(json!({
            "from": "south", "to": "north", "step": "Done", "finishedAt": "2026-01-02T03:04:09Z",
            "steps": [
                {"name": "Verify", "startedAt": "2026-01-02T03:04:05Z", "finishedAt": "2026-01-02T03:04:07.500Z"},
                {"name": "Promote", "startedAt": "2026-01-02T03:04:07.500Z"},
            ],
        }))
        .unwrap();
        expect!["south -> north: Verify 2.5s, Promote; Done at 2026-01-02T03:04:09Z"]
            .assert_eq(&steps(&switch));
    }
}
