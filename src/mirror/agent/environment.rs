//! What an agent needs from outside: its sites, and an engine. The simulator provides both from its model.

use std::rc::Rc;

use futures::future::LocalBoxFuture;

use super::config::AgentConfig;
use super::engine_settings::{mirror_id, reverse_config, site_access, writers};
use super::run::Agent;
use super::status::Problem;
use crate::client::connect::Access;
use crate::config::MirrorId;
use crate::keyspace::InvalidKeyspace;
use crate::run::{Ended, RunRequest, SharedReport, run};
use crate::switchover::etcd_site::EtcdSite;
use crate::switchover::site::{BothSides, Logins, Site};

/// Gives an agent its sites, and runs its engine.
pub trait Environment: Send + Sync {
    /// The site behind `access`. No request is sent yet.
    fn site(&self, access: Access, id: MirrorId) -> Rc<dyn Site>;

    /// Copies until the engine stops for good, and keeps `report` current.
    fn run_engine(
        &self,
        request: RunRequest,
        report: SharedReport,
    ) -> LocalBoxFuture<'_, Result<Ended, InvalidKeyspace>>;
}

/// Real etcd clusters.
pub(super) struct Etcds;

impl Environment for Etcds {
    fn site(&self, access: Access, id: MirrorId) -> Rc<dyn Site> {
        Rc::new(EtcdSite::new(access, id))
    }

    fn run_engine(
        &self,
        request: RunRequest,
        report: SharedReport,
    ) -> LocalBoxFuture<'_, Result<Ended, InvalidKeyspace>> {
        Box::pin(run(request, report, std::future::pending()))
    }
}

impl Agent {
    /// A site as the mirror's own user.
    pub(super) fn site(&self, config: &AgentConfig, id: &MirrorId, name: &str) -> Rc<dyn Site> {
        self.environment.site(site_access(config, name), id.clone())
    }

    /// A site as the mirror's own user, and as root if the file has its credentials.
    pub(super) fn logins(&self, config: &AgentConfig, id: &MirrorId, name: &str) -> Logins {
        let writers = writers(config, name).ok().flatten().filter(|writers| !writers.is_default);
        let root = writers.map(|writers| self.environment.site(writers.root, id.clone()));
        Logins::new(self.site(config, id, name), root)
    }

    /// Both sites for a switch from the active site of `old` to the other one.
    pub(super) fn both_sites(&self, old: &AgentConfig) -> Result<BothSides, Problem> {
        let back = reverse_config(old)?;
        let id = mirror_id(old)?;
        Ok(BothSides {
            old: self.logins(old, &id, &old.active),
            new: self.logins(old, &id, old.other(&old.active)),
            back,
        })
    }
}
