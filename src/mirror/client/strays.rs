//! Finds endpoints that belong to another cluster than the rest of their side, such as a member that was wiped and started alone.

use std::collections::BTreeMap;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_etcd::ClusterId;
use tokio::time::{Instant, timeout_at};

use super::connect::{Access, OTHER_ENDPOINTS_TIMEOUT, reach};
use super::target::with_deadline;
use crate::config::MirrorId;
use crate::store::checkpoint::Checkpoint;

/// What an endpoint has answered.
struct Answer {
    cluster: ClusterId,
    /// The source cluster that the endpoint's checkpoint names, if it has a checkpoint.
    source_cluster: Option<ClusterId>,
}

type Answers<'a> = BTreeMap<&'a String, Answer>;

/// Source and target without their stray endpoints. The target is the cluster with the checkpoint, and the source the one that
/// the checkpoint names. Fails if the endpoints of a side disagree and none of them is the recorded cluster.
pub(crate) async fn remove_stray_endpoints(
    source: &Access,
    target: &Access,
    id: &MirrorId,
) -> Result<[Access; 2], String> {
    if source.endpoints.len() < 2 && target.endpoints.len() < 2 {
        return Ok([source.clone(), target.clone()]);
    }
    let (sources, targets) = tokio::join!(ask_all_endpoints(source, id), ask_all_endpoints(target, id));
    let recorded = targets.values().find(|answer| answer.source_cluster.is_some());
    Ok([
        keep_matching_endpoints(
            "source",
            source,
            &sources,
            recorded.and_then(|answer| answer.source_cluster),
        )?,
        keep_matching_endpoints("target", target, &targets, recorded.map(|answer| answer.cluster))?,
    ])
}

/// Asks all endpoints. After the first answer the others have a short deadline, so that a member that is down delays little.
async fn ask_all_endpoints<'a>(side: &'a Access, id: &MirrorId) -> Answers<'a> {
    let asked = side.endpoints.iter().map(async |endpoint| {
        let client = reach(&Access { endpoints: vec![endpoint.clone()], ..side.clone() }).await.ok()?;
        let Ok(read) = with_deadline(client.kv_client().get(id.key("checkpoint"), None)).await else {
            // The user of a source may lack the permission for the mirror's own keys.
            let members = with_deadline(client.cluster_client().member_list()).await.ok()?;
            return Some((
                endpoint,
                Answer { cluster: ClusterId(members.header()?.cluster_id()), source_cluster: None },
            ));
        };
        let checkpoint = read.kvs().first().and_then(|stored| Checkpoint::parse(stored.value()).ok());
        let source_cluster = checkpoint.map(|checkpoint| checkpoint.source.cluster);
        Some((endpoint, Answer { cluster: ClusterId(read.header()?.cluster_id()), source_cluster }))
    });
    let mut asked: FuturesUnordered<_> = asked.collect();
    let mut answers = Answers::new();
    let mut deadline = Instant::now() + OTHER_ENDPOINTS_TIMEOUT;
    while let Ok(Some(answer)) = timeout_at(deadline, asked.next()).await {
        if answers.is_empty() && answer.is_some() {
            deadline = Instant::now() + OTHER_ENDPOINTS_TIMEOUT;
        }
        answers.extend(answer);
    }
    answers
}

fn keep_matching_endpoints(
    name: &str,
    side: &Access,
    answers: &Answers,
    recorded: Option<ClusterId>,
) -> Result<Access, String> {
    let clusters = || answers.values().map(|answer| answer.cluster);
    if clusters().min() == clusters().max() {
        return Ok(side.clone());
    }
    let descriptions: Vec<String> =
        answers.iter().map(|(endpoint, answer)| format!("{endpoint} is {}", answer.cluster)).collect();
    let disagreement =
        format!("the endpoints of the {name} belong to different clusters ({})", descriptions.join(", "));
    let Some(recorded) = recorded.filter(|recorded| clusters().any(|cluster| cluster == *recorded)) else {
        return Err(format!(
            "{disagreement}; remove the wrong endpoint, or let its member rejoin its cluster"
        ));
    };
    tracing::warn!("{disagreement}; only those of {recorded} are used, which the checkpoint belongs to");
    let is_kept = |endpoint: &&String| answers.get(endpoint).is_none_or(|answer| answer.cluster == recorded);
    Ok(Access { endpoints: side.endpoints.iter().filter(is_kept).cloned().collect(), ..side.clone() })
}
