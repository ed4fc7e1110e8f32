//! The limits of members, and those for reading their keys, from their Pods. The spec may differ: a LimitRange sets limits, and an edit takes time.

use k8s_openapi::api::core::v1::{Pod, ResourceRequirements};
use quorate_api::quantity::parse_billionths;
use quorate_etcd::flags::largest_request;
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::vitals::PodLimits;

use super::container::{etcd_command, etcd_of};

pub fn read_limits<'a>(members: impl IntoIterator<Item = &'a Pod>) -> ReadLimits {
    members.into_iter().fold(ReadLimits::default(), |limits, pod| {
        limits.with_member(memory_limit(pod), largest_request(&etcd_command(pod)))
    })
}

/// The limits by which a member's speed and memory are judged.
pub(super) fn pod_limits(pod: &Pod) -> PodLimits {
    PodLimits { millicores: limit_in_thousandths(pod, "cpu"), memory_bytes: memory_limit(pod) }
}

/// The limit of etcd's container in bytes.
pub fn memory_limit(pod: &Pod) -> Option<u64> {
    limit_in_thousandths(pod, "memory").map(|thousandths| thousandths / 1000).filter(|bytes| *bytes > 0)
}

/// A limit of etcd's container. While it is resized, the lower of the two.
fn limit_in_thousandths(pod: &Pod, resource: &str) -> Option<u64> {
    let etcd = etcd_of(pod)?;
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let applied = statuses.filter(|status| status.name == etcd.name).flat_map(|status| &status.resources);
    let amount = |resources: &ResourceRequirements| {
        u64::try_from(parse_billionths(&resources.limits.as_ref()?.get(resource)?.0)? / 1_000_000).ok()
    };
    etcd.resources.iter().chain(applied).filter_map(amount).filter(|amount| *amount > 0).min()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_limits_are_those_of_the_running_container() {
        let of = |wanted: Value, applied: Value| {
            let status = json!({"name": "etcd", "image": "", "imageID": "", "ready": true, "restartCount": 0, "resources": {"limits": applied}});
            let pod = json!({
                "metadata": {"name": "main-0"},
                "spec": {"containers": [{"name": "etcd", "resources": {"limits": wanted}}]},
                "status": {"containerStatuses": [status]},
            });
            let pod: Pod = serde_json::from_value(pod).unwrap();
            let limits = pod_limits(&pod);
            (limits.millicores, limits.memory_bytes)
        };
        assert_eq!(of(json!({}), json!({})), (None, None));
        assert_eq!(of(json!({"cpu": "200m", "memory": "512Mi"}), json!({})), (Some(200), Some(512 << 20)));
        assert_eq!(of(json!({"cpu": "2"}), json!({"cpu": "1", "memory": "much"})), (Some(1000), None));
    }
}
