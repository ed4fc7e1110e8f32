//! What an agent needs from outside: its sites, and an engine. The simulator provides both from its model.

use std::rc::Rc;

use futures::future::LocalBoxFuture;

use crate::client::connect::Access;
use crate::config::MirrorId;
use crate::keyspace::InvalidKeyspace;
use crate::run::{Ended, RunRequest, SharedReport, run};
use crate::switchover::etcd_site::EtcdSite;
use crate::switchover::site::Site;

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
