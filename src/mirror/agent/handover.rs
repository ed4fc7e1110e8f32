//! Hands the leases and the order of the locks over to the follower; see [`leases`](crate::switchover::leases).

use std::time::Duration;

use etcd_client::{Client, Error};
use quorate_client::error::error_message;
use tokio::time::Instant;

use super::comparison::read_source_changes;
use super::config::AgentConfig;
use super::engine_settings::strongest_access;
use super::run::Agent;
use super::status::Problem;
use crate::client::connect::{Access, describe_error, reach};
use crate::config::{LeasePolicy, MirrorId};
use crate::keyspace::Keyspace;
use crate::switchover::leases::copies::ActiveLeases;
use crate::switchover::leases::listing::is_unlistable;
use crate::switchover::leases::order;
use crate::switchover::leases::queues::RecordedOrder;
use crate::switchover::site::BothSides;
use crate::switchover::steps::SwitchError;

/// How often the order of the locks is recorded for a failover. That costs the active site a request for each lease.
const RECORD_INTERVAL: Duration = Duration::from_mins(1);
/// How often the report is checked for whether a scan has begun or ended.
const SCAN_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The handover of one switchover with `leases: Recreate`.
pub(super) struct Handover {
    sites: Sites,
    leases: ActiveLeases,
}

/// Both sites with the strongest credentials of the file, because listing leases needs to read all leased keys.
struct Sites {
    id: MirrorId,
    active: Access,
    follower: Access,
    /// The mirrored keys, with the active site as the source.
    keyspace: Keyspace,
}

impl Sites {
    fn of(config: &AgentConfig, pair: &BothSides) -> Result<Self, SwitchError> {
        Ok(Self {
            id: pair.id().clone(),
            active: strongest_access(config, &config.active),
            follower: strongest_access(config, config.other(&config.active)),
            keyspace: pair.forward_keyspace()?,
        })
    }

    async fn connect(&self) -> Result<(Client, Client), SwitchError> {
        tokio::try_join!(connect_to_site(&self.active), connect_to_site(&self.follower))
    }

    /// The active site's leases; `None` if they cannot be listed.
    async fn read_leases(&self, active: &Client) -> Result<Option<ActiveLeases>, SwitchError> {
        unless_unlistable(ActiveLeases::read(active, &self.id, &self.keyspace).await, &self.active)
    }

    /// Reads the order of the lock queues, stores it at the follower unless it equals `last`, and returns it.
    async fn record_order(&self, last: Option<RecordedOrder>) -> Result<Option<RecordedOrder>, SwitchError> {
        let Some(leases) = self.read_leases(&connect_to_site(&self.active).await?).await? else {
            return Ok(None);
        };
        let order = leases.order(&self.keyspace, false);
        if last.as_ref() != Some(&order) {
            let stored = order::store_order(&connect_to_site(&self.follower).await?, &self.id, &order).await;
            stored.map_err(switch_error(&self.follower))?;
        }
        Ok(Some(order))
    }
}

/// Prepares the handover as far as possible while clients still write. `None` if there is nothing to hand over.
pub(super) async fn prepare_handover(
    old: &AgentConfig,
    pair: &BothSides,
) -> Result<Option<Handover>, Problem> {
    let sites = Sites::of(old, pair)?;
    if old.leases != LeasePolicy::Recreate {
        // The follower's sessions from before the last switch could be renewed once it is active again.
        pair.new.own().revoke_empty_sessions(&sites.keyspace).await?;
        return Ok(None);
    }
    let (active, follower) = sites.connect().await?;
    let Some(mut leases) = sites.read_leases(&active).await? else { return Ok(None) };
    let copied = leases.copy_missing(&active, &follower, pair.id()).await;
    if unless_unlistable(copied, &sites.follower)?.is_none() {
        return Ok(None);
    }
    leases.renew_all(&follower).await.map_err(switch_error(&sites.follower))?;
    Ok(Some(Handover { sites, leases }))
}

