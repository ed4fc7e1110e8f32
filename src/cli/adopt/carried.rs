//! The old etcd's settings as fields of the spec. What is not carried over is named in the report.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PodSpec;
use quorate_api::quantity::{format_bytes, parse_bytes};
use quorate_plan::desired::{mebibytes, volume_for};
use serde_json::{Map, Value, json};

use super::settings::{Flags, etcd_container};
use super::source::{Report, Source, Verdict};

/// Flags that are copied to `spec.extraArgs`, because they mean the same for any member. They may have the prefix `experimental-`.
const COPIED_FLAGS: &str = "auth-token-ttl backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost cipher-suites \
    compaction-batch-limit compaction-sleep-interval cors election-timeout enable-grpc-gateway grpc-keepalive-interval grpc-keepalive-min-time \
    grpc-keepalive-timeout heartbeat-interval host-whitelist initial-election-tick-advance max-concurrent-streams max-request-bytes max-snapshots \
    max-txn-ops max-wals metrics pre-vote snapshot-catchup-entries snapshot-count tls-max-version warning-apply-duration \
    warning-unary-request-duration watch-progress-notify-interval";

/// Flags that need no warning: the manifest has a field for them, each member has its own value, or only Bitnami's scripts read them.
const REPLACED_FLAGS: &str = "advertise-client-urls auth-token auto-compaction-mode auto-compaction-retention cert-file client-cert-auth config-file data-dir \
    initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token key-file listen-client-urls listen-metrics-urls \
    listen-peer-urls log-level name peer-auto-tls peer-cert-file peer-client-cert-auth peer-key-file peer-trusted-ca-file quota-backend-bytes \
    trusted-ca-file cluster-domain disaster-recovery on-k8s root-password root-password-file start-from-snapshot";

fn has_flag(list: &str, flag: &str) -> bool {
    list.split(' ').any(|one| one == flag)
}

/// A JSON object of the given fields, without those that are null or empty.
pub(super) fn present_fields<const N: usize>(all: [(&str, Value); N]) -> Map<String, Value> {
    let is_set = |value: &Value| !value.is_null() && *value != json!({}) && *value != json!([]);
    all.into_iter().filter(|(_, value)| is_set(value)).map(|(name, value)| (name.to_owned(), value)).collect()
}

pub(super) fn carried_over_settings(source: &Source, quota: u64, report: &mut Report) -> Map<String, Value> {
    let flags = source.settings.flags();
    let pod = &source.pod;
    let mut warn = |line: String| report.push((Verdict::Warn, line));
    let compaction = compaction_spec(&flags);
    if compaction.get("mode").is_some_and(|mode| mode == "Disabled") {
        warn("No compaction flag was found, so spec.compaction is Disabled, and history grows until the quota is full. Remove that field unless a client compacts, as kube-apiserver does.".to_owned());
    }
    let (copied, others): (BTreeMap<_, _>, BTreeMap<_, _>) = flags.iter().partition(|(flag, value)| {
        has_flag(COPIED_FLAGS, flag.trim_start_matches("experimental-")) && !value.contains("$(")
    });
    let lost = others.keys().filter(|flag| !has_flag(REPLACED_FLAGS, flag)).map(|flag| format!("--{flag}"));
    let lost: Vec<String> = lost.chain(lost_pod_settings(pod)).collect();
    if !lost.is_empty() {
        warn(format!(
            "Not carried over: {}. Add what you need to the manifest before you apply it.",
            lost.join(", ")
        ));
    }
    let unread = source.settings.unread();
    if !unread.is_empty() {
        warn(format!(
            "Settings could not be read from {}. Copy them into spec.extraArgs.",
            unread.join(", ")
        ));
    }
    let size =
        source.claim.resources.as_ref().and_then(|resources| resources.requests.as_ref()?.get("storage"));
    let old_bytes = size.and_then(|size| parse_bytes(&size.0).ok()).unwrap_or_default();
    let needed_bytes = volume_for(quota);
    if old_bytes > 0 && needed_bytes > old_bytes {
        warn(format!(
            "The new volumes have {}, not {}: the quota of {} needs room for the database, its copy during a defragmentation, a snapshot from the leader, and the log.",
            mebibytes(needed_bytes),
            format_bytes(old_bytes),
            format_bytes(quota)
        ));
    }
    let level = ["Debug", "Warn", "Error"]
        .into_iter()
        .find(|level| flags.get("log-level") == Some(&level.to_lowercase()));
    let resources = etcd_container(pod).and_then(|container| container.resources.clone()).unwrap_or_default();
    present_fields([
        (
            "storage",
            present_fields([
                ("size", json!(mebibytes(old_bytes.max(needed_bytes)))),
                ("storageClassName", json!(source.claim.storage_class_name)),
            ])
            .into(),
        ),
        ("compaction", compaction),
        ("logLevel", json!(level)),
        ("extraArgs", json!(copied)),
        (
            "resources",
            present_fields([("requests", json!(resources.requests)), ("limits", json!(resources.limits))])
                .into(),
        ),
        ("placement", placement_spec(pod).into()),
        ("podTemplate", present_fields([("priorityClassName", json!(pod.priority_class_name))]).into()),
    ])
}

