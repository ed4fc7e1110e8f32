//! A member's metrics, from Prometheus' text format as etcd writes it.

use std::collections::BTreeMap;

use crate::hash::Copies;
use crate::identity::MemberId;

pub const FSYNC: &str = "etcd_disk_wal_fsync_duration_seconds";
pub const COMMIT: &str = "etcd_disk_backend_commit_duration_seconds";
pub const ROUND_TRIP: &str = "etcd_network_peer_round_trip_time_seconds";
pub const WATCHERS: &str = "etcd_debugging_mvcc_watcher_total";
pub const SLOW_WATCHERS: &str = "etcd_debugging_mvcc_slow_watcher_total";
pub const LEASES_GRANTED: &str = "etcd_debugging_lease_granted_total";
pub const SENT: &str = "etcd_network_client_grpc_sent_bytes_total";
pub const IS_LEADER: &str = "etcd_server_is_leader";
pub const HAS_LEADER: &str = "etcd_server_has_leader";
pub const QUOTA: &str = "etcd_server_quota_backend_bytes";
pub const COMPACTED: &str = "etcd_debugging_mvcc_compact_revision";
pub const STARTED: &str = "process_start_time_seconds";

/// The gRPC methods of applications that the operator's observations never call. Observations do call `Range` and `Watch`.
const APPLICATION_METHODS: [&str; 12] = [
    "Put",
    "DeleteRange",
    "Txn",
    "RangeStream",
    "LeaseGrant",
    "LeaseRevoke",
    "LeaseKeepAlive",
    "LeaseTimeToLive",
    "Lock",
    "Campaign",
    "Observe",
    "Proclaim",
];

/// Values by name and labels.
#[derive(Clone, Debug, Default)]
pub struct Metrics(BTreeMap<String, f64>);

/// Upper bounds, in ascending order, with the number of observations up to each.
#[derive(Clone, Debug, Default)]
pub struct Histogram(Vec<(f64, f64)>);

/// What a member has been asked by gRPC since its start. The guard and the kubelet's probes use HTTP, so they are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// Rises with each request that is not the operator's, as far as its method or its client library shows that.
    pub of_applications: u64,
    /// The watches and the applications' calls that have not ended.
    pub open: u64,
    pub ranges: u64,
    pub watches: u64,
    pub received_bytes: u64,
}

impl Metrics {
    pub fn parse(text: &str) -> Self {
        let sample = |line: &str| {
            if line.starts_with('#') {
                return None;
            }
            let (series, value) = line.rsplit_once(' ')?;
            Some((series.to_owned(), value.parse().ok().filter(|value: &f64| value.is_finite())?))
        };
        Self(text.lines().filter_map(sample).collect())
    }

    /// The value of a metric without labels.
    pub fn get(&self, name: &str) -> Option<f64> {
        self.0.get(name).copied()
    }

    /// The value of a count or a size without labels.
    pub fn whole(&self, name: &str) -> Option<u64> {
        self.get(name).map(to_count)
    }

    /// The sum of a metric's values whose labels contain this text.
    pub fn sum(&self, name: &str, label: &str) -> f64 {
        let of_name = self
            .0
            .range(name.to_owned()..)
            .map_while(|(series, value)| Some((series.strip_prefix(name)?, value)));
        let has_label =
            |labels: &str| (labels.is_empty() || labels.starts_with('{')) && labels.contains(label);
        of_name.filter(|(labels, _)| has_label(labels)).map(|(_, value)| value).sum()
    }

    pub fn copies(&self) -> Option<Copies> {
        Some(Copies {
            started: self.get(STARTED)?,
            count: self.sum("etcd_network_snapshot_receive_success", ""),
        })
    }

    /// `None` if the member does not count its gRPC calls.
    pub fn requests(&self) -> Option<Requests> {
        const STARTED_CALLS: &str = "grpc_server_started_total";
        const BY_LIBRARY: &str = "etcd_server_client_requests_total";
        if self.sum(STARTED_CALLS, "") <= 0.0 {
            return None;
        }
        let calls = |name: &str, method: &str| self.sum(name, &format!("grpc_method=\"{method}\""));
        let started = |method: &str| to_count(calls(STARTED_CALLS, method));
        let open = |method: &str| calls(STARTED_CALLS, method) - calls("grpc_server_handled_total", method);
        // etcd's Go client sends its version with each request (`withVersion` in client/v3/ctx.go). The operator sends none.
        let of_go_clients = self.sum(BY_LIBRARY, "") - self.sum(BY_LIBRARY, "client_api_version=\"unknown\"");
        let counts = APPLICATION_METHODS.into_iter().map(started);
        Some(Requests {
            of_applications: counts.fold(to_count(of_go_clients), u64::saturating_add),
            open: to_count(APPLICATION_METHODS.into_iter().chain(["Watch"]).map(open).sum()),
            ranges: started("Range"),
            watches: started("Watch"),
            received_bytes: self.whole("etcd_network_client_grpc_received_bytes_total")?,
        })
    }

