//! Tests an edited spec in a canary Pod before any member is restarted for it. So an image that cannot be pulled, or a flag or value
//! that etcd does not accept, costs no member.
//!
//! The spec is verified when etcd is ready in the canary Pod, or when a member already runs with it. The status records that, and the
//! Pod is deleted then, however long the roll-out takes. The Pod is created only after the status says that members wait for a
//! restart, and the status says so until the Pod is gone. So no crash leaves the Pod behind.
//!
//! The Pod has small requests, so that full nodes delay no edit. If members are to get more resources than they have, the Pod requests
//! those resources: if it finds no node, neither would the first member that restarts.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_api::quantity::parse_billionths;
use quorate_etcd::version::Minor;

use crate::desired::{Desired, settings};
use crate::manifests::pod::template_hash;
use crate::observed::Inputs;
use crate::observed::drift::was_made_from;
use crate::observed::guard_report::GuardReport;
use crate::observed::member_pod::{MemberPod, READY_TIMEOUT};

/// Whether the status records that the current spec has worked in the canary Pod.
pub(crate) fn has_passed(Inputs { desired, observed }: Inputs) -> bool {
    let roll_out =
        observed.objects.roll_out.as_ref().filter(|roll_out| roll_out.target == settings::hash(desired));
    roll_out.is_some_and(|roll_out| roll_out.passed == Some(template_hash(desired)))
}

/// Hash of the current template for the status, if it has worked in the canary Pod.
pub(crate) fn verified_template_hash(inputs: Inputs) -> Option<String> {
    let Inputs { desired, observed } = inputs;
    let passes = |pod: &MemberPod| pod.ready && pod.starts_from.is_none() && tests_current_spec(desired, pod);
    (has_passed(inputs) || observed.objects.canary_pod.as_ref().is_some_and(passes))
        .then(|| template_hash(desired))
}

/// Whether a member runs with the current spec and its etcd version. The version is checked because a Pod that was recreated before the
/// canary Pod ran may have another etcd in its image. A Pod that waits for a resize does not count.
pub(crate) fn runs_spec(inputs: Inputs, name: &str) -> bool {
    let Inputs { desired, observed } = inputs;
    let answer = observed.survey.get(name).and_then(|answer| answer.as_ref().ok());
    let runs_other_version = answer
        .and_then(|answer| Minor::of(&answer.version))
        .is_some_and(|minor| minor != desired.version.minor);
    let wanted_settings = settings::hash(desired);
    let runs = |pod: &MemberPod| {
        pod.settings.as_ref() == Some(&wanted_settings) && pod.ready && pod.resizing.is_none()
    };
    // An edit of the placement or of how the image is pulled restarts no member, but every restart applies it.
    let has_template = |pod: &MemberPod| {
        pod.template.as_ref().is_none_or(|has| *has == template_hash(desired) || was_made_from(desired, pod))
    };
    observed.pods.get(name).is_some_and(|pod| runs(pod) && has_template(pod)) && !runs_other_version
}

/// Whether a Pod may have fewer resources than `wanted`. An amount that cannot be parsed counts as the largest.
pub(crate) fn has_fewer_resources(pod: &MemberPod, wanted: &BTreeMap<String, Quantity>) -> bool {
    let amount = |quantity: &Quantity| parse_billionths(&quantity.0).unwrap_or(u128::MAX);
    pod.resizing.is_some()
        || wanted
            .iter()
            .any(|(name, wanted)| pod.requests.get(name).is_none_or(|has| amount(has) < amount(wanted)))
}

/// Whether a canary Pod tests the current spec. One that is not ready must have the current placement, too. A Pod whose node cannot
/// mount the guard does not count; the next Pod gets a copy of the guard.
pub(crate) fn tests_current_spec(desired: &Desired, pod: &MemberPod) -> bool {
    let wanted_settings = Some(settings::hash(desired));
    let is_current = pod.ready || pod.template.as_deref() == Some(&template_hash(desired));
    pod.settings == wanted_settings && is_current && !pod.lacks_guard
}

const SIGTERM: i32 = 15;

/// Why members would not start with the spec or the backup that a canary Pod tests, if the Pod has failed or has waited too long.
pub fn failure(pod: &MemberPod) -> Option<String> {
    if pod.disrupted {
        return None;
    }
    let untested = |why: String| match pod.starts_from {
        Some(_) => format!("the data were not tried, because {why}"),
        None => why,
    };
    if let Some(why) = &pod.evicted {
        return Some(untested(format!("its Pod was evicted: {}", why.trim())));
    }
    if let Some(why) = &pod.lacks_backup {
        return Some(why.clone());
    }
    if pod.lacks_guard || pod.awaited().is_some() {
        return None;
    }
    // A kubelet stops the Pod at its deadline, or when its node shuts down. Neither says anything about the spec.
    if pod.starts_from.is_none()
        && !pod.running
        && pod.last_exit.as_ref().is_some_and(|end| end.signal == Some(SIGTERM))
    {
        return None;
    }
    if !pod.running
        && let Some(end) = pod.last_exit.as_ref()
    {
        return Some(GuardReport::sentence(end));
    }
    if let Some(why) = &pod.unschedulable {
        return Some(untested(format!("its Pod finds no node: {why}")));
    }
    let waiting = pod.waiting.as_deref().filter(|waiting| !waiting.starts_with("ContainerCreating"));
    waiting
        .filter(|waiting| !waiting.starts_with("PodInitializing"))
        .or(pod.stuck.as_deref())
        .map(|why| untested(why.to_owned()))
        .or_else(|| {
            (pod.is_late && !pod.ready && pod.starts_from.is_none())
                .then(|| format!("its Pod is not ready after {} minutes", READY_TIMEOUT.as_mins()))
        })
}
