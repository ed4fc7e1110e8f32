//! The limits for reading the keys of members, from their Pods. The spec may differ: a LimitRange sets limits, and an edit takes time.

use k8s_openapi::api::core::v1::{Pod, ResourceRequirements};
use quorate_api::quantity::parse_billionths;
use quorate_etcd::flags::largest_request;
use quorate_etcd::read_limits::ReadLimits;

use super::pod_reader::{command, etcd_of};

pub fn read_limits<'a>(members: impl IntoIterator<Item = &'a Pod>) -> ReadLimits {
    members.into_iter().fold(ReadLimits::default(), |limits, pod| {
        limits.with_member(memory_limit(pod), largest_request(&command(pod)))
    })
}

/// The limit of etcd's container in bytes. While it is resized, the lower of the two.
pub fn memory_limit(pod: &Pod) -> Option<u64> {
    let etcd = etcd_of(pod)?;
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let applied = statuses.filter(|status| status.name == etcd.name).flat_map(|status| &status.resources);
    let bytes = |resources: &ResourceRequirements| {
        u64::try_from(parse_billionths(&resources.limits.as_ref()?.get("memory")?.0)? / 1_000_000_000).ok()
    };
    etcd.resources.iter().chain(applied).filter_map(bytes).filter(|bytes| *bytes > 0).min()
}
