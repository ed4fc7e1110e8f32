//! Fences a site that is no longer active: after a switchover, after a failover, and when it returns.

use super::config::AgentConfig;
use super::engine_settings::{strongest_access, writers};
use super::status::{Problem, ProblemReason};
use crate::config::MirrorId;
use crate::switchover::loss;
use crate::switchover::permissions::{self, FenceError, Writers};

/// Keeps writers out of a site that must not be written to, if the file has a fence of roles. Deletes the site's key
/// `unsent` in any case.
pub(super) async fn keep_writers_out(config: &AgentConfig, id: &MirrorId, site: &str) -> Result<(), Problem> {
    let failed = |problem: Problem| Problem {
        reason: ProblemReason::FenceRefused,
        message: format!(
            "Writers can still write to {site}, which is no longer active: {}. Stop them. The agent keeps retrying.",
            problem.message
        ),
    };
    let writers: Option<Writers> = writers(config, site).map_err(failed)?;
    // With this key, the fence would look like that of a switch which can be cancelled.
    loss::delete_own_key(&strongest_access(config, site), id, "unsent")
        .await
        .map_err(|error| failed(error.into()))?;
    let Some(writers) = writers else { return Ok(()) };
    let mut fenced = permissions::fence(&writers).await;
    // Both agents of a pair may fence the site at the same time. The second try finds the other agent's record.
    if matches!(fenced, Err(FenceError::Failed(_))) {
        fenced = permissions::fence(&writers).await;
    }
    fenced.map_err(|error| failed(error.into()))
}
