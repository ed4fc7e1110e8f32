//! Keeps the follower's fence as the file asks, while the mirror copies.
//!
//! - **Invariant (F3), the follower is read-only:** it is fenced as soon as it has its record. A fence that is refused never stops the
//!   copying; the readiness check reports it.
//! - **Invariant (F6), only what the file asks for:** an edit lifts whatever the fence no longer covers. An edit of the keys
//!   counts only once the engine has accepted it, because it may wait for an approval.
//! - An upgrade changes no permission. A site that began to follow under format 5 stays as it is until `fence` is edited. The key
//!   `unfenced` has the setting with which the first newer agent found it.

use std::time::Duration;

use quorate_etcd::users::FENCE_AUTH;
use quorate_report::mirror::config::{AgentConfig, Fence, FenceAuth};
use tokio::time::Instant;

use super::engine_settings::{run_request, writers};
use super::run::Agent;
use crate::config::MirrorId;
use crate::store::checkpoint::{Checkpoint, SiteRecord, SiteRole};
use crate::store::json::to_json;
use crate::switchover::permissions::{FenceError, Purpose, Writers};
use crate::switchover::site::{RequestError, Site};

/// How often the readings are checked for a change of the follower.
const READING_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How often the users and roles are checked, which others may have changed.
const FENCE_CHECK_INTERVAL: Duration = Duration::from_mins(1);
/// Pause after a request that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

enum Adjustment {
    Done,
    /// The follower's checkpoint has other keys than the file.
    AwaitsEngine,
}

impl Agent {
    pub(super) async fn keep_follower_fenced(&self, config: &AgentConfig, id: &MirrorId) -> ! {
        let follower = config.other(&config.active);
        let mut checked = None;
        let mut check_at = Instant::now();
        loop {
            // A restore shows as another record of the fence, or as a silence.
            let reading = self.reading(follower);
            let seen = reading.sight.records().filter(|own| !own.is_active()).map(|own| own.fenced_at);
            if seen.is_some() && (seen != checked || Instant::now() >= check_at) {
                let pause = match Box::pin(self.adjust_fence(config, id, follower)).await {
                    Ok(Adjustment::Done) => FENCE_CHECK_INTERVAL,
                    Ok(Adjustment::AwaitsEngine) => RETRY_PAUSE,
                    Err(FenceError::Refused(why)) => {
                        tracing::debug!("{follower} is not fenced: {why}");
                        FENCE_CHECK_INTERVAL
                    }
                    Err(FenceError::Failed(why)) => {
                        tracing::info!("the fence of {follower} was not checked: {why}");
                        RETRY_PAUSE
                    }
                };
                check_at = Instant::now() + pause;
            }
            checked = seen;
            tokio::time::sleep(READING_CHECK_INTERVAL).await;
        }
    }

    async fn adjust_fence(
        &self,
        config: &AgentConfig,
        id: &MirrorId,
        follower: &str,
    ) -> Result<Adjustment, FenceError> {
        let logins = self.logins(config, id, follower);
        let site = logins.strongest();
        let failed = |error: RequestError| FenceError::Failed(error.to_string());
        let Some(stored) = logins.own().read_own_key("site").await.map_err(failed)? else {
            return Ok(Adjustment::Done);
        };
        let Some(record) =
            SiteRecord::parse(&stored.value).ok().filter(|record| record.role == SiteRole::Follower)
        else {
            return Ok(Adjustment::Done);
        };
        if !record.read_only && !track_fence_edits(config, logins.own()).await.map_err(failed)? {
            return Ok(Adjustment::Done);
        }
        if config.fence != Some(Fence::Manual)
            && has_other_keys(config, logins.own()).await.map_err(failed)?
        {
            return Ok(Adjustment::AwaitsEngine);
        }
        let adjusted = match writers(config, follower)
            .map_err(|problem| FenceError::Refused(problem.message))?
        {
            Some(writers) if has_unwanted_auth(&writers, logins.own()).await.map_err(failed)? => {
                site.restore_permissions(true).await.map(drop)
            }
            Some(writers) => match site.remove_permissions(&writers, Purpose::Follows(&stored.value)).await {
                Ok(removed) if removed.was_unchanged => Ok(()),
                Ok(removed) => site
                    .confirm_fence(&writers, &removed)
                    .await
                    .inspect(|()| tracing::info!("{follower} is read-only")),
                Err(error) => Err(error),
            },
            None => site.restore_permissions(config.fence_turns_auth_off(follower)).await.map(drop),
        };
        // The file no longer has root's credentials, which the former one had.
        let former = self.state().last_with_root.clone();
        let fences_roles = matches!(config.fence, Some(Fence::Roles { .. }));
        match (adjusted, former) {
            (Err(FenceError::Refused(_)), Some(former)) if !fences_roles => {
                let root = self.logins(&former, id, follower);
                root.strongest().restore_permissions(former.fence_turns_auth_off(follower)).await?;
            }
            (adjusted, _) => adjusted?,
        }
        Ok(Adjustment::Done)
    }
}

/// Whether the fence has turned auth on, and the file no longer permits that.
async fn has_unwanted_auth(writers: &Writers, follower: &dyn Site) -> Result<bool, RequestError> {
    let (FenceAuth::OnlyOff, Some(user)) = (writers.auth, &writers.client_role) else { return Ok(false) };
    Ok(follower.read_own_key(&format!("{FENCE_AUTH}{user}")).await?.is_some())
}

/// Whether the follower's checkpoint is of another configuration than the file.
async fn has_other_keys(config: &AgentConfig, follower: &dyn Site) -> Result<bool, RequestError> {
    let Ok(request) = run_request(config, false) else { return Ok(false) };
    let checkpoint =
        follower.read_own_key("checkpoint").await?.and_then(|stored| Checkpoint::parse(&stored.value).ok());
    Ok(checkpoint.is_some_and(|checkpoint| !checkpoint.config.is(&request.settings.config)))
}

/// Records the setting of `fence` with which this follower is first found, and returns whether it was edited since.
async fn track_fence_edits(config: &AgentConfig, follower: &dyn Site) -> Result<bool, RequestError> {
    let setting = match &config.fence {
        None | Some(Fence::Stopped { .. }) => "default".to_owned(),
        Some(Fence::Manual) => "Manual".to_owned(),
        Some(Fence::Roles { roles, .. }) => to_json(roles),
    };
    let Some(stored) = follower.read_own_key("unfenced").await? else {
        follower
            .write_if(vec![follower.is_absent("unfenced")], vec![follower.put_op("unfenced", setting)])
            .await?;
        return Ok(false);
    };
    if stored.value != setting.as_bytes() && !stored.value.is_empty() {
        // An edit counts even if it is reverted.
        follower.write(vec![follower.put_op("unfenced", "")]).await?;
    }
    Ok(stored.value != setting.as_bytes())
}
