//! A stopped cluster restarts from a backup, if `spec.startFrom.givesUp` names the ID of its present data.
//!
//! | members' Pods | the backup, in a Pod of its own | next |
//! |---|---|---|
//! | some | not tested | a message: the cluster must hibernate first |
//! | none | not tested | it is tested |
//! | none | cannot be restored | a message; without `givesUp` the cluster wakes with its present data |
//! | none | etcd serves it | a bootstrap is recorded, and that begins with the backup |
//!
//! **Invariants:**
//! - Before etcd has served the backup, nothing of the present cluster changes.
//! - The present data stay on their volumes, which no new member uses.
//! - The restore happens once, because the new cluster has another ID.

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::{Draft, Ensure, Plan, plan_to_store};
use crate::cluster::Cluster;
use crate::facts::bootstrap::new_bootstrap_record;
use crate::facts::canary::failure;
use crate::facts::restore::{is_tested_by, ordered_by, test_failure, wanted};
use crate::manifests::canary::canary_manifest;
use crate::observed::record::{MAX_BOOTSTRAP_ATTEMPTS, Record};
use crate::observed::{Inputs, Observed};

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let inputs = cluster.inputs;
    let Inputs { desired, observed } = inputs;
    match observed.objects.canary_pod.as_ref().filter(|pod| !pod.deleting) {
        Some(pod) if !is_tested_by(inputs, pod) => {
            plan.ensure.push(Ensure::DeleteCanary { uid: pod.uid.clone() });
        }
        Some(pod) if pod.ready => plan.replace(Some(begin_again(inputs))),
        Some(pod) => {
            plan.report_all(test_failure(inputs).map(|why| Restoring::Failed { why }));
            // An ended Pod is recreated: only another attempt notices an edit of a Secret or of the bucket, and a disrupted
            // Pod has no result.
            if pod.ended() {
                plan.ensure.push(Ensure::DeleteCanary { uid: pod.uid.clone() });
            }
        }
        None => {
            let Some(member) = observed.record.members.keys().next() else { return };
            plan.ensure.push(Ensure::CreateCanary {
                manifest: canary_manifest(desired, member, wanted(desired, observed)),
            });
        }
    }
}

/// Why the backup cannot be restored, if the plan has found that. The caller can then end the restore; the rules alone would try
/// again and again, while no member serves.
pub fn failed(observed: &Observed, plan: &Plan) -> Option<String> {
    let former_members_run = observed.record.cluster_id.is_some() && !observed.pods.is_empty();
    if former_members_run
        || !plan.findings.iter().any(|finding| finding.reason == ClusterReason::RestoreFailed)
    {
        return None;
    }
    observed.pods.values().chain(&observed.objects.canary_pod).find_map(failure)
}

#[derive(Debug, thiserror::Error)]
enum Restoring {
    #[error(
        "The backup of spec.startFrom cannot be restored: {why}. Nothing was changed. Correct spec.startFrom, or remove it to restart the cluster with its current data."
    )]
    Failed { why: String },
    #[error(
        "The cluster restarts from the data that {origin} names. Its former data are kept on the volumes {volumes}."
    )]
    Begins { origin: String, volumes: String },
    #[error(
        "The cluster restarts from the data that {origin} names. No volume with its former data is left."
    )]
    BeginsWithoutVolumes { origin: String },
}

impl From<Restoring> for Finding {
    fn from(state: Restoring) -> Self {
        match state {
            Restoring::Failed { .. } => Self::stalled(ClusterReason::RestoreFailed, state),
            Restoring::Begins { .. } | Restoring::BeginsWithoutVolumes { .. } => {
                Self::waiting(ClusterReason::VolumeRetired, state)
            }
        }
    }
}

/// Plans a bootstrap from a backup in the place of the present data, which stay on their volumes.
fn begin_again(inputs: Inputs) -> Plan {
    let record = &inputs.observed.record;
    let earlier_restores =
        record.bootstrap.as_ref().map_or(0, |bootstrap| bootstrap.incarnation) / MAX_BOOTSTRAP_ATTEMPTS;
    let bootstrap = new_bootstrap_record(inputs, (earlier_restores + 1) * MAX_BOOTSTRAP_ATTEMPTS, 1);
    // The backup may need the grown quota, too.
    let grown_quota = record.grown_quota;
    let mut plan = plan_to_store(Record { bootstrap: Some(bootstrap), grown_quota, ..Record::default() });
    let origin = ordered_by(inputs.desired)
        .map_or("spec.startFrom".to_owned(), |name| format!("the EtcdRestore {name}"));
    let kept: Vec<&str> = record
        .members
        .keys()
        .map(String::as_str)
        .filter(|name| inputs.observed.volumes.contains_key(*name))
        .collect();
    plan.report(if kept.is_empty() {
        Restoring::BeginsWithoutVolumes { origin }
    } else {
        Restoring::Begins { origin, volumes: kept.join(", ") }
    });
    plan
}
