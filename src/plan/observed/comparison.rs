//! Decides when the voters' data are compared, and which member is asked next for the hash of its data; the operator asks.
//!
//! To compute its hash, a member reads its whole database. It answers no client until that is done, even if the request
//! was cancelled (etcd, `hashByRev` in server/storage/mvcc/kvstore.go, holds a lock that every write needs). So only
//! one member is asked at a time, the leader last, and only while all voters serve and no earlier request can still be
//! running. After each round without a result the pause is longer.
//!
//! etcd's hash is requested only for small databases, and while etcd reports corruption and refuses writes anyway. Otherwise the
//! operator reads all keys of all members at the same time, and the members go on serving.
//!
//! etcd's hash differs between minor versions. So one round begins at once when the spec asks for another one. No
//! member restarts during that round; a round without a result holds up nothing.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use quorate_etcd::MemberId;
use quorate_etcd::hash::{Comparison, Hashes, KeyHash, compare};

/// Interval of the comparisons, for each GiB of data, rounded up.
const INTERVAL_PER_GIB: SignedDuration = SignedDuration::from_hours(1);
/// The first pause while etcd reports that data differ, or after a voter was restarted. A voter that was just restarted
/// is not asked for this time either, because a user who restarts the members one after another continues with the next
/// one then.
const SHORT_PAUSE: SignedDuration = SignedDuration::from_secs(10);
/// A member that has not returned a hash after this time may still be reading its database.
const LATE_HASH_THRESHOLD: SignedDuration = SignedDuration::from_mins(1);
/// Number of rounds after which the pause no longer grows.
const MAX_ROUNDS: u32 = 10;

/// Since when the etcd process of each voter has been running.
pub type Starts = BTreeMap<MemberId, Option<Timestamp>>;

/// The voters in one observation.
#[derive(Clone, Debug, Default)]
pub struct Voters {
    /// Since when each voter has been running.
    pub starts: Starts,
    /// The parameters for a comparison; `None` unless all voters serve.
    pub at: Option<HashParameters>,
    /// Whether an action waits for the result.
    pub urgent: bool,
    /// Whether the spec asks for another minor version than a member runs.
    pub changes_minor: bool,
    /// How many bytes of the largest database are in use.
    pub bytes: u64,
}

/// The parameters of a comparison.
#[derive(Clone, Copy, Debug)]
pub struct HashParameters {
    /// The highest revision that all voters have.
    pub revision: i64,
    pub leader: Option<MemberId>,
}

/// The comparisons of one cluster.
#[derive(Debug, Default)]
pub struct Comparisons {
    /// Result of the last complete comparison, and since when each voter had been running.
    last: Option<(Hashes, Starts)>,
    /// When the last round ended.
    ended: Option<Timestamp>,
    series: Series,
    /// Number of rounds in this series.
    rounds: u32,
    /// Number of rounds without a result since the last one with one.
    failures: u32,
    /// The running round: its revision, and the hashes so far.
    round: Option<(i64, Hashes)>,
    /// The member that is computing its hash.
    asked: Option<Asked>,
    /// Whether the current processes have had their round for the change of the minor version.
    asked_for_minor: bool,
    /// Whether the last round ended with a member that may still be reading its database.
    late: bool,
    /// The interval that the spec asks for.
    interval: Option<SignedDuration>,
    /// The hashes of compactions show that the data were equal at this time.
    equal_at: Option<Timestamp>,
    /// Whether the next round begins without a pause.
    is_requested: bool,
}

/// What consecutive rounds have in common. The pause between them grows until one of these changes.
#[derive(Debug, Default)]
struct Series {
    /// The processes that are compared.
    starts: Starts,
    /// Whether an action waits for the result.
    is_urgent: bool,
}

/// A member that was asked and has not answered yet.
#[derive(Clone, Copy, Debug)]
struct Asked {
    id: MemberId,
    /// Since when its process had been running.
    start: Option<Timestamp>,
    at: Timestamp,
}

impl Comparisons {
    /// The hashes of the last comparison, if the voters are still the same. If they were equal, they no longer count
    /// after the restart of a voter, because its disk may have changed meanwhile.
    pub fn known(&self, voters: &Voters) -> Option<Hashes> {
        let (hashes, starts) =
            self.last.as_ref().filter(|(hashes, _)| hashes.keys().eq(voters.starts.keys()))?;
        let still_counts = *starts == voters.starts || compare(hashes) != Comparison::Equal;
        still_counts.then(|| hashes.clone())
    }

