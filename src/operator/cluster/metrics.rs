//! The metrics of an EtcdCluster.

use std::collections::BTreeMap;

use quorate_api::cluster::{EtcdCluster, EtcdClusterStatus};
use quorate_api::condition::{READY, is_true};
use quorate_api::reason::Reason;
use quorate_api::repair::RepairCause;
use quorate_etcd::quorum;
use quorate_plan::desired::quota::effective_quota;
use quorate_plan::facts::access::describe_auth_bypass;
use quorate_plan::facts::loaded_files::chain_ends;
use quorate_plan::names;
use quorate_plan::observed::Inputs;
use quorate_plan::tls::credentials::{Auth, LeafState};
use quorate_plan::tls::user_certificates::Use;
use quorate_plan::versions::defects::KnownDefects;

use crate::metrics::{
    Amount, ConditionLabels, ObjectGauge, Sample, TimeSeries, boolean_series, conditions, labels, one,
};

/// State of a cluster when it was last observed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSample {
    pub ready: bool,
    /// Number of recorded members.
    pub known: i64,
    /// Number of recorded members that are healthy.
    pub healthy: i64,
    /// How many more voters may fail; -1: quorum is lost.
    pub margin: i64,
    /// Type, status and reason of each condition.
    pub conditions: Vec<ConditionLabels>,
    /// Size of the largest database of a member; absent while no member answers.
    pub db_size_bytes: Option<i64>,
    /// Quota of each database; absent while the spec is invalid.
    pub db_quota_bytes: Option<i64>,
    /// When the first certificate expires, in seconds of the Unix epoch, by use: `member`, `operator`, `client`.
    pub certificate_ends: BTreeMap<&'static str, i64>,
    /// Number of repairs, by cause.
    pub repairs: BTreeMap<String, i64>,
    /// Name, node and cause of each ill member.
    pub ill: Vec<[String; 3]>,
    /// Whether auth and revocations are enforced. Unless they are known to fail, this is absent while auth is not wanted, or its
    /// state is unknown.
    pub access_enforced: Option<bool>,
    /// Known defects of the cluster's version of etcd.
    pub defects: Option<KnownDefects>,
}

impl Sample for ClusterSample {
    const KIND: &'static str = "EtcdCluster";
    const GAUGES: &'static [ObjectGauge<Self>] = &[
        ("cluster_ready", "1 while the cluster serves with quorum, and etcd has no alarm.", |sample| {
            boolean_series(sample.ready)
        }),
        (
            "cluster_members",
            "Recorded members (known), and those that answered a linearizable read (healthy).",
            |sample| {
                let of = |state: &str, count| (vec![("state", state.to_owned())], Amount::Whole(count));
                vec![of("known", sample.known), of("healthy", sample.healthy)]
            },
        ),
        (
            "cluster_member_ill",
            "1 for each member that lacks something, by cause: Disk, CPU, CPULimit, Network, Memory or Unresponsive.",
            |sample| {
                let of = |ill: &[String; 3]| {
                    (
                        ["member", "member_node", "cause"].into_iter().zip(ill.clone()).collect(),
                        Amount::Whole(1),
                    )
                };
                sample.ill.iter().map(of).collect()
            },
        ),
        ("cluster_quorum_margin", "How many more voters may fail; -1: quorum is lost.", |sample| {
            one(Some(Amount::Whole(sample.margin)))
        }),
        (
            "cluster_access_enforced",
            "1 while auth is on as wanted; 0 if auth is still off, or clients can get past it or past a revocation. Absent without auth, and while its state is unknown.",
            |sample| sample.access_enforced.map_or_default(boolean_series),
        ),
        ("cluster_condition", "1 for each current condition.", |sample| conditions(&sample.conditions)),
        (
            "cluster_db_bytes",
            "Largest database of a member (size), and each member's limit (quota).",
            |sample| {
                let known = [("size", sample.db_size_bytes), ("quota", sample.db_quota_bytes)];
                let known = known.into_iter().filter_map(|(type_, bytes)| Some((type_, bytes?)));
                known.map(|(type_, bytes)| (vec![("type", type_.to_owned())], Amount::Whole(bytes))).collect()
            },
        ),
        (
            "cluster_cert_expiry_timestamp_seconds",
            "Earliest expiry of a certificate, by use: member, operator or client. With spec.tls.secrets their CAs count, also those that members have loaded. Absent while the operator renews one.",
            |sample| {
                let ends = sample.certificate_ends.iter();
                ends.map(|(usage, end)| (vec![("use", (*usage).to_owned())], Amount::Whole(*end))).collect()
            },
        ),
        (
            "cluster_repairs_total",
            "Repairs of failed members, by cause: DataDiffer, DataUnusable, VolumeLost, MemberCrashed, MemberDown or MemberSlow. A restart of the operator does not reset it.",
            |sample| {
                // Prometheus sees no increase in a series that begins with 1, so each begins with 0.
                let of = |cause: String| {
                    let count = sample.repairs.get(&cause).copied().unwrap_or_default();
                    (vec![("cause", cause)], Amount::Whole(count))
                };
                RepairCause::ALL.iter().map(ToString::to_string).map(of).collect()
            },
        ),
        (
            "cluster_known_defect",
            "1 for each known security hole or loss of data in the cluster's etcd. affects_users is true if any of them lets EtcdUsers exceed their permissions.",
            |sample| sample.defects.as_ref().map_or_default(defect_series),
        ),
    ];
}

