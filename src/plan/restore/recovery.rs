//! The decision of the command `recover`: from the evidence to a plan or a refusal.
//!
//! | a voter | counts as |
//! |---|---|
//! | its Pod is ready | alive |
//! | the guard or etcd has refused its data | lost |
//! | Kubernetes last saw it run, also on a node that is silent now | alive |
//! | its volume is sound | alive |
//! | any other | lost, if the user says so |
//!
//! **Invariant:** there is no plan while the voters that are alive make a majority, which may acknowledge writes behind a network
//! partition.

use jiff::Timestamp;
use quorate_api::backup::BackupMade;
use quorate_api::cluster::{ForeignMember, MemberStatus};
use quorate_etcd::failure::Failure;
use quorate_etcd::quorum::quorum;
use serde::Deserialize;

use crate::observed::member_pod::MemberPod;

/// A Pod on a dead node looks like one behind a network partition, and Kubernetes never ends it.
const DEAD_NODES: &str = "If a node is dead, make sure that it is switched off, and let Kubernetes end its Pods: \
    `kubectl taint node NODE node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`. Then run this command again.";

/// What the guard's `inspect` has found on a volume.
#[derive(Deserialize, Debug)]
pub struct Data {
    #[serde(rename = "clusterID")]
    cluster_id: Option<String>,
    term: i64,
    index: i64,
    commit: i64,
    database: bool,
    damage: Option<String>,
}

#[derive(Debug)]
pub enum VolumeEvidence {
    /// The volume has a database of this cluster.
    Read(Data),
    /// Why no data can be taken from the volume.
    Useless(&'static str),
    /// Why the volume could not be read.
    Unread(String),
}

/// What is known of a voter.
#[derive(Debug)]
pub struct Voter {
    pub status: MemberStatus,
    /// The default value if the voter has no Pod.
    pub pod: MemberPod,
    pub volume: VolumeEvidence,
}

#[derive(Debug)]
pub struct RecoveryPlan<'a> {
    pub source: &'a Voter,
    /// The voters that cannot vote again. A source with a damaged log is among them.
    pub lost: Vec<&'a str>,
    all: &'a [Voter],
}

impl VolumeEvidence {
    pub fn of(data: Data, cluster_id: Option<&str>) -> Self {
        if !data.database {
            Self::Useless("its volume has no database")
        } else if data.cluster_id.as_deref() == cluster_id {
            Self::Read(data)
        } else {
            Self::Useless("its volume does not show this cluster's ID")
        }
    }
}

impl Voter {
    fn data(&self) -> Option<&Data> {
        match &self.volume {
            VolumeEvidence::Read(data) => Some(data),
            VolumeEvidence::Useless(_) | VolumeEvidence::Unread(_) => None,
        }
    }

    fn is_whole(&self) -> bool {
        self.data().is_some_and(|data| data.damage.is_none())
    }

    fn is_alive(&self) -> bool {
        self.pod.ready || (self.pod.fatal_failure().is_none() && (self.pod.running || self.is_whole()))
    }

    /// Whether a recovery may start from this voter. An unread volume may qualify: if only one Pod may mount it, it can be read only
    /// after its member has stopped.
    fn can_be_source(&self) -> bool {
        let is_broken =
            matches!(self.pod.fatal_failure(), Some(Failure::DatabaseDamaged | Failure::DatabaseUnreadable));
        match self.volume {
            VolumeEvidence::Read(_) => !is_broken,
            VolumeEvidence::Unread(_) => self.is_alive() && !self.pod.has_fallen_silent(),
            VolumeEvidence::Useless(_) => false,
        }
    }

    /// How new the voter's data are: the Raft term and index. The term comes first, because a former leader may have many entries
    /// that the majority has replaced. Without a whole log, the database has about what the operator last saw applied.
    fn position(&self) -> (i64, i64) {
        let read = self.data().map_or_default(|data| (data.term, data.index));
        let seen = self.status.raft_term.zip(self.status.raft_index).unwrap_or_default();
        if self.is_whole() { read } else { read.max(seen) }
    }

    fn state(&self) -> String {
        let volume = match (&self.volume, self.pod.fatal_failure()) {
            (VolumeEvidence::Read(Data { damage: Some(damage), .. }), _) => damage.clone(),
            (VolumeEvidence::Read(_), Some(failure)) => {
                format!("etcd cannot start on its data ({failure:?})")
            }
            (VolumeEvidence::Read(_), None) => "its volume is sound".to_owned(),
            (VolumeEvidence::Useless(why), _) => (*why).to_owned(),
            (VolumeEvidence::Unread(why), _) => format!("its volume was not read: {why}"),
        };
        let life = match (self.is_alive(), self.pod.running) {
            (true, true) => "last seen running",
            (true, false) => "can start again",
            (false, _) => "lost",
        };
        format!("{life}; {volume}")
    }
}

