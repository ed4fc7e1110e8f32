//! Compares the members' data in the background: an observation waits briefly for the answer, and later ones continue without
//! it. `quorate_plan::observed::comparison` decides when to compare, and which member is asked for etcd's hash.
//!
//! A round first compares all members together: revisions, leases, users and roles, and the keys unless etcd's hash will cover
//! those of all members. With a small database each voter is then asked for that hash. If that has no result, the keys are read
//! instead. If the hashes differ, the round is repeated, and the difference counts only if both rounds find the same groups.
//! For a large database the hash of a new compaction can stand for the keys, if `retention` permits one.
//! Between the rounds, `compactions` does a cheaper check.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kube::{Api, Client};
use quorate_api::cluster::{EtcdClusterStatus, LogLevel};
use quorate_api::consistency::RemovalCheckState;
use quorate_api::duration::parse_duration;
use quorate_api::reason::Reason;
use quorate_etcd::MemberId;
use quorate_etcd::error::MemberError;
use quorate_etcd::hash::{
    Compactable, Compared, Comparison, Depth, KeyHash, MemberLog, Subject, compare, group_by_hash,
};
use quorate_etcd::membership::Members;
use quorate_etcd::progress::Progress;
use quorate_etcd::survey::{Alarm, Answer, NoAnswer};
use quorate_etcd::version::Minor;
use quorate_plan::desired::Desired;
use quorate_plan::observed::EarlyComparison;
use quorate_plan::observed::Observed;
use quorate_plan::observed::comparison::{Comparisons, HashParameters, Starts, Voters};
use quorate_plan::observed::member_volume::Intent;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::compactions::{Compactions, Evidence};
use super::copies::SnapshotCounters;
use super::pod_log::PodLog;
use super::retention::Retention;
use super::revisions::Revisions;
use crate::clock::Clock;

/// Time that an observation waits for hashes. Small databases are all compared within it, and the rest of the
/// observation does not become outdated.
const OBSERVATION_WAIT: Duration = Duration::from_secs(1);
/// Time that an observation waits while keys are read. Reading takes seconds or minutes, and every step of a repair would otherwise
/// take a second longer.
const OBSERVATION_WAIT_FOR_KEYS: Duration = Duration::from_millis(1);
/// A request for a hash that fails within this time was refused, so the member is not still computing it.
const MAX_TIME_OF_REFUSAL: Duration = Duration::from_secs(30);
/// Pause before the round that confirms different hashes. It is short, so that the same observation can have the result.
const PAUSE_BEFORE_CONFIRMATION: Duration = Duration::from_millis(500);
/// A request for a comparison that is older than this at the operator's start was meant for an earlier operator.
const MAX_REQUEST_AGE: SignedDuration = SignedDuration::from_hours(1);

/// Up to this number of clusters are compared as soon as an operator starts.
const MAX_INITIAL_COMPARISONS: u32 = 10;
/// Each further cluster adds this to the time over which the first comparisons are spread.
const INITIAL_DELAY_PER_CLUSTER: Duration = Duration::from_secs(4);

/// The comparisons of one cluster, and the request that is running. They are kept in memory only.
#[derive(Debug, Default)]
pub(crate) struct HashRounds {
    comparisons: Comparisons,
    /// At most one running request. It returns the reply, when the reply came, and the counters from before the request. The time
    /// is needed because the next observation may be minutes later.
    running_request: JoinSet<(Reply, Instant, Option<SnapshotCounters>)>,
    /// Whether the request compares all members together, so that none stops serving for it.
    compares_together: bool,
    /// When the first comparison by this operator is due, while the cluster is healthy and these processes run.
    first_comparison: Option<(Timestamp, Starts)>,
    occasions: BTreeSet<Occasion>,
    /// The result of the last round that has ended.
    result: Option<Compared>,
    /// When the first round since that one began. A later round may continue its reading.
    round_begun: Option<Timestamp>,
    last_equal: BTreeMap<MemberId, Timestamp>,
    /// Why the last round has failed, if it has.
    error: Option<NoAnswer>,
    revisions: Revisions,
    /// The counters of copies at the beginning of the running round, and of the last round that found the data equal.
    counters_at_start: SnapshotCounters,
    verified_counters: SnapshotCounters,
    /// The processes that the next three fields are about, and whether their minor version is to change.
    processes: (Starts, bool),
    progress: Progress,
    compactions: Compactions,
    retention: Retention,
    /// Whether a round may compact, as of the last observation.
    compactable: Option<Compactable>,
    /// The logs of the learners, if etcd logs its hashes.
    learner_logs: BTreeMap<MemberId, Arc<dyn MemberLog>>,
    /// The groups by etcd's hash, if only one round has found them.
    unconfirmed: Option<BTreeSet<BTreeSet<MemberId>>>,
    /// The last value of the annotation that requests a comparison.
    request: Option<String>,
    /// Why a comparison is due before its interval has passed.
    early: Option<EarlyComparison>,
}

