//! Changes of the member list, and how etcd answers them.
//!
//! **Rule** (etcd, server/etcdserver/server.go): etcd refuses to add, remove or promote
//! a member while too few voters are started or were connected for the last five seconds. That means "wait", not
//! "failed". A call without an answer may have taken effect; only the member list shows whether it has.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::address::{Address, ClientIdentity, Login};
use crate::error::{EtcdError, MemberError, is_from_server};
use crate::hash::{
    CompactionHashes, Compared, Copies, Depth, DifferingKeys, Hashes, KeyHash, Participants, WithCredentials,
};
use crate::progress::Progress;
use crate::survey::{Alarm, GuestMetrics, Inspection, ListedMember, NoAnswer, Peers, Survey};
use crate::tls_failure::TlsFailure;
use crate::version::Minor;
use crate::{ClusterId, MemberId};

/// A change of the member list, leadership or alarms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Adds a learner with this peer URL.
    AddLearner(String),
    /// Makes a learner a voter.
    Promote(MemberId),
    /// Removes a member for good: its ID is never used again.
    Remove(MemberId),
    /// Gives a voter another peer URL. A learner would become a voter in some lists by that (etcd issue 21737).
    Update(MemberId, String),
    /// Transfers leadership to this voter. Only the leader accepts the request.
    MoveLeader(MemberId),
    /// Disarms a member's alarm.
    Disarm(MemberId, Alarm),
    /// Commits this many entries that change nothing. A learner that received its data as a snapshot counts as far behind until
    /// it applies one more entry; only then it publishes itself and serves. Without writes that never happens
    /// (`processInternalRaftRequestOnce` in server/etcdserver/v3_server.go).
    Nudge(u32),
    /// Makes all members store their data in the format of this lower minor version, so that it can open them; `None`:
    /// they return to the format of the version that all of them run. Only etcd 3.6 and later can do that.
    Downgrade(Option<Minor>),
}

/// The member list after a linearizable read, and the leader that the asked member follows.
#[derive(Clone, Debug, PartialEq)]
pub struct Roll {
    /// The cluster that answered.
    pub cluster_id: ClusterId,
    pub leader: Option<MemberId>,
    pub members: Vec<ListedMember>,
}

/// A change failed, or its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Not now: etcd refuses, or was not asked. The operator tries again later.
    #[error("the member list is not changed yet: {0}")]
    Wait(MemberError),
    #[error("etcd refuses: {0}")]
    Refused(String),
    /// No answer: the change may have taken effect.
    #[error("no answer: {0}")]
    Unknown(String),
}

/// A boxed future, so that traits can return it.
pub type Asked<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Access to the members: gRPC in the operator, a model in tests.
pub trait Members: Send + Sync {
    /// Access to the same members that logs in with a password.
    fn with_login(&self, login: Login) -> Arc<dyn Members>;

    /// Asks every member for its status and its view of the cluster.
    fn survey(
        &self,
        members: BTreeMap<String, Address>,
        identity: Option<ClientIdentity>,
    ) -> Asked<'_, Survey>;
    /// Asks one member for the current member list, after a linearizable read.
    fn roll(&self, member: Address, identity: Option<ClientIdentity>)
    -> Asked<'_, Result<Roll, ChangeError>>;
    /// The member list as one member has applied it, which needs no quorum. Empty if it does not answer.
    fn local_list(&self, member: Address, identity: Option<ClientIdentity>) -> Asked<'_, Vec<ListedMember>>;
    /// Why a TLS handshake with one member fails. `None` if it succeeds, or the member does not answer at all.
    fn tls_failure(&self, member: Address, identity: ClientIdentity) -> Asked<'_, Option<TlsFailure>>;
    /// Asks one member for the hash of its data at a revision. Until it has answered it serves no client, and it keeps
    /// computing when the request is cancelled.
    fn hash(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
        revision: i64,
    ) -> Asked<'_, Result<KeyHash, NoAnswer>>;
    /// Compares the members with each other while they serve. Learners take part only in the comparison of keys.
    /// Keys that an earlier attempt with this `progress` has compared are not read again.
    fn compare(
        &self,
        members: Participants,
        identity: Option<ClientIdentity>,
        depth: Depth,
        progress: Progress,
    ) -> Asked<'_, Result<Compared, NoAnswer>>;

    /// Compares only the keys, at `revision` or later ones. The hashes only show which members equal each other.
    fn compare_keys(
        &self,
        members: BTreeMap<MemberId, WithCredentials>,
        revision: i64,
        progress: Progress,
    ) -> Asked<'_, Result<Hashes, NoAnswer>>;

