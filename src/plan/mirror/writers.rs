//! The user's confirmation that the writers of the active site are stopped, for one switch of the sites or for all.
//!
//! **Invariant:** a confirmation for one switch is valid for no other. The annotation names the generation of the spec
//! that requests the switch. So every later edit ends the confirmation, for example one that cancels the switch. It
//! also names the term that the switch ends, so that it is used up when the other site is active.
//!
//! Format 1: in 0.1.0, `kubectl quorate mirror switch --writers-stopped` wrote `fence: {mode: Manual}` into the spec, where
//! it stayed. Such a fence is valid only for the `active` that was written with it, until that site is active for the first
//! time. Otherwise it would confirm every later switchover.

use kube::ResourceExt;
use quorate_api::mirror::{EtcdMirror, FenceMode};
use quorate_report::mirror::config::Fence;
use serde_json::Value;

/// Annotation on an EtcdMirror: confirms that the writers are stopped for one switchover, as `generation N, term M`.
pub const WRITERS_STOPPED: &str = "quorate.dev/writers-stopped";
/// Field manager of `kubectl quorate`.
pub const COMMAND: &str = "quorate-cli";
/// Field managers that Kubernetes records if it does not know which client wrote a field.
const UNKNOWN_MANAGERS: [&str; 2] = ["ancient-changes", "before-first-apply"];
/// Paths of `spec.fence.mode` and `spec.active` in an entry of `managedFields`.
const FENCE_MODE_PATH: &str = "/fieldsV1/f:spec/f:fence/f:mode";
pub(super) const ACTIVE_PATH: &str = "/fieldsV1/f:spec/f:active";

/// The annotation's value. It confirms stopped writers for the switch that this generation of the spec requests and
/// that ends this term.
pub fn said(generation: i64, term: u64) -> String {
    format!("generation {generation}, term {term}")
}

/// How the user keeps writers out of the active site without a fence of roles; `None` without a confirmation.
pub fn stopped(object: &EtcdMirror) -> Option<Fence> {
    let manual = object.spec.fence.as_ref().is_some_and(|fence| fence.mode == FenceMode::Manual);
    if manual && (!is_left_over(object) || is_of_this_switch(object)) {
        return Some(Fence::Manual);
    }
    let annotation = object.annotations().get(WRITERS_STOPPED)?;
    let generation = object.metadata.generation.unwrap_or_default();
    let term = annotation.rsplit(' ').next()?.parse().ok()?;
    (*annotation == said(generation, term)).then_some(Fence::Stopped { term })
}

/// Whether `fence.mode` was only left behind by the command of 0.1.0 (format 1). The fence does not count as left over if the
/// user's own file has one: after such a command `kubectl apply` finds nothing to change, and is not recorded as a writer.
pub fn is_left_over(object: &EtcdMirror) -> bool {
    let manual = object.spec.fence.as_ref().is_some_and(|fence| fence.mode == FenceMode::Manual);
    if !manual || is_in_users_file(object) {
        return false;
    }
    let entries = managed_field_entries(object);
    let mut owners = entries.iter().filter(|entry| entry.pointer(FENCE_MODE_PATH).is_some()).peekable();
    let is_command_or_unknown = |entry: &Value| {
        let manager = entry["manager"].as_str().unwrap_or_default();
        manager == COMMAND || UNKNOWN_MANAGERS.contains(&manager)
    };
    owners.peek().is_some() && owners.all(is_command_or_unknown)
}

/// Whether the file of the last `kubectl apply` has a fence.
fn is_in_users_file(object: &EtcdMirror) -> bool {
    let file = object.annotations().get("kubectl.kubernetes.io/last-applied-configuration");
    let file = file.and_then(|text| serde_json::from_str::<Value>(text).ok());
    file.is_some_and(|file| file.pointer("/spec/fence/mode").is_some())
}

