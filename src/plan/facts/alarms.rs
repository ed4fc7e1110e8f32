//! Which of etcd's alarms can be disarmed. etcd keeps an alarm after its cause is gone.

use quorate_etcd::MemberId;
use quorate_etcd::survey::Alarm;

use super::roster::Roster;

/// Finds an alarm whose cause is gone:
///
/// - NOSPACE of a removed member, at once.
/// - CORRUPT of a removed member, when the data of all remaining voters are known to be equal. Joining members do not matter, because
///   etcd refuses writes until then.
/// - NOSPACE of a current member or guest, when all databases are below their quota again.
///
/// Alarms are left alone while none of this cluster's members votes. So is an alarm with the ID 0, which names no member.
pub(crate) fn resolved_alarm(roster: &Roster) -> Option<(MemberId, Alarm)> {
    if roster.voters.is_empty() {
        return None;
    }
    let quorum = roster.inputs.observed.serving().find_map(|answer| answer.quorum.as_ref())?;
    let are_equal = roster.guests.is_empty() && roster.has_equal_voters();
    let is_resolved = |(id, alarm): &(MemberId, Alarm)| match (roster.lists(*id), alarm) {
        (true, Alarm::NoSpace) => has_space(roster),
        (true, Alarm::Corrupt) => false,
        (false, Alarm::NoSpace) => id.0 != 0,
        (false, Alarm::Corrupt) => id.0 != 0 && are_equal,
    };
    quorum.alarms.iter().copied().find(is_resolved)
}

/// Whether each database is below nine tenths of both its current quota and the quota that members get next.
fn has_space(roster: &Roster) -> bool {
    let next_quota = roster.inputs.desired.quota_bytes;
    let members = roster.members().map(|member| (member.answer, member.pod.and_then(|pod| pod.quota)));
    // If a guest's quota is unknown and lower after all, etcd only raises the alarm again.
    let guests = roster.guests.iter().map(|guest| {
        let quota = guest.asked.and_then(|asked| asked.metrics.as_ref().ok()?.quota_bytes);
        (guest.answer, quota.or(Some(next_quota)))
    });
    members.chain(guests).all(|(answer, quota)| {
        let size = answer.and_then(|answer| u64::try_from(answer.db_size_bytes).ok());
        size.zip(quota).is_some_and(|(size, quota)| size < quota.min(next_quota) / 10 * 9)
    })
}
