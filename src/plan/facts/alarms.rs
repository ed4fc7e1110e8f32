//! Which of etcd's alarms are over. etcd keeps each until it is disarmed.

use quorate_etcd::MemberId;
use quorate_etcd::survey::Alarm;

use super::roster::Roster;

/// Finds an alarm that is over. One of a removed member: NOSPACE at once, CORRUPT when the data of all remaining voters are known to be
/// equal; members that join do not matter, because etcd refuses writes until then. And NOSPACE of a current member or guest when all
/// databases are below their quota again. The alarms of an etcd in which no member votes are not Quorate's.
pub(crate) fn outlived_alarm(roster: &Roster) -> Option<(MemberId, Alarm)> {
    if roster.voters.is_empty() {
        return None;
    }
    let quorum = roster.inputs.observed.serving().find_map(|answer| answer.quorum.as_ref())?;
    let are_equal = roster.guests.is_empty() && roster.has_equal_voters();
    let is_over = |(id, alarm): &(MemberId, Alarm)| match (roster.lists(*id), alarm) {
        (true, Alarm::NoSpace) => has_space(roster),
        (true, Alarm::Corrupt) => false,
        (false, Alarm::NoSpace) => id.0 != 0,
        (false, Alarm::Corrupt) => id.0 != 0 && are_equal,
    };
    quorum.alarms.iter().copied().find(is_over)
}

/// Whether each database has at most nine tenths of the quota that its etcd has, and of the one that members get next.
fn has_space(roster: &Roster) -> bool {
    let next = roster.inputs.desired.quota_bytes;
    let members = roster.members().map(|member| (member.answer, member.pod.and_then(|pod| pod.quota)));
    // If a guest's quota is unknown and lower after all, etcd only raises the alarm again.
    let guests = roster.guests.iter().map(|guest| {
        let quota = guest.asked.and_then(|asked| asked.metrics.as_ref().ok()?.quota_bytes);
        (guest.answer, quota.or(Some(next)))
    });
    members.chain(guests).all(|(answer, quota)| {
        let size = answer.and_then(|answer| u64::try_from(answer.db_size_bytes).ok());
        size.zip(quota).is_some_and(|(size, quota)| size < quota.min(next) / 10 * 9)
    })
}