/// A situation that needs a comparison of its own. The result of a comparison that began before the situation is not used for it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Occasion {
    /// A removal has waited since this time.
    Removal(String),
    Dispute,
    Unverified(MemberId),
    /// A learner that takes part.
    Learner(MemberId),
    /// The etcd of this member has found a difference at its start.
    Complaint(MemberId),
}

#[derive(Debug)]
enum Reply {
    /// The result for all members together, and the member that is asked for its hash next.
    Together(Result<Compared, NoAnswer>, Option<MemberId>),
    /// One member's hash, and the time that the request took.
    Hash(Result<KeyHash, NoAnswer>, Duration),
}

/// What the comparisons need of the operator's context.
#[derive(Clone, Copy)]
pub(super) struct Environment<'a> {
    pub(super) etcd: &'a Arc<dyn Members>,
    pub(super) client: &'a Client,
    pub(super) clock: &'a Clock,
    /// Number of EtcdClusters.
    pub(super) clusters: u32,
}

impl HashRounds {
    /// Adds to `observed` the result of the last comparison, and starts the next one when it is due.
    pub(super) async fn observe(
        &mut self,
        Environment { etcd, client, clock, clusters }: Environment<'_>,
        desired: &Desired,
        status: Option<&EtcdClusterStatus>,
        observed: &mut Observed,
    ) {
        let voters = recorded_voters(desired, observed);
        let interval = desired.spec.repair.compare_interval.as_deref();
        self.comparisons.set_interval(interval.and_then(|text| parse_duration(text).ok()?.try_into().ok()));
        self.note_occasions(comparison_occasions(observed));
        self.note_voters(&voters);
        self.note_request(observed);
        self.note_retention(desired, observed, &voters);
        self.learner_logs = learner_logs(client, desired, observed);
        self.check_compactions(etcd, observed, &voters).await;
        let is_healthy = status.is_some_and(|status| status.reason == Some(Reason::Healthy.to_string()));
        let (at, starts) = self
            .first_comparison
            .get_or_insert_with(|| (clock() + initial_delay(clusters), voters.starts.clone()));
        if !is_healthy
            || !self.occasions.is_empty()
            || self.early.is_some()
            || voters.urgent
            || voters.changes_minor
            || *starts != voters.starts
        {
            *at = Timestamp::MIN;
        }
        if clock() >= *at {
            self.advance(etcd, clock, desired, observed, &voters).await;
        }
        if let Some(diverged) = self.revisions.check_for_divergence(etcd, observed).await {
            self.begin_again();
            self.result = Some(diverged);
        }
        self.report(observed, &voters);
        if observed.data_differ() {
            observed.comparison.copied =
                SnapshotCounters::read(etcd, observed).await.copied_since(&self.verified_counters);
        }
    }

