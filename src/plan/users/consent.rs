//! Which permissions of an EtcdUser are granted (U-1). One that is refused does not cost the others, so a bad edit locks no
//! application out.

use kube::ResourceExt;
use quorate_api::EtcdUser;
use quorate_api::access::NamespaceAccess;
use quorate_api::reason::Reason;
use quorate_api::user::{Access, Permission};
use quorate_etcd::users::{Grant, PermissionKind, Range};

/// Quorate's own keys in etcd.
const OWN_KEYS: &str = "/__quorate/";
/// Users of one cluster. etcd rebuilds the permissions of all of them at each change.
pub const MOST_USERS: usize = 1000;
/// Prefixes that a message names.
const MOST_SHOWN: usize = 4;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Verdict {
    /// If there is none, the user does not exist in etcd.
    pub grants: Vec<Grant>,
    /// The first one.
    pub refusal: Option<Refusal>,
}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refusal {
    #[error("The EtcdCluster {} in {} allows no users from the namespace {namespace}. Ask its owner to add that to spec.access.namespaces.", .cluster.1, .cluster.0)]
    Namespace { namespace: String, cluster: (String, String) },
    #[error("spec.permissions[{index}] is not granted: the EtcdCluster {} in {} does not allow the namespace {} {:?} on {:?}. Use a prefix within {:?}, or ask the owner to extend spec.access.namespaces.", .cluster.1, .cluster.0, .consent.name, .permission.access, .permission.start(), allowed_prefixes(.consent, .permission).take(MOST_SHOWN).collect::<Vec<_>>())]
    Outside { index: usize, permission: Permission, consent: NamespaceAccess, cluster: (String, String) },
    #[error(
        "spec.permissions[{0}] is not granted: it covers Quorate's own keys below {OWN_KEYS}. Use a prefix of your own, such as /shop/."
    )]
    OwnKeys(usize),
    #[error(
        "spec.permissions[{index}] is not granted: it overlaps spec.permissions[{other}]. Remove one of them; a permission may lie within another only if it is longer and allows more."
    )]
    Overlap { index: usize, other: usize },
    #[error(
        "The cluster of spec.clusterRef has {MOST_USERS} EtcdUsers, which is the limit. Delete another one, or use another cluster."
    )]
    TooMany,
}

/// The verdict for each user. Beyond [`MOST_USERS`] the newest ones are refused.
pub fn judge_all(consents: &[NamespaceAccess], cluster_id: Option<&str>, users: &[EtcdUser]) -> Vec<Verdict> {
    let mut verdicts: Vec<Verdict> = users.iter().map(|user| judge(consents, user)).collect();
    let mut granted: Vec<_> =
        users.iter().zip(&mut verdicts).filter(|(_, verdict)| !verdict.grants.is_empty()).collect();
    // Those that exist come first, so that none loses its place.
    let is_new = |user: &EtcdUser| {
        user.status.as_ref().is_none_or(|status| status.cluster_id.as_deref() != cluster_id)
    };
    granted.sort_by_cached_key(|(user, _)| (is_new(user), user.creation_timestamp(), user.user_name()));
    for (_, verdict) in granted.into_iter().skip(MOST_USERS) {
        *verdict = Verdict { grants: Vec::new(), refusal: Some(Refusal::TooMany) };
    }
    verdicts
}

fn judge(consents: &[NamespaceAccess], user: &EtcdUser) -> Verdict {
    if user.metadata.deletion_timestamp.is_some() {
        return Verdict::default();
    }
    let (namespace, cluster) = (user.namespace().unwrap_or_default(), user.cluster());
    let Some(consent) = consents.iter().find(|consent| consent.name == namespace) else {
        return Verdict { grants: Vec::new(), refusal: Some(Refusal::Namespace { namespace, cluster }) };
    };
    let (mut verdict, mut allowed) = (Verdict::default(), Vec::new());
    for (index, permission) in user.spec.permissions.iter().enumerate() {
        let refusal = if range(permission).overlaps(&Range::prefix(OWN_KEYS)) {
            Refusal::OwnKeys(index)
        } else if !allowed_prefixes(consent, permission).any(|prefix| permission.start().starts_with(prefix))
        {
            Refusal::Outside {
                index,
                permission: permission.clone(),
                consent: consent.clone(),
                cluster: cluster.clone(),
            }
        } else {
            allowed.push((index, permission));
            continue;
        };
        verdict.refusal.get_or_insert(refusal);
    }
    for &(index, permission) in &allowed {
        // etcd finds a role's permission by its first key alone, so of two with the same one it could not change the second.
        let hides = |&&(at, other): &&(usize, &Permission)| {
            if other.start() == permission.start() {
                return at < index;
            }
            other.prefix.as_ref().is_some_and(|prefix| permission.start().starts_with(prefix))
                && other.access >= permission.access
        };
        if let Some(&(other, _)) = allowed.iter().find(hides) {
            verdict.refusal.get_or_insert(Refusal::Overlap { index, other });
        } else {
            let kind = if permission.access == Access::Read {
                PermissionKind::Read
            } else {
                PermissionKind::ReadWrite
            };
            verdict.grants.push(Grant { kind, range: range(permission) });
        }
    }
    verdict
}

fn range(permission: &Permission) -> Range {
    if permission.prefix.is_some() {
        Range::prefix(permission.start())
    } else {
        Range::key(permission.start())
    }
}

fn allowed_prefixes<'a>(
    consent: &'a NamespaceAccess,
    permission: &Permission,
) -> impl Iterator<Item = &'a String> {
    let readable = consent.read_only_prefixes.iter().filter(|_| permission.access == Access::Read);
    consent.prefixes.iter().chain(readable)
}

impl Refusal {
    pub fn reason(&self) -> Reason {
        match self {
            Self::Namespace { .. } | Self::Outside { .. } => Reason::ConsentMissing,
            Self::OwnKeys(_) | Self::Overlap { .. } | Self::TooMany => Reason::InvalidSpec,
        }
    }
}