    pub fn set_interval(&mut self, interval: Option<SignedDuration>) {
        self.interval = interval;
    }

    /// The time between two routine rounds.
    pub fn interval(&self, voters: &Voters) -> SignedDuration {
        let gibibytes = i32::try_from(voters.bytes.div_ceil(1 << 30).max(1)).unwrap_or(i32::MAX);
        self.interval.unwrap_or(INTERVAL_PER_GIB.saturating_mul(gibibytes))
    }

    /// Postpones the next routine round until one interval after this time. No other round is postponed.
    pub fn postpone(&mut self, equal_at: Timestamp) {
        self.equal_at = Some(equal_at);
    }

    /// Makes a new round due. A running one ends first, so that repeated requests cannot prevent every result.
    pub fn request(&mut self) {
        self.is_requested = true;
    }

    /// Whether a requested round has yet to begin.
    pub fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Drops the last result and the running round, so that a new one begins. A member that computes etcd's hash is still waited for;
    /// with `reads_keys` the running request is a read of keys, which is dropped, too.
    pub fn begin_again(&mut self, reads_keys: bool) {
        self.last = None;
        self.round = None;
        self.rounds = 0;
        if reads_keys {
            self.asked = None;
        }
    }

    /// Gives the running round a newer revision. No member must have been asked for its hash yet.
    pub fn renew_revision(&mut self, revision: i64) {
        self.round = self.round.take().map(|_| (revision, Hashes::new()));
    }

    /// The hashes of the running round.
    pub fn so_far(&self) -> Option<&Hashes> {
        self.round.as_ref().map(|(_, round_hashes)| round_hashes)
    }

    /// Whether a member that has not answered may still be computing its hash.
    pub fn is_late(&self) -> bool {
        self.late
    }

    /// Whether the last three rounds had no result.
    pub fn keeps_failing(&self) -> bool {
        self.failures >= 3
    }

    /// The member that was asked and has not answered yet.
    pub fn reader(&self) -> Option<MemberId> {
        self.asked.map(|asked| asked.id)
    }

    /// Drops the running request if the asked process has ended, because its answer will never come, and returns whether it did.
    /// Keys are read from all voters, so that request is dropped as soon as any voter restarts, joins or leaves.
    pub fn drop_obsolete_request(&mut self, voters: &Voters, reads_keys: bool) -> bool {
        let is_outdated = reads_keys && self.series.starts != voters.starts;
        self.asked
            .take_if(|asked| is_outdated || voters.starts.get(&asked.id) != Some(&asked.start))
            .is_some()
    }

    /// The member to ask now, and the revision. The member counts as asked from now on.
    pub fn next(&mut self, voters: &Voters, now: Timestamp) -> Option<(MemberId, i64)> {
        if self.series.starts != voters.starts {
            self.round = None;
            self.asked_for_minor = false;
        }
        // The member that has left may have been the cause. A restart is different: reading a damaged page can end etcd each time.
        if self.series.starts.keys().any(|id| !voters.starts.contains_key(id)) {
            self.failures = 0;
        }
        self.asked_for_minor &= voters.changes_minor;
        if self.series.starts != voters.starts || self.series.is_urgent != voters.urgent {
            self.series = Series { starts: voters.starts.clone(), is_urgent: voters.urgent };
            self.rounds = 0;
        }
        if self.asked.is_some() {
            return None;
        }
        let parameters = voters.at?;
        if self.round.is_none() && !self.is_due(voters, now) {
            return None;
        }
        if self.round.is_none() {
            self.is_requested = false;
            self.equal_at = None;
        }
        let (revision, round_hashes) = self.round.get_or_insert_with(|| (parameters.revision, Hashes::new()));
        let missing = voters.starts.iter().filter(|(id, _)| !round_hashes.contains_key(id));
        let (id, start) = missing.min_by_key(|(id, _)| Some(**id) == parameters.leader)?;
        self.asked = Some(Asked { id: *id, start: *start, at: now });
        Some((*id, *revision))
    }

