//! Metrics for Prometheus. Their labels are namespaces, names and a few fixed values; never keys or UIDs.
//!
//! Every object has one [`Sample`]. A new sample replaces the previous one, so no series of former conditions or
//! deleted objects remain. `docs/reference/metrics.md` is generated from the help texts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use crate::lock::lock;

/// All metrics of the operator.
pub struct Metrics {
    registry: Registry,
    /// Number of finished reconciles, by kind and result.
    pub reconciles: Family<ReconcileLabels, Counter>,
    /// Duration of reconciles.
    pub duration: Histogram,
    /// 1 while this replica holds the lease.
    pub leader: Gauge,
    /// Number of objects that wait for a reconcile.
    pub queue_length: Gauge,
    /// Seconds that the oldest of them has waited.
    pub queue_oldest: Gauge,
    read_wait: Family<ReadLabels, Histogram, fn() -> Histogram>,
    objects: Arc<Objects>,
}

/// Which limit of concurrent reads applies to a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadPriority {
    Repair,
    Edit,
    Other,
}

type ReadLabels = [(&'static str, &'static str); 1];

impl ReadPriority {
    fn labels(self) -> ReadLabels {
        let label = match self {
            Self::Repair => "repair",
            Self::Edit => "edit",
            Self::Other => "other",
        };
        [("priority", label)]
    }
}

/// Labels of the number of reconciles.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ReconcileLabels {
    /// Kind of the object.
    pub kind: String,
    /// `success`, or the label of the error.
    pub result: &'static str,
}

/// Additional labels of a series.
pub type Labels = Vec<(&'static str, String)>;

/// The value of a series. Counts are written as whole numbers.
#[derive(Clone, Copy, Debug)]
pub enum Amount {
    /// A whole number.
    Whole(i64),
    /// Any other number.
    Part(f64),
}

/// The series of a metric for one object.
pub type TimeSeries = Vec<(Labels, Amount)>;

/// A metric of all objects of a kind: its name, its help text, and its series for an object. It is a counter of whole
/// numbers if its name ends with `_total`.
pub type ObjectGauge<S> = (&'static str, &'static str, fn(&S) -> TimeSeries);

/// The state of an object when it was last observed.
pub trait Sample: Sized + 'static {
    /// The kind of the object.
    const KIND: &'static str;
    /// The metrics of such an object.
    const GAUGES: &'static [ObjectGauge<Self>];
}

/// Name and help text of a metric.
type MetricHeader = (&'static str, &'static str);

