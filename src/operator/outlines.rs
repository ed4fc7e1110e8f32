//! What the operator keeps of all EtcdMirrors: an outline of each that counts for conflicts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use quorate_plan::mirror::observed::{MirrorOutline, SiteEtcd};

use crate::change::Key;
use crate::lock::lock;

pub(crate) type OutlinesByName = BTreeMap<Key, Arc<MirrorOutline>>;

/// The outlines of each watched namespace; `None` stands for all.
#[derive(Default)]
pub(crate) struct OutlinesByScope(Mutex<BTreeMap<Option<String>, Arc<Outlines>>>);

impl OutlinesByScope {
    pub(crate) fn of(&self, scope: Option<&str>) -> Arc<Outlines> {
        lock(&self.0).entry(scope.map(str::to_owned)).or_default().clone()
    }

    /// Whether a watched EtcdMirror has this EtcdCluster as a site.
    pub(crate) fn has_site(&self, namespace: &str, cluster: &str) -> bool {
        let is_site = |site: &SiteEtcd| {
            site.cluster.as_ref().is_some_and(|site| site.0 == namespace && site.1 == cluster)
        };
        lock(&self.0).values().any(|scope| {
            lock(&scope.watched)
                .current
                .iter()
                .flat_map(BTreeMap::values)
                .flat_map(|mirror| &mirror.sites)
                .any(is_site)
        })
    }
}

/// The outlines of one scope.
#[derive(Default)]
pub(crate) struct Outlines {
    pub(crate) watched: Mutex<WatchedOutlines>,
    /// When the last list began, and what it found. The lock lets one list run at a time.
    pub(crate) last_list: tokio::sync::Mutex<Option<(Instant, OutlinesByName)>>,
}

/// What the watch has reported.
#[derive(Default)]
pub(crate) struct WatchedOutlines {
    /// `None` until the watch has begun.
    pub(crate) current: Option<OutlinesByName>,
    /// What the list has found so far with which the watch begins, or begins again.
    pub(crate) incomplete: OutlinesByName,
}
