//! Compares the keys of guests and members, in the background. etcd's own hash would keep clients waiting, differs between minor
//! versions, and is refused by a learner.
//!
//! The revision is the highest that any has reported. At a lower one, a member that has skipped the last write would look equal.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use jiff::{SignedDuration, Timestamp};
use quorate_api::handover::Goal;
use quorate_etcd::MemberId;
use quorate_etcd::survey::{Answer, Silence};
use quorate_plan::desired::Desired;
use quorate_plan::observed::Observed;
use quorate_plan::observed::guests::{KeyHashes, Route};
use tokio::task::JoinSet;

use crate::context::Context;

/// How long an observation waits for the result.
const PATIENCE: Duration = Duration::from_millis(200);
/// A member that has applied the log, and lacks the revision after this time, has skipped a write.
const SETTLING: SignedDuration = SignedDuration::from_secs(5);
/// How long equal keys count, and after which time others are compared again.
const EQUAL_FOR: SignedDuration = SignedDuration::from_hours(1);
const DIFFERENT_FOR: SignedDuration = SignedDuration::from_mins(1);

/// The comparison of one set of members. It ends when one of them joins, leaves or stops answering.
#[derive(Debug, Default)]
pub(crate) struct GuestKeys {
    members: Vec<MemberId>,
    /// The revision and the raft index that all must reach, and since when.
    target: Option<(i64, u64, Timestamp)>,
    reading: JoinSet<Result<KeyHashes, Silence>>,
    /// The last result, and when it is repeated.
    result: Option<(KeyHashes, Timestamp)>,
}

/// The result for those that answer now, if there is one.
pub(super) async fn compare(context: &Context, desired: &Desired, observed: &Observed) -> Option<KeyHashes> {
    let mut state: GuestKeys = context.memory.take(&desired.uid);
    let guests = observed
        .guests
        .asked
        .iter()
        .filter_map(|(id, guest)| Some((id.to_string(), guest.answer.as_ref().ok()?)));
    let own = observed.known_answers().map(|(name, answer)| (name.clone(), answer));
    let answering = guests.filter(|(_, answer)| answer.quorum.is_some()).chain(own);
    let members: BTreeMap<MemberId, (Route, &Answer)> = answering
        .filter_map(|(via, answer)| Some((answer.member_id, (observed.route(&via)?, answer))))
        .collect();
    let has_guests = !observed.record.guests.is_empty() || !observed.guests.asked.is_empty();
    if !has_guests || members.is_empty() || desired.goal() == Some(Goal::Give) {
        return None;
    }
    if !state.members.iter().eq(members.keys()) {
        state = GuestKeys { members: members.keys().copied().collect(), ..GuestKeys::default() };
    }
    let now = context.now();
    if state.reading.is_empty() && state.result.as_ref().is_none_or(|(_, until)| *until <= now) {
        state.begin(context, members, now);
    }
    if let Ok(Some(Ok(read))) = tokio::time::timeout(PATIENCE, state.reading.join_next()).await {
        match read {
            Ok(keys) => {
                let are_equal = keys.values().min() == keys.values().max();
                state.result = Some((keys, now + if are_equal { EQUAL_FOR } else { DIFFERENT_FOR }));
            }
            Err(why) => tracing::info!(
                cluster = desired.name,
                "the keys of guests and members were not compared: {why}"
            ),
        }
    }
    let keys = state.result.as_ref().map(|(keys, _)| keys.clone());
    context.memory.keep(&desired.uid, state);
    keys
}

impl GuestKeys {
    fn begin(&mut self, context: &Context, members: BTreeMap<MemberId, (Route, &Answer)>, now: Timestamp) {
        let answers = || members.values().map(|(_, answer)| *answer);
        let (revision, index, since) = *self.target.get_or_insert_with(|| {
            let revision = answers().map(|answer| answer.revision).max().unwrap_or_default();
            (revision, answers().map(|answer| answer.applied_index).max().unwrap_or_default(), now)
        });
        let has_skipped = |answer: &Answer| answer.applied_index >= index && since + SETTLING <= now;
        if !answers().all(|answer| answer.revision >= revision || has_skipped(answer)) {
            return;
        }
        self.target = None;
        let read = members.into_iter().map(|(id, (Route { address, identity, login }, answer))| {
            let (etcd, has_revision) = (context.etcd_as(login), answer.revision >= revision);
            async move {
                if !has_revision {
                    return Ok((id, None));
                }
                etcd.hash_keys(address, identity, revision).await.map(|keys| (id, Some(keys.hash)))
            }
        });
        let read = try_join_all(read);
        self.reading.spawn(async move { Ok(read.await?.into_iter().collect()) });
    }
}
