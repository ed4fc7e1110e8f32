//! Prepares a promoted site for its clients, and lets them in.

use super::config::{AgentConfig, Revisions};
use super::engine_settings::{strongest_access, writers};
use super::next_action::kept_out;
use super::sites::read_records;
use super::status::{Problem, ProblemReason};
use crate::client::connect::Access;
use crate::client::target::with_deadline;
use crate::config::LeasePolicy;
use crate::keyspace::Side;
use crate::store::checkpoint::Opening;
use crate::switchover::leases::order;
use crate::switchover::steps::{
    BothSides, SwitchError, confirm_promotion, connect_to_site, expire, switch_error,
};
use crate::switchover::{loss, permissions, revisions};

/// Completes the promotion of a site before it is published: restores the order of its lock queues, and raises its revision.
pub(super) async fn raise_revision(
    config: &AgentConfig,
    pair: &BothSides,
    site: &str,
) -> Result<(), Problem> {
    let unpublished_problem = |until: &str, error: SwitchError| Problem {
        reason: ProblemReason::WritersKeptOut,
        message: format!(
            "{site} is promoted, but applications are not sent there until {until}: {error}. The agent keeps retrying."
        ),
    };
    if config.leases == LeasePolicy::Recreate {
        let ordered = order_queues_if_unpublished(&strongest_access(config, site), pair).await;
        ordered.map_err(|error| unpublished_problem("the waiters of its locks are in order", error))?;
    }
    let rises = config.revisions == Revisions::Rising;
    let access = if rises { strongest_access(config, site) } else { pair.new.clone() };
    if rises {
        // The compaction removes the history that this needs.
        confirm_promotion(&access, &pair.id)
            .await
            .map_err(|error| unpublished_problem("its history is checked", error))?;
    }
    revisions::raise(&access, site, &pair.id, rises)
        .await
        .map_err(|error| unpublished_problem("its revision is raised", error))
}

/// Restores the order of the lock queues, but only before the site is published: clients that wait for a lock would be confused if
/// their keys were created again.
async fn order_queues_if_unpublished(site: &Access, pair: &BothSides) -> Result<(), SwitchError> {
    let client = connect_to_site(site).await?;
    let read = with_deadline(client.kv_client().get(pair.id.key("opening"), None))
        .await
        .map_err(switch_error(site))?;
    let opening = read.kvs().first().and_then(|stored| Opening::parse(stored.value()).ok());
    if opening.is_none_or(|opening| opening.above.is_none()) {
        return Ok(());
    }
    order::restore_order(&client, &pair.id, &pair.keyspace()?, Side::Source).await.map_err(switch_error(site))
}

/// Gives the writers of a site the permissions back that a fence took from them.
pub(super) async fn let_in(config: &AgentConfig, pair: &BothSides, site: &str) -> Result<(), Problem> {
    let access = if site == config.active { &pair.old } else { &pair.new };
    let is_fenced_and_active =
        read_records(access, &pair.id).await.map(|records| records.keys.fenced && records.is_active());
    // The other agent may have made it a follower meanwhile, whose fence stays.
    if is_fenced_and_active == Some(false) {
        return Ok(());
    }
    match writers(config, site)? {
        Some(writers) => {
            if permissions::give_back(&writers.root, &pair.id).await? {
                tracing::info!("writers of {site} have their permissions again");
            }
            Ok(())
        }
        // If a fence has removed permissions there, the records will show it once they can be read again.
        None if is_fenced_and_active.is_none() => Ok(()),
        None => {
            let message = format!(
                "a switch removed permissions of the writers of {site}, but the file no longer has root's credentials \
                 to restore them: add fence with its roles and root again"
            );
            Err(Problem { reason: ProblemReason::FenceRefused, message })
        }
    }
}

/// Starts the expiry of the new site's keys that had a lease at the old site, without waiting for the old site's sessions. On
/// failure, [`expiry`](super::expiry) tries again.
pub(super) async fn let_expire(pair: &BothSides, site: &str) {
    if let Err(error) = expire(&pair.new, &pair.id, &pair.back).await {
        tracing::warn!("keys of {site} that had a lease do not expire yet: {error}");
    }
}

/// Lets writers into the site that has become active, and returns the problem if that fails. The key `opening` stays until it
/// has succeeded.
pub(super) async fn admit_writers(config: &AgentConfig, pair: &BothSides, site: &str) -> Option<Problem> {
    let Err(problem) = let_in(config, pair, site).await else {
        if let Err(error) = loss::end_opening(&pair.new, &pair.id).await {
            tracing::warn!("the key `opening` of {site} was not deleted: {error}");
        }
        return None;
    };
    let problem = kept_out(site, &problem.message);
    tracing::error!(reason = %problem.reason, "{}", problem.message);
    Some(problem)
}
