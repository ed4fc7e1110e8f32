//! Cleans up leases after a site has become active: first the old site's sessions, and then the new site's copies of their keys.
//! This runs beside all duties, so a restarted agent finishes it; see [`leases`](crate::switchover::leases).

use std::time::Duration;

use tokio::time::Instant;

use super::config::{ActiveSite, AgentConfig};
use super::duty::Records;
use super::engine_settings::{site_access, strongest_access};
use super::handover::{connect_to_site, switch_error};
use super::run::Agent;
use super::sites::read_records;
use super::status::Problem;
use crate::config::LeasePolicy;
use crate::store::checkpoint::FIRST_TERM;
use crate::switchover::leases::sessions;
use crate::switchover::promote::Expiry;
use crate::switchover::site::BothSides;
use crate::switchover::steps::SwitchError;

/// How often the readings are checked for a new term.
const TERM_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The first pause between two checks of the old site's leases. Later pauses grow.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The longest pause between two checks of the old site's leases.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// How long the expiry of the copies waits for an old site that does not answer.
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// How long the expiry of the copies waits for an old site whose leases keep their keys, as when the reverse mirror has stopped.
const MAX_WAIT: Duration = Duration::from_mins(5);

impl Agent {
    /// Cleans up the leases after each promotion. Begins again when the active site or its term changes, or when the
    /// other site begins to follow.
    pub(super) async fn end_former_leases(&self, config: &AgentConfig) -> ! {
        loop {
            let (active, is_followed) = self.promoted_site(config);
            let work = async {
                if let Some(active) = &active
                    && let Err(problem) = Box::pin(self.end_leases_of_term(config, active)).await
                {
                    tracing::warn!(
                        "keys that had a lease at the other site do not expire: {}",
                        problem.message
                    );
                }
                std::future::pending::<()>().await;
            };
            let is_outdated = || match self.promoted_site(config) {
                (None, _) => false,
                (now, is_followed_now) => now != active || (is_followed_now && !is_followed),
            };
            let outdated = async {
                while !is_outdated() {
                    tokio::time::sleep(TERM_CHECK_INTERVAL).await;
                }
            };
            tokio::select! {
                () = work => {}
                () = outdated => {}
            }
        }
    }

    /// The active site, if it was promoted from a follower; and whether the other site follows it now.
    fn promoted_site(&self, config: &AgentConfig) -> (Option<ActiveSite>, bool) {
        let known = &self.state().known;
        let was_promoted = |active: &ActiveSite| {
            let own = known.reading(config, &active.site).sight.records();
            active.term > FIRST_TERM && own.is_some_and(|own| is_active_in(own, active.term))
        };
        (known.situation(config).latest().filter(was_promoted), known.direction(config).is_some())
    }

    async fn end_leases_of_term(&self, config: &AgentConfig, active: &ActiveSite) -> Result<(), Problem> {
        let old = config.with_active(config.other(&active.site));
        let pair = self.both_sites(&old)?;
        let started_at = Instant::now();
        let mut answered_at = Instant::now();
        let mut are_sessions_ended = false;
        let mut are_copies_expiring = false;
        loop {
            let has_waited_too_long = started_at.elapsed() > MAX_WAIT;
            let reading = self.reading(&old.active);
            if let Some(other) = reading.sight.records() {
                answered_at = Instant::now();
                if !other.is_active() && other.term() == active.term && !are_sessions_ended {
                    match end_sessions(&old, &pair, has_waited_too_long).await {
                        Ok(are_ended) => are_sessions_ended = are_ended,
                        Err(error) => tracing::warn!("leases of {} are not revoked yet: {error}", old.active),
                    }
                }
            }
            let is_silent = answered_at.elapsed() > MAX_SILENCE && reading.sight.records().is_none();
            if !are_copies_expiring && (are_sessions_ended || is_silent || has_waited_too_long) {
                match expire_copies(&pair, active.term).await {
                    Ok(()) => are_copies_expiring = true,
                    Err(error) => {
                        tracing::warn!("keys that had a lease at {} do not expire yet: {error}", old.active);
                    }
                }
            }
            if are_sessions_ended && are_copies_expiring {
                return Ok(());
            }
            tokio::time::sleep((started_at.elapsed() / 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
        }
    }
}

fn is_active_in(records: &Records, term: u64) -> bool {
    records.is_active() && records.term() == term
}

/// Revokes the old site's leases that are empty by now, and returns whether none is left to wait for. With `leases:
/// Recreate`, after [`MAX_WAIT`] it only deletes their list.
async fn end_sessions(
    old: &AgentConfig,
    pair: &BothSides,
    has_waited_too_long: bool,
) -> Result<bool, SwitchError> {
    let access = &site_access(old, &old.active);
    let follower = connect_to_site(access).await?;
    let active = match old.leases {
        // The leases that are left have clients at the new site.
        LeasePolicy::Recreate if has_waited_too_long => {
            return sessions::delete_list(&follower, pair.id())
                .await
                .map(|()| true)
                .map_err(switch_error(access));
        }
        LeasePolicy::Recreate => Some(connect_to_site(&strongest_access(old, old.other(&old.active))).await?),
        LeasePolicy::Strip | LeasePolicy::Skip => None,
    };
    sessions::revoke_empty(&follower, active.as_ref(), pair.id(), &pair.keyspace()?)
        .await
        .map_err(switch_error(access))
}

/// Starts the expiry of the copies if the site is still active in `term`. At a follower the copies must stay.
async fn expire_copies(pair: &BothSides, term: u64) -> Result<(), SwitchError> {
    match read_records(pair.new.own()).await {
        Some(own) if is_active_in(&own, term) => {
            Ok(pair.new.own().expire_copies(&pair.keyspace()?, &Expiry::All).await?)
        }
        Some(_) => Ok(()),
        None => Err(SwitchError("the active site does not answer".to_owned())),
    }
}
