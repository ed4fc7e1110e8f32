//! Describes what waits for a user's approval: a plan, and leftover copies.

use kube::ResourceExt as _;
use quorate_api::EtcdMirror;
use quorate_api::mirror::{EtcdMirrorStatus, LeftoversStatus, PlanStatus};
use quorate_report::{counted, grouped};

/// The site that an approval changes.
pub(super) fn target(status: &EtcdMirrorStatus) -> &str {
    status.target.as_deref().unwrap_or("the target")
}

pub(super) fn format_changes(plan: &PlanStatus) -> String {
    let adds = counted(plan.adds, "key");
    format!("{adds} to add, {} to overwrite, {} to delete", grouped(plan.overwrites), grouped(plan.deletes))
}

/// The parent prefixes of the first keys.
pub(super) fn format_keys(plan: &PlanStatus) -> Option<String> {
    (!plan.keys.is_empty()).then(|| format!("{} (the agent's log has names)", plan.keys.join(", ")))
}

/// How a user approves a hash. An agent on a host has no `object`.
pub(super) fn approval_request(hash: &str, object: Option<&EtcdMirror>) -> String {
    match object {
        Some(object) => format!("kubectl quorate mirror resync {} --approve {hash}", object.name_any()),
        None => format!("write requests: {{resync: {hash}}} into the agent's file"),
    }
}

/// What becomes of the values that a plan discards, and how to approve it.
pub(super) fn describe_approval(
    plan: &PlanStatus,
    status: &EtcdMirrorStatus,
    object: Option<&EtcdMirror>,
) -> String {
    let request = approval_request(&plan.hash, object);
    let target = target(status);
    if plan.needs_backup() {
        format!(
            "The values that it discards are too large to be saved. Take a backup of {target} first, then: {request}"
        )
    } else {
        format!("The values that it discards are saved at {target}. To approve it: {request}")
    }
}

pub(super) fn describe_leftovers(leftovers: &LeftoversStatus, status: &EtcdMirrorStatus) -> String {
    format!("{} at {} that an ignore pattern has left behind", counted(leftovers.keys, "key"), target(status))
}
