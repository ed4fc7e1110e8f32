//! The settings that new Pods get while the spec has failed in the canary Pod, so that a drain or a repair costs no member then.
//!
//! A spec that was not tested yet does reach new Pods: a canary Pod needs healthy members, and the edit may be the remedy for a member
//! that is down.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ResourceRequirements;
use quorate_api::cluster::{EtcdClusterSpec, ImageSpec, PodTemplateSpec};
use quorate_etcd::version::Version;
use serde::{Deserialize, Serialize};

use super::canary::{failure, runs_spec, tests_current_spec};
use super::maintenance::lacks_slot;
use super::upgrade_backup::delays_upgrade;
use crate::desired::{Desired, etcd_image, settings};
use crate::manifests::pod::template_hash;
use crate::observed::Inputs;
use crate::versions::can_open;

/// The settings that can keep etcd from starting. Placement is not among them, because the former nodes may be gone.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct LastGood {
    version: String,
    image: Option<ImageSpec>,
    extra_args: BTreeMap<String, String>,
    resources: ResourceRequirements,
    pod_template: Option<PodTemplateSpec>,
}

/// Whether a member serves with the current spec.
fn member_serves_with_spec(inputs: Inputs) -> bool {
    inputs.observed.pods.keys().any(|name| inputs.observed.serves(name) && runs_spec(inputs, name))
}

/// The verified settings for the status.
pub(crate) fn settings_to_record(inputs: Inputs) -> Option<String> {
    let Inputs { desired, observed } = inputs;
    if !member_serves_with_spec(inputs) {
        return observed.record.proven_settings.clone();
    }
    let last_good = LastGood {
        version: desired.version.to_string(),
        image: desired.spec.image.clone(),
        extra_args: desired.spec.extra_args.clone(),
        resources: desired.spec.resources.clone(),
        pod_template: desired.spec.pod_template.clone(),
    };
    serde_json::to_string(&last_good).ok()
}

/// Hash of the current template, if it has failed in the canary Pod, or that Pod waits for a node or an image. The status keeps the hash,
/// because a drain deletes the canary Pod, too.
pub(crate) fn failed_template_hash(inputs: Inputs) -> Option<String> {
    let Inputs { desired, observed } = inputs;
    let roll_out = observed.objects.roll_out.as_ref()?;
    let template = template_hash(desired);
    let canary = observed
        .objects
        .canary_pod
        .as_ref()
        .filter(|pod| !pod.deleting && pod.starts_from.is_none() && tests_current_spec(desired, pod));
    if canary.is_some_and(|pod| pod.ready) || member_serves_with_spec(inputs) {
        return None;
    }
    let has_failed_before =
        roll_out.target == settings::hash(desired) && roll_out.failed.as_ref() == Some(&template);
    (has_failed_before || canary.is_some_and(|pod| failure(pod).or_else(|| pod.awaited()).is_some()))
        .then_some(template)
}

/// The spec with the last verified settings, if the current spec has failed in the canary Pod, or waits for a backup or a slot.
pub(crate) fn spec_with_verified_settings(inputs: Inputs) -> Option<Desired> {
    let Inputs { desired, observed } = inputs;
    let record = &observed.record;
    let has_failed = failed_template_hash(inputs).is_some();
    let awaits_backup = delays_upgrade(inputs);
    if record.cluster_id.is_none() || !(has_failed || awaits_backup || lacks_slot(inputs)) {
        return None;
    }
    let last_good: LastGood = serde_json::from_str(record.proven_settings.as_deref()?).ok()?;
    let version: Version = last_good.version.parse().ok()?;
    // I-13: a minor version other than the spec's is used only while every member still runs it.
    let all_still_run_it =
        record.versions.values().all(|ran| ran.minor == version.minor) && can_open(observed, version.minor);
    if version.minor != desired.version.minor && !all_still_run_it {
        return None;
    }
    let mut spec =
        EtcdClusterSpec { image: last_good.image, extra_args: last_good.extra_args, ..desired.spec.clone() };
    if has_failed || lacks_slot(inputs) {
        spec.resources = last_good.resources;
        spec.pod_template = last_good.pod_template;
    }
    let image = etcd_image(&spec, &desired.installation, version);
    let former = Desired { spec, version, image, ..desired.clone() }.without_cached_hashes();
    // An edit that restarts no member, such as a pull secret, never gets a slot, so it must not wait for one.
    (has_failed || awaits_backup || settings::hash(&former) != settings::hash(desired)).then_some(former)
}
