//! Prometheus metrics of a mirror, encoded from one report at each scrape.

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::agent::status::{AgentPhase, AgentStatus};
use crate::run::{Report, Trouble};

/// Name, type, help text, and the value in a report; `None` while it is unknown.
type Metric = (&'static str, &'static str, &'static str, fn(&Report) -> Option<f64>);

/// All metrics, without their prefix `quorate_mirror_`.
pub const METRICS: [Metric; 21] = [
    ("source_revision", "gauge", "Newest revision of the source that was seen.", |report| {
        gauge_from_view(report, |view| view.head)
    }),
    ("applied_revision", "gauge", "Revision of the source that the target has.", |report| {
        gauge_from_view(report, |view| view.revision)
    }),
    ("lag_revisions", "gauge", "Revisions of the source that the target does not have.", |report| {
        gauge_from_view(report, |view| (view.head - view.revision).max(0))
    }),
    ("lag_seconds", "gauge", "Age of the newest state of the source that the target has.", |report| {
        Some(report.lag_seconds)
    }),
    ("exact", "gauge", "1 while the target equals the source at one revision.", |report| {
        gauge_from_view(report, |view| i64::from(view.exact))
    }),
    (
        "history_margin_ratio",
        "gauge",
        "Fraction of the source's history that remains before the checkpoint; at 0 a scan is needed.",
        crate::run::Report::history_margin,
    ),
    (
        "source_up",
        "gauge",
        "1 while the source answers. Absent while no site is asked, like target_up and target_writable.",
        |report| up_gauge(report, report.source_problem.as_ref()),
    ),
    ("target_up", "gauge", "1 while the target answers.", |report| {
        up_gauge(report, report.target_problem.as_ref())
    }),
    (
        "target_writable",
        "gauge",
        "0 while the target refuses writes, because it is full or a permission is missing.",
        |report| up_gauge(report, report.target_refusal.as_ref()),
    ),
    (
        "stopped",
        "gauge",
        "1 while the mirror has stopped by itself, its file is unusable, or a switchover has left writers fenced.",
        |report| Some(bool_to_gauge(report.stopped.is_some())),
    ),
    ("transactions_total", "counter", "Transactions to the target.", |report| {
        counter_from_stats(report, |stats| stats.transactions)
    }),
    ("operations_total", "counter", "Changes written to the target.", |report| {
        counter_from_stats(report, |stats| stats.operations)
    }),
    ("bytes_total", "counter", "Bytes written to the target.", |report| {
        counter_from_stats(report, |stats| stats.bytes)
    }),
    ("ignored_events_total", "counter", "Changes of ignored keys.", |report| {
        counter_from_stats(report, |stats| stats.ignored)
    }),
    ("stale_events_total", "counter", "Changes that were received twice.", |report| {
        counter_from_stats(report, |stats| stats.stale)
    }),
    ("split_revisions_total", "counter", "Transactions that held a part of a revision.", |report| {
        counter_from_stats(report, |stats| stats.split)
    }),
    ("resyncs_total", "counter", "Scans after the first sync.", |report| {
        counter_from_stats(report, |stats| stats.scans)
    }),
    ("watches_total", "counter", "Watches that were opened.", |report| {
        counter_from_stats(report, |stats| stats.watches)
    }),
    ("foreign_writes_total", "counter", "Other clients' changes of mirrored keys in the target.", |report| {
        counter_from_stats(report, |stats| stats.foreign)
    }),
    ("kept_leases", "gauge", "Leases of the target that are kept alive.", |report| {
        gauge_from_view(report, |view| i64::try_from(view.leases).unwrap_or(i64::MAX))
    }),
    ("compared_keys", "gauge", "Keys that were equal in the current scan.", |report| {
        gauge_from_view(report, |view| i64::try_from(view.counts.equal).unwrap_or(i64::MAX))
    }),
];

/// Name and help text of the gauge that only an agent with a file has.
pub const SWITCHOVER_READY: (&str, &str) = (
    "switchover_ready",
    "0 while the agent's last check has found something that would refuse a switchover. Absent unless an agent with a file streams.",
);

/// The metrics of a mirror, and those from the status of its agent, if there is one.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "these are whole numbers")]
pub(crate) fn text(report: &Report, agent: Option<&AgentStatus>) -> String {
    let mut registry = Registry::with_prefix("quorate_mirror");
    // The last readiness check says nothing about a mirror that has stopped since. Such a mirror has alerts of its own.
    let streaming = agent.filter(|agent| agent.phase == AgentPhase::Streaming);
    if let Some(readiness) = streaming.and_then(|agent| agent.readiness.as_ref()) {
        let (name, help) = SWITCHOVER_READY;
        let ready = ConstGauge::new(i64::from(readiness.obstacle.is_none()));
        registry.register(name, help.trim_end_matches('.'), ready);
    }
    for (name, _, help, value) in METRICS {
        // The library adds the full stop, and the suffix of a counter.
        let help = help.trim_end_matches('.');
        match (value(report), name.strip_suffix("_total")) {
            (None, _) => {}
            (Some(count), Some(name)) => registry.register(name, help, ConstCounter::new(count as u64)),
            // Scripts compare the text, so 1 must not become 1.0.
            (Some(value), None) if value.fract() == 0.0 => {
                registry.register(name, help, ConstGauge::new(value as i64));
            }
            (Some(value), None) => registry.register(name, help, ConstGauge::new(value)),
        }
    }
    let mut text = String::new();
    // Writing to a string does not fail.
    encode(&mut text, &registry).map_or_default(|()| text)
}

#[expect(clippy::cast_precision_loss, reason = "a gauge is a float, and revisions are far below 2^53")]
fn gauge_from_view(report: &Report, number: fn(&crate::engine::machine::View) -> i64) -> Option<f64> {
    report.view.as_ref().map(|view| number(view) as f64)
}

#[expect(clippy::cast_precision_loss, reason = "a counter is a float")]
fn counter_from_stats(report: &Report, number: fn(&crate::engine::machine::Stats) -> u64) -> Option<f64> {
    report.view.as_ref().map(|view| number(&view.stats) as f64)
}

/// Whether the source or the target is up; `None` while neither gets requests, as during a pause.
fn up_gauge(report: &Report, trouble: Option<&Trouble>) -> Option<f64> {
    report.view.as_ref().map(|_| bool_to_gauge(trouble.is_none()))
}

fn bool_to_gauge(yes: bool) -> f64 {
    f64::from(u8::from(yes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::status::{Problem, ProblemReason, Readiness};
    use crate::engine::machine::View;

    #[test]
    fn a_report_is_a_scrape() {
        let runs = Report { lag_seconds: 1.5, view: Some(View::default()), ..Report::default() };
        let text = text(&runs, None);
        assert!(
            text.contains("# TYPE quorate_mirror_lag_seconds gauge\nquorate_mirror_lag_seconds 1.5\n"),
            "{text}"
        );
        assert!(
            text.contains("quorate_mirror_source_up 1\n")
                && text.contains("\nquorate_mirror_bytes_total 0\n")
        );
        assert!(!text.contains("history_margin"), "what is not known is not told");
    }

    #[test]
    fn source_and_target_are_not_reported_as_up_without_requests() {
        let text = text(&Report::default(), None);
        assert!(!text.contains("_up ") && !text.contains("applied_revision"), "{text}");
    }

    #[test]
    fn an_agent_that_streams_reports_whether_it_is_ready_for_a_switchover() {
        let gauge = |phase, obstacle| {
            let readiness = Some(Readiness { obstacle, ..Readiness::default() });
            let agent = AgentStatus { phase, readiness, ..AgentStatus::default() };
            let text = text(&Report::default(), Some(&agent));
            text.lines().find_map(|line| line.strip_prefix("quorate_mirror_switchover_ready ")?.parse().ok())
        };
        let gap = Problem { reason: ProblemReason::SwitchRefused, message: String::new() };
        assert_eq!(gauge(AgentPhase::Streaming, None), Some(1));
        assert_eq!(gauge(AgentPhase::Streaming, Some(gap.clone())), Some(0));
        assert_eq!((gauge(AgentPhase::Paused, Some(gap)), gauge(AgentPhase::Stopped, None)), (None, None));
    }
}