    /// Records the answer of the asked member; `None` if it has returned no hash.
    pub fn answered(&mut self, voters: &Voters, hash: Option<KeyHash>, now: Timestamp) {
        let Some(asked) = self.asked.take() else { return };
        // The result does not count if its round has been cancelled.
        let Some((_, round_hashes)) = &mut self.round else { return };
        let mut has_result = false;
        if let Some(hash) = hash {
            round_hashes.insert(asked.id, hash);
            if round_hashes.len() < voters.starts.len() {
                return;
            }
            if compare(round_hashes) != Comparison::Incomparable {
                self.last = Some((round_hashes.clone(), voters.starts.clone()));
                has_result = true;
            }
        }
        self.failures = if has_result { 0 } else { self.failures.saturating_add(1) };
        let is_late = hash.is_none() && now.duration_since(asked.at).abs() >= LATE_HASH_THRESHOLD;
        self.rounds = if is_late { MAX_ROUNDS } else { self.rounds.saturating_add(1) };
        self.round = None;
        self.ended = Some(now);
        self.asked_for_minor = voters.changes_minor;
        self.late = is_late;
    }

    /// Records that reading all members has failed. However long that took, it leaves nothing running in etcd.
    pub fn failed_together(&mut self, voters: &Voters, now: Timestamp) {
        self.asked = self.asked.map(|asked| Asked { at: now, ..asked });
        self.answered(voters, None, now);
    }

    /// Records that reading all members has ended because a member's Pod was deleted. That is not counted as a failure, or every
    /// roll-out could report three.
    pub fn interrupted(&mut self, voters: &Voters, now: Timestamp) {
        let failures = self.failures;
        self.failed_together(voters, now);
        self.failures = failures;
    }

    /// Records the answers of all members, which were asked together with the asked one; `None` if one has returned no hash.
    pub fn answered_together(&mut self, voters: &Voters, hashes: Option<Hashes>, now: Timestamp) {
        let hashes = hashes.filter(|hashes| hashes.keys().eq(voters.starts.keys()));
        let asked_hash = self.reader().and_then(|id| hashes.as_ref()?.get(&id).copied());
        if let (Some((_, round_hashes)), Some(hashes)) = (&mut self.round, hashes) {
            *round_hashes = hashes;
        }
        self.answered(voters, asked_hash, now);
    }