impl ClusterSample {
    /// `inputs` is `None` if the spec is invalid. The values that need an observation are then absent.
    pub(super) fn of(object: &EtcdCluster, status: &EtcdClusterStatus, inputs: Option<Inputs<'_>>) -> Self {
        let voters = || status.members.iter().filter(|member| !member.joining);
        let healthy = voters().filter(|member| member.health == Reason::Healthy.to_string());
        let margin = quorum::margin(voters().count(), healthy.count());
        Self {
            ready: is_true(&status.conditions, READY),
            known: status.replicas.into(),
            healthy: status.ready_replicas.into(),
            margin: margin.and_then(|margin| i64::try_from(margin).ok()).unwrap_or(-1),
            conditions: labels(&status.conditions),
            db_size_bytes: status.members.iter().filter_map(|member| member.db_size).max(),
            db_quota_bytes: inputs.and_then(|inputs| i64::try_from(effective_quota(inputs)).ok()),
            ill: status
                .members
                .iter()
                .filter_map(|member| {
                    Some([
                        member.name.clone(),
                        member.node.clone().unwrap_or_default(),
                        member.illness.clone()?,
                    ])
                })
                .collect(),
            repairs: status.repairs.as_ref().map_or_default(|repairs| repairs.counts.clone()),
            access_enforced: inputs.and_then(|inputs| is_enforced(status, inputs)),
            certificate_ends: inputs.map_or_default(certificate_ends),
            defects: KnownDefects::of(&object.spec, status),
        }
    }
}

fn defect_series(KnownDefects { version, fixed_in, defects, affects_users }: &KnownDefects) -> TimeSeries {
    let series = |defect| {
        let labels = vec![
            ("defect", format!("{defect:?}")),
            ("etcd_version", version.to_string()),
            ("fixed_in", fixed_in.to_string()),
            ("affects_users", affects_users.to_string()),
        ];
        (labels, Amount::Whole(1))
    };
    defects.iter().map(series).collect()
}

/// Whether auth and revocations are enforced. Unless clients are known to get past them, this is `None` if the cluster asks for no
/// auth, or if the state of auth is unknown.
fn is_enforced(status: &EtcdClusterStatus, inputs: Inputs) -> Option<bool> {
    let desired = inputs.desired;
    if describe_auth_bypass(inputs).is_some() || (desired.wants_auth && desired.spec.has_open_peer_port()) {
        return Some(false);
    }
    if !desired.wants_auth {
        return None;
    }
    status.auth.as_deref().and_then(Auth::of).map(|auth| auth != Auth::Off)
}

/// When the first certificate of each use expires. Certificates that are about to be renewed are left out.
fn certificate_ends(inputs: Inputs<'_>) -> BTreeMap<&'static str, i64> {
    let Inputs { desired, observed } = inputs;
    let mut ends = BTreeMap::new();
    let operator = names::operator_certificate(&desired.name);
    let client = names::client_certificate(&desired.name);
    for (secret, leaf) in &observed.credentials.leafs {
        let LeafState::Good(end) = leaf else { continue };
        let usage = match secret {
            secret if *secret == operator => "operator",
            secret if *secret == client => "client",
            _ => "member",
        };
        let first = ends.entry(usage).or_insert(i64::MAX);
        *first = end.as_second().min(*first);
    }
    for (use_, end) in chain_ends(inputs) {
        let usage = match use_ {
            Use::Server | Use::Peer => "member",
            Use::Operator => "operator",
            Use::Client => "client",
        };
        let first = ends.entry(usage).or_insert(i64::MAX);
        *first = end.as_second().min(*first);
    }
    ends
}
