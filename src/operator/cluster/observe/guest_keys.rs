//! Compares the keys of guests and members, in the background. etcd's own hash would keep clients waiting, differs between minor
//! versions, and is refused by a learner.
//!
//! The keys are read at the highest revision that any guest or member has reported. At a lower one, a member that has skipped
//! the last write would look equal.
//!
//! Beside guests with etcd 3.4, each comparison also looks for empty passwords (H-8).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_api::handover::Goal;
use quorate_etcd::MemberId;
use quorate_etcd::hash::WithCredentials;
use quorate_etcd::membership::Members;
use quorate_etcd::progress::Progress;
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::{Answer, NoAnswer};
use quorate_plan::desired::Desired;
use quorate_plan::observed::Observed;
use quorate_plan::observed::guests::KeyHashes;
use tokio::task::JoinSet;

/// How long an observation waits for the result.
const OBSERVATION_WAIT: Duration = Duration::from_millis(200);
/// A member that has applied the log, and lacks the revision after this time, has skipped a write.
const REVISION_CATCH_UP_TIMEOUT: SignedDuration = SignedDuration::from_secs(5);
/// Pause before keys that were all equal are compared again.
const EQUAL_RESULT_LIFETIME: SignedDuration = SignedDuration::from_hours(1);
/// Pause before a comparison that has found a fault is repeated.
const DIFFERENT_RESULT_LIFETIME: SignedDuration = SignedDuration::from_mins(1);
/// A failure is reported after this many in a row.
const FAILURES_BEFORE_REPORT: u32 = 3;

/// The comparison of one set of members. It ends when one of them joins, leaves or stops answering.
#[derive(Debug, Default)]
pub(crate) struct GuestKeys {
    members: Vec<MemberId>,
    target: Option<Target>,
    reading: JoinSet<Result<Outcome, NoAnswer>>,
    /// The last result, and when the comparison is repeated.
    result: Option<(Outcome, Timestamp)>,
    progress: Progress,
    failures: Option<Failures>,
}

/// The result of one comparison.
#[derive(Clone, Debug)]
struct Outcome {
    keys: KeyHashes,
    empty_passwords: Vec<Vec<u8>>,
}

impl Outcome {
    fn lifetime(&self) -> SignedDuration {
        let is_clean =
            self.keys.values().min() == self.keys.values().max() && self.empty_passwords.is_empty();
        if is_clean { EQUAL_RESULT_LIFETIME } else { DIFFERENT_RESULT_LIFETIME }
    }
}

/// The revision and the raft index that all members must reach before their keys are read, and since when that is awaited.
#[derive(Clone, Copy, Debug)]
struct Target {
    revision: i64,
    index: u64,
    since: Timestamp,
}

/// The failures since the last result, with the cause and the time of the latest.
#[derive(Debug)]
struct Failures {
    count: u32,
    why: NoAnswer,
    at: Timestamp,
}

impl Failures {
    /// The pause after a failure doubles, up to about a minute.
    fn is_pause_over(&self, now: Timestamp) -> bool {
        now.duration_since(self.at).abs() >= SignedDuration::from_millis(500 << self.count.min(7))
    }
}

