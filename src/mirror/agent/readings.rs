//! Keeps an agent's readings of both sites current.

use std::time::Duration;

use futures::future::join_all;

use super::config::AgentConfig;
use super::run::Agent;
use super::sites::{Reading, read_site};
use crate::config::MirrorId;
use crate::switchover::site::Site;

/// How often each site's records are read.
const SITE_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Agent {
    /// The last reading of a site.
    pub(super) fn reading(&self, site: &str) -> Reading {
        let state = self.state();
        state.known.reading(&state.config, site).clone()
    }

    async fn update_reading(&self, config: &AgentConfig, name: &str, site: &dyn Site) {
        let attempt = self.state().attempt.clone();
        let reading = read_site(site, attempt.as_ref()).await;
        self.state().record_reading(config, name, reading);
    }

    /// Reads both sites now, on new connections.
    pub(super) async fn read_sites(&self, config: &AgentConfig, id: &MirrorId) {
        let reads = config.sites.iter().map(async |site| {
            self.update_reading(config, &site.name, self.site(config, id, &site.name).as_ref()).await;
        });
        join_all(reads).await;
    }

    /// Polls both sites until the future is dropped.
    pub(super) async fn watch_sites(&self, config: &AgentConfig, id: &MirrorId) -> ! {
        let watch = async |name: &str| {
            let site = self.site(config, id, name);
            loop {
                tokio::time::sleep(SITE_POLL_INTERVAL).await;
                self.update_reading(config, name, site.as_ref()).await;
            }
        };
        let [first, second] = &config.sites;
        tokio::select! {
            biased;
            never = watch(&first.name) => never,
            never = watch(&second.name) => never,
        }
    }
}