    /// Whether a new round may start. A pause also ends if the clock was set back by more than its length.
    fn is_due(&self, voters: &Voters, now: Timestamp) -> bool {
        // Under the alarm CORRUPT a round asks for etcd's hash, which a late member may still be computing.
        if self.is_requested && !(self.late && voters.urgent) {
            return true;
        }
        if voters.changes_minor && !self.asked_for_minor && !self.late {
            return true;
        }
        let is_over = |since: &Timestamp, pause| now.duration_since(*since).abs() >= pause;
        let of_these_voters = self.last.as_ref().filter(|(hashes, _)| hashes.keys().eq(voters.starts.keys()));
        let restarted = of_these_voters.is_some_and(|(_, starts)| *starts != voters.starts);
        let have_run_for_a_while =
            || voters.starts.values().flatten().all(|start| is_over(start, SHORT_PAUSE));
        if restarted && !voters.urgent && !have_run_for_a_while() {
            return false;
        }
        let back_off = |rounds: u32| {
            SHORT_PAUSE.saturating_mul(1 << rounds.saturating_sub(1).min(MAX_ROUNDS)).min(INTERVAL_PER_GIB)
        };
        let interval = self.interval(voters);
        let is_routine = of_these_voters.is_some() && !restarted && !voters.urgent;
        if is_routine && self.equal_at.is_some_and(|at| !is_over(&at, interval)) {
            return false;
        }
        let pause = match self.rounds {
            _ if is_routine && self.failures > 0 && !self.late && !voters.changes_minor => {
                back_off(self.failures)
            }
            _ if is_routine => interval,
            0 if of_these_voters.is_none() => SignedDuration::ZERO,
            rounds => back_off(rounds),
        };
        self.ended.is_none_or(|ended| is_over(&ended, pause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EQUAL: Option<KeyHash> = Some(KeyHash { hash: 7, compact_revision: 1 });

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_second(1_000_000 + seconds).unwrap()
    }

    /// Three voters that have been running for a long time; the first one is the leader.
    fn voters() -> Voters {
        let starts = (1..=3).map(|id| (MemberId(id), Some(at(-5000)))).collect();
        Voters {
            starts,
            at: Some(HashParameters { revision: 9, leader: Some(MemberId(1)) }),
            ..Voters::default()
        }
    }

    /// Observes once a second, and answers each request at once. Returns the time and the member of each request.
    fn watch(
        comparisons: &mut Comparisons,
        voters: &Voters,
        seconds: std::ops::Range<i64>,
        answer: impl Fn(u64) -> Option<KeyHash>,
    ) -> Vec<(i64, u64)> {
        let mut asked = Vec::new();
        for second in seconds {
            while let Some((id, _)) = comparisons.next(voters, at(second)) {
                asked.push((second, id.0));
                comparisons.answered(voters, answer(id.0), at(second));
            }
        }
        asked
    }

    #[test]
    fn one_is_asked_after_another_and_the_leader_last() {
        let mut comparisons = Comparisons::default();
        let voters = voters();
        assert_eq!(comparisons.next(&voters, at(0)), Some((MemberId(2), 9)));
        assert_eq!(comparisons.next(&voters, at(1)), None, "a member is still computing its hash");
        comparisons.answered(&voters, EQUAL, at(90));
        // The round continues with its revision, but only while all voters serve.
        let parameters = HashParameters { revision: 12, leader: Some(MemberId(1)) };
        assert_eq!(comparisons.next(&Voters { at: None, ..voters.clone() }, at(91)), None);
        assert_eq!(
            comparisons.next(&Voters { at: Some(parameters), ..voters.clone() }, at(92)),
            Some((MemberId(3), 9))
        );
        comparisons.answered(&voters, EQUAL, at(93));
        assert_eq!((comparisons.known(&voters), comparisons.reader()), (None, None));
        assert_eq!(comparisons.next(&voters, at(94)), Some((MemberId(1), 9)));
        comparisons.answered(&voters, EQUAL, at(95));
        assert_eq!(comparisons.known(&voters).map(|all| compare(&all)), Some(Comparison::Equal));
        assert_eq!(watch(&mut comparisons, &voters, 96..3695, |_| EQUAL), []);
        assert_eq!(
            watch(&mut comparisons, &voters, 3695..3696, |_| EQUAL),
            [(3695, 2), (3695, 3), (3695, 1)]
        );
    }

    #[test]
    fn only_the_routine_round_is_postponed() {
        let first_round = |event: fn(&mut Comparisons, &mut Voters)| {
            let mut comparisons = Comparisons::default();
            let mut voters = voters();
            watch(&mut comparisons, &voters, 0..1, |_| EQUAL);
            comparisons.postpone(at(1000));
            event(&mut comparisons, &mut voters);
            watch(&mut comparisons, &voters, 2000..5000, |_| EQUAL)[0].0
        };
        assert_eq!(first_round(|_, _| ()), 4600);
        assert_eq!(first_round(|comparisons, _| comparisons.request()), 2000);
        assert_eq!(first_round(|comparisons, _| comparisons.begin_again(true)), 2000);
        assert_eq!(first_round(|_, voters| voters.changes_minor = true), 2000);
        assert_eq!(first_round(|_, voters| voters.urgent = true), 2000);
        assert_eq!(first_round(|_, voters| voters.starts.extend([(MemberId(2), Some(at(1995)))])), 2005);
    }

    #[test]
    fn what_comes_to_nothing_is_tried_again_later_each_time() {
        let refused = |id| if id == 3 { None } else { EQUAL };
        let rounds = |asked: &[(i64, u64)]| -> Vec<i64> {
            asked.iter().filter(|(_, id)| *id == 3).map(|(second, _)| *second).collect()
        };
        let mut comparisons = Comparisons::default();
        let mut voters = voters();
        let asked = watch(&mut comparisons, &voters, 0..7200, refused);
        assert_eq!(rounds(&asked), [0, 10, 30, 70, 150, 310, 630, 1270, 2550, 5110]);
        // An alarm that persists although all data are equal causes no additional comparisons.
        voters.urgent = true;
        let asked = watch(&mut comparisons, &voters, 7200..14_400, |_| EQUAL);
        assert_eq!(
            rounds(&asked),
            [0, 10, 30, 70, 150, 310, 630, 1270, 2550, 5110].map(|second| 7200 + second)
        );
    }

    #[test]
    fn one_round_comes_before_another_minor_version_whatever_its_result() {
        for (answer, requests) in [(EQUAL, 3), (None, 1)] {
            let mut comparisons = Comparisons::default();
            let mut voters = voters();
            watch(&mut comparisons, &voters, 0..1, |_| EQUAL);
            voters.changes_minor = true;
            assert_eq!(watch(&mut comparisons, &voters, 1..2, |_| answer).len(), requests);
            assert_eq!(watch(&mut comparisons, &voters, 2..600, |_| answer), []);
        }
    }

    #[test]
    fn a_slow_reading_that_fails_is_repeated_soon() {
        let mut comparisons = Comparisons::default();
        let voters = voters();
        assert!(comparisons.next(&voters, at(0)).is_some());
        comparisons.failed_together(&voters, at(600));
        assert_eq!(watch(&mut comparisons, &voters, 600..700, |_| EQUAL), [(610, 2), (610, 3), (610, 1)]);
    }

    #[test]
    fn failures_add_up_over_restarts_but_not_over_repairs_or_deleted_pods() {
        type End = fn(&mut Comparisons, &Voters, Timestamp);
        let keeps_failing = |is_replaced: bool, end: End| {
            let mut comparisons = Comparisons::default();
            let mut voters = voters();
            for second in [100, 200, 300] {
                let (MemberId(id), _) = voters.starts.pop_last().unwrap();
                voters.starts.insert(MemberId(id + u64::from(is_replaced)), Some(at(second - 50)));
                assert!(comparisons.next(&voters, at(second)).is_some());
                end(&mut comparisons, &voters, at(second));
            }
            comparisons.keeps_failing()
        };
        assert!(keeps_failing(false, Comparisons::failed_together));
        assert!(!keeps_failing(true, Comparisons::failed_together));
        assert!(!keeps_failing(false, Comparisons::interrupted));
    }

    #[test]
    fn one_that_is_late_may_still_read() {
        let mut comparisons = Comparisons::default();
        let mut voters = voters();
        assert!(comparisons.next(&voters, at(0)).is_some());
        assert!(!comparisons.drop_obsolete_request(&voters, false));
        comparisons.answered(&voters, None, at(600));
        assert_eq!(watch(&mut comparisons, &voters, 600..4200, |_| EQUAL), []);
        assert_eq!(comparisons.next(&voters, at(4200)), Some((MemberId(2), 9)));
        // Its process has ended, so no answer is expected.
        voters.starts.insert(MemberId(2), Some(at(4300)));
        assert!(comparisons.drop_obsolete_request(&voters, false) && comparisons.reader().is_none());
        assert!(!watch(&mut comparisons, &voters, 4301..4330, |_| EQUAL).is_empty());
    }

    #[test]
    fn after_a_restart_they_are_compared_once_and_not_at_once() {
        let mut comparisons = Comparisons::default();
        let mut voters = voters();
        watch(&mut comparisons, &voters, 0..1, |_| EQUAL);
        for begun in [1000, 1012] {
            voters.starts.insert(MemberId(2), Some(at(begun)));
            assert_eq!(comparisons.known(&voters), None, "the disk may have changed during the restart");
            let asked = watch(&mut comparisons, &voters, begun..begun + 12, |_| EQUAL);
            assert_eq!(asked, [(begun + 10, 2), (begun + 10, 3), (begun + 10, 1)]);
        }
        // A difference still counts after a restart, until all are compared again.
        let differs = |id| Some(KeyHash { hash: u32::from(id == 3), compact_revision: 1 });
        voters.starts.insert(MemberId(3), Some(at(2000)));
        watch(&mut comparisons, &voters, 2010..2011, differs);
        voters.starts.insert(MemberId(3), None);
        let stands = comparisons.known(&voters).map(|all| compare(&all));
        assert_eq!(stands, Some(Comparison::Differ([MemberId(3)].into())));
        // These voters were never compared with each other.
        voters.starts.remove(&MemberId(3));
        assert_eq!(comparisons.known(&voters), None);
        assert_eq!(watch(&mut comparisons, &voters, 2012..2013, |_| EQUAL), [(2012, 2), (2012, 1)]);
    }

    #[test]
    fn hashes_over_different_histories_are_no_comparison() {
        let mut comparisons = Comparisons::default();
        let voters = voters();
        let compacted = |id: u64| Some(KeyHash { hash: 7, compact_revision: i64::from(id == 1) });
        watch(&mut comparisons, &voters, 0..1, compacted);
        assert_eq!(comparisons.known(&voters), None);
        assert!(!watch(&mut comparisons, &voters, 1..12, |_| EQUAL).is_empty());
        assert!(comparisons.known(&voters).is_some());
    }

    #[test]
    fn keys_are_not_read_on_for_other_voters() {
        let mut comparisons = Comparisons::default();
        let mut voters = voters();
        assert_eq!(comparisons.next(&voters, at(0)), Some((MemberId(2), 9)));
        assert!(!comparisons.drop_obsolete_request(&voters, true));
        voters.starts.insert(MemberId(4), Some(at(1)));
        assert!(!comparisons.drop_obsolete_request(&voters, false), "etcd computes its own hash to the end");
        assert!(comparisons.drop_obsolete_request(&voters, true));
        assert!(comparisons.next(&voters, at(1)).is_some());
    }
}
