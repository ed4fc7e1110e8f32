//! Disarms an alarm that is over.

use quorate_etcd::membership::Call;

use crate::actions::Draft;
use crate::cluster::Cluster;
use crate::facts::alarms::resolved_alarm;
use crate::steps::change::{ChangeCause, plan_membership_change};

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Some(roster) = cluster.roster_if_changeable() else { return };
    let Some((id, alarm)) = resolved_alarm(roster) else { return };
    let member = roster.members().find(|member| member.id == id).map(|member| &member.name);
    let guest = roster.guests.iter().find(|guest| guest.listed.id == id).map(|guest| &guest.name);
    let why = member.or(guest).map_or(ChangeCause::AlarmOfRemoved(id), |name| ChangeCause::SpaceFreed(name));
    plan_membership_change(roster, plan, vec![Call::Disarm(id, alarm)], why);
}
