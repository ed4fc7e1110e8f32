//! Asks voters for the hash of their data, in the background: an observation waits for the answer for a moment, and the
//! next ones continue without it. `comparison` decides which member is asked, and when.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::try_join_all;
use jiff::Timestamp;
use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::reason::Reason;
use quorate_etcd::MemberId;
use quorate_etcd::hash::{Hashes, KeyHash, compare};
use quorate_etcd::survey::{Alarm, Answer, Silence};
use quorate_etcd::version::Minor;
use quorate_plan::desired::Desired;
use quorate_plan::observed::Observed;
use quorate_plan::observed::comparison::{Comparisons, HashParameters, Starts, Voters};
use quorate_plan::observed::member_volume::Intent;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::context::Context;

/// Time that an observation waits for hashes. Small databases are all compared within it, and the rest of the
/// observation does not become outdated.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same while keys are read. That takes seconds or minutes, and every step of a repair would otherwise take a second longer.
const GLANCE: Duration = Duration::from_millis(1);

/// So many clusters are compared as soon as an operator starts.
const AT_ONCE: u32 = 10;
/// Each further one adds this to the time in which all are.
const ONE_COMPARISON: Duration = Duration::from_secs(4);

/// The comparisons of one cluster, and the request that is running. They are kept in memory only.
#[derive(Debug, Default)]
pub struct HashRounds {
    comparisons: Comparisons,
    /// At most one request.
    question: Question,
    /// Whether it reads keys, so that no member stops serving for it.
    reads_keys: bool,
    /// When the first comparison by this operator is due, while the cluster is healthy and these processes run.
    first: Option<(Timestamp, Starts)>,
}

/// A request, with its answer and when that came. The next observation may be minutes later.
type Question = JoinSet<(Result<Reply, Silence>, Instant)>;

fn spawn(question: &mut Question, request: impl Future<Output = Result<Reply, Silence>> + Send + 'static) {
    question.spawn(async { (request.await, Instant::now()) });
}

#[derive(Debug)]
enum Reply {
    /// etcd's own hash of the asked member.
    One(KeyHash),
    /// The hashes of all voters' keys.
    All(Hashes),
}

/// Adds to `observed` the result of the last comparison of all voters, and starts the next comparison when it is due.
pub(crate) async fn verify(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    observed: &mut Observed,
) {
    let voters = voters(desired, observed);
    let mut verification = context.memory.take_hash_rounds(&desired.uid);
    let HashRounds { comparisons, question, reads_keys, first } = &mut verification;
    let is_healthy = status.is_some_and(|status| status.reason == Some(Reason::Healthy.to_string()));
    let (at, starts) =
        first.get_or_insert_with(|| (context.now() + delay(context.view.objects), voters.starts.clone()));
    if !is_healthy || voters.urgent || voters.changes_minor || *starts != voters.starts {
        *at = Timestamp::MIN;
    }
    if context.now() < *at {
        return context.memory.keep_hash_rounds(&desired.uid, verification);
    }
    if comparisons.is_in_vain(&voters, *reads_keys) {
        *question = JoinSet::new();
    }
    let end = Instant::now() + PATIENCE;
    loop {
        if let Some((id, revision)) = comparisons.next(&voters, context.now()) {
            *reads_keys =
                observed.known_answers().any(|(_, answer)| answer.is_large()) && !is_doubted(observed);
            if *reads_keys {
                read_keys(context, observed, &voters, revision, question);
            } else {
                ask(context, observed, id, revision, question);
            }
        }
        let end = if *reads_keys { end.min(Instant::now() + GLANCE) } else { end };
        let Ok(Some(answer)) = timeout_at(end, question.join_next()).await else { break };
        let ended = context.now() - answer.as_ref().map_or(Duration::ZERO, |(_, at)| at.elapsed());
        let hash = answer.ok().and_then(|(answer, _)| {
            answer
                .inspect_err(|silence| {
                    tracing::info!(cluster = desired.name, "a member has not returned its hash: {silence}");
                })
                .ok()
        });
        match hash {
            Some(Reply::One(hash)) => comparisons.answered(&voters, Some(hash), ended),
            Some(Reply::All(hashes)) => {
                tracing::info!(cluster = desired.name, result = ?compare(&hashes), "the members' keys were compared");
                comparisons.answered_together(&voters, Some(hashes), ended);
            }
            None => comparisons.answered(&voters, None, ended),
        }
    }
    observed.hashes = comparisons.known(&voters);
    observed.is_not_compared = comparisons.keeps_failing();
    observed.reads_keys = *reads_keys && comparisons.reader().is_some();
    let reader = comparisons.reader().filter(|_| !*reads_keys);
    context.memory.keep_hash_rounds(&desired.uid, verification);
    if let Some((name, _)) = observed.record.members.iter().find(|(_, id)| Some(**id) == reader) {
        spare(observed, name.clone(), "it is reading its database for a comparison with the other members");
    }
}

