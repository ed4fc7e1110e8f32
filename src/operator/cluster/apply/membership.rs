//! Changes the member list, the leader or the alarms.

use std::collections::BTreeSet;

use quorate_api::reason::Reason;
use quorate_etcd::MemberId;
use quorate_etcd::error::EtcdError;
use quorate_etcd::membership::{Call, ChangeError, Roll};
use quorate_etcd::survey::ListedMember;
use quorate_plan::actions::MemberChange;
use quorate_plan::actions::finding::Finding;
use quorate_plan::observed::Inputs;
use quorate_plan::observed::guests::Route;

use super::applied::Applied;
use super::recheck::{changed_meanwhile, refused, still_answer, unreachable};
use crate::context::Context;
use crate::failure::ApplyError;

/// Makes the calls of a change one after the other, if the member list and the leader are still the observed ones.
pub(super) async fn make(
    context: &Context,
    inputs: Inputs<'_>,
    change: &MemberChange,
    applied: &mut Applied,
) -> Result<(), ApplyError> {
    let Route { address, identity, login } = match checked_route(context, inputs, change).await {
        Ok(route) => route,
        Err(finding) => {
            applied.refused = Some(finding);
            return Ok(());
        }
    };
    let etcd = context.etcd_as(login);
    for call in &change.calls {
        context.may_write()?;
        if let Err(error) = etcd.change(address.clone(), identity.clone(), call.clone()).await {
            applied.refused = Some(refused(&error));
            break;
        }
        applied.changed |= *call != Call::Nudge(1);
    }
    let is_change = change.calls.iter().any(|call| !matches!(call, Call::Nudge(_)));
    if applied.refused.is_none() && applied.changed && is_change {
        applied.notes.push((Reason::MembershipChanged, change.why.clone()));
    }
    Ok(())
}

/// Asks a member to hand the leadership over. It refuses if it does not lead, which the next observation shows.
pub(super) async fn resign(
    context: &Context,
    inputs: Inputs<'_>,
    (member, successor): (&str, MemberId),
    why: &str,
    applied: &mut Applied,
) -> Result<(), ApplyError> {
    let Some(Route { address, identity, login }) = inputs.observed.route(member) else { return Ok(()) };
    context.may_write()?;
    match context.etcd_as(login).change(address, identity, Call::MoveLeader(successor)).await {
        Ok(()) => {
            applied.changed = true;
            applied.notes.push((Reason::MembershipChanged, why.to_owned()));
        }
        Err(ChangeError::Wait(why)) if EtcdError::of(&why) == Some(EtcdError::Leadership) => {}
        Err(error) => applied.refused = Some(refused(&error)),
    }
    Ok(())
}

/// The route to the member that is asked, if the change may still be made.
async fn checked_route(
    context: &Context,
    inputs: Inputs<'_>,
    change: &MemberChange,
) -> Result<Route, Finding> {
    let route = inputs.observed.route(&change.via).ok_or_else(|| unreachable(&change.via))?;
    if let Some(learner) = cut_off_learner(context, inputs, change).await {
        let why = format!("the learner {learner} does not reach the leader. Check the network between them");
        return Err(refused(&ChangeError::Wait(why)));
    }
    let Route { address, identity, login } = route.clone();
    let roll = context.etcd_as(login).roll(address, identity).await.map_err(|error| refused(&error))?;
    if !is_as_observed(change, &roll) {
        return Err(changed_meanwhile());
    }
    still_answer(context, inputs).await.map(|()| route)
}

/// A learner that is to be promoted, and could not vote. A cluster of one member would lose its quorum by that (I-1).
async fn cut_off_learner<'a>(
    context: &Context,
    inputs: Inputs<'a>,
    change: &MemberChange,
) -> Option<&'a str> {
    let observed = inputs.observed;
    for (name, id) in &observed.record.members {
        if change.calls.contains(&Call::Promote(*id))
            && let Some(address) = observed.addresses.get(name)
            && context.etcd.is_cut_off(address.clone()).await
        {
            return Some(name);
        }
    }
    None
}

/// Whether the member list is still the observed one. Names are not compared, because a member publishes its own name
/// when it starts.
fn is_as_observed(change: &MemberChange, roll: &Roll) -> bool {
    let rows = |members: &[ListedMember]| -> BTreeSet<(MemberId, bool, Vec<String>)> {
        members.iter().map(|member| (member.id, member.learner, member.peer_urls.clone())).collect()
    };
    roll.cluster_id == change.cluster_id
        && roll.leader == change.leader
        && rows(&roll.members) == rows(&change.members)
}
