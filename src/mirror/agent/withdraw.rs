//! Fences a site that is no longer active: after a switchover, after a failover, and when it returns.

use super::config::AgentConfig;
use super::engine_settings::writers;
use super::status::{Problem, ProblemReason};
use crate::switchover::loss;
use crate::switchover::permissions::Purpose;
use crate::switchover::permissions::{FenceError, Writers};
use crate::switchover::site::Logins;

/// Keeps writers out of a site that must not be written to, as far as a fence of roles can. Deletes the site's key
/// `unsent` in any case.
pub(super) async fn keep_writers_out(config: &AgentConfig, site: &Logins, name: &str) -> Result<(), Problem> {
    let failed = |problem: Problem| Problem {
        reason: ProblemReason::FenceRefused,
        message: format!(
            "Writers can still write to {name}, which is no longer active: {}. Stop them. The agent keeps retrying.",
            problem.message
        ),
    };
    let writers: Option<Writers> = writers(config, name).map_err(failed)?;
    let root = site.strongest();
    // With this key, the fence would look like that of a switch which can be cancelled.
    loss::clear_unsent(root).await.map_err(|error| failed(error.into()))?;
    let Some(writers) = writers else { return Ok(()) };
    let fence = async || {
        let removed = root.remove_permissions(&writers, Purpose::Withdraws).await?;
        if removed.closure.record.taken.is_empty() && writers.is_default {
            return Ok(());
        }
        root.confirm_fence(&writers, &removed).await?;
        root.check_fence(&writers).await
    };
    let mut fenced = fence().await;
    // Both agents of a pair may fence the site at the same time. The second try finds the other agent's record.
    if matches!(fenced, Err(FenceError::Failed(_))) {
        fenced = fence().await;
    }
    match fenced {
        // No user has asked for this fence, and an approval covers what the site's writers write.
        Err(FenceError::Refused(_)) if writers.is_default => Ok(()),
        fenced => fenced.map_err(|error| failed(error.into())),
    }
}