    fn note_occasions(&mut self, occasions: BTreeSet<Occasion>) {
        let differs = self.result.as_ref().is_some_and(Compared::differs);
        let has_dispute_ended =
            self.occasions.contains(&Occasion::Dispute) && !occasions.contains(&Occasion::Dispute);
        // The comparison that has led to a dispute is new enough for it.
        let has_new_occasion =
            occasions.difference(&self.occasions).any(|new| !differs || *new != Occasion::Dispute);
        // One earlier failure must not end the wait of a removal whose own comparison is merely long.
        if !self.comparisons.keeps_failing()
            && occasions.difference(&self.occasions).any(|new| matches!(new, Occasion::Removal(_)))
        {
            self.error = None;
        }
        if has_new_occasion || differs && has_dispute_ended {
            self.begin_again();
            if !differs || has_dispute_ended {
                self.result = None;
            }
        }
        self.occasions = occasions;
    }

    fn note_voters(&mut self, voters: &Voters) {
        let processes = (voters.starts.clone(), voters.changes_minor);
        if self.processes != processes {
            self.progress = Progress::default();
            self.compactions = Compactions::default();
            self.processes = processes;
            self.unconfirmed = None;
        }
    }

    fn note_request(&mut self, observed: &Observed) {
        let request = &observed.comparison.request;
        let is_new = request.is_some() && self.request != *request;
        // The annotation stays on the object. An operator that has just started compares soon in any case.
        let time = request.as_ref().and_then(|value| value.trim().parse().ok());
        let is_old = self.first_comparison.is_none()
            && time.is_some_and(|time| observed.now.duration_since(time) > MAX_REQUEST_AGE);
        if is_new && !is_old {
            self.compare_early(EarlyComparison::Requested);
        }
        self.request.clone_from(request);
    }

    fn note_retention(&mut self, desired: &Desired, observed: &Observed, voters: &Voters) {
        let outlived = voters.at.zip(observed.record.cluster_id).and_then(|(at, cluster)| {
            self.retention.advance(&desired.spec.compaction, cluster, at.revision, observed.now)
        });
        let may_compact = !desired.spec.paused
            && is_large(observed)
            && has_one_minor(observed)
            && observed.read_limits().holds_twice(voters.bytes);
        self.compactable = outlived
            .filter(|_| may_compact)
            .map(|outlived| Compactable { outlived, used_bytes: voters.bytes });
    }

    /// Whether the round reads the keys in any case: a user has asked for it, or data may differ.
    fn must_read_keys(&self) -> bool {
        self.early.is_some()
            || self.result.as_ref().is_some_and(Compared::differs)
            || self
                .occasions
                .iter()
                .any(|occasion| matches!(occasion, Occasion::Dispute | Occasion::Complaint(_)))
    }

    fn compare_early(&mut self, cause: EarlyComparison) {
        self.comparisons.request();
        self.early = Some(cause);
    }

    async fn check_compactions(&mut self, etcd: &Arc<dyn Members>, observed: &Observed, voters: &Voters) {
        let were_equal =
            self.comparisons.known(voters).is_some_and(|hashes| compare(&hashes) == Comparison::Equal);
        let is_idle = self.comparisons.so_far().is_none() && self.early.is_none() && self.error.is_none();
        if !were_equal || !is_idle || voters.at.is_none() || !self.occasions.is_empty() {
            return;
        }
        let interval = self.comparisons.interval(voters);
        match self.compactions.advance(etcd, observed, interval, &self.verified_counters).await {
            Some(Evidence::EqualAt(time)) => self.comparisons.postpone(time),
            Some(Evidence::Suspicion(revision)) => self.compare_early(EarlyComparison::Suspicion(revision)),
            None => {}
        }
    }

    fn begin_again(&mut self) {
        self.progress = Progress::default();
        self.unconfirmed = None;
        self.comparisons.begin_again(self.compares_together);
        if self.compares_together {
            self.running_request = JoinSet::new();
        }
    }