impl Handover {
    /// Hands over what has changed since the preparation. Writers are kept out by now.
    pub(super) async fn complete(&mut self, pair: &BothSides) -> Result<(), Problem> {
        let Self { sites, leases } = self;
        let (clients, changes) =
            tokio::join!(sites.connect(), read_source_changes(pair, &sites.keyspace, leases.revision));
        let (active, follower) = clients?;
        match changes {
            Some(changes) => leases.apply(&changes),
            None => *leases = sites.read_leases(&active).await?.unwrap_or_default(),
        }
        let failed = switch_error(&sites.follower);
        let order = leases.order(&sites.keyspace, true);
        let (copied, recorded) = tokio::join!(
            leases.copy_missing(&active, &follower, &sites.id),
            order::store_order(&follower, &sites.id, &order)
        );
        copied.and(recorded).map_err(&failed)?;
        let (at_active, at_follower) =
            tokio::join!(leases.renew_contenders(&active), leases.renew_contenders(&follower));
        at_active.map_err(switch_error(&sites.active))?;
        Ok(at_follower.map_err(&failed)?)
    }

    /// Whether a lock or an election has waiters.
    pub(super) fn has_queues(&self) -> bool {
        !self.leases.order(&self.sites.keyspace, true).queues.is_empty()
    }
}

/// Renews the copied leases after the promotion. The switchover continues if that fails, since they were renewed just before.
pub(super) async fn outlive_sessions(handover: Option<&Handover>) {
    let Some(Handover { sites, leases }) = handover else { return };
    let renewed = async {
        let (old, promoted) = sites.connect().await?;
        leases.outlive_sessions(&old, &promoted).await.map_err(|error| SwitchError(error_message(&error)))
    };
    if let Err(error) = renewed.await {
        tracing::warn!("the leases were not renewed after the promotion: {error}");
    }
}

/// `None` if the leases cannot be listed. The readiness check has warned of that, and the switchover continues without them.
fn unless_unlistable<T>(result: Result<T, Error>, site: &Access) -> Result<Option<T>, SwitchError> {
    match result {
        Err(error) if is_unlistable(&error) => {
            tracing::warn!(
                "locks are not protected, because the leases cannot be listed: {}",
                describe_error(site, &error)
            );
            Ok(None)
        }
        result => result.map(Some).map_err(switch_error(site)),
    }
}

pub(super) async fn connect_to_site(access: &Access) -> Result<Client, SwitchError> {
    Ok(reach(access).await?)
}

pub(super) fn switch_error(access: &Access) -> impl Fn(Error) -> SwitchError {
    |error| SwitchError(describe_error(access, &error))
}

impl Agent {
    /// Renews the copied leases in place of an agent that ended after the promotion. Only once per term, or leases without a client
    /// would never expire while the reversal is retried.
    pub(super) async fn outlive_sessions_once(&self, old: &AgentConfig, pair: &BothSides, term: u64) {
        if old.leases != LeasePolicy::Recreate || self.state().renewed_in.replace(term) == Some(term) {
            return;
        }
        let read = async {
            let sites = Sites::of(old, pair)?;
            let leases = sites.read_leases(&connect_to_site(&sites.active).await?).await?;
            Ok::<_, SwitchError>(leases.map(|leases| Handover { sites, leases }))
        };
        outlive_sessions(read.await.ok().flatten().as_ref()).await;
    }

    /// Records the order of the locks at the follower after each scan, and regularly, while the mirror copies.
    pub(super) async fn record_queues(&self, config: &AgentConfig) -> ! {
        let sites = self.both_sites(config).and_then(|pair| Ok(Sites::of(config, &pair)?));
        let (LeasePolicy::Recreate, Ok(sites)) = (config.leases, sites) else { std::future::pending().await };
        let mut last_order = None;
        let mut recorded_at = None::<Instant>;
        loop {
            tokio::time::sleep(SCAN_CHECK_INTERVAL).await;
            if !self.shared_report.read().view.as_ref().is_some_and(|view| view.exact) {
                // Keys that a scan creates are newer than the recorded order, which therefore does not apply to them.
                last_order = None;
                recorded_at = None;
            } else if recorded_at.is_none_or(|at| at.elapsed() >= RECORD_INTERVAL) {
                let recorded = sites.record_order(last_order.take()).await;
                last_order = recorded
                    .inspect_err(|error| tracing::info!("the order of locks was not recorded: {error}"))
                    .ok()
                    .flatten();
                recorded_at = Some(Instant::now());
            }
        }
    }
}
