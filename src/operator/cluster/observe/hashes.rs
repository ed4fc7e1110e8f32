//! Asks voters for the hash of their data, in the background: an observation waits for the answer for a moment, and the
//! next ones continue without it. `comparison` decides which member is asked, and when.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_etcd::MemberId;
use quorate_etcd::hash::KeyHash;
use quorate_etcd::survey::{Alarm, Answer, Silence};
use quorate_etcd::version::Minor;
use quorate_plan::desired::Desired;
use quorate_plan::observed::Observed;
use quorate_plan::observed::comparison::{Comparisons, HashParameters, Voters};
use quorate_plan::observed::member_volume::Intent;
use tokio::task::JoinSet;

use crate::context::Context;

/// Time that an observation waits for hashes. Small databases are all compared within it, and the rest of the
/// observation does not become outdated.
const PATIENCE: Duration = Duration::from_secs(1);

/// The comparisons of one cluster, and the request that is running. They are kept in memory only.
#[derive(Debug, Default)]
pub struct HashRounds {
    comparisons: Comparisons,
    /// At most one request.
    question: JoinSet<Result<KeyHash, Silence>>,
}

/// Adds to `observed` the result of the last comparison of all voters, and starts the next comparison when it is due.
pub(crate) async fn verify(context: &Context, desired: &Desired, observed: &mut Observed) {
    let voters = voters(desired, observed);
    let mut verification = context.memory.take_hash_rounds(&desired.uid);
    let HashRounds { comparisons, question } = &mut verification;
    if comparisons.is_in_vain(&voters) {
        *question = JoinSet::new();
    }
    let mut end = std::pin::pin!(tokio::time::sleep(PATIENCE));
    loop {
        if let Some((id, revision)) = comparisons.next(&voters, context.now()) {
            ask(context, observed, id, revision, question);
        }
        let answer = tokio::select! {
            biased;
            answer = question.join_next() => answer,
            () = &mut end => None,
        };
        let Some(answer) = answer else { break };
        let hash = answer.ok().and_then(|answer| {
            answer
                .inspect_err(|silence| {
                    tracing::info!(cluster = desired.name, "a member has not returned its hash: {silence}");
                })
                .ok()
        });
        comparisons.answered(&voters, hash, context.now());
    }
    observed.hashes = comparisons.known(&voters);
    let reader = comparisons.reader();
    context.memory.keep_hash_rounds(&desired.uid, verification);
    if let Some(reader) = reader {
        spare(observed, reader);
    }
}

fn ask(
    context: &Context,
    observed: &Observed,
    id: MemberId,
    revision: i64,
    question: &mut JoinSet<Result<KeyHash, Silence>>,
) {
    let member = observed.record.members.iter().find(|(_, member)| **member == id);
    let address = member.and_then(|(name, _)| observed.addresses.get(name)).cloned();
    let (etcd, identity) = (context.etcd.clone(), observed.credentials.operator.clone());
    question.spawn(async move {
        let address = address.ok_or("it has no address")?;
        etcd.hash(address, identity, revision).await
    });
}

/// A member that computes its hash answers no client meanwhile. So it counts as not serving, which prevents every
/// action that needs it, and as ready, because it is not down.
fn spare(observed: &mut Observed, reader: MemberId) {
    let name = observed.record.members.iter().find(|(_, id)| **id == reader).map(|(name, _)| name.clone());
    let Some(name) = name else { return };
    if let Some(pod) = observed.pods.get_mut(&name) {
        pod.ready = true;
    }
    observed
        .survey
        .insert(name, Err("it is reading its database for a comparison with the other members".to_owned()));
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
    let can_be_asked = serving.len() == ids.len() && ids.len() > 1 && minors.len() == 1;
    let revision = serving.iter().map(|answer| answer.revision).min().filter(|_| can_be_asked);
    let leader = serving.iter().find_map(|answer| answer.leader);
    let waits = observed.volumes.values().any(|volume| matches!(volume.intent, Some(Intent::Compare(_))));
    let doubted = observed.alarms().iter().any(|(_, alarm)| *alarm == Alarm::Corrupt);
    let wanted = desired.release.next.as_ref().map_or(desired.version.minor, |next| next.version.minor);
    let changes_minor =
        observed.known_answers().any(|(_, answer)| Minor::of(&answer.version) != Some(wanted));
    Voters {
        starts,
        at: revision.map(|revision| HashParameters { revision, leader }),
        urgent: waits || doubted,
        changes_minor,
    }
}
