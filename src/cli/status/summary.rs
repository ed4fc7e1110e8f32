//! The state of a cluster in one word and a short phrase, from its conditions.
//!
//! Pure: an EtcdCluster in, a value out.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use quorate_api::cluster::{ForeignMember, MemberStatus};
use quorate_api::handover::GuestStatus;
use quorate_api::reason::Reason;
use quorate_api::{EtcdCluster, EtcdClusterStatus, condition};

use crate::exit::Exit;
use crate::style::strip_control_characters;

/// State of a cluster, the worst first, which is the order of the overview.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    /// Not serving until the user acts.
    Stalled,
    /// Not serving.
    Unavailable,
    Deleting,
    /// A restore or a recovery replaces the data.
    Restoring,
    /// Not serving yet.
    Starting,
    /// The operator has not reported anything yet.
    Pending,
    /// The operator's last report does not hold any more, or no operator runs.
    Outdated,
    /// Serving, with something wrong.
    Degraded,
    /// Serving with healthy voters, while members join or leave.
    Scaling,
    /// Serving with enough healthy voters, while a member is replaced.
    Replacing,
    /// Serving, while the member that a roll-out restarts is down.
    Updating,
    /// `spec.handover` is set.
    Handover,
    /// All members are stopped, as the spec says.
    Asleep,
    /// The operator changes nothing.
    Paused,
    /// Serving, but volumes of an earlier cluster of this name exist, which may have the data that the user wants.
    Undecided,
    /// Everything is as it should be.
    Healthy,
}

impl State {
    /// The word that is printed.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Stalled => "STALLED",
            Self::Unavailable => "UNAVAILABLE",
            Self::Deleting => "DELETING",
            Self::Restoring => "RESTORING",
            Self::Starting => "STARTING",
            Self::Pending => "PENDING",
            Self::Outdated => "OUTDATED",
            Self::Degraded => "DEGRADED",
            Self::Scaling => "SCALING",
            Self::Replacing => "REPLACING",
            Self::Updating => "UPDATING",
            Self::Handover => "HANDOVER",
            Self::Asleep => "ASLEEP",
            Self::Paused => "PAUSED",
            Self::Undecided => "UNDECIDED",
            Self::Healthy => "HEALTHY",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    /// The state in one word.
    pub(super) state: State,
    /// Whether the cluster serves reads and writes.
    pub(super) serving: bool,
    /// The state in a few words.
    pub(super) phrase: String,
}

impl Summary {
    /// The exit code of a command that shows this cluster.
    pub(super) fn exit(&self) -> Exit {
        match (self.state, self.serving) {
            // If the cluster cannot go on without the user's decision, the operator reports Stalled.
            (State::Healthy | State::Undecided | State::Paused, true) => Exit::Done,
            (_, true) => Exit::Degraded,
            (_, false) => Exit::Unavailable,
        }
    }
}

/// Number of voters by the cluster's status, for the calculation of quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Voters {
    pub(super) total: usize,
    pub(super) healthy: usize,
}

impl Voters {
    /// `None` while no member is known.
    pub(super) fn of(status: &EtcdClusterStatus) -> Option<Self> {
        let voters: Vec<_> = all_members(status).into_iter().filter(is_voter).collect();
        let total = voters.len();
        let healthy = voters.iter().filter(|member| member.health == HEALTHY).count();
        (total > 0).then_some(Self { total, healthy })
    }

    pub(super) fn quorum(self) -> usize {
        self.total / 2 + 1
    }

    /// How many more voters may fail; `None` if quorum is already lost.
    pub(super) fn tolerance(self) -> Option<usize> {
        self.healthy.checked_sub(self.quorum())
    }
}

/// The members, followed by the guests and the foreign members, which are converted to the same type.
pub(super) fn all_members(status: &EtcdClusterStatus) -> Vec<MemberStatus> {
    let guests = || status.handover.iter().flat_map(|handover| &handover.guests);
    let guest = |guest: &GuestStatus| MemberStatus {
        name: format!("{} (guest)", strip_control_characters(&guest.name)),
        role: guest.role.clone(),
        health: if guest.healthy { HEALTHY.to_owned() } else { Reason::MemberDown.to_string() },
        version: guest.version.clone(),
        ..MemberStatus::default()
    };
    let foreign = |member: &ForeignMember| MemberStatus {
        name: format!("{} (foreign)", strip_control_characters(&member.member_id)),
        role: if member.learner { "learner" } else { "unknown" }.to_owned(),
        health: Reason::UnknownMember.to_string(),
        ..MemberStatus::default()
    };
    let others = status
        .foreign_members
        .iter()
        .filter(|member| guests().all(|guest| guest.member_id != member.member_id));
    status.members.iter().cloned().chain(guests().map(guest)).chain(others.map(foreign)).collect()
}