const NODE: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";

/// The topology keys of the Pod's required anti-affinity.
fn anti_affinity_keys(pod: &PodSpec) -> impl Iterator<Item = &str> {
    let required = pod.affinity.iter().filter_map(|all| {
        all.pod_anti_affinity.as_ref()?.required_during_scheduling_ignored_during_execution.as_ref()
    });
    required.flatten().map(|term| term.topology_key.as_str())
}

fn placement_spec(pod: &PodSpec) -> Map<String, Value> {
    let required = |key: &str| json!(anti_affinity_keys(pod).any(|one| one == key).then_some("Required"));
    let nodes = pod.affinity.as_ref().and_then(|all| all.node_affinity.as_ref());
    present_fields([
        ("nodeSelector", json!(pod.node_selector)),
        ("tolerations", json!(pod.tolerations)),
        ("affinity", present_fields([("nodeAffinity", json!(nodes))]).into()),
        ("spread", required(NODE)),
        ("zones", required(ZONE)),
    ])
}

/// The settings of the Pod that are not carried over: the spec has no field for them, or they select the old Pods by their labels.
fn lost_pod_settings(pod: &PodSpec) -> Vec<String> {
    let has_pod_affinity = pod
        .affinity
        .as_ref()
        .and_then(|all| all.pod_affinity.as_ref())
        .is_some_and(|rules| json!(rules) != json!({}));
    let lost_fields = [
        (has_pod_affinity, "podAffinity"),
        (anti_affinity_keys(pod).any(|key| ![NODE, ZONE].contains(&key)), "podAntiAffinity"),
        (
            pod.topology_spread_constraints.as_ref().is_some_and(|all| !all.is_empty()),
            "topologySpreadConstraints",
        ),
        (pod.scheduler_name.as_ref().is_some_and(|name| name != "default-scheduler"), "schedulerName"),
        (pod.runtime_class_name.is_some(), "runtimeClassName"),
        (pod.host_network == Some(true), "hostNetwork"),
    ];
    let etcd_name = etcd_container(pod).map(|container| &container.name);
    let other_containers = pod
        .containers
        .iter()
        .chain(pod.init_containers.iter().flatten())
        .filter(|container| Some(&container.name) != etcd_name);
    let lost_fields = lost_fields.into_iter().filter(|(is, _)| *is).map(|(_, name)| name.to_owned());
    lost_fields.chain(other_containers.map(|container| format!("the container {}", container.name))).collect()
}

/// The value of `spec.compaction`. etcd compacts nothing by default, and reads a retention without a unit as hours.
fn compaction_spec(flags: &Flags) -> Value {
    let by_revision = flags.get("auto-compaction-mode").is_some_and(|mode| mode == "revision");
    match flags.get("auto-compaction-retention").filter(|retention| *retention != "0") {
        None => json!({"mode": "Disabled"}),
        Some(retention) if by_revision => json!({"mode": "Revision", "retention": retention}),
        Some(hours) if hours.parse::<u32>().is_ok() => {
            json!({"mode": "Periodic", "retention": format!("{hours}h")})
        }
        Some(retention) => json!({"mode": "Periodic", "retention": retention}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_is_carried_over_or_named() {
        let apart = |key| json!({"topologyKey": key});
        let pod = json!({
            "containers": [{"name": "etcd", "resources": {"limits": {"memory": "1Gi"}, "requests": {}}}, {"name": "exporter"}],
            "nodeSelector": {"disk": "fast"}, "tolerations": [{"key": "db"}], "priorityClassName": "high",
            "affinity": {"nodeAffinity": {}, "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart(NODE), apart("rack")]}},
        });
        let claim = json!({"storageClassName": "local", "resources": {"requests": {"storage": "2Gi"}}});
        let mut source = Source {
            pod: serde_json::from_value(pod).unwrap(),
            claim: serde_json::from_value(claim).unwrap(),
            ..Source::default()
        };
        let words = "--name=a --log-level=warn --auto-compaction-retention=2 --experimental-watch-progress-notify-interval=5s --enable-pprof --max-txn-ops=$(NO)";
        source.settings.ran_with(&words.split(' ').map(str::to_owned).collect::<Vec<_>>());
        let mut report = Report::new();
        let wanted = json!({
            "storage": {"size": "24776Mi", "storageClassName": "local"}, "compaction": {"mode": "Periodic", "retention": "2h"}, "logLevel": "Warn",
            "extraArgs": {"experimental-watch-progress-notify-interval": "5s"}, "resources": {"limits": {"memory": "1Gi"}},
            "placement": {"nodeSelector": {"disk": "fast"}, "tolerations": [{"key": "db"}], "spread": "Required"}, "podTemplate": {"priorityClassName": "high"},
        });
        assert_eq!(json!(carried_over_settings(&source, 8 << 30, &mut report)), wanted);
        let lines: Vec<&str> =
            report.iter().map(|(_, line)| line.split([':', '.']).nth(1).unwrap()).collect();
        assert_eq!(lines[0], " --enable-pprof, --max-txn-ops, podAntiAffinity, the container exporter");
        assert!(lines[1].starts_with(" the quota of 8Gi needs") && lines.len() == 2, "{lines:?}");
    }
}
