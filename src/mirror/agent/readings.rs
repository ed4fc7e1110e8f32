//! Keeps an agent's readings of both sites current.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;

use super::config::AgentConfig;
use super::engine_settings::site_access;
use super::run::Agent;
use super::sites::{Reader, Reading};
use crate::config::MirrorId;

/// How often each site's records are read.
const SITE_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Agent {
    /// The last reading of a site.
    pub(super) fn reading(&self, site: &str) -> Reading {
        let state = self.state();
        state.known.reading(&state.config, site).clone()
    }

    async fn read_site(&self, config: &AgentConfig, site: &str, reader: &mut Reader<'_>) {
        let attempt = self.state().attempt.clone();
        let reading = reader.read(attempt.as_ref()).await;
        self.state().record_reading(config, site, reading);
    }

    /// Reads both sites now, on new connections.
    pub(super) async fn read_sites(&self, config: &AgentConfig, id: &MirrorId) {
        let reads = config.sites.iter().map(async |site| {
            let access = site_access(config, &site.name);
            self.read_site(config, &site.name, &mut Reader::new(&access, id)).await;
        });
        join_all(reads).await;
    }

    /// Polls both sites until the future is dropped.
    pub(super) async fn watch_sites(&self, config: &AgentConfig, id: &MirrorId) -> Infallible {
        let watch = async |site: &str| {
            let access = site_access(config, site);
            let mut reader = Reader::new(&access, id);
            loop {
                tokio::time::sleep(SITE_POLL_INTERVAL).await;
                self.read_site(config, site, &mut reader).await;
            }
        };
        let [first, second] = &config.sites;
        tokio::select! {
            never = watch(&first.name) => never,
            never = watch(&second.name) => never,
        }
    }
}
