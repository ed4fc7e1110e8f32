//! Tries an edited spec in a Pod of its own, before any member is restarted for it. So an image that cannot be pulled, or
//! a flag or value that etcd does not accept, costs no member.
//!
//! The spec is verified when etcd is ready in the canary Pod, or when a member already runs with it. The status records that,
//! and the Pod is deleted then, however long the roll-out takes. The Pod is created only
//! after the status says that members wait for a restart, and the status says so until the Pod is gone. So no crash leaves
//! it behind.
//!
//! The Pod requests little, so that full nodes hold up no edit. If members are to get more resources than they have, it
//! requests these: the first member that restarts would find no node either.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_api::quantity::parse_billionths;
use quorate_etcd::version::Minor;

use crate::desired::{Desired, settings};
use crate::manifests::pod::template_hash;
use crate::observed::Inputs;
use crate::observed::drift::was_made_from;
use crate::observed::guard_report::GuardReport;
use crate::observed::member_pod::{MemberPod, READY};

/// Whether the status has on record that the current spec has worked in the canary Pod.
pub(crate) fn has_passed(Inputs { desired, observed }: Inputs) -> bool {
    let roll_out = observed.roll_out.as_ref().filter(|roll_out| roll_out.target == settings::hash(desired));
    roll_out.is_some_and(|roll_out| roll_out.passed == Some(template_hash(desired)))
}

/// Hash of the current template for the status, if it has worked in the canary Pod.
pub(crate) fn verified_template_hash(inputs: Inputs) -> Option<String> {
    let Inputs { desired, observed } = inputs;
    let passes = |pod: &MemberPod| pod.ready && pod.starts_from.is_none() && tries_spec(desired, pod);
    (has_passed(inputs) || observed.canary_pod.as_ref().is_some_and(passes)).then(|| template_hash(desired))
}

/// Whether a member runs with the current spec, and with the etcd that this names. A Pod that was made anew before the canary Pod
/// may have another one in its image, and one that waits for its resources shows nothing about them.
pub(crate) fn runs_spec(inputs: Inputs, name: &str) -> bool {
    let Inputs { desired, observed } = inputs;
    let answer = observed.survey.get(name).and_then(|answer| answer.as_ref().ok());
    let is_another = answer
        .and_then(|answer| Minor::of(&answer.version))
        .is_some_and(|minor| minor != desired.version.minor);
    let current = settings::hash(desired);
    let runs =
        |pod: &MemberPod| pod.settings.as_ref() == Some(&current) && pod.ready && pod.resizing.is_none();
    // Placement and the way to pull the image restart no member, but every restart brings them.
    let has_template = |pod: &MemberPod| {
        pod.template.as_ref().is_none_or(|has| *has == template_hash(desired) || was_made_from(desired, pod))
    };
    observed.pods.get(name).is_some_and(|pod| runs(pod) && has_template(pod)) && !is_another
}

/// Whether a Pod may have less of its node than these requests. An amount that cannot be read counts as the largest.
pub(crate) fn has_less(pod: &MemberPod, wanted: &BTreeMap<String, Quantity>) -> bool {
    let amount = |quantity: &Quantity| parse_billionths(&quantity.0).unwrap_or(u128::MAX);
    pod.resizing.is_some()
        || wanted
            .iter()
            .any(|(name, wanted)| pod.requests.get(name).is_none_or(|has| amount(has) < amount(wanted)))
}

/// Whether the Pod tries the present spec, on a node that it can find, and with a guard. If its node cannot mount the guard, the
/// next Pod gets a copy.
pub(crate) fn tries_spec(desired: &Desired, pod: &MemberPod) -> bool {
    let current = Some(settings::hash(desired));
    let is_current = pod.ready || pod.template.as_deref() == Some(&template_hash(desired));
    pod.settings == current && is_current && !pod.lacks_guard
}

const SIGTERM: i32 = 15;

/// Why members would not start with the spec or the backup that a Pod tries, if it has shown that, or has waited too long to show anything.
pub fn failure(pod: &MemberPod) -> Option<String> {
    if pod.disrupted {
        return None;
    }
    let untried = |why: String| match pod.starts_from {
        Some(_) => format!("the data were not tried, because {why}"),
        None => why,
    };
    if let Some(why) = &pod.evicted {
        return Some(untried(format!("its Pod was evicted: {}", why.trim())));
    }
    if let Some(why) = &pod.lacks_backup {
        return Some(why.clone());
    }
    if pod.lacks_guard || pod.awaited().is_some() {
        return None;
    }
    // A kubelet stops the Pod at its deadline, or when its node shuts down. That says nothing about a spec.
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
        return Some(untried(format!("its Pod finds no node: {why}")));
    }
    let waiting = pod.waiting.as_deref().filter(|waiting| !waiting.starts_with("ContainerCreating"));
    waiting
        .filter(|waiting| !waiting.starts_with("PodInitializing"))
        .or(pod.stuck.as_deref())
        .map(|why| untried(why.to_owned()))
        .or_else(|| {
            (pod.is_late && !pod.ready && pod.starts_from.is_none())
                .then(|| format!("its Pod is not ready after {} minutes", READY.as_mins()))
        })
}