    /// The memory that Go's runtime holds, which `GOMEMLIMIT` limits. The resident size would include the database's pages, which the kernel can free.
    pub fn heap_bytes(&self) -> Option<u64> {
        Some(
            self.whole("go_memstats_sys_bytes")?
                .saturating_sub(self.whole("go_memstats_heap_released_bytes")?),
        )
    }

    /// The values of a metric by the member whose ID is in `label`.
    pub fn by_member(&self, name: &str, label: &str) -> BTreeMap<MemberId, f64> {
        let sample = |(series, value): (&String, &f64)| {
            let mut labels = series.strip_prefix(name)?.strip_prefix('{')?.strip_suffix('}')?.split(',');
            let id = labels.find_map(|one| one.strip_prefix(label)?.strip_prefix('='))?;
            Some((id.trim_matches('"').parse().ok()?, *value))
        };
        self.0.iter().filter_map(sample).collect()
    }

    /// By how much each value has changed. If the process has restarted, that is the value itself.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        if self.get(STARTED).map(f64::to_bits) != earlier.get(STARTED).map(f64::to_bits) {
            return self.clone();
        }
        Self(
            self.0
                .iter()
                .map(|(series, value)| (series.clone(), value - earlier.get(series).unwrap_or(0.0)))
                .collect(),
        )
    }

    /// The buckets of a histogram. `labels` are those before `le`, such as `To="a",`.
    pub fn histogram(&self, name: &str, labels: &str) -> Histogram {
        let series_prefix = format!("{name}_bucket{{{labels}le=\"");
        let bucket = |(series, count): (&String, &f64)| {
            Some((series.strip_prefix(&series_prefix)?.strip_suffix("\"}")?.parse().ok()?, *count))
        };
        let mut buckets: Vec<(f64, f64)> = self.0.range(series_prefix.clone()..).map_while(bucket).collect();
        buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        Histogram(buckets)
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn to_count(number: f64) -> u64 {
    number as u64
}

impl Histogram {
    pub fn count(&self) -> f64 {
        self.0.last().map_or(0.0, |(_, count)| *count)
    }

    /// How many observations are known to be above a value.
    pub fn above(&self, value: f64) -> f64 {
        self.0.iter().find(|(bound, _)| *bound >= value).map_or(0.0, |(_, count)| self.count() - count)
    }

    /// The bound below which this share of the observations is; infinite beyond the last one. `None` without observations.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        self.0
            .iter()
            .find(|(_, count)| *count > 0.0 && *count >= share * self.count())
            .map(|(bound, _)| *bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(started: u32, [fast, slow, all]: [u32; 3]) -> Metrics {
        Metrics::parse(&format!(
            "# HELP d 1\n{STARTED} {started}e+00\nd_bucket{{le=\"0.001\"}} {fast}\nd_bucket{{le=\"0.128\"}} {slow}\nd_bucket{{le=\"+Inf\"}} {all}\nbad NaN\n\u{1}"
        ))
    }

    #[test]
    fn the_requests_of_applications_are_counted_apart_from_the_operators() {
        let page = r#"etcd_network_client_grpc_received_bytes_total 1.5e+03
etcd_server_client_requests_total{client_api_version="3.6",type="unary"} 4
etcd_server_client_requests_total{client_api_version="unknown",type="unary"} 150
grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 9
grpc_server_handled_total{grpc_code="Canceled",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 1
grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 10
grpc_server_started_total{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 70
grpc_server_started_total{grpc_method="Status",grpc_service="etcdserverpb.Maintenance",grpc_type="unary"} 74
grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 3
"#;
        let wanted = Requests { of_applications: 14, open: 3, ranges: 70, watches: 3, received_bytes: 1500 };
        assert_eq!(Metrics::parse(page).requests(), Some(wanted));
        assert_eq!(Metrics::parse(&page.replace("grpc_server", "other")).requests(), None);
    }

    #[test]
    fn an_interval_has_only_its_own_observations() {
        let before = sample(1, [1000, 1000, 1000]);
        let after = sample(1, [1001, 1009, 1010]);
        let interval = after.since(&before).histogram("d", "");
        assert_eq!((interval.quantile(0.5), interval.quantile(0.99)), (Some(0.128), Some(f64::INFINITY)));
        assert_eq!([interval.above(0.001), interval.above(0.1)].map(Some), [Some(9.0), Some(1.0)]);
        assert_eq!(after.histogram("d", "").quantile(0.99), Some(0.001));
        assert_eq!(before.since(&before).histogram("d", "").quantile(0.5), None);
        assert_eq!(
            sample(2, [3, 3, 3]).since(&after).histogram("d", "").quantile(1.0),
            Some(0.001),
            "it has restarted"
        );
        assert_eq!(after.get("bad"), None);
    }
}