/// Type and reason of the condition that the command line adds to its own copy of an outdated status.
pub(super) const OUTDATED: &str = "Outdated";

/// `members[].health` of a healthy member.
pub(super) const HEALTHY: &str = "Healthy";

/// Whether a member votes. A joining member that has not answered yet has no role.
pub(super) fn is_voter(member: &MemberStatus) -> bool {
    member.role != "learner" && !member.joining
}

pub(super) fn find_condition<'a>(status: &'a EtcdClusterStatus, type_: &str) -> Option<&'a Condition> {
    status.conditions.iter().find(|condition| condition.type_ == type_)
}

fn condition_is(status: &EtcdClusterStatus, type_: &str, value: &str) -> bool {
    find_condition(status, type_).is_some_and(|condition| condition.status == value)
}

/// Phrase for a cluster that serves beside volumes of an earlier one.
const KEPT_VOLUMES: &str = "volumes of an earlier cluster of this name exist: adopt, keep or delete them";

const AT_RISK: &str = "one failure from outage";

const PAUSED_BEFORE_BOOTSTRAP: &str = "not started yet, the operator changes nothing";

pub(super) fn summarize(cluster: &EtcdCluster) -> Summary {
    let unknown = EtcdClusterStatus::default();
    let status = cluster.status.as_ref().unwrap_or(&unknown);
    let serving = condition_is(status, condition::READY, "True");
    let verdict = |state, phrase: &str| Summary { state, serving, phrase: phrase.to_owned() };

    if cluster.metadata.deletion_timestamp.is_some() {
        return verdict(State::Deleting, "being deleted");
    }
    if find_condition(status, OUTDATED).is_some() {
        let has_majority = Voters::of(status).is_some_and(|voters| voters.tolerance().is_some());
        let phrase = status.summary.clone().unwrap_or_default();
        return Summary { state: State::Outdated, serving: serving && has_majority, phrase };
    }
    let has_members = status.members.iter().any(is_voter);
    if find_condition(status, condition::HANDOVER).is_some()
        && !condition_is(status, condition::STALLED, "True")
        && (serving || !has_members)
    {
        let voters = Voters::of(status);
        let guests_serve = !has_members && voters.is_some_and(|voters| voters.tolerance().is_some());
        let phrase = match (serving, guests_serve) {
            (true, _) => format!("serving, {}", describe_fault_tolerance(voters)),
            (false, true) => "only the guests serve".to_owned(),
            (false, false) => "no member serves".to_owned(),
        };
        return Summary { state: State::Handover, serving: serving || guests_serve, phrase };
    }
    if let Some((state, phrase)) = current_operation(cluster, status, serving) {
        return Summary { state, serving, phrase };
    }
    if serving {
        return summarize_serving(status);
    }
    let ready = find_condition(status, condition::READY);
    if let Some(stalled) =
        find_condition(status, condition::STALLED).filter(|condition| condition.status == "True")
    {
        // The reason of Ready comes first: what is lost matters more than the obstacle to the recovery.
        let mut reasons = ready.iter().chain([&stalled]).map(|condition| condition.reason.as_str());
        let what =
            reasons.find_map(phrase_for).map_or_else(|| unknown_reason(&stalled.reason), str::to_owned);
        return verdict(State::Stalled, &format!("{what}; you have to act"));
    }
    // A hibernated cluster has no condition Ready, and may also be paused.
    let members = find_condition(status, condition::ALL_MEMBERS_HEALTHY);
    if members.is_some_and(|members| members.reason == Reason::Hibernated.to_string()) {
        if condition_is(status, condition::RECONCILING, "True") {
            return verdict(State::Asleep, "the members are being stopped, their data are kept");
        }
        return verdict(State::Asleep, "all members are stopped, their data are kept");
    }
    match ready {
        None if condition_is(status, condition::PAUSED, "True") => {
            verdict(State::Paused, PAUSED_BEFORE_BOOTSTRAP)
        }
        // The operator records what it will create before it reports any condition.
        None if status.observed_generation.is_some_and(|generation| generation >= 0) => {
            verdict(State::Starting, "bootstrap")
        }
        None => verdict(State::Pending, "the operator has not seen it yet"),
        // A cluster that has never formed has no data to lose, whatever the obstacle is.
        Some(_) if status.cluster_id.is_none() && condition_is(status, condition::PAUSED, "True") => {
            verdict(State::Paused, PAUSED_BEFORE_BOOTSTRAP)
        }
        Some(_)
            if status.cluster_id.is_none() || status.reason == Some(Reason::Bootstrapping.to_string()) =>
        {
            verdict(State::Starting, &format!("bootstrap, {}", describe_progress(cluster, status)))
        }
        Some(ready) if ready.reason == Reason::Recovering.to_string() => {
            verdict(State::Starting, &format!("members are starting, {}", describe_progress(cluster, status)))
        }
        Some(ready) => {
            let what = phrase_for(&ready.reason).map_or_else(|| unknown_reason(&ready.reason), str::to_owned);
            verdict(State::Unavailable, &what)
        }
    }
}

