//! Makes etcd store the data in the format of a lower minor version, before members restart with it. The states are in
//! [`crate::versions`].

use quorate_etcd::membership::Call;

use crate::actions::Draft;
use crate::cluster::Cluster;
use crate::facts::safety;
use crate::facts::safety::Disruption;
use crate::observed::Inputs;
use crate::steps::change::{ChangeCause, plan_membership_change};
use crate::versions::{Downgrade, reported_downgrade, supports_downgrade};
use crate::waits;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Some(roster) = cluster.roster_if_changeable() else { return };
    let Inputs { desired, observed } = roster.inputs;
    let release = &desired.release;
    let wanted = release.next.as_ref().map(|next| next.version.minor);
    let (call, why) = match (reported_downgrade(observed), wanted) {
        // etcd is asked only after the status names the lower version.
        (Downgrade::NotRequested, Some(minor))
            if release.downgrade == wanted && supports_downgrade(observed) =>
        {
            (Call::Downgrade(wanted), ChangeCause::Downgrade(minor))
        }
        // A downgrade to the version that new Pods run is not cancelled: etcd ends it when all members run that version.
        (Downgrade::To(other), _) if wanted != Some(other) && other < release.now.version.minor => {
            (Call::Downgrade(None), ChangeCause::DowngradeCancelled(other))
        }
        (_, _) => return,
    };
    if plan.step.is_none()
        && waits::check_edit(roster.inputs).is_ok()
        && !observed.comparison.reads_keys
        && safety::check_disruption(roster, Disruption::Restart).is_ok()
    {
        plan_membership_change(roster, plan, vec![call], why);
    }
}
