//! The checks of what clients do to a member: requests that fail or cost much, and what they open and never close.

use quorate_etcd::metrics::{Metrics, WATCHERS};
use quorate_report::{counted, grouped};

use super::facts::{Facts, Member};
use super::report::{Check, Report};

const REQUESTS_HANDLED: &str = "grpc_server_handled_total";
/// Streams are left out, because etcd also counts those that a client ends as failed.
const METHODS: [&str; 6] = ["Range", "Put", "DeleteRange", "Txn", "LeaseGrant", "Authenticate"];
/// The codes in the alert of etcd's mixin, and those with which etcd refuses a client's own mistake.
const FAILURE_CODES: [&str; 10] = [
    "Unknown",
    "FailedPrecondition",
    "ResourceExhausted",
    "Internal",
    "Unavailable",
    "DataLoss",
    "DeadlineExceeded",
    "InvalidArgument",
    "Unauthenticated",
    "PermissionDenied",
];
/// Failures that are normal: `etcdctl endpoint health` takes the first for success, and etcd's Go client ignores the second while
/// auth is off.
const EXPECTED_FAILURES: [(&str, &str); 2] =
    [("Range", "PermissionDenied"), ("Authenticate", "FailedPrecondition")];
/// Minimum number of failures for a finding; fewer may be chance. They must also be a twentieth of the method's requests.
const MIN_FAILURES: f64 = 5.0;
/// Logins per second that are reported. Each checks a password with bcrypt, which takes about a tenth of a second of CPU.
const MANY_LOGINS_PER_SECOND: f64 = 3.0;
/// Fewer watches or goroutines do not matter for etcd's memory.
const MIN_NOTABLE_COUNT: u64 = 10_000;
/// Watches per stream that are reported as a leak. One client seldom has a use for so many.
const MANY_WATCHES_PER_STREAM: u64 = 1_000;

/// Also checks a member that does not answer the status request, if its metrics can be read.
pub(super) fn check_clients(facts: &Facts, member: &Member, report: &mut Report) {
    let Ok((before, now)) = &member.metrics else { return };
    let interval = now.since(before);
    let seconds = facts.interval.as_secs().max(1);
    let mut add = |check, evidence: String| report.add(check, format!("{}: {evidence}.", member.name));
    for evidence in describe_failures(&interval, seconds) {
        add(Check::FailedRequests, evidence);
    }
    let logins = interval.sum(REQUESTS_HANDLED, "grpc_method=\"Authenticate\"");
    if logins >= (MANY_LOGINS_PER_SECOND * facts.interval.as_secs_f64()).max(2.0 * MIN_FAILURES) {
        add(Check::FrequentLogins, format!("clients have logged in {logins} times in {seconds} s"));
    }
    let leaks = [
        describe_watch_leak(before, now, seconds),
        describe_growth("goroutine", "go_goroutines", before, now, seconds),
        describe_open_files(now),
    ];
    for evidence in leaks.into_iter().flatten() {
        add(Check::Leak, evidence);
    }
}

fn describe_failures(interval: &Metrics, seconds: u64) -> Vec<String> {
    let mut found = Vec::new();
    for method in METHODS {
        let label = format!("grpc_method=\"{method}\"");
        let all = interval.sum(REQUESTS_HANDLED, &label);
        for code in FAILURE_CODES.into_iter().filter(|code| !EXPECTED_FAILURES.contains(&(method, code))) {
            let failed = interval.sum(REQUESTS_HANDLED, &format!("grpc_code=\"{code}\",{label}"));
            if failed >= MIN_FAILURES.max(all / 20.0) {
                found.push(format!("{failed} of {all} {method} requests in {seconds} s ended with {code}"));
            }
        }
    }
    // etcd also counts a write as failed if its client has cancelled it.
    let committed = interval.get("etcd_server_proposals_committed_total").unwrap_or_default();
    let proposals = interval
        .get("etcd_server_proposals_failed_total")
        .filter(|failed| *failed >= MIN_FAILURES.max(committed / 20.0));
    found
        .extend(proposals.map(|failed| format!("{failed} writes in {seconds} s were not committed in time")));
    found
}

/// Evidence that watches grow, or that very many share a stream. The latter shows a leak that is too slow for one interval.
fn describe_watch_leak(before: &Metrics, now: &Metrics, seconds: u64) -> Option<String> {
    describe_growth("watcher", WATCHERS, before, now, seconds).or_else(|| {
        let watchers = now.whole(WATCHERS)?;
        let streams = now.whole("etcd_debugging_mvcc_watch_stream_total")?;
        (watchers >= MIN_NOTABLE_COUNT && watchers >= streams.saturating_mul(MANY_WATCHES_PER_STREAM)).then(
            || format!("it has {} on only {}", counted(watchers, "watcher"), counted(streams, "stream")),
        )
    })
}

/// Evidence that a gauge is high, and has grown by a hundredth during the interval.
fn describe_growth(
    noun: &str,
    metric: &str,
    before: &Metrics,
    now: &Metrics,
    seconds: u64,
) -> Option<String> {
    let earlier = before.whole(metric)?;
    let count = now.whole(metric)?;
    let more = count.saturating_sub(earlier);
    (earlier >= MIN_NOTABLE_COUNT && more >= earlier / 100)
        .then(|| format!("it has {}, {} more than {seconds} s ago", counted(count, noun), grouped(more)))
}

fn describe_open_files(now: &Metrics) -> Option<String> {
    let open = now.whole("process_open_fds")?;
    let limit = now.whole("process_max_fds")?;
    (limit > 0 && open >= limit / 5 * 4).then(|| {
        format!("it has {} open files and connections, of at most {}", grouped(open), grouped(limit))
    })
}
