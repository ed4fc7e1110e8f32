//! The checks of what clients do to a member: requests that fail or cost much, and what they open and never close.

use quorate_etcd::metrics::{Metrics, WATCHERS};
use quorate_report::{counted, grouped};

use super::facts::{Facts, Member};
use super::report::{Check, Report};

const HANDLED: &str = "grpc_server_handled_total";
/// Streams are left out, because etcd also counts those that a client ends as failed.
const METHODS: [&str; 6] = ["Range", "Put", "DeleteRange", "Txn", "LeaseGrant", "Authenticate"];
/// The codes in the alert of etcd's mixin, and those with which etcd refuses a client's own mistake.
const FAILURES: [&str; 10] = [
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
/// `etcdctl endpoint health` takes the first for success, and etcd's Go client ignores the second while auth is off.
const EXPECTED: [(&str, &str); 2] = [("Range", "PermissionDenied"), ("Authenticate", "FailedPrecondition")];
/// Fewer failures may be chance. They must also be a twentieth of the method's requests.
const MIN_FAILURES: f64 = 5.0;
/// Logins in a second. Each checks a password with bcrypt, which takes about a tenth of a second of CPU.
const MANY_LOGINS: f64 = 3.0;
/// Fewer watches or goroutines do not matter for etcd's memory.
const MIN_NOTABLE_COUNT: u64 = 10_000;
/// One client seldom has a use for more.
const WATCHES_OF_ONE_CLIENT: u64 = 1_000;

/// A member's metrics are read also if it does not answer its status.
pub(super) fn check_clients(facts: &Facts, member: &Member, report: &mut Report) {
    let Ok((before, now)) = &member.metrics else { return };
    let interval = now.since(before);
    let seconds = facts.interval.as_secs().max(1);
    let mut add = |check, evidence: String| report.add(check, format!("{}: {evidence}.", member.name));
    for evidence in describe_failures(&interval, seconds) {
        add(Check::FailedRequests, evidence);
    }
    let logins = interval.sum(HANDLED, "grpc_method=\"Authenticate\"");
    if logins >= (MANY_LOGINS * facts.interval.as_secs_f64()).max(2.0 * MIN_FAILURES) {
        add(Check::FrequentLogins, format!("clients have logged in {logins} times in {seconds} s"));
    }
    let leaks = [
        describe_watch_leak(before, now, seconds),
        describe_growth("goroutine", "go_goroutines", before, now, seconds),
        open_files(now),
    ];
    for evidence in leaks.into_iter().flatten() {
        add(Check::Leak, evidence);
    }
}

fn describe_failures(interval: &Metrics, seconds: u64) -> Vec<String> {
    let mut found = Vec::new();
    for method in METHODS {
        let label = format!("grpc_method=\"{method}\"");
        let all = interval.sum(HANDLED, &label);
        for code in FAILURES.into_iter().filter(|code| !EXPECTED.contains(&(method, code))) {
            let failed = interval.sum(HANDLED, &format!("grpc_code=\"{code}\",{label}"));
            if failed >= MIN_FAILURES.max(all / 20.0) {
                found.push(format!("{failed} of {all} {method} requests in {seconds} s ended with {code}"));
            }
        }
    }
    // etcd also counts a write whose client has given up.
    let committed = interval.get("etcd_server_proposals_committed_total").unwrap_or_default();
    let proposals = interval
        .get("etcd_server_proposals_failed_total")
        .filter(|failed| *failed >= MIN_FAILURES.max(committed / 20.0));
    found
        .extend(proposals.map(|failed| format!("{failed} writes in {seconds} s were not committed in time")));
    found
}

/// A slow leak does not show in one interval, but its watches share the stream of one client.
fn describe_watch_leak(before: &Metrics, now: &Metrics, seconds: u64) -> Option<String> {
    describe_growth("watcher", WATCHERS, before, now, seconds).or_else(|| {
        let watchers = now.whole(WATCHERS)?;
        let streams = now.whole("etcd_debugging_mvcc_watch_stream_total")?;
        (watchers >= MIN_NOTABLE_COUNT && watchers >= streams.saturating_mul(WATCHES_OF_ONE_CLIENT)).then(
            || format!("it has {} on only {}", counted(watchers, "watcher"), counted(streams, "stream")),
        )
    })
}

/// Says so if there are many, and a hundredth more than before.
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

fn open_files(now: &Metrics) -> Option<String> {
    let open = now.whole("process_open_fds")?;
    let limit = now.whole("process_max_fds")?;
    (limit > 0 && open >= limit / 5 * 4).then(|| {
        format!("it has {} open files and connections, of at most {}", grouped(open), grouped(limit))
    })
}