    async fn advance(
        &mut self,
        etcd: &Arc<dyn Members>,
        clock: &Clock,
        desired: &Desired,
        observed: &Observed,
        voters: &Voters,
    ) {
        if self.comparisons.drop_obsolete_request(voters, self.compares_together) {
            self.running_request = JoinSet::new();
        }
        let takes_long = is_large(observed) && !has_corrupt_alarm(observed) || voters.at.is_none();
        let end = Instant::now() + OBSERVATION_WAIT;
        loop {
            // A requested round also reads the keys that a failed one has read before the request.
            if self.comparisons.is_requested() && self.comparisons.so_far().is_none() {
                self.progress = Progress::default();
            }
            match self.comparisons.next(voters, clock()) {
                Some((next, revision))
                    if self.comparisons.so_far().is_some_and(|found| !found.is_empty()) =>
                {
                    self.request_hash(etcd, observed, next, revision);
                }
                Some((first, _)) => self.start_round(etcd, observed, voters, first),
                None => {}
            }
            let end = if self.compares_together && takes_long {
                end.min(Instant::now() + OBSERVATION_WAIT_FOR_KEYS)
            } else {
                end
            };
            let Ok(Some(answer)) = timeout_at(end, self.running_request.join_next()).await else { break };
            let (reply, at, counters) = answer.unwrap_or_else(|error| {
                (Reply::Together(Err(error.to_string()), None), Instant::now(), None)
            });
            self.counters_at_start = counters.unwrap_or_else(|| self.counters_at_start.clone());
            let ended = clock() - at.elapsed();
            if let Err(error) = self.handle_reply(etcd, observed, voters, reply, ended) {
                tracing::info!(cluster = desired.name, "the members' data were not compared: {error}");
                if self.compares_together && observed.has_lost_a_pod() {
                    self.comparisons.interrupted(voters, ended);
                } else if self.compares_together {
                    self.comparisons.failed_together(voters, ended);
                } else {
                    self.comparisons.answered(voters, None, ended);
                }
                self.error = Some(error);
            }
        }
    }

    fn start_round(
        &mut self,
        etcd: &Arc<dyn Members>,
        observed: &Observed,
        voters: &Voters,
        first: MemberId,
    ) {
        self.round_begun.get_or_insert(observed.now);
        let may_hash = has_corrupt_alarm(observed) || !is_large(observed) && !self.comparisons.is_late();
        let asks_for_hashes = may_hash && voters.starts.len() > 1 && has_one_minor(observed);
        let depth = if asks_for_hashes && participating_learners(observed).is_empty() {
            Depth::Lists
        } else {
            Depth::Keys
        };
        self.ask_all(etcd, observed, depth, asks_for_hashes.then_some(first));
    }

    /// Continues the round with a reply.
    fn handle_reply(
        &mut self,
        etcd: &Arc<dyn Members>,
        observed: &Observed,
        voters: &Voters,
        reply: Reply,
        ended: Timestamp,
    ) -> Result<(), NoAnswer> {
        let (Some(hashes_so_far), Some(asked)) = (self.comparisons.so_far(), self.comparisons.reader())
        else {
            // The reply's round was cancelled.
            self.comparisons.answered(voters, None, ended);
            return Ok(());
        };
        match reply {
            Reply::Together(Ok(compared), Some(first)) if !compared.differs() => {
                // The round may have begun in an earlier observation, whose revision is compacted by now.
                let revision = voters.at.ok_or("a member has stopped serving")?.revision;
                self.comparisons.renew_revision(revision);
                self.request_hash(etcd, observed, first, revision);
            }
            // Lists that cannot be read must not hide keys that differ.
            Reply::Together(Err(_), Some(_)) if voters.at.is_some() => {
                self.ask_all(etcd, observed, Depth::Keys, None);
            }
            Reply::Together(compared, _) => {
                let compared = compared?;
                if is_large(observed) {
                    let are_equal = compare(&compared.hashes) == Comparison::Equal;
                    tracing::info!(are_equal, "the members' {} were compared", compared.subject);
                }
                let of_voter = |id: &MemberId| Some((*id, *compared.hashes.get(id)?));
                let hashes = voters
                    .starts
                    .keys()
                    .map(of_voter)
                    .collect::<Option<_>>()
                    .ok_or("a member has stopped serving")?;
                self.comparisons.answered_together(voters, Some(hashes), ended);
                self.finish_round(compared);
            }
            Reply::Hash(Ok(hash), _)
                if hashes_so_far.values().all(|other| other.compact_revision == hash.compact_revision) =>
            {
                let mut hashes = hashes_so_far.clone();
                hashes.insert(asked, hash);
                if hashes.len() == voters.starts.len() && !self.confirm_groups(&group_by_hash(&hashes))? {
                    self.comparisons.begin_again(true);
                    return Ok(());
                }
                self.comparisons.answered(voters, Some(hash), ended);
                if hashes.len() == voters.starts.len() {
                    // The learners get the voters' hash, because their keys were equal when the round began.
                    if compare(&hashes) == Comparison::Equal {
                        hashes.extend(participating_learners(observed).into_iter().map(|id| (id, hash)));
                    }
                    self.finish_round(Compared { subject: Subject::History, hashes });
                }
            }
            Reply::Hash(hash, took) if took >= MAX_TIME_OF_REFUSAL || has_corrupt_alarm(observed) => {
                return Err(hash
                    .err()
                    .unwrap_or_else(|| "they have compacted different revisions".to_owned()));
            }
            Reply::Hash(..) => self.ask_all(etcd, observed, Depth::Keys, None),
        }
        Ok(())
    }

