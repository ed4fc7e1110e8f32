//! Decides whether etcd may start on the volume: a pure function of the configuration and the volume's content.

use crate::config::Config;
use crate::durable::Found;
use crate::identity::{HexId, Identity};
use crate::mark::Mark;
use crate::refusal::{Cause, Refusal};
use crate::stamp::{Phase, Stamp};
use crate::volume::{LogFound, Volume};
use crate::wal::{Position, Summary};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Start etcd with this stamp on the volume.
    Start(Stamp),
    /// A first boot failed before it had a log: remove its remains, and start etcd.
    StartAfterCleaning(Stamp),
    /// The data belong to a removed member: put them aside, and start etcd as a new member.
    Wipe(Stamp),
    /// Do not start etcd.
    Refuse(Refusal),
}

/// Decides what to do. `Wipe` is considered before the data are checked, because a wipe is the remedy for lost or damaged data.
pub fn decide(config: &Config, volume: &Volume) -> Decision {
    let stamp = match &volume.stamp {
        Found::Value(stamp) => stamp,
        Found::Nothing => return decide_unstamped(config, volume),
        Found::Unreadable(problem) => {
            return refuse(
                Cause::DataLost,
                format!("the file quorate.json on the volume is damaged: {problem}"),
            );
        }
    };
    if let Some(refusal) = check_owner(config, stamp) {
        return Decision::Refuse(refusal);
    }
    if config.incarnation > stamp.incarnation {
        decide_new_incarnation(config, volume, stamp)
    } else {
        decide_same_incarnation(config, volume, stamp)
    }
}

/// Decides about a volume without a stamp, which is new, has lost its stamp, or belongs to another member.
fn decide_unstamped(config: &Config, volume: &Volume) -> Decision {
    if let Some(reason) = reason_for_data(config, volume, None) {
        let seen = if volume.data { "lacks the file quorate.json" } else { "has no data" };
        refuse(Cause::DataLost, format!("the volume {seen}, but {reason}"))
    } else if volume.data {
        refuse(
            Cause::ForeignVolume,
            "the volume has data, but lacks the file quorate.json that names their member",
        )
    } else {
        Decision::Start(new_stamp(config))
    }
}

fn check_owner(config: &Config, stamp: &Stamp) -> Option<Refusal> {
    let Stamp { cluster_uid, member, incarnation, phase: _, cluster_id, member_id } = stamp;
    // An EtcdCluster between the stamp's and this one may have adopted the volume without ever starting etcd on it.
    let has_ids = cluster_id.is_some() && (*cluster_id, *member_id) == (config.cluster_id, config.member_id);
    let is_adopted = config.adopt_uid.as_ref().is_some_and(|uid| uid == cluster_uid || has_ids);
    let foreign = |sentence| Some(Refusal::new(Cause::ForeignVolume, sentence));
    if *cluster_uid != config.cluster_uid && !is_adopted {
        foreign(format!(
            "the volume belongs to the EtcdCluster with UID {cluster_uid}, not {}",
            config.cluster_uid
        ))
    } else if *member != config.member {
        foreign(format!("the volume belongs to the member {member}, not {}", config.member))
    } else if *incarnation > config.incarnation {
        foreign(format!(
            "the volume is at incarnation {incarnation}, this Pod is an older one ({})",
            config.incarnation
        ))
    } else {
        None
    }
}

fn decide_new_incarnation(config: &Config, volume: &Volume, stamp: &Stamp) -> Decision {
    let (on_disk, is_log_blank) = match volume.log {
        LogFound::Whole(summary) => (Some(summary.identity.member), summary.is_blank()),
        LogFound::Absent => (None, true),
        LogFound::Empty | LogFound::Damaged(_) => (None, false),
    };
    let old_member_id = stamp.member_id.or(on_disk);
    let never_started = stamp.phase != Phase::Started && is_log_blank;
    match config.member_id {
        Some(new) if Some(new) != old_member_id => Decision::Wipe(new_stamp(config)),
        None if never_started && reason_for_data(config, volume, Some(stamp)).is_none() => {
            Decision::StartAfterCleaning(new_stamp(config))
        }
        Some(_) | None => refuse(
            Cause::ForeignVolume,
            format!(
                "the volume is at incarnation {}, the Pod at {}, but no new member ID allows to put the old data aside",
                stamp.incarnation, config.incarnation
            ),
        ),
    }
}

fn decide_same_incarnation(config: &Config, volume: &Volume, stamp: &Stamp) -> Decision {
    match &volume.log {
        LogFound::Whole(summary) => decide_with_log(config, volume, stamp, summary),
        LogFound::Damaged(problem) => refuse(Cause::WalDamaged, problem.clone()),
        LogFound::Empty => refuse(Cause::DataLost, "the log's directory is there, but no segment of the log"),
        LogFound::Absent => decide_without_log(config, volume, stamp, "there is no log"),
    }
}

fn decide_without_log(config: &Config, volume: &Volume, stamp: &Stamp, seen: &str) -> Decision {
    match reason_for_data(config, volume, Some(stamp)) {
        Some(reason) => refuse(Cause::DataLost, format!("{seen}, but {reason}")),
        None => {
            Decision::StartAfterCleaning(Stamp { cluster_uid: config.cluster_uid.clone(), ..stamp.clone() })
        }
    }
}