/// The metrics of all objects, by their kind.
#[derive(Debug, Default)]
struct Objects(Mutex<BTreeMap<&'static str, OfKind>>);

/// The metrics of a kind, and the series of each object, by namespace and name. The metrics are listed even without objects.
#[derive(Debug)]
struct OfKind {
    headers: Vec<MetricHeader>,
    objects: BTreeMap<(String, String), Vec<TimeSeries>>,
}

/// Type, status and reason of a condition.
pub type ConditionLabels = (String, String, String);

/// The labels of all conditions.
pub fn labels(conditions: &[Condition]) -> Vec<ConditionLabels> {
    let labels =
        |condition: &Condition| (condition.type_.clone(), condition.status.clone(), condition.reason.clone());
    conditions.iter().map(labels).collect()
}

/// A series for each condition.
pub fn conditions(conditions: &[ConditionLabels]) -> TimeSeries {
    let labels = |(type_, status, reason): &ConditionLabels| {
        vec![("type", type_.clone()), ("status", status.clone()), ("reason", reason.clone())]
    };
    conditions.iter().map(|condition| (labels(condition), Amount::Whole(1))).collect()
}

/// A series without additional labels; none if the value is unknown.
pub fn one(amount: Option<Amount>) -> TimeSeries {
    amount.into_iter().map(|amount| (vec![], amount)).collect()
}

/// A series with the value 1 for true, or 0 for false.
pub(crate) fn boolean_series(value: bool) -> TimeSeries {
    one(Some(Amount::Whole(i64::from(value))))
}

impl Metrics {
    /// Registers all metrics with the prefix `quorate_`.
    pub fn new() -> Self {
        let mut registry = Registry::with_prefix("quorate");
        let reconciles = Family::default();
        registry.register("reconcile", "Finished reconciles. The result is success, or what failed: get, deadline, observe, apply, conflict, panic. Each refused write for an EtcdCluster also counts as apply", reconciles.clone());
        let duration = Histogram::new([0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0]);
        registry.register(
            "reconcile_duration_seconds",
            "Duration of reconciles, including waits for the apiserver and for members",
            duration.clone(),
        );
        let leader = Gauge::default();
        registry.register("leader", "1 while this replica holds the lease", leader.clone());
        let queue_length = Gauge::default();
        let queue_oldest = Gauge::default();
        registry.register(
            "queue_length",
            "Objects of all kinds that wait for a reconcile; each counts once",
            queue_length.clone(),
        );
        registry.register(
            "queue_oldest_seconds",
            "How long the oldest object in the queue has waited",
            queue_oldest.clone(),
        );
        let read_wait = Family::<ReadLabels, Histogram, fn() -> Histogram>::new_with_constructor(|| {
            Histogram::new([0.01, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0])
        });
        // A rate needs a series before its first observation.
        for priority in [ReadPriority::Repair, ReadPriority::Edit, ReadPriority::Other] {
            drop(read_wait.get_or_create(&priority.labels()));
        }
        registry.register(
            "read_wait_seconds",
            "How long reads have waited in the operator before they were sent to the apiserver, by priority: repair, edit or other",
            read_wait.clone(),
        );
        let build: Family<Vec<(&'static str, &'static str)>, Gauge> = Family::default();
        build.get_or_create(&vec![("version", env!("CARGO_PKG_VERSION"))]).set(1);
        registry.register("build_info", "The operator's version", build);
        let objects = Arc::new(Objects::default());
        registry.register_collector(Box::new(objects.clone()));
        Self { registry, reconciles, duration, leader, queue_length, queue_oldest, read_wait, objects }
    }

    pub(crate) fn observe_read_wait(&self, priority: ReadPriority, waited: Duration) {
        self.read_wait.get_or_create(&priority.labels()).observe(waited.as_secs_f64());
    }

    /// Counts a refused write like a failed reconcile, so that the alert on those includes it.
    pub fn refused(&self, kind: &str) {
        self.reconciles.get_or_create(&ReconcileLabels { kind: kind.to_owned(), result: "apply" }).inc();
    }

    /// Lists the metrics of a kind in every scrape, also before its first object exists.
    pub fn introduce<S: Sample>(&self) {
        lock(&self.objects.0).entry(S::KIND).or_insert_with(OfKind::new::<S>);
    }

    /// Replaces the series of an object.
    pub fn set_sample<S: Sample>(&self, namespace: &str, name: &str, sample: &S) {
        let series = S::GAUGES.iter().map(|(.., series)| series(sample)).collect();
        let mut objects = lock(&self.objects.0);
        let of_kind = objects.entry(S::KIND).or_insert_with(OfKind::new::<S>);
        of_kind.objects.insert((namespace.to_owned(), name.to_owned()), series);
    }

    /// Removes the series of a deleted object.
    pub fn forget(&self, kind: &str, namespace: &str, name: &str) {
        if let Some(of_kind) = lock(&self.objects.0).get_mut(kind) {
            of_kind.objects.remove(&(namespace.to_owned(), name.to_owned()));
        }
    }

    /// The text for a scrape.
    pub fn text(&self) -> Result<String, std::fmt::Error> {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry)?;
        Ok(text)
    }
}

impl OfKind {
    fn new<S: Sample>() -> Self {
        let headers = S::GAUGES.iter().map(|(name, help, _)| (*name, *help)).collect();
        Self { headers, objects: BTreeMap::new() }
    }
}

impl Collector for Objects {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        for OfKind { headers, objects } in lock(&self.0).values() {
            for (at, (metric, help)) in headers.iter().enumerate() {
                // The encoder appends the suffix of a counter.
                let counter = metric.strip_suffix("_total");
                let type_ = counter.map_or(MetricType::Gauge, |_| MetricType::Counter);
                let mut family = encoder.encode_descriptor(counter.unwrap_or(metric), help, None, type_)?;
                for ((namespace, name), series) in objects {
                    for (labels, amount) in series.get(at).into_iter().flatten() {
                        let own = [("namespace", namespace.clone()), ("name", name.clone())];
                        let labels: Labels = own.into_iter().chain(labels.iter().cloned()).collect();
                        let encoder = family.encode_family(&labels)?;
                        match *amount {
                            Amount::Whole(number) if counter.is_some() => {
                                ConstCounter::new(number.unsigned_abs()).encode(encoder)?;
                            }
                            Amount::Whole(number) => ConstGauge::new(number).encode(encoder)?,
                            Amount::Part(number) => ConstGauge::new(number).encode(encoder)?,
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}