    /// Records the groups that a round has found by etcd's hash, and returns whether they count. A member that differs is wiped,
    /// so two rounds must have found that.
    fn confirm_groups(&mut self, found: &BTreeSet<BTreeSet<MemberId>>) -> Result<bool, NoAnswer> {
        if found.len() == 1 || self.result.as_ref().is_some_and(|last| group_by_hash(&last.hashes) == *found)
        {
            return Ok(true);
        }
        match self.unconfirmed.replace(found.clone()) {
            None => {
                let ids = |group: &BTreeSet<MemberId>| {
                    group.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
                };
                let groups = found.iter().map(ids).collect::<Vec<_>>().join(" against ");
                tracing::warn!(groups, "the members' hashes differ; a second round must confirm that");
                Ok(false)
            }
            Some(first) if first == *found => Ok(true),
            Some(_) => Err("two rounds have found different hashes on different members".to_owned()),
        }
    }

    fn finish_round(&mut self, result: Compared) {
        if !self.comparisons.is_requested() {
            self.early = None;
        }
        self.progress = Progress::default();
        self.unconfirmed = None;
        let begun = self.round_begun.take();
        if !result.differs() {
            self.last_equal = result.hashes.keys().filter_map(|id| Some((*id, begun?))).collect();
            self.verified_counters.clone_from(&self.counters_at_start);
        }
        self.result = Some(result);
        self.error = None;
    }

    fn ask_all(
        &mut self,
        etcd: &Arc<dyn Members>,
        observed: &Observed,
        depth: Depth,
        next: Option<MemberId>,
    ) {
        let learners = participating_learners(observed);
        let mut members =
            observed.participants(|answer| !answer.learner || learners.contains(&answer.member_id));
        for (id, member) in &mut members {
            member.log = self.learner_logs.get(id).cloned();
            member.compactable = self.compactable.filter(|_| !self.must_read_keys());
        }
        let etcd = Arc::clone(etcd);
        let identity = observed.credentials.operator.clone();
        self.compares_together = true;
        let counters = SnapshotCounters::read(&etcd, observed);
        let progress = self.progress.clone();
        let earlier = self.counters_at_start.clone();
        let confirms = self.unconfirmed.is_some() && next.is_some();
        self.running_request.spawn(async move {
            if confirms {
                tokio::time::sleep(PAUSE_BEFORE_CONFIRMATION).await;
            }
            let counters = counters.await;
            if !counters.copied_since(&earlier).is_empty() {
                progress.forget();
            }
            (
                Reply::Together(etcd.compare(members, identity, depth, progress).await, next),
                Instant::now(),
                Some(counters),
            )
        });
    }

    fn request_hash(&mut self, etcd: &Arc<dyn Members>, observed: &Observed, id: MemberId, revision: i64) {
        let member = observed.participants(|answer| answer.member_id == id).remove(&id);
        let etcd = Arc::clone(etcd);
        let identity = observed.credentials.operator.clone();
        self.compares_together = false;
        self.running_request.spawn(async move {
            let begun = Instant::now();
            let hash = async {
                etcd.hash(member.ok_or("a member has no address")?.address, identity, revision).await
            };
            (Reply::Hash(hash.await, begun.elapsed()), Instant::now(), None)
        });
    }

