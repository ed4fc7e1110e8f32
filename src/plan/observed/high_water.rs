//! High-water marks: up to which log position each member is known to have its log on disk. The guard does not start
//! etcd on a volume that has less.
//!
//! **Invariant:** a mark is never above the log that remains after a crash of the node. The applied index of a member
//! proves nothing by itself: etcd 3.6 and 3.7 apply entries while they still write them to the log (`start` in
//! server/etcdserver/raft.go passes a batch of raft's on before `storage.Save`). A linearizable read that the member
//! answers *afterwards* is the proof: the entry that this read waits for comes with a later batch, and etcd takes no
//! batch before the last one is synced.

use std::collections::BTreeMap;

use quorate_etcd::MemberId;
use quorate_etcd::survey::{Answer, Survey};

use super::member_pod::MemberPod;
use super::record::Record;

/// Term and index of a log entry.
pub type Mark = (u64, u64);

/// The high-water mark that an answer proves. The answer's status was requested before its linearizable read.
fn durable_mark(answer: &Answer) -> Option<Mark> {
    answer.quorum.as_ref().map(|_| (answer.raft_term, answer.applied_index))
}

/// Raises the members' marks to the highest of three: the recorded one, the one that the member's answer proves, and
/// the one in the guard's termination message, which the guard writes after it has synced the log. `remember` keeps the
/// highest mark of each member in memory, because the status is seldom written.
///
/// A learner has no mark: no quorum depends on its log, and a mark in the status under its name belongs to the member
/// that it replaces.
pub fn raise(
    record: &mut Record,
    pods: &BTreeMap<String, MemberPod>,
    answers: &Survey,
    remember: impl Fn(MemberId, Mark) -> Mark,
) {
    for (name, id) in &record.members {
        if record.joining.contains(name) {
            record.high_water.remove(name);
            continue;
        }
        let stored = record.high_water.get(name).copied();
        let answered = answers.get(name).and_then(|answer| durable_mark(answer.as_ref().ok()?));
        // If the guard has refused the volume, the positions in its message are not trusted.
        let exit_report = pods
            .get(name)
            .and_then(|pod| pod.last_exit.as_ref())
            .filter(|exit_report| exit_report.cause.is_none());
        let reported = exit_report.and_then(|exit_report| exit_report.term.zip(exit_report.index));
        let highest = [stored, answered, reported].into_iter().flatten().max().unwrap_or_default();
        let highest = remember(*id, highest);
        if highest != Mark::default() {
            record.high_water.insert(name.clone(), highest);
        }
    }
}

/// The member, and the end of its log, in the termination message of a Pod's guard.
pub fn reported(pod: &MemberPod) -> Option<(MemberId, Mark)> {
    let report = pod.last_exit.as_ref().filter(|report| report.cause.is_none())?;
    report.member_id.as_ref()?.parse().ok().zip(report.term.zip(report.index))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use quorate_etcd::ClusterId;
    use quorate_etcd::error::MemberError;
    use quorate_etcd::survey::QuorumAnswer;

    use super::*;
    use crate::observed::guard_report::GuardReport;

    fn answer(applied_index: u64, reads: bool) -> Answer {
        Answer {
            cluster_id: ClusterId(1),
            member_id: MemberId(1),
            leader: None,
            learner: false,
            raft_term: 2,
            applied_index,
            revision: 1,
            db_size_bytes: 0,
            db_used_bytes: 0,
            version: "3.6.16".to_owned(),
            format: None,
            downgrade: None,
            errors: Vec::new(),
            quorum: reads.then(|| QuorumAnswer { members: Vec::new(), alarms: Vec::new() }),
        }
    }

    #[test]
    fn only_what_is_proven_to_be_on_the_disk_is_a_mark() {
        let name = "main-0".to_owned();
        let memory = Cell::new(Mark::default());
        let raised = |stored: Option<Mark>,
                      answer: Result<Answer, MemberError>,
                      exit_report: Option<GuardReport>| {
            let mut record = Record { members: [(name.clone(), MemberId(1))].into(), ..Record::default() };
            record.high_water.extend(stored.map(|mark| (name.clone(), mark)));
            let pods = [(name.clone(), MemberPod { last_exit: exit_report, ..MemberPod::default() })].into();
            raise(&mut record, &pods, &[(name.clone(), answer)].into(), |_, mark| {
                memory.set(memory.get().max(mark));
                memory.get()
            });
            record.high_water.get(&name).copied()
        };
        let silence = || Err(MemberError::other("no answer within 3s"));
        // The disk hangs: the member has applied entries that are not synced, and answers no linearizable read.
        assert_eq!(raised(None, Ok(answer(155, false)), None), None);
        assert_eq!(raised(None, Ok(answer(100, true)), None), Some((2, 100)));
        assert_eq!(raised(None, Ok(answer(155, false)), None), Some((2, 100)));
        assert_eq!(raised(Some((1, 900)), silence(), None), Some((2, 100)), "the recorded mark still counts");
        assert_eq!(raised(Some((2, 120)), silence(), None), Some((2, 120)));
        let ended = |cause: Option<&str>, index| {
            Some(GuardReport {
                cause: cause.map(str::to_owned),
                term: Some(2),
                index: Some(index),
                ..GuardReport::default()
            })
        };
        assert_eq!(
            raised(None, silence(), ended(None, 130)),
            Some((2, 130)),
            "the guard syncs the log before it reports"
        );
        assert_eq!(raised(None, silence(), ended(Some("ForeignVolume"), 999)), Some((2, 130)));
    }

    #[test]
    fn a_learner_has_no_mark_of_the_member_before() {
        let name = "main-0".to_owned();
        let mut record = Record {
            members: [(name.clone(), MemberId(2))].into(),
            joining: [name.clone()].into(),
            high_water: [(name.clone(), (2, 900))].into(),
            ..Record::default()
        };
        raise(&mut record, &BTreeMap::new(), &[(name, Ok(answer(5, false)))].into(), |_, mark| mark);
        assert_eq!(record.high_water, BTreeMap::new());
    }
}
