//! Why a member must be restarted. When it is restarted is in [`super::restart`].

use std::fmt;

use jiff::SignedDuration;
use quorate_api::cluster::Defragment;
use quorate_etcd::flags::much_free_space;
use quorate_etcd::survey::Alarm;

use crate::observed::Inputs;
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::tls::credentials::{RotationStage, SecretState};

/// Why a member must be restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestartCause {
    /// A user has requested it.
    Requested,
    /// The spec was edited.
    Edited,
    /// Only `spec.resources` was edited. The member gets them without a restart, if Kubernetes permits that.
    Resources,
    /// etcd trusts the old certificate authorities until it is restarted.
    Authorities,
    /// Much of the database file is free, and etcd gives that back when it starts.
    FreeSpace,
}

/// For the event about the Pod.
impl fmt::Display for RestartCause {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(match self {
            Self::Requested => "a user has requested the restart of its member",
            Self::Edited | Self::Resources => "the spec was edited; the Pod is recreated on its volume",
            Self::Authorities => {
                "etcd trusts the old certificate authorities until it is restarted; the Pod is recreated on its volume"
            }
            Self::FreeSpace => "much of its database is free space, which etcd gives back when it starts",
        })
    }
}

/// Why the member with this name and Pod must be restarted, if it must.
pub(crate) fn cause(inputs: Inputs, name: &str, pod: &MemberPod) -> Option<RestartCause> {
    let Inputs { desired, observed } = inputs;
    let difference = Drift::of(desired, pod);
    // With a lower version the members wait until their data are ready for it (`downgrade`).
    let waits = desired.release.next.is_some() && !desired.release.must_be_updated(observed, name);
    match difference {
        Some(Drift::Requested) => return Some(RestartCause::Requested),
        Some(Drift::Edited) if !waits => return Some(RestartCause::Edited),
        Some(Drift::Edited | Drift::Resources | Drift::EditedBefore | Drift::AtNextRestart) | None => {}
    }
    let free = || has_much_free_space(inputs, name, pod).then_some(RestartCause::FreeSpace);
    let resources = || (difference == Some(Drift::Resources) && !waits).then_some(RestartCause::Resources);
    trusts_old_authorities(inputs, name).then_some(RestartCause::Authorities).or_else(free).or_else(resources)
}

/// A member is restarted for free space at most so often: etcd needs the space again if it becomes free again and again.
const RARELY: SignedDuration = SignedDuration::from_hours(24);
/// The same while the database nears its quota.
const SOMETIMES: SignedDuration = SignedDuration::from_hours(1);
/// The same while etcd refuses writes because a database has reached its quota.
const OFTEN: SignedDuration = SignedDuration::from_mins(1);

/// Whether the member should be restarted to defragment its database. The quota counts the whole file, also the pages that
/// compaction has made free (etcd server/storage/quota.go).
///
/// A Pod that an earlier release has created lacks the flag for it. So an upgrade of Quorate restarts no member.
fn has_much_free_space(inputs: Inputs, name: &str, pod: &MemberPod) -> bool {
    let Inputs { desired, observed } = inputs;
    let Some(Ok(answer)) = observed.survey.get(name) else { return false };
    let bytes = |bytes: i64| u64::try_from(bytes).unwrap_or_default();
    let (size, free) = (bytes(answer.db_size_bytes), bytes(answer.db_size_bytes - answer.db_used_bytes));
    let refuses_writes = observed.alarms().iter().any(|(_, alarm)| *alarm == Alarm::NoSpace);
    let (part, pause) = if refuses_writes {
        (size / 10, OFTEN)
    } else if size >= desired.quota_bytes / 10 * 8 {
        (size / 5, SOMETIMES)
    } else {
        (size / 20 * 9, RARELY)
    };
    let rested = pod.running_since.is_some_and(|since| observed.now.duration_since(since) >= pause);
    // A cluster of one does not serve during a restart, so there it must be worth an outage.
    let may_pause = refuses_writes || observed.record.voters(&desired.name) > 1;
    desired.spec.maintenance.defragment == Defragment::Auto
        && pod.defragments
        && rested
        && may_pause
        && free >= much_free_space(desired.quota_bytes).max(part)
}

/// The member serves the certificate that is in its Secret, so the kubelet has updated the trusted authorities, too,
/// and the next start will read them.
fn trusts_old_authorities(inputs: Inputs, name: &str) -> bool {
    let credentials = &inputs.observed.credentials;
    let retiring = matches!(&credentials.authority, SecretState::Usable(authority) if authority.stage == RotationStage::Retiring);
    let seen = credentials.presented.get(name);
    retiring && seen.is_some_and(|seen| seen.current && seen.accepts_old == Some(true))
}
