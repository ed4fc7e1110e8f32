//! Whether etcd enforces the permissions of EtcdUsers. While it does not, no new user gets credentials (U-12).

use kube::ResourceExt;
use quorate_api::EtcdCluster;

use crate::names;
use crate::versions::defects::KnownDefects;

/// Why a user could use more keys than it may. The message continues a sentence that begins with the EtcdCluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Gap {
    #[error(
        "has auth off, so no permission is enforced: every client can read and write all keys. Its owner must set spec.auth.enabled to true."
    )]
    AuthOff,
    #[error("has auth only while a mirror's fence lasts. Its owner must set spec.auth.enabled to true.")]
    AuthOfFence,
    #[error("has not turned auth on yet. If that lasts, its status says what auth waits for.")]
    AuthPending,
    #[error("runs an etcd in which users can read each other's keys. For its owner: {remedy}")]
    Defect { remedy: String },
}

/// etcd's auth, as a sync of the users has found it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundAuth {
    Off,
    /// A mirror's fence has turned auth on, and may turn it off.
    OfFence,
    On,
}

/// What an EtcdCluster says about the enforcement of permissions.
#[derive(Clone, Debug)]
pub struct Enforcement {
    wants_auth: bool,
    defect: Option<Gap>,
    /// Whether the owner permits credentials in spite of a gap.
    pub is_migrating: bool,
}

impl Enforcement {
    pub fn of(cluster: &EtcdCluster) -> Self {
        let defects = cluster.status.as_ref().and_then(|status| KnownDefects::of(&cluster.spec, status));
        let defects = defects.filter(|defects| defects.affects_users);
        Self {
            wants_auth: cluster.wants_auth(),
            defect: defects.map(|defects| Gap::Defect { remedy: defects.remedy(cluster).0 }),
            is_migrating: cluster
                .annotations()
                .get(names::MIGRATE_USERS)
                .is_some_and(|value| value == "true"),
        }
    }

    /// `None` if permissions are enforced.
    pub fn gap(&self, auth: FoundAuth) -> Option<Gap> {
        match (auth, self.wants_auth) {
            (FoundAuth::Off, true) => Some(Gap::AuthPending),
            (FoundAuth::Off, false) => Some(Gap::AuthOff),
            (FoundAuth::OfFence, false) => Some(Gap::AuthOfFence),
            (FoundAuth::OfFence, true) | (FoundAuth::On, _) => self.defect.clone(),
        }
    }
}

/// The namespace and name of the EtcdUser to which a user in etcd belongs, without the number that a revocation has added.
pub fn without_number(user: &str) -> &str {
    user.match_indices('/').nth(1).map_or(user, |(end, _)| user.split_at(end).0)
}
