//! How a running member differs from one that would be started now.
//!
//! **Invariant:** an upgrade of Quorate restarts no member. A Pod that 0.1.0 created (format 1) has no hash of its settings, so it is
//! first annotated with one ([`mark`]).

use quorate_api::quantity::parse_billionths;
use serde_json::{Value, json};

use super::member_pod::MemberPod;
use crate::desired::Desired;
use crate::desired::settings::hash;
use crate::manifests::pod::template_hash;
use crate::names;

/// The prefix of the settings annotation on a Pod that runs older settings than those whose hash follows. The Pod's member is
/// restarted when a user requests that, or edits the spec again.
const EDITED_BEFORE_PREFIX: &str = "before-";

/// How a running member differs from one that would be started now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drift {
    /// A user has requested a restart.
    Requested,
    /// The spec was edited.
    Edited,
    /// Only `spec.resources` was edited, which Kubernetes can change while the member runs.
    Resources,
    /// The spec was edited before Quorate was upgraded from 0.1.0, which restarted no member for an edit.
    EditedBefore,
    /// Another release of Quorate has created the Pod, or `spec.placement` was edited. Neither causes a restart.
    AtNextRestart,
}

impl Drift {
    /// The drift of the member with this Pod; `None` if there is no difference.
    pub fn of(desired: &Desired, pod: &MemberPod) -> Option<Self> {
        if pod.restart_requested {
            return Some(Self::Requested);
        }
        let wanted = hash(desired);
        let pod_settings = pod.settings.as_deref();
        let runs_wanted = match pod_settings.filter(|has| !has.starts_with(EDITED_BEFORE_PREFIX)) {
            Some(has) => has == wanted,
            None => was_made_from(desired, pod),
        };
        if runs_wanted && pod.unrecorded.is_none() {
            (pod.template.as_deref() != Some(&template_hash(desired))).then_some(Self::AtNextRestart)
        } else if pod_settings.is_none_or(|has| has.strip_prefix(EDITED_BEFORE_PREFIX) == Some(&wanted)) {
            Some(Self::EditedBefore)
        } else if with_resources_of_pod(desired, pod)
            .is_some_and(|former| pod_settings == Some(&hash(&former)) && !has_less_memory(desired, &former))
            && !init_requests_more(desired, pod)
        {
            Some(Self::Resources)
        } else {
            Some(Self::Edited)
        }
    }
}

/// Whether the memory limit is new or lower. The log and the heap of a running etcd would still grow to the old one.
fn has_less_memory(desired: &Desired, former: &Desired) -> bool {
    desired.limits().memory_bytes.is_some_and(|new| former.limits().memory_bytes.is_none_or(|old| new < old))
}

/// Whether an init container of the Pod requests more than the spec does. Lower requests would then free nothing on the node.
fn init_requests_more(desired: &Desired, pod: &MemberPod) -> bool {
    desired.requests().iter().any(|(name, wanted)| {
        let kept = pod.init_requests.get(name).and_then(|kept| parse_billionths(&kept.0));
        kept.zip(parse_billionths(&wanted.0)).is_some_and(|(kept, wanted)| kept > wanted)
    })
}

/// The current spec, but with the resources that the Pod has.
fn with_resources_of_pod(desired: &Desired, pod: &MemberPod) -> Option<Desired> {
    let mut former = desired.clone().without_cached_hashes();
    former.spec.resources = pod.resources.clone()?;
    Some(former)
}

/// The annotations for a Pod that was resized to the resources of the current spec. A template that differed for another reason
/// still differs afterwards.
pub(crate) fn annotations_after_resize(desired: &Desired, pod: &MemberPod) -> Value {
    let former = with_resources_of_pod(desired, pod).map(|former| template_hash(&former));
    let template = if former == pod.template { Some(template_hash(desired)) } else { pod.template.clone() };
    json!({
        names::SETTINGS: hash(desired),
        names::RESOURCES: json!(desired.spec.resources).to_string(),
        names::TEMPLATE: template,
        names::RESIZE_AFTER: null,
    })
}

/// The value of [`crate::names::SETTINGS`] for a Pod that lacks it.
pub fn mark(desired: &Desired, pod: &MemberPod) -> String {
    let wanted = hash(desired);
    if was_made_from(desired, pod) { wanted } else { format!("{EDITED_BEFORE_PREFIX}{wanted}") }
}