/// The rows of the table of what was found.
pub fn evidence_rows(members: &[Voter]) -> Vec<[String; 6]> {
    let heading = ["MEMBER", "NODE", "TERM", "LAST INDEX", "UNCOMMITTED", "STATE"].map(str::to_owned);
    let row = |member: &Voter| {
        let numbers =
            member.data().map(|data| [data.term, data.index, data.index.saturating_sub(data.commit).max(0)]);
        let [term, index, uncommitted] =
            numbers.map_or_else(|| ["-"; 3].map(str::to_owned), |numbers| numbers.map(|one| one.to_string()));
        let node = member.pod.node.as_deref().or(member.status.node.as_deref()).unwrap_or("-");
        [member.status.name.clone(), node.to_owned(), term, index, uncommitted, member.state()]
    };
    std::iter::once(heading).chain(members.iter().map(row)).collect()
}

/// The plan for the cluster `name`, or why there is none. `chosen` is the user's own choice of the source.
pub fn plan<'a>(name: &str, all: &'a [Voter], chosen: Option<&str>) -> Result<RecoveryPlan<'a>, String> {
    let alive = member_names(all, Voter::is_alive);
    if alive.len() >= quorum(all.len()) {
        return Err(format!(
            "a majority of {name} could still live ({}), so nothing was changed. Bring it back, and no write is lost: `kubectl quorate status {name}` says what it lacks. {DEAD_NODES}",
            alive.join(", ")
        ));
    }
    let fits = |member: &&Voter| match chosen {
        Some(chosen) => member.status.name == chosen && !matches!(member.volume, VolumeEvidence::Useless(_)),
        None => member.can_be_source(),
    };
    let source = all.iter().filter(fits).max_by_key(|member| (member.position(), member.is_whole()));
    let source = source.ok_or_else(|| match chosen {
        Some(chosen) => format!("{chosen} has no data of {name}, or is not a voter: leave --survivor out"),
        None => format!(
            "no usable data of {name} were found. Restore a backup with `kubectl quorate restore {name}`, or try a volume that was not read with --survivor"
        ),
    })?;
    Ok(RecoveryPlan { source, lost: member_names(all, |member| !member.is_alive()), all })
}

/// The plan for a single member with one foreign voter, which counts as lost. Each acknowledged write needed both, so the member has
/// all of them, and the foreign voter cannot go on alone.
pub fn without_foreign_voter<'a>(all: &'a [Voter], foreign: &'a [ForeignMember]) -> Option<RecoveryPlan<'a>> {
    let ([source], [other]) = (all, foreign) else { return None };
    (!other.learner && source.pod.running && source.can_be_source()).then(|| RecoveryPlan {
        source,
        lost: vec![&other.member_id],
        all,
    })
}

fn member_names(all: &[Voter], wanted: impl Fn(&Voter) -> bool) -> Vec<&str> {
    all.iter().filter(|member| wanted(member)).map(|member| member.status.name.as_str()).collect()
}