    fn report(&self, observed: &mut Observed, voters: &Voters) {
        let is_current = |result: &&Compared| {
            if result.differs() {
                result.hashes.keys().all(|id| observed.record.has(*id))
            } else {
                self.comparisons.known(voters).is_some()
                    && !matches!(self.early, Some(EarlyComparison::Suspicion(_)))
            }
        };
        if let Some(result) = self.result.as_ref().filter(is_current) {
            observed.comparison.hashes = Some(result.hashes.clone());
            observed.comparison.subject = result.subject;
        }
        observed.comparison.is_not_compared =
            self.comparisons.keeps_failing() && observed.record.members.len() > 1;
        observed.comparison.early = self.early;
        observed.comparison.last_equal.clone_from(&self.last_equal);
        observed.comparison.error.clone_from(&self.error);
        observed.comparison.reads_keys = self.compares_together && self.comparisons.reader().is_some();
        let reader = if self.compares_together { None } else { self.comparisons.reader() };
        if let Some((name, _)) = observed.record.members.iter().find(|(_, id)| Some(**id) == reader) {
            observed.comparison.hashing = Some(name.clone());
            mark_ready_but_not_serving(
                observed,
                name.clone(),
                "it is reading its database for a comparison with the other members",
            );
        }
    }
}

fn comparison_occasions(observed: &Observed) -> BTreeSet<Occasion> {
    let record = &observed.record;
    let check = record.removal_check.iter().filter(|check| check.state == RemovalCheckState::Waiting);
    let mut all: BTreeSet<_> = check.map(|check| Occasion::Removal(check.since.clone())).collect();
    all.extend(record.dispute.as_ref().map(|_| Occasion::Dispute));
    all.extend(record.unverified_voters().into_iter().map(Occasion::Unverified));
    all.extend(participating_learners(observed).into_iter().map(Occasion::Learner));
    all.extend(complaining_members(observed).map(Occasion::Complaint));
    all
}

fn complaining_members(observed: &Observed) -> impl Iterator<Item = MemberId> {
    observed.volumes.values().filter_map(|volume| match volume.intent? {
        Intent::Compare(id) => Some(id),
        Intent::Wipe(_) | Intent::Leave(_) => None,
    })
}

/// The learners that take part: all before a removal, otherwise those in a dispute. Any other learner becomes a voter without delay,
/// and is compared then.
fn participating_learners(observed: &Observed) -> BTreeSet<MemberId> {
    let record = &observed.record;
    let is_disputed = |id: &MemberId| {
        record.dispute.as_ref().and_then(|dispute| dispute.member(&id.to_string())?.group).is_some()
    };
    let removal_waits = record.removal_state() == Some(RemovalCheckState::Waiting);
    observed
        .participants(|answer| answer.learner)
        .into_keys()
        .filter(|id| removal_waits || is_disputed(id))
        .collect()
}

fn learner_logs(
    client: &Client,
    desired: &Desired,
    observed: &Observed,
) -> BTreeMap<MemberId, Arc<dyn MemberLog>> {
    let logs_hashes = matches!(desired.spec.log_level, LogLevel::Debug | LogLevel::Info);
    let log = |(name, answer): (&String, &Answer)| -> (MemberId, Arc<dyn MemberLog>) {
        let pods = Api::namespaced(client.clone(), &desired.namespace);
        (answer.member_id, Arc::new(PodLog { pods, name: name.clone() }))
    };
    observed.known_answers().filter(|(_, answer)| answer.learner && logs_hashes).map(log).collect()
}

fn is_large(observed: &Observed) -> bool {
    observed.known_answers().any(|(_, answer)| answer.is_large())
}

/// Whether all serving members run one minor version. Another one may compute etcd's hash differently.
fn has_one_minor(observed: &Observed) -> bool {
    observed.serving().map(|answer| Minor::of(&answer.version)).collect::<BTreeSet<_>>().len() == 1
}