fn decide_with_log(config: &Config, volume: &Volume, stamp: &Stamp, log: &Summary) -> Decision {
    if stamp.phase == Phase::Fresh {
        let sentence =
            format!("etcd was never started on this volume, but there is a log of {}", log.identity);
        return refuse(Cause::ForeignVolume, sentence);
    }
    let mut expected = expected_ids(config, volume, stamp);
    if let Some(sentence) = expected.find_map(|(who, expected)| expected.mismatch(who, log.identity)) {
        return refuse(Cause::ForeignVolume, sentence);
    }
    if log.is_blank() {
        return decide_without_log(config, volume, stamp, "the log is blank");
    }
    if !volume.database {
        return refuse(Cause::DataLost, "the log is there, but the db is missing");
    }
    let below = match volume.mark {
        Found::Value(mark) => below_mark(log, mark),
        Found::Nothing | Found::Unreadable(_) => None,
    };
    let high_water = if was_wiped_by_this_pod(config, volume) { None } else { config.high_water };
    if let Some(sentence) =
        below.or_else(|| high_water.and_then(|high_water| below_high_water(log, high_water)))
    {
        return refuse(Cause::RolledBack, sentence);
    }
    Decision::Start(Stamp {
        cluster_uid: config.cluster_uid.clone(),
        phase: Phase::Started,
        cluster_id: Some(log.identity.cluster),
        member_id: Some(log.identity.member),
        ..stamp.clone()
    })
}

/// Why the volume must have data; `None` if the member may never have had any.
fn reason_for_data(config: &Config, volume: &Volume, stamp: Option<&Stamp>) -> Option<String> {
    if stamp.is_some_and(|stamp| stamp.phase == Phase::Started) {
        Some(format!("{} has run on this volume before", config.member))
    } else if volume.mark != Found::Nothing {
        Some("etcd has written to this volume since the Pod was created".to_owned())
    } else if was_wiped_by_this_pod(config, volume) {
        None
    } else if let Some(Position { index, .. }) = config.high_water {
        Some(format!("{} had data up to raft index {index}", config.member))
    } else if config.expect_stamp {
        Some("an earlier Pod of this member has used this volume".to_owned())
    } else {
        None
    }
}

/// Whether this Pod has wiped the volume. Then the Pod's other expectations describe the old member and no longer
/// apply; only the stamp and the mark describe the new one.
fn was_wiped_by_this_pod(config: &Config, volume: &Volume) -> bool {
    matches!(&volume.note, Found::Value(note) if note.incarnation == config.incarnation)
}

/// The IDs that the log must have, as far as they are known.
#[derive(Clone, Copy)]
struct Expected {
    cluster: Option<HexId>,
    member: Option<HexId>,
}

fn expected_ids(
    config: &Config,
    volume: &Volume,
    stamp: &Stamp,
) -> impl Iterator<Item = (&'static str, Expected)> {
    let mark = match volume.mark {
        Found::Value(mark) => Some(mark.identity()),
        Found::Nothing | Found::Unreadable(_) => None,
    };
    [
        ("the Pod", Expected { cluster: config.cluster_id, member: config.member_id }),
        ("the file quorate.json", Expected { cluster: stamp.cluster_id, member: stamp.member_id }),
        ("the Pod's mark", Expected { cluster: mark.map(|id| id.cluster), member: mark.map(|id| id.member) }),
    ]
    .into_iter()
}

impl Expected {
    fn mismatch(self, who: &str, found: Identity) -> Option<String> {
        if let Some(cluster) = self.cluster.filter(|cluster| *cluster != found.cluster) {
            Some(format!("the data are of {found}, but {who} says cluster {cluster}"))
        } else {
            let member = self.member.filter(|member| *member != found.member)?;
            Some(format!("the data are of {found}, but {who} says member {member}"))
        }
    }
}

/// Compares the IDs of a log that etcd has just created with those that the Pod expects.
pub(crate) fn check_new_log(config: &Config, found: Identity) -> Option<Refusal> {
    let expected = Expected { cluster: config.cluster_id, member: config.member_id };
    expected.mismatch("the Pod", found).map(|sentence| Refusal::new(Cause::ForeignVolume, sentence))
}

fn below_mark(log: &Summary, mark: Mark) -> Option<String> {
    let now = Mark::of(log);
    (now.order() < mark.order()).then(|| {
        format!(
            "the data end at raft index {} (term {}, latest election {}), but this Pod had data up to raft index {} (term {}, latest election {})",
            now.index, now.term, now.hard_term, mark.index, mark.term, mark.hard_term
        )
    })
}

/// The operator's high-water mark is a term that the member has seen and an index that it had. A lower index is valid
/// only if a leader of a later term has replaced the end of the log since; that never affects committed entries.
fn below_high_water(log: &Summary, mark: Position) -> Option<String> {
    let replaced = log.last.term > mark.term;
    let below = log.hard.term < mark.term || (log.last.index < mark.index && !replaced);
    below.then(|| {
        format!(
            "the data end at raft index {} (term {}, latest election {}), but this member had data up to raft index {} (term {})",
            log.last.index, log.last.term, log.hard.term, mark.index, mark.term
        )
    })
}

fn new_stamp(config: &Config) -> Stamp {
    Stamp {
        cluster_uid: config.cluster_uid.clone(),
        member: config.member.clone(),
        incarnation: config.incarnation,
        phase: Phase::Fresh,
        cluster_id: None,
        member_id: None,
    }
}

fn refuse(cause: Cause, sentence: impl Into<String>) -> Decision {
    Decision::Refuse(Refusal::new(cause, sentence))
}