impl RecoveryPlan<'_> {
    /// The plan for the user. `backup` is the last verified one.
    pub fn message(&self, name: &str, backup: Option<&BackupMade>) -> String {
        let MemberStatus { name: source, unhealthy_since, .. } = &self.source.status;
        let taken = match self.source.data() {
            Some(Data { damage: None, index, .. }) => format!(
                "its database and its log up to entry {index}. Uncommitted entries are applied, although their clients got no answer"
            ),
            Some(_) => "its database, and what can be read of its log".to_owned(),
            None => "what its volume holds, which was not read".to_owned(),
        };
        let mut text = format!("Source    {source}: {taken}\nLost      {}\n", self.lost.join(", "));
        if self.all.len() > 1 {
            let since = unhealthy_since.as_ref().map(|time| format!(", which is unhealthy since {time}"));
            text += &format!(
                "Missing   any write that the others have acknowledged without {source}{}\n",
                since.unwrap_or_default()
            );
        }
        if !self.source.is_whole() || self.source.pod.fatal_failure().is_some() {
            text += &format!(
                "Missing   any write that {source} has lost from its log and lacks in its database\n"
            );
        }
        let newer = member_names(self.all, |member| member.position() > self.source.position());
        if !newer.is_empty() {
            text += &format!("Newer     {} had newer data than {source}\n", newer.join(", "));
        }
        if let Some(BackupMade { file, time, .. }) = backup {
            let parsed = |text: &str| text.parse::<Timestamp>().ok();
            let unhealthy_at = unhealthy_since.as_deref().and_then(parsed);
            let is_newer = unhealthy_at.is_some() && parsed(time) > unhealthy_at;
            let age =
                if is_newer { "is NEWER than the source's last healthy state" } else { "is the last one" };
            text += &format!("Backup    {file} of {time} {age}: see `kubectl quorate restore {name}`\n");
        }
        let unread_on_nodes = member_names(self.all, |one| {
            matches!(one.volume, VolumeEvidence::Unread(_)) && one.pod.node.is_some()
        });
        if !unread_on_nodes.is_empty() {
            text += &format!(
                "Nodes     all Pods must end first, also {}. {DEAD_NODES}\n",
                unread_on_nodes.join(", ")
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::guard_report::GuardReport;

    fn data(term: i64, index: i64) -> Data {
        Data {
            cluster_id: Some("a1".to_owned()),
            term,
            index,
            commit: index - 3,
            database: true,
            damage: None,
        }
    }

    fn sound(term: i64, index: i64) -> VolumeEvidence {
        VolumeEvidence::of(data(term, index), Some("a1"))
    }

    fn wiped() -> VolumeEvidence {
        VolumeEvidence::of(Data { database: false, ..data(0, 0) }, Some("a1"))
    }

    fn members(volumes: Vec<VolumeEvidence>) -> Vec<Voter> {
        let member = |(number, volume): (usize, VolumeEvidence)| Voter {
            status: MemberStatus { name: format!("main-{number}"), ..MemberStatus::default() },
            pod: MemberPod::default(),
            volume,
        };
        volumes.into_iter().enumerate().map(member).collect()
    }

    #[test]
    fn the_highest_term_is_the_source_and_not_the_longest_log_or_another_clusters() {
        let foreign = VolumeEvidence::of(data(9, 900), Some("b2"));
        let all = members(vec![sound(3, 50), sound(2, 90), foreign, wiped(), wiped()]);
        let best = plan("main", &all, None).unwrap();
        assert_eq!(best.source.status.name, "main-0");
        assert_eq!(best.lost, ["main-2", "main-3", "main-4"]);
        assert_eq!(evidence_rows(&all)[1][..5], ["main-0", "-", "3", "50", "3"]);
        let own = plan("main", &all, Some("main-1")).unwrap().message("main", None);
        assert!(own.contains("main-0 had newer data than main-1"), "{own}");
        assert!(plan("main", &all, Some("main-2")).is_err());
    }

    #[test]
    fn a_member_on_a_silent_node_is_alive_until_its_pod_is_gone() {
        let mut all = members(vec![sound(2, 9), VolumeEvidence::Unread("late".to_owned()), wiped()]);
        all[1].pod.running = true;
        let refusal = plan("main", &all, Some("main-0")).unwrap_err();
        assert!(refusal.contains("could still live (main-0, main-1)"), "{refusal}");
        all[1].pod = MemberPod::default();
        assert_eq!(plan("main", &all, None).unwrap().lost, ["main-1", "main-2"]);
    }

    #[test]
    fn a_whole_log_is_alive_unless_the_guard_refuses_it() {
        let mut all = members(vec![sound(2, 9), sound(2, 5), wiped()]);
        assert!(plan("main", &all, None).is_err());
        let cause = Some("RolledBack".to_owned());
        all[1].pod.last_exit = Some(GuardReport { exit: Some(78), cause, ..GuardReport::default() });
        assert_eq!(plan("main", &all, None).unwrap().lost, ["main-1", "main-2"]);
    }

    #[test]
    fn a_single_member_with_a_damaged_log_is_lost_and_the_source() {
        let all =
            members(vec![VolumeEvidence::Read(Data { damage: Some("damaged".to_owned()), ..data(2, 9) })]);
        let text = plan("main", &all, None).unwrap().message("main", None);
        assert!(text.contains("Lost      main-0") && text.contains("has lost from its log"), "{text}");
        assert!(plan("main", &members(vec![wiped()]), None).unwrap_err().contains("quorate restore main"));
    }

    #[test]
    fn a_backup_from_after_the_source_has_failed_is_called_newer() {
        let mut all = members(vec![sound(2, 9), wiped(), wiped()]);
        all[0].status.unhealthy_since = Some("2026-12-24T03:00:00Z".to_owned());
        for (time, newer) in [("2026-12-24T02:00:00Z", false), ("2026-12-24T04:00:00Z", true)] {
            let made = serde_json::json!({"file": "a.db", "time": time, "revision": 7, "keys": 3, "size": "", "proof": ""});
            let made: BackupMade = serde_json::from_value(made).unwrap();
            assert_eq!(
                plan("main", &all, None).unwrap().message("main", Some(&made)).contains("NEWER"),
                newer
            );
        }
    }
}
