//! Measures the members at the port of their metrics.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::membership::{Call, Members};
use quorate_etcd::metrics::{FSYNC, Metrics};
use quorate_etcd::vitals::{Sample, Vitals};

use crate::http::measure_latency;
use crate::members::Dialled;
use crate::survey::{metrics, metrics_address};

/// How long a sample takes. A CPU quota is granted for periods of up to a second.
const SAMPLE_DURATION: Duration = Duration::from_secs(2);
/// Pause between two probes of a member, chosen to be no multiple of the usual period of a CPU quota.
const PROBE_INTERVAL: Duration = Duration::from_millis(170);

/// Gauges that are above 0 during work that takes a member's disk or CPU.
const IN_FLIGHT: [&str; 4] = [
    "etcd_disk_defrag_inflight",
    "etcd_network_snapshot_send_inflights_total",
    "etcd_network_snapshot_receive_inflights_total",
    "etcd_server_snapshot_apply_in_progress_total",
];

/// Measures all members at the same time.
pub async fn sample(members: &BTreeMap<String, Address>, identity: Option<&ClientIdentity>) -> Sample {
    let measured = join_all(
        members.iter().map(async |(name, address)| Some((name.clone(), sample_vitals(address).await?))),
    );
    // An idle member does not sync its log, so each is asked to commit an entry that changes nothing. If a member fails to do so,
    // its sync time may be unknown.
    let etcd = Dialled::default();
    let commit_entries = async {
        tokio::time::sleep(SAMPLE_DURATION / 4).await;
        join_all(
            members.values().map(|address| etcd.change(address.clone(), identity.cloned(), Call::Nudge(1))),
        )
        .await
    };
    let (measured, _) = tokio::join!(measured, tokio::time::timeout(SAMPLE_DURATION, commit_entries));
    measured.into_iter().flatten().collect()
}

/// Measures one member; `None` if its port is closed.
async fn sample_vitals(address: &Address) -> Option<Vitals> {
    let before = metrics(address).await.ok();
    let begun = Instant::now();
    let mut connect = Duration::ZERO;
    let mut answer = Duration::ZERO;
    let mut count = 0;
    while begun.elapsed() < SAMPLE_DURATION {
        let (connect_time, answer_time) = measure_latency(&metrics_address(address)).await?;
        connect += connect_time;
        answer += answer_time;
        count += 1;
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
    let after = metrics(address).await.ok();
    let change = before.as_ref().zip(after.as_ref()).map(|(before, after)| after.since(before));
    let ratio = |name: &str, divisor: Option<f64>| {
        Duration::try_from_secs_f64(change.as_ref()?.get(name)? / divisor?).ok()
    };
    let syncs = change.as_ref().and_then(|change| change.get(&format!("{FSYNC}_count")));
    let cpu = ratio("process_cpu_seconds_total", Some(begun.elapsed().as_secs_f64()));
    Some(Vitals {
        connect: connect.checked_div(count)?,
        answer: answer.checked_div(count)?,
        sync: ratio(&format!("{FSYNC}_sum"), syncs),
        millicores: cpu.and_then(|cpu| cpu.as_millis().try_into().ok()),
        is_occupied: before.iter().chain(&after).any(is_occupied),
        requests: before.as_ref().and_then(Metrics::requests).zip(after.as_ref().and_then(Metrics::requests)),
    })
}

/// Whether the member is being defragmented, transfers or applies a snapshot, or computes a hash.
fn is_occupied(metrics: &Metrics) -> bool {
    let is_call_running = |method: &str| {
        let label = format!("grpc_method=\"{method}\"");
        metrics.sum("grpc_server_started_total", &label) > metrics.sum("grpc_server_handled_total", &label)
    };
    IN_FLIGHT.iter().any(|name| metrics.sum(name, "") > 0.0)
        || ["Snapshot", "HashKV", "Hash"].into_iter().any(is_call_running)
}