/// Spreads the first comparisons of many clusters over up to an hour, and so all later ones.
fn delay(clusters: u32) -> Duration {
    (ONE_COMPARISON * clusters.saturating_sub(AT_ONCE)).min(Duration::from_hours(1)).mul_f64(rand::random())
}

/// Whether etcd has found that data differ. That may be in old values, which only its own hash covers.
fn is_doubted(observed: &Observed) -> bool {
    observed.alarms().iter().any(|(_, alarm)| *alarm == Alarm::Corrupt)
}

/// All at the same time, so that the revision is not compacted before the last one has been read.
fn read_keys(
    context: &Context,
    observed: &Observed,
    voters: &Voters,
    revision: i64,
    question: &mut Question,
) {
    let members = observed.record.members.iter().filter(|(_, id)| voters.starts.contains_key(id));
    let members: Vec<_> =
        members.filter_map(|(name, id)| Some((*id, observed.addresses.get(name)?.clone()))).collect();
    let (etcd, identity) = (context.etcd.clone(), observed.credentials.operator.clone());
    spawn(question, async move {
        let read = members.into_iter().map(|(id, address)| {
            etcd.hash_keys(address, identity.clone(), revision).map_ok(move |hash| (id, hash))
        });
        Ok(Reply::All(try_join_all(read).await?.into_iter().collect()))
    });
}

fn ask(context: &Context, observed: &Observed, id: MemberId, revision: i64, question: &mut Question) {
    let member = observed.record.members.iter().find(|(_, member)| **member == id);
    let address = member.and_then(|(name, _)| observed.addresses.get(name)).cloned();
    let (etcd, identity) = (context.etcd.clone(), observed.credentials.operator.clone());
    spawn(question, async move {
        let address = address.ok_or("it has no address")?;
        etcd.hash(address, identity, revision).await.map(Reply::One)
    });
}

/// A member that computes its hash or is defragmented answers no client meanwhile. So it counts as not serving, which prevents every
/// action that needs it, and as ready, because it is not down.
pub(super) fn spare(observed: &mut Observed, name: String, why: &str) {
    if let Some(pod) = observed.pods.get_mut(&name) {
        pod.ready = true;
    }
    observed.survey.insert(name, Err(why.to_owned()));
}

/// The recorded voters, and whether they can be asked: all of them must serve, and run the same minor version, because
/// another one may compute the hash differently.
fn voters(desired: &Desired, observed: &Observed) -> Voters {
    let record = &observed.record;
    let ids: BTreeSet<MemberId> = record
        .members
        .iter()
        .filter(|(name, _)| !record.joining.contains(*name))
        .map(|(_, id)| *id)
        .collect();
    let running_since = |name: &String| observed.pods.get(name).and_then(|pod| pod.running_since);
    let starts = record.members.iter().filter(|(_, id)| ids.contains(id));
    let starts = starts.map(|(name, id)| (*id, running_since(name))).collect();
    let serving = observed.known_answers().filter(|(_, answer)| answer.quorum.is_some());
    let serving: Vec<&Answer> =
        serving.map(|(_, answer)| answer).filter(|answer| ids.contains(&answer.member_id)).collect();
    let minors: BTreeSet<_> =
        serving.iter().map(|answer| answer.version.rsplit_once('.').map(|(minor, _)| minor)).collect();
    let can_be_asked =
        serving.len() == ids.len() && ids.len() > 1 && minors.len() == 1 && record.defragmentation.is_none();
    let revision = serving.iter().map(|answer| answer.revision).min().filter(|_| can_be_asked);
    let leader = serving.iter().find_map(|answer| answer.leader);
    let waits = observed.volumes.values().any(|volume| matches!(volume.intent, Some(Intent::Compare(_))));
    let bytes = serving
        .iter()
        .filter_map(|answer| u64::try_from(answer.db_used_bytes).ok())
        .max()
        .unwrap_or_default();
    let wanted = desired.release.next.as_ref().map_or(desired.version.minor, |next| next.version.minor);
    let changes_minor =
        observed.known_answers().any(|(_, answer)| Minor::of(&answer.version) != Some(wanted));
    Voters {
        starts,
        at: revision.map(|revision| HashParameters { revision, leader }),
        urgent: waits || is_doubted(observed),
        bytes,
        changes_minor,
    }
}