/// The operation that the operator names in its headline, unless something else is wrong, too.
fn current_operation(
    cluster: &EtcdCluster,
    status: &EtcdClusterStatus,
    serving: bool,
) -> Option<(State, String)> {
    let reason = Reason::parse(status.reason.as_deref()?)?;
    let has_other_trouble = condition_is(status, condition::STALLED, "True")
        || condition_is(status, condition::CERTIFICATES_VALID, "False")
        || find_condition(status, condition::DATA_CONSISTENT)
            .is_some_and(|data| data.reason == Reason::DataDiffer.to_string())
        || !status.alarms.is_empty();
    if has_other_trouble {
        return None;
    }
    if !serving {
        return (reason == Reason::RestoreRunning)
            .then(|| (State::Restoring, "not serving until the data are restored".to_owned()));
    }
    let voters = Voters::of(status)?;
    let margin = if voters.total > 1 && voters.tolerance() == Some(0) {
        AT_RISK.to_owned()
    } else {
        describe_fault_tolerance(Some(voters))
    };
    let is_one_down = voters.healthy + 1 == voters.total;
    let has_enough_ready = status.ready_replicas >= cluster.spec.replicas;
    let (state, work) = if reason == Reason::RestoreRunning {
        (State::Restoring, "; the other members join")
    } else if reason == Reason::Replacing && has_enough_ready {
        (State::Replacing, "")
    } else if reason == Reason::Replacing {
        (State::Degraded, "; a member is being replaced")
    } else if reason == Reason::RollingOut && is_one_down {
        (State::Updating, "")
    } else if reason == Reason::Scaling && is_one_down && has_enough_ready {
        (State::Scaling, "")
    } else {
        return None;
    };
    Some((state, format!("serving, {margin}{work}")))
}

/// The state of a cluster that serves.
fn summarize_serving(status: &EtcdClusterStatus) -> Summary {
    let voters = Voters::of(status);
    let is_single_member = voters.is_some_and(|voters| voters.total == 1);
    // A cluster of one member never tolerates a failure. The user has chosen that, so it is not reported.
    let unsafe_quorum = condition_is(status, condition::QUORUM_SAFE, "False") && !is_single_member
        || voters.is_some_and(|voters| voters.total > 1 && voters.tolerance() == Some(0));
    let member_down = condition_is(status, condition::ALL_MEMBERS_HEALTHY, "False")
        || voters.is_some_and(|voters| voters.healthy < voters.total);

    let data =
        find_condition(status, condition::DATA_CONSISTENT).and_then(|data| Reason::parse(&data.reason));
    let kept_volumes = condition_is(status, condition::FOREIGN_VOLUMES, "True");
    let (state, what) = if let Some(stalled) =
        find_condition(status, condition::STALLED).filter(|one| one.status == "True")
    {
        let undecided = kept_volumes && stalled.reason == Reason::ForeignVolume.to_string();
        let act = if data == Some(Reason::DataDiffer) {
            "members have different data; you have to act"
        } else {
            "you have to act"
        };
        (State::Degraded, if undecided { KEPT_VOLUMES } else { act }.to_owned())
    } else if let Some(alarm) = status.alarms.first() {
        (State::Degraded, format!("alarm {alarm}"))
    } else if data == Some(Reason::DataDiffer) {
        (State::Degraded, "members have different data".to_owned())
    } else if unsafe_quorum {
        (State::Degraded, AT_RISK.to_owned())
    } else if condition_is(status, condition::CERTIFICATES_VALID, "False") {
        (State::Degraded, "certificates need attention".to_owned())
    } else if is_scaling(status) {
        (State::Scaling, describe_fault_tolerance(voters))
    } else if member_down {
        (State::Degraded, describe_fault_tolerance(voters))
    } else if data == Some(Reason::DataNotCompared) {
        (State::Degraded, "the members' data could not be compared".to_owned())
    } else if condition_is(status, condition::PAUSED, "True") {
        (State::Paused, "the operator changes nothing".to_owned())
    } else if kept_volumes {
        (State::Undecided, KEPT_VOLUMES.to_owned())
    } else {
        (State::Healthy, describe_fault_tolerance(voters))
    };
    let phrase = if what.is_empty() { "serving".to_owned() } else { format!("serving, {what}") };
    Summary { state, serving: true, phrase }
}

