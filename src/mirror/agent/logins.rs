//! The users as which an agent reaches its sites.

use std::rc::Rc;

use super::config::AgentConfig;
use super::engine_settings::{mirror_id, reverse_config, site_access, writers};
use super::run::Agent;
use super::status::Problem;
use crate::config::MirrorId;
use crate::switchover::site::{BothSides, Logins, Site};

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