    /// The users whose password is empty at this voter. It sends its whole database for that.
    fn empty_passwords(
        &self,
        id: MemberId,
        voter: WithCredentials,
    ) -> Asked<'_, Result<Vec<Vec<u8>>, NoAnswer>>;

    /// The first `limit` keys that differ between the members, or those that are found `within` this time.
    fn differing_keys(
        &self,
        members: Participants,
        identity: Option<ClientIdentity>,
        limit: usize,
        within: Duration,
    ) -> Asked<'_, Result<DifferingKeys, NoAnswer>>;

    /// The hashes that the voters have stored, if they have compacted beyond the revision `seen`. No member reads its database for that.
    fn compaction_hashes(
        &self,
        voters: Participants,
        identity: Option<ClientIdentity>,
        seen: Option<i64>,
    ) -> Asked<'_, Result<Option<CompactionHashes>, NoAnswer>>;

    /// How often a member has received the leader's database; `None` if that is not known.
    fn copies(&self, member: Address) -> Asked<'_, Option<Copies>>;

    /// Defragments one member. Until it has answered it votes and stores the log, but serves no client.
    fn defragment(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
    ) -> Asked<'_, Result<(), NoAnswer>>;

    /// The members from which the leader receives a message within this time. Followers answer each of its heartbeats.
    fn heard(&self, leader: Address, within: Duration) -> Asked<'_, Result<BTreeSet<MemberId>, NoAnswer>>;

    /// Asks every member for its peer connections.
    fn peers(&self, members: BTreeMap<String, Address>) -> Asked<'_, Peers>;
    /// Whether a member's etcd reports that it is ready. The member's kubelet asks only once a second.
    fn is_ready(&self, member: Address) -> Asked<'_, bool>;
    /// Whether a member is known not to reach the leader. A learner's status does not show that: it names its last leader
    /// for ever. etcd promotes it as long as it has nine tenths of the log.
    fn is_cut_off(&self, member: Address) -> Asked<'_, bool>;
    /// Reads the metrics at the client port of a member that Quorate does not run.
    fn guest_metrics(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
    ) -> Asked<'_, Result<GuestMetrics, NoAnswer>>;

    /// Examines a member that Quorate does not run. `object` is the key and the UID of an object of this Kubernetes cluster.
    fn inspect(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
        object: (String, String),
    ) -> Asked<'_, Result<Inspection, NoAnswer>>;

    /// The IP addresses of a name; none if it does not resolve in time.
    fn resolve(&self, name: String) -> Asked<'_, Vec<IpAddr>>;

    /// Asks one member for a change.
    fn change(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
        call: Call,
    ) -> Asked<'_, Result<(), ChangeError>>;
}

impl ChangeError {
    /// Classifies an error text. Only an etcd error that is not a timeout is a definite "no".
    pub fn of(message: String) -> Self {
        use EtcdError::{Leadership, LearnerNotReady, TimedOut, TooManyLearners, Unhealthy};
        let kind = EtcdError::of(&message);
        match kind {
            Some(Unhealthy | LearnerNotReady | TooManyLearners | Leadership) => {
                Self::Wait(MemberError { kind, message })
            }
            Some(TimedOut) => Self::Unknown(message),
            _ if is_from_server(&message) => Self::Refused(message),
            _ => Self::Unknown(message),
        }
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::AddLearner(url) => write!(formatter, "add the learner {url}"),
            Self::Update(id, url) => write!(formatter, "give {id} the peer URL {url}"),
            Self::Promote(id) => write!(formatter, "promote {id}"),
            Self::Remove(id) => write!(formatter, "remove {id}"),
            Self::MoveLeader(id) => write!(formatter, "move leadership to {id}"),
            Self::Disarm(id, _) => write!(formatter, "disarm the alarm of {id}"),
            Self::Nudge(count) => write!(formatter, "commit {count} entries that change nothing"),
            Self::Downgrade(Some(minor)) => write!(formatter, "prepare the data for {}", minor.text()),
            Self::Downgrade(None) => formatter.write_str("end the downgrade"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Texts of etcd 3.5.35, 3.6.16 and 3.7.3.
    #[test]
    fn temporary_refusals_are_recognised() {
        let of = |message: &str| ChangeError::of(message.to_owned());
        let wait = "etcdserver: can only promote a learner member which is in sync with leader";
        assert_eq!(
            of(wait),
            ChangeError::Wait(MemberError {
                kind: Some(EtcdError::LearnerNotReady),
                message: wait.to_owned()
            })
        );
        let refused = "etcdserver: member not found";
        assert_eq!(of(refused), ChangeError::Refused(refused.to_owned()));
        let unknown = "etcdserver: request timed out";
        assert_eq!(of(unknown), ChangeError::Unknown(unknown.to_owned()));
    }
}
