//! Gathers the evidence of a repair, which is stored with the status that starts it. No step follows before that status is stored.
//! What cannot be read in time is noted, and never holds the repair up.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::LogParams;
use quorate_api::replacement::{DifferingKey, Evidence, Phase};
use quorate_client::error::chain;
use quorate_etcd::MemberId;
use quorate_etcd::key::escaped;
use quorate_plan::actions::StatusUpdate;
use quorate_plan::observed::guard_report::GuardReport;
use quorate_plan::observed::{Inputs, Observed};
use quorate_report::member_log;

use crate::cache::Reads;
use crate::context::Context;

const LOG_DEADLINE: Duration = Duration::from_secs(2);
/// Go's report of a crash lists all goroutines, so the last messages may be far from the end.
const MAX_LOG_LINES: i64 = 2000;
const MAX_LOG_BYTES: i64 = 4 << 20;
const KEYS_DEADLINE: Duration = Duration::from_secs(10);
const MAX_KEYS: usize = 10;
const MAX_KEY_BYTES: usize = 48;

/// The evidence to add to this update, if it starts the replacement of a member that has failed.
pub(super) async fn gather(context: &Context, inputs: Inputs<'_>, update: &StatusUpdate) -> Option<Evidence> {
    let observed = inputs.observed;
    let replacement = observed.objects.replacements.iter().find(|one| one.name == update.name)?;
    let starts = update.status.phase == Some(Phase::Running) && !replacement.has_started();
    if !starts || context.view.reads == Reads::Cached {
        return None;
    }
    let member = update.status.member.as_deref()?;
    let id: MemberId = update.status.member_id.as_deref()?.parse().ok()?;
    if replacement.repair.is_none() && observed.serves(member) && !observed.record.is_discarded(id) {
        return None;
    }
    let mut evidence = Evidence::default();
    let mut gaps = Vec::new();
    match read_log(context, inputs, member).await {
        Ok(log) => evidence.log = log,
        Err(why) => gaps.push(format!("The log was not read: {why}.")),
    }
    // A summary has no panic's own words, but the guard's report does.
    let failed_pod = observed.pods.get(member).filter(|pod| pod.failure().is_some());
    evidence.log.extend(failed_pod.and_then(|pod| pod.last_exit.as_ref()).map(GuardReport::short_sentence));
    if let Some(dispute) = &observed.record.dispute
        && observed.record.is_discarded(id)
    {
        evidence.subject = Some(dispute.subject.clone());
        evidence.last_equal_at = observed.comparison.last_equal.get(&id).map(|time| format!("{time:.0}"));
        match read_keys(context, observed, id).await {
            Ok(keys) => evidence.keys = keys,
            Err(why) => gaps.push(format!("The keys that differ are not known: {why}.")),
        }
    }
    evidence.message = (!gaps.is_empty()).then(|| gaps.join(" "));
    Some(evidence)
}

async fn read_log(context: &Context, inputs: Inputs<'_>, member: &str) -> Result<Vec<String>, String> {
    let Inputs { desired, observed } = inputs;
    let pod = observed.pods.get(member).ok_or("the member has no Pod")?;
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    // A container that was just restarted has not failed yet. In a crash loop the kubelet may have removed the container meanwhile,
    // and then answers with a notice in place of the log.
    let has_restarted = pod.running && pod.failure().is_some();
    for previous in [has_restarted, !has_restarted] {
        let parameters = LogParams {
            container: Some("etcd".to_owned()),
            previous,
            tail_lines: Some(MAX_LOG_LINES),
            limit_bytes: Some(MAX_LOG_BYTES),
            ..LogParams::default()
        };
        let log = tokio::time::timeout(LOG_DEADLINE, pods.logs(member, &parameters)).await;
        let log = log.map_err(|_| "its kubelet does not answer")?.map_err(|error| chain(&error))?;
        let summary = member_log::summary(&log);
        if !summary.is_empty() {
            return Ok(summary);
        }
    }
    Err("the kubelet no longer has it".to_owned())
}

/// The keys in which a member differs from the voters whose data stay.
async fn read_keys(
    context: &Context,
    observed: &Observed,
    id: MemberId,
) -> Result<Vec<DifferingKey>, String> {
    let members = observed.participants(|answer| {
        answer.quorum.is_some() && (answer.member_id == id || !observed.record.is_discarded(answer.member_id))
    });
    if !members.contains_key(&id) {
        return Err("the member does not serve".to_owned());
    }
    let identity = observed.credentials.operator.clone();
    let keys = context.etcd.differing_keys(members, identity, MAX_KEYS, KEYS_DEADLINE).await?;
    let keys = keys.into_iter().map(|(mut key, mut revisions)| {
        key.truncate(MAX_KEY_BYTES.min(key.len() / 2));
        let revision = revisions.remove(&id);
        DifferingKey { key_start: escaped(&key), revision, expected_revision: revisions.into_values().next() }
    });
    Ok(keys.collect())
}
