//! The condition RevocationPending: until when clients that have lost their access may still be served (U-9).

use quorate_api::condition::{REVOCATION_PENDING, Statement};
use quorate_api::reason::Reason;

use crate::facts::access::{own_pods, withdrawals};
use crate::mode::Work;
use crate::observed::Inputs;
use crate::status::summary::{Summary, statement_of};

pub(super) fn revocation_pending(summary: &Summary) -> Option<Statement> {
    let Inputs { desired, .. } = summary.inputs;
    let withdrawals = withdrawals(summary.inputs);
    let affected = own_pods(summary.inputs).filter(|(_, pod)| withdrawals.affects(pod.withdrawal_stamp));
    let (names, stamps): (Vec<&str>, Vec<_>) =
        affected.map(|(name, pod)| (name.as_str(), pod.withdrawal_stamp)).unzip();
    if names.is_empty() {
        return None;
    }
    let rolls_out = stamps.into_iter().any(|stamp| withdrawals.restarts(stamp));
    let next = withdrawals.next_roll_out(desired.spec.maintenance.window.as_ref());
    let (reason, when) = match (summary.cluster.deferred_until(Work::RollOut), next) {
        (Some(until), _) => (Reason::RollOutPending, format!("The restart waits until {until}.")),
        (None, None) if rolls_out => (Reason::RollingOut, "The roll-out has begun.".to_owned()),
        (None, Some(_)) if rolls_out => (
            Reason::RollingOut,
            "The roll-out has begun, and a later withdrawal needs another one.".to_owned(),
        ),
        (None, Some(next)) => (
            Reason::RollOutPending,
            format!(
                "The restart begins at {next:.0}. To end them now: kubectl quorate restart {} -n {}.",
                desired.name, desired.namespace
            ),
        ),
        (None, None) => {
            (Reason::RollOutPending, "The restart is planned as soon as etcd has the change.".to_owned())
        }
    };
    let message = format!(
        "Access was withdrawn, but watches that were open then end only with a restart of {}. {when}",
        names.join(", ")
    );
    Some(statement_of(REVOCATION_PENDING, true, reason, message))
}