/// Whether the command has written the current `active` together with the fence, and that site was not active since.
fn is_of_this_switch(object: &EtcdMirror) -> bool {
    let owns_both = |entry: &Value| {
        entry["manager"] == COMMAND
            && entry.pointer(FENCE_MODE_PATH).and(entry.pointer(ACTIVE_PATH)).is_some()
    };
    let status = object.status.clone().unwrap_or_default();
    let is_active = status.source.as_ref() == Some(&object.spec.active);
    let is_used = is_active || status.requests_done.is_some_and(|done| done.writers_stopped);
    !is_used && managed_field_entries(object).iter().any(owns_both)
}

/// The entries of `metadata.managedFields`, which record the client that wrote each field.
pub(super) fn managed_field_entries(object: &EtcdMirror) -> Vec<Value> {
    let entries = object.managed_fields().iter().map(serde_json::to_value);
    entries.filter_map(Result::ok).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// An EtcdMirror with `fence.mode: Manual`, and the clients that wrote it and `active`.
    fn written(fence: &[&str], active: &str, status: &Value) -> EtcdMirror {
        let entry = |manager: &&str| {
            let mut fields = json!({"f:fence": {".": {}, "f:mode": {}}});
            if *manager == active {
                fields["f:active"] = json!({});
            }
            json!({"manager": manager, "operation": "Update", "apiVersion": "quorate.dev/v1alpha1",
                "fieldsType": "FieldsV1", "fieldsV1": {"f:spec": fields}})
        };
        let entries: Vec<Value> = fence.iter().map(entry).collect();
        let object = json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMirror",
            "metadata": {"name": "dc", "generation": 7, "managedFields": entries},
            "spec": {"active": "north", "sites": [], "fence": {"mode": "Manual"}},
            "status": status,
        });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn a_fence_that_a_person_wrote_counts_and_what_a_command_has_left_does_not() {
        let at_south = || json!({"source": "south", "term": 1, "requestsDone": {}});
        let of = |fence: &[&str], active| stopped(&written(fence, active, &at_south()));
        for owners in [&["kubectl-client-side-apply"][..], &["argocd-controller", COMMAND], &[]] {
            assert_eq!(of(owners, "kubectl-client-side-apply"), Some(Fence::Manual), "{owners:?}");
        }
        assert_eq!(of(&[COMMAND], "kubectl-client-side-apply"), None, "a later change of active");
        assert_eq!(of(&["ancient-changes"], ""), None, "its writer is unknown");
        let mut object = written(&[COMMAND], "", &at_south());
        let file = json!({"spec": {"fence": {"mode": "Manual"}}}).to_string();
        object.annotations_mut().insert("kubectl.kubernetes.io/last-applied-configuration".to_owned(), file);
        assert_eq!(stopped(&object), Some(Fence::Manual), "the user's file says so, too");
    }

    #[test]
    fn what_an_earlier_command_says_counts_until_the_site_is_active() {
        let of = |status| stopped(&written(&[COMMAND], COMMAND, &status));
        for pending in [json!({"source": "south"}), json!({"source": "south", "requestsDone": {}})] {
            assert_eq!(of(pending), Some(Fence::Manual));
        }
        let used = json!({"writersStopped": true});
        for done in [json!({"source": "north"}), json!({"source": "south", "requestsDone": used})] {
            assert_eq!(of(done), None, "it would count for the next change of active");
        }
    }

    #[test]
    fn what_was_said_for_one_generation_and_one_term_counts_for_no_other() {
        let mut object = written(&[], "", &json!({}));
        object.spec.fence = None;
        assert_eq!(stopped(&object), None);
        let mut of = |value: &str| {
            object.annotations_mut().insert(WRITERS_STOPPED.to_owned(), value.to_owned());
            stopped(&object)
        };
        assert_eq!(of(&said(7, 2)), Some(Fence::Stopped { term: 2 }));
        for other in
            [&said(6, 2), &said(8, 2), "2", "yes", "", "generation 7, term -2", "generation 7, term +2"]
        {
            assert_eq!(of(other), None, "{other:?}");
        }
    }
}