/// Spreads the first comparisons of many clusters over up to an hour, and so all later ones.
fn initial_delay(clusters: u32) -> Duration {
    (INITIAL_DELAY_PER_CLUSTER * clusters.saturating_sub(MAX_INITIAL_COMPARISONS))
        .min(Duration::from_hours(1))
        .mul_f64(rand::random())
}

/// Whether etcd has found that data differ. That may be in old values, which only its own hash covers.
fn has_corrupt_alarm(observed: &Observed) -> bool {
    observed.alarms().iter().any(|(_, alarm)| *alarm == Alarm::Corrupt)
}

/// A member that computes its hash or is defragmented answers no client meanwhile. So it counts as not serving, which prevents every
/// action that needs it, and as ready, because it is not down.
pub(super) fn mark_ready_but_not_serving(observed: &mut Observed, name: String, why: &str) {
    if let Some(pod) = observed.pods.get_mut(&name) {
        pod.ready = true;
    }
    observed.survey.insert(name, Err(MemberError::other(why)));
}

/// The recorded voters, and whether they can be asked: all of them must serve.
fn recorded_voters(desired: &Desired, observed: &Observed) -> Voters {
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
    let can_be_asked = serving.len() == ids.len()
        && ids.len() + participating_learners(observed).len() > 1
        && record.defragmentation.is_none();
    let revision = if can_be_asked { serving.iter().map(|answer| answer.revision).min() } else { None };
    let leader = serving.iter().find_map(|answer| answer.leader);
    // A user may end a tie by writing the keys again.
    let is_result_awaited = complaining_members(observed).next().is_some() || record.is_tie();
    let bytes = serving
        .iter()
        .filter_map(|answer| u64::try_from(answer.db_used_bytes).ok())
        .max()
        .unwrap_or_default();
    let wanted = desired.release.next.as_ref().map_or(desired.version.minor, |next| next.version.minor);
    let changes_minor =
        has_one_minor(observed) && serving.iter().any(|answer| Minor::of(&answer.version) != Some(wanted));
    Voters {
        starts,
        at: revision.map(|revision| HashParameters { revision, leader }),
        urgent: is_result_awaited || has_corrupt_alarm(observed),
        bytes,
        changes_minor,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use jiff::Timestamp;
    use quorate_etcd::MemberId;
    use quorate_plan::observed::comparison::Voters;

    use super::{HashRounds, Occasion};

    #[test]
    fn a_reading_is_not_resumed_after_a_restart_or_for_a_removal() {
        let id = MemberId(1);
        let voters = |start| Voters {
            starts: [(id, Some(start))].into(),
            at: None,
            urgent: false,
            bytes: 0,
            changes_minor: false,
        };
        let is_resumed_after = |event: &dyn Fn(&mut HashRounds)| {
            let mut rounds = HashRounds::default();
            rounds.note_voters(&voters(Timestamp::MIN));
            rounds.progress.note(Some(b"key"), &[(id, 0)].into(), Instant::now());
            event(&mut rounds);
            rounds.progress.position([id].into_iter(), Instant::now()).is_some()
        };
        assert!(is_resumed_after(&|rounds| rounds.note_voters(&voters(Timestamp::MIN))));
        assert!(!is_resumed_after(&|rounds| rounds.note_voters(&voters(Timestamp::MAX))));
        assert!(!is_resumed_after(
            &|rounds| rounds.note_occasions([Occasion::Removal("noon".to_owned())].into())
        ));
    }

    #[test]
    fn a_failure_counts_only_for_a_removal_that_waited_then() {
        let removal = || [Occasion::Removal("noon".to_owned())].into();
        let mut rounds = HashRounds { error: Some("earlier".to_owned()), ..HashRounds::default() };
        rounds.note_occasions(removal());
        assert_eq!(rounds.error, None);
        rounds.error = Some("its own".to_owned());
        rounds.note_occasions(removal());
        assert!(rounds.error.is_some());
    }
}