/// Adds to `observed` the result for the guests and members that answer now, if there is one. Returns the state for the next
/// observation.
pub(super) async fn compare_guest_keys(
    mut state: GuestKeys,
    etcd: &Arc<dyn Members>,
    desired: &Desired,
    observed: &mut Observed,
    now: Timestamp,
) -> GuestKeys {
    let guests =
        observed.guests.asked.iter().filter_map(|(id, guest)| {
            Some((id.to_string(), guest.answer.as_ref().ok()?, ReadLimits::default()))
        });
    let own = observed.known_answers().map(|(name, answer)| (name.clone(), answer, observed.read_limits()));
    let answering = guests.filter(|(_, answer, _)| answer.quorum.is_some()).chain(own);
    let members: BTreeMap<MemberId, (WithCredentials, &Answer)> = answering
        .filter_map(|(via, answer, limits)| {
            Some((answer.member_id, (observed.route(&via)?.for_comparison(answer, limits), answer)))
        })
        .collect();
    let has_guests = !observed.record.guests.is_empty() || !observed.guests.asked.is_empty();
    if !has_guests || members.values().all(|(_, answer)| answer.learner) || desired.goal() == Some(Goal::Give)
    {
        return GuestKeys::default();
    }
    if !state.members.iter().eq(members.keys()) {
        state = GuestKeys { members: members.keys().copied().collect(), ..GuestKeys::default() };
    }
    let may_retry = state.failures.as_ref().is_none_or(|failures| failures.is_pause_over(now));
    if state.reading.is_empty() && may_retry && state.result.as_ref().is_none_or(|(_, until)| *until <= now) {
        state.start_comparison(etcd, members, now);
    }
    if let Ok(Some(Ok(read))) = tokio::time::timeout(OBSERVATION_WAIT, state.reading.join_next()).await {
        match read {
            Ok(outcome) => {
                state.failures = None;
                let until = now + outcome.lifetime();
                state.result = Some((outcome, until));
            }
            Err(why) => {
                tracing::info!(
                    cluster = desired.name,
                    "the keys of guests and members were not compared: {why}"
                );
                let count = state.failures.as_ref().map_or(1, |failures| failures.count.saturating_add(1));
                state.failures = Some(Failures { count, why, at: now });
            }
        }
    }
    let lasting_failures =
        state.failures.as_ref().filter(|failures| failures.count >= FAILURES_BEFORE_REPORT);
    observed.guests.keys_error = lasting_failures.map(|failures| failures.why.clone());
    // An earlier result does not count while the comparison keeps failing (W-5).
    let outcome =
        if lasting_failures.is_none() { state.result.as_ref().map(|(outcome, _)| outcome) } else { None };
    observed.guests.keys = outcome.map(|outcome| outcome.keys.clone());
    observed.guests.empty_passwords = outcome.map_or_default(|outcome| outcome.empty_passwords.clone());
    state
}

impl GuestKeys {
    fn start_comparison(
        &mut self,
        etcd: &Arc<dyn Members>,
        members: BTreeMap<MemberId, (WithCredentials, &Answer)>,
        now: Timestamp,
    ) {
        let answers = || members.values().map(|(_, answer)| *answer);
        let Target { revision, index, since } = *self.target.get_or_insert_with(|| {
            let revision = answers().map(|answer| answer.revision).max().unwrap_or_default();
            let index = answers().map(|answer| answer.applied_index).max().unwrap_or_default();
            Target { revision, index, since: now }
        });
        let has_skipped =
            |answer: &Answer| answer.applied_index >= index && since + REVISION_CATCH_UP_TIMEOUT <= now;
        if !answers().all(|answer| answer.revision >= revision || has_skipped(answer)) {
            return;
        }
        self.target = None;
        let old_guest = guest_to_check_for_empty_passwords(&members);
        let mut keys: KeyHashes = members.keys().map(|id| (*id, None)).collect();
        let at_revision = members.into_iter().filter(|(_, (_, answer))| answer.revision >= revision);
        let at_revision: BTreeMap<_, _> = at_revision.map(|(id, (member, _))| (id, member)).collect();
        // Without a voter there is nothing to read: only a learner has the revision.
        if at_revision.values().all(|member| member.participant.learner) {
            keys.extend(at_revision.keys().map(|id| (*id, Some(0))));
            self.result =
                Some((Outcome { keys, empty_passwords: Vec::new() }, now + DIFFERENT_RESULT_LIFETIME));
            self.failures = None;
            return;
        }
        let etcd = Arc::clone(etcd);
        let progress = self.progress.clone();
        self.reading.spawn(async move {
            let hashes = etcd.compare_keys(at_revision, revision, progress).await?;
            keys.extend(hashes.into_iter().map(|(id, hash)| (id, Some(hash.hash))));
            let empty_passwords = match old_guest {
                Some((id, guest)) => etcd.empty_passwords(id, guest).await?,
                None => Vec::new(),
            };
            Ok(Outcome { keys, empty_passwords })
        });
    }
}

/// A guest with etcd 3.4. The leader is preferred, because members copy its database.
fn guest_to_check_for_empty_passwords(
    members: &BTreeMap<MemberId, (WithCredentials, &Answer)>,
) -> Option<(MemberId, WithCredentials)> {
    let old = members.iter().filter(|(_, (_, answer))| !answer.learner && answer.version.starts_with("3.4."));
    let (id, (guest, _)) = old.max_by_key(|(_, (guest, _))| guest.participant.is_leader)?;
    Some((*id, guest.clone()))
}