/// Whether the Pod's template is that of the current spec, apart from the guard's image.
pub(crate) fn was_made_from(desired: &Desired, pod: &MemberPod) -> bool {
    let mut former = desired.clone().without_cached_hashes();
    former.installation.image = pod.guard_image.clone().unwrap_or_default();
    pod.template.as_deref() == Some(&template_hash(&former))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::tests::desired;

    /// A Pod that this operator creates.
    fn pod(desired: &Desired) -> MemberPod {
        let guard_image = Some(desired.installation.image.clone());
        let template = Some(template_hash(desired));
        let settings = Some(hash(desired));
        let resources = Some(desired.spec.resources.clone());
        MemberPod { template, settings, resources, guard_image, ..MemberPod::default() }
    }

    #[test]
    fn only_an_edit_of_what_etcd_reads_at_its_start_restarts_a_member() {
        let old = pod(&desired(&json!({}), "quorate:1"));
        let differs = |spec: &Value| Drift::of(&desired(spec, "quorate:1"), &old);
        assert_eq!(differs(&json!({})), None);
        for harmless in [
            json!({"replicas": 5}),
            json!({"storage": {"size": "16Gi"}}),
            json!({"repair": {"mode": "Manual"}}),
            json!({"disruption": {"surge": true}}),
            json!({"progressDeadline": "1h"}),
        ] {
            assert_eq!(differs(&harmless), None, "{harmless}");
        }
        assert_eq!(differs(&json!({"placement": {"nodeSelector": {"a": "b"}}})), Some(Drift::AtNextRestart));
        for edit in [
            json!({"version": "3.7"}),
            json!({"quotaBackend": "4Gi"}),
            json!({"logLevel": "Warn"}),
            json!({"compaction": {"retention": "2h"}}),
            json!({"extraArgs": {"heartbeat-interval": "200"}}),
            json!({"image": {"repository": "registry.example/etcd"}}),
            json!({"podTemplate": {"terminationGracePeriodSeconds": 90}}),
        ] {
            assert_eq!(differs(&edit), Some(Drift::Edited), "{edit}");
        }
    }

    #[test]
    fn resources_are_changed_without_a_restart_if_nothing_else_was_edited() {
        let mut old = pod(&desired(&json!({}), "quorate:1"));
        let larger = desired(&json!({"resources": {"requests": {"memory": "1Gi"}}}), "quorate:1");
        assert_eq!(Drift::of(&larger, &old), Some(Drift::Resources));
        let marks = annotations_after_resize(&larger, &old);
        assert_eq!(marks[names::TEMPLATE], template_hash(&larger));
        let both = json!({"resources": {"requests": {"memory": "1Gi"}}, "logLevel": "Warn"});
        assert_eq!(Drift::of(&desired(&both, "quorate:1"), &old), Some(Drift::Edited));
        old.resources = None;
        assert_eq!(Drift::of(&larger, &old), Some(Drift::Edited), "Kubernetes has refused it");
    }

    #[test]
    fn a_new_or_lower_memory_limit_restarts_a_member() {
        let with = |limits: Value| desired(&json!({"resources": {"limits": limits}}), "quorate:1");
        let [none, small, large] = [json!({}), json!({"memory": "1Gi"}), json!({"memory": "2Gi"})].map(with);
        assert_eq!(Drift::of(&small, &pod(&none)), Some(Drift::Edited));
        assert_eq!(Drift::of(&small, &pod(&large)), Some(Drift::Edited));
        assert_eq!(Drift::of(&large, &pod(&small)), Some(Drift::Resources));
    }

    #[test]
    fn an_upgrade_of_quorate_restarts_no_member() {
        let old = desired(&json!({}), "quorate:1");
        let new = desired(&json!({}), "quorate:2");
        assert_eq!(Drift::of(&new, &pod(&old)), Some(Drift::AtNextRestart));
        // The Pods of v0.1.0 have no mark.
        let unmarked = MemberPod { settings: None, ..pod(&old) };
        assert_eq!(mark(&new, &unmarked), hash(&new));
        let edited = desired(&json!({"logLevel": "Warn"}), "quorate:2");
        let waits = MemberPod { settings: Some(mark(&edited, &unmarked)), ..unmarked.clone() };
        assert_eq!(Drift::of(&edited, &unmarked), Some(Drift::EditedBefore));
        assert_eq!(Drift::of(&edited, &waits), Some(Drift::EditedBefore));
        assert_eq!(Drift::of(&new, &waits), Some(Drift::AtNextRestart), "the edit is taken back");
        let again = desired(&json!({"logLevel": "Error"}), "quorate:2");
        assert_eq!(Drift::of(&again, &waits), Some(Drift::Edited));
    }
}
