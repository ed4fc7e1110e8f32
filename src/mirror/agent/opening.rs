//! Prepares a promoted site for its clients, and lets them in. In `old`, `active` names the other site.

use super::config::{AgentConfig, Fence};
use super::next_action::kept_out;
use super::sites::read_records;
use super::status::{Problem, ProblemReason};
use crate::config::LeasePolicy;
use crate::store::checkpoint::Opening;
use crate::switchover::permissions::FenceError;
use crate::switchover::promote::Expiry;
use crate::switchover::site::{BothSides, Logins};
use crate::switchover::steps::{SwitchError, confirm_promotion};
use crate::switchover::{loss, revisions};

/// Completes the promotion of the new site before it is published: restores the order of its lock queues, and raises its revision.
pub(super) async fn complete_promotion(old: &AgentConfig, pair: &BothSides) -> Result<(), Problem> {
    let site = old.other(&old.active);
    let unpublished_until = |until: &'static str| {
        move |error: SwitchError| Problem {
            reason: ProblemReason::WritersKeptOut,
            message: format!(
                "{site} is promoted, but applications are not sent there until {until}: {error}. The agent keeps retrying."
            ),
        }
    };
    if old.leases == LeasePolicy::Recreate {
        order_queues_if_unpublished(pair)
            .await
            .map_err(unpublished_until("the waiters of its locks are in order"))?;
    }
    let new = if old.raises_revisions() { pair.new.strongest() } else { pair.new.own() };
    let raised = async {
        if old.raises_revisions() {
            // The compaction removes the history that this needs.
            confirm_promotion(new).await?;
        }
        revisions::raise(new, site, old).await
    };
    raised.await.map_err(unpublished_until("its revision is raised"))
}

/// Restores the order of the lock queues, but only before the site is published: clients that wait for a lock would be confused if
/// their keys were created again.
async fn order_queues_if_unpublished(pair: &BothSides) -> Result<(), SwitchError> {
    let new = pair.new.strongest();
    let opening = new.read_own_key("opening").await?.and_then(|stored| Opening::parse(&stored.value).ok());
    if opening.is_some_and(|opening| opening.above.is_some()) {
        new.order_queues(&pair.keyspace()?).await?;
    }
    Ok(())
}

/// Gives the writers of a site the permissions back that a fence took from them.
pub(super) async fn let_in(config: &AgentConfig, site: &Logins, name: &str) -> Result<(), Problem> {
    let is_fenced_and_active =
        read_records(site.own()).await.map(|records| records.keys.fenced && records.is_active());
    // The other agent may have made it a follower meanwhile, whose fence stays.
    if is_fenced_and_active == Some(false) {
        return Ok(());
    }
    match site.strongest().restore_permissions(config.fence_turns_auth_off(name)).await {
        Ok(true) => tracing::info!("writers of {name} have their permissions again"),
        Ok(false) => {}
        // If a fence has removed permissions there, the records will show it once they can be read again.
        Err(_) if is_fenced_and_active.is_none() && !matches!(config.fence, Some(Fence::Roles { .. })) => {}
        Err(FenceError::Refused(why)) if !matches!(config.fence, Some(Fence::Roles { .. })) => {
            let message = format!(
                "a fence removed permissions of the writers of {name}, but they cannot be restored ({why}): add fence with its roles and root again"
            );
            return Err(Problem { reason: ProblemReason::FenceRefused, message });
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Starts the expiry of the new site's keys that had a lease at the old site, without waiting for the old site's sessions. On
/// failure, [`expiry`](super::expiry) tries again.
pub(super) async fn let_expire(old: &AgentConfig, pair: &BothSides) {
    let expired =
        async { Ok::<_, SwitchError>(pair.new.own().expire_copies(&pair.keyspace()?, &Expiry::All).await?) };
    if let Err(error) = expired.await {
        tracing::warn!("keys of {} that had a lease do not expire yet: {error}", old.other(&old.active));
    }
}

/// Lets writers into the new site. The key `opening` stays until that has succeeded.
pub(super) async fn admit_writers(old: &AgentConfig, pair: &BothSides) -> Result<(), Problem> {
    let site = old.other(&old.active);
    if let Err(problem) = let_in(old, &pair.new, site).await {
        let problem = kept_out(site, &problem.message);
        tracing::error!(reason = %problem.reason, "{}", problem.message);
        return Err(problem);
    }
    if let Err(error) = loss::end_opening(pair.new.own()).await {
        tracing::warn!("the key `opening` of {site} was not deleted: {error}");
    }
    Ok(())
}