/// Whether members join or leave as planned: all voters are healthy, and no joining member has failed.
fn is_scaling(status: &EtcdClusterStatus) -> bool {
    let failed =
        [Reason::EtcdFailed.to_string(), Reason::VolumeFull.to_string(), Reason::MemberDown.to_string()];
    let members = find_condition(status, condition::ALL_MEMBERS_HEALTHY);
    members.is_some_and(|members| members.reason == Reason::Scaling.to_string())
        && Voters::of(status).is_some_and(|voters| voters.healthy == voters.total)
        && !status.members.iter().any(|member| failed.contains(&member.health))
        && !condition_is(status, condition::PAUSED, "True")
}

fn describe_fault_tolerance(voters: Option<Voters>) -> String {
    match voters {
        None => String::new(),
        Some(Voters { total: 1, .. }) => "a single member".to_owned(),
        Some(voters) => match voters.tolerance().unwrap_or(0) {
            1 => "can lose 1 member".to_owned(),
            count => format!("can lose {count} members"),
        },
    }
}

fn describe_progress(cluster: &EtcdCluster, status: &EtcdClusterStatus) -> String {
    let total = Voters::of(status)
        .map_or_else(|| cluster.spec.replicas.to_string(), |voters| voters.total.to_string());
    format!("{} of {total} members healthy", status.ready_replicas)
}

/// Why a cluster does not serve, for the most frequent reasons.
fn phrase_for(reason: &str) -> Option<&'static str> {
    const PHRASES: [(Reason, &str); 13] = [
        (Reason::VolumeFull, "a volume is full"),
        (Reason::Defragmenting, "the only member is being defragmented"),
        (Reason::QuorumLost, "quorum lost"),
        (Reason::NoLeader, "no leader"),
        (Reason::Unreachable, "no member answers the operator"),
        (Reason::AllMembersLost, "all volumes are gone"),
        (Reason::DataLost, "a member has lost its data"),
        (Reason::ForeignVolume, "volumes belong to another cluster"),
        (Reason::NoSpaceAlarm, "database full, writes are refused"),
        (Reason::CorruptAlarm, "data differ between members"),
        (Reason::InvalidSpec, "the spec is invalid"),
        (Reason::CertificateExpired, "certificates have expired"),
        (Reason::ProgressDeadlineExceeded, "no progress"),
    ];
    PHRASES.iter().find(|(known, _)| known.to_string() == reason).map(|(_, words)| *words)
}

/// Other reasons, such as those of a newer operator, are shown as they are.
fn unknown_reason(reason: &str) -> String {
    format!("not serving ({})", strip_control_characters(reason))
}

/// The state of a cluster as a word and a phrase.
pub(crate) fn state_and_phrase(cluster: &EtcdCluster) -> (&'static str, String) {
    let verdict = summarize(cluster);
    (verdict.state.word(), verdict.phrase)
}

pub(crate) fn is_serving(cluster: &EtcdCluster) -> bool {
    summarize(cluster).serving
}

/// The evidence against the status, if it is marked as outdated.
pub(crate) fn why_outdated(cluster: &EtcdCluster) -> Option<String> {
    let summary = summarize(cluster);
    (summary.state == State::Outdated).then_some(summary.phrase)
}

/// The exit code for several clusters.
pub(crate) fn worst_exit_code(clusters: &[EtcdCluster]) -> Exit {
    Exit::worst(clusters.iter().map(|cluster| summarize(cluster).exit()))
}
