//! Which permissions of an EtcdUser are granted (U-1). If one is refused, the others are still granted, so a bad edit locks no
//! application out.

use std::collections::BTreeMap;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdUser;
use quorate_api::access::{AccessSpec, NamespaceAccess, SelectedAccess};
use quorate_api::reason::Reason;
use quorate_api::user::{Access, Permission};
use quorate_etcd::users::{Grant, PermissionKind, Range};

use crate::names::CLEAN_UP;

/// Quorate's own keys in etcd.
const OWN_KEYS: &str = "/__quorate/";
/// The most EtcdUsers of one cluster. etcd rebuilds the permissions of all of them at each change.
pub const MAX_USERS: usize = 1000;
/// The most prefixes that a message names.
const MAX_NAMED_PREFIXES: usize = 4;

/// What an EtcdUser is granted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Verdict {
    /// The permissions in etcd. Without any, the user does not exist there.
    pub grants: Vec<Grant>,
    /// The first reason why a permission is not granted.
    pub refusal: Option<Refusal>,
}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refusal {
    #[error("The EtcdCluster {} in {} allows no users from the namespace {namespace}. Ask its owner to add that to spec.access.namespaces, or to give it the labels of one of spec.access.namespaceSelectors.", .cluster.1, .cluster.0)]
    Namespace { namespace: String, cluster: (String, String) },
    #[error("spec.permissions[{index}] is not granted: the EtcdCluster {} in {} does not allow the namespace {} {:?} on {:?}. {}", .cluster.1, .cluster.0, .consent.name, .permission.access, .permission.start(), describe_consent(.consent))]
    Outside { index: usize, permission: Permission, consent: Box<NamespaceAccess>, cluster: (String, String) },
    #[error("spec.permissions[{index}] is granted only for reading: the EtcdCluster {} in {} lets this namespace only read these keys. Set its access to Read, or ask the owner to extend spec.access.", .cluster.1, .cluster.0)]
    ReadOnly { index: usize, cluster: (String, String) },
    #[error(
        "spec.permissions[{0}] is not granted: it covers Quorate's own keys below {OWN_KEYS}. Use a prefix of your own, such as /shop/."
    )]
    OwnKeys(usize),
    #[error(
        "spec.permissions[{index}] is not granted: it overlaps spec.permissions[{other}]. Remove one of them; a permission may lie within another only if it is longer and allows more."
    )]
    Overlap { index: usize, other: usize },
    #[error(
        "The cluster of spec.clusterRef has {MAX_USERS} EtcdUsers, which is the limit. Delete another one, or use another cluster."
    )]
    TooMany,
    #[error(
        "The cluster of spec.clusterRef allows this namespace {0} EtcdUsers. Delete another one, or ask its owner to raise maxUsers."
    )]
    TooManyInNamespace(i32),
    #[error(
        "The keys of this namespace exceed its budget of {budget}, so its users may only read, and cannot renew leases that have keys, until a tenth of that is free. Ask the cluster's owner to raise that. Or delete keys, which an annotation with the present time allows for ten minutes: kubectl -n {} annotate --overwrite eu {} {CLEAN_UP}=\"$(date -u +%FT%TZ)\".", .user.0, .user.1
    )]
    OverBudget { budget: String, user: (String, String) },
    #[error(
        "The keys of this namespace exceed its budget of {budget}. This user may write until {until}, to delete some."
    )]
    CleansUp { budget: String, until: Timestamp },
}

fn describe_consent(consent: &NamespaceAccess) -> String {
    let lists = [("write", &consent.prefixes), ("read", &consent.read_only_prefixes)];
    let allowed: Vec<_> = lists
        .into_iter()
        .filter(|(_, prefixes)| !prefixes.is_empty())
        .map(|(verb, prefixes)| {
            format!("{verb} below {:?}", prefixes.iter().take(MAX_NAMED_PREFIXES).collect::<Vec<_>>())
        })
        .collect();
    if allowed.is_empty() {
        return "Ask the owner to give it prefixes in spec.access.".to_owned();
    }
    format!(
        "It may {}. Use one of those prefixes, or ask the owner to extend spec.access.",
        allowed.join(", and ")
    )
}

/// The consent for each namespace that `access` names, or whose entry in `labels` matches one of its selectors.
pub fn consents(
    access: &AccessSpec,
    labels: &BTreeMap<String, BTreeMap<String, String>>,
) -> Vec<NamespaceAccess> {
    let selected =
        labels.iter().filter(|(name, _)| access.namespaces.iter().all(|named| named.name != **name));
    let selected = selected.filter_map(|(name, labels)| {
        let matches = |selector: &&SelectedAccess| {
            !selector.match_labels.is_empty()
                && selector.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
        };
        let selector = access.namespace_selectors.iter().find(matches)?;
        let own =
            |prefixes: &[String]| prefixes.iter().map(|prefix| prefix.replace("{namespace}", name)).collect();
        Some(NamespaceAccess {
            name: name.clone(),
            prefixes: own(&selector.prefixes),
            read_only_prefixes: own(&selector.read_only_prefixes),
            budget: selector.budget.clone(),
            max_users: selector.max_users,
        })
    });
    access.namespaces.iter().cloned().chain(selected).collect()
}

/// The verdict for each user. Beyond the limit of a namespace, and beyond [`MAX_USERS`], the newest ones are refused.
pub fn judge_all(consents: &[NamespaceAccess], cluster_id: Option<&str>, users: &[EtcdUser]) -> Vec<Verdict> {
    let mut verdicts: Vec<Verdict> = users.iter().map(|user| judge_user(consents, user)).collect();
    let mut granted: Vec<_> =
        users.iter().zip(&mut verdicts).filter(|(_, verdict)| !verdict.grants.is_empty()).collect();
    // Users that exist in etcd come first, so that none loses its place.
    let is_new = |user: &EtcdUser| {
        user.status.as_ref().is_none_or(|status| status.cluster_id.as_deref() != cluster_id)
    };
    granted.sort_by_cached_key(|(user, _)| (is_new(user), user.creation_timestamp(), user.user_name()));
    let mut total = 0;
    let mut counts = BTreeMap::<String, i32>::new();
    for (user, verdict) in granted {
        let namespace = user.namespace().unwrap_or_default();
        let max_users =
            consents.iter().find(|consent| consent.name == namespace).and_then(|consent| consent.max_users);
        let count = counts.entry(namespace).or_default();
        let refusal = max_users.filter(|max_users| *count >= *max_users).map(Refusal::TooManyInNamespace);
        match refusal.or((total >= MAX_USERS).then_some(Refusal::TooMany)) {
            None => {
                total += 1;
                *count += 1;
            }
            refusal => *verdict = Verdict { grants: Vec::new(), refusal },
        }
    }
    verdicts
}

fn judge_user(consents: &[NamespaceAccess], user: &EtcdUser) -> Verdict {
    if user.metadata.deletion_timestamp.is_some() {
        return Verdict::default();
    }
    let namespace = user.namespace().unwrap_or_default();
    let cluster = user.cluster();
    let Some(consent) = consents.iter().find(|consent| consent.name == namespace) else {
        return Verdict { grants: Vec::new(), refusal: Some(Refusal::Namespace { namespace, cluster }) };
    };
    let mut verdict = Verdict::default();
    let mut allowed = Vec::new();
    for (index, permission) in user.spec.permissions.iter().enumerate() {
        let is_allowed = |asked: &Permission| {
            allowed_prefixes(consent, asked).any(|prefix| asked.start().starts_with(prefix))
        };
        let reading = Permission { access: Access::Read, ..permission.clone() };
        let refusal = if key_range(permission).overlaps(&Range::prefix(OWN_KEYS)) {
            Refusal::OwnKeys(index)
        } else if is_allowed(permission) {
            allowed.push((index, permission.clone()));
            continue;
        } else if is_allowed(&reading) {
            allowed.push((index, reading));
            Refusal::ReadOnly { index, cluster: cluster.clone() }
        } else {
            Refusal::Outside {
                index,
                permission: permission.clone(),
                consent: Box::new(consent.clone()),
                cluster: cluster.clone(),
            }
        };
        verdict.refusal.get_or_insert(refusal);
    }
    for &(index, ref permission) in &allowed {
        // etcd finds a role's permission by its first key alone, so of two with the same first key only the earlier is granted.
        let hides = |&&(at, ref other): &&(usize, Permission)| {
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
            verdict.grants.push(Grant { kind, range: key_range(permission) });
        }
    }
    verdict
}

fn key_range(permission: &Permission) -> Range {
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
    let readable: &[String] =
        if permission.access == Access::Read { &consent.read_only_prefixes } else { &[] };
    consent.prefixes.iter().chain(readable)
}

impl Refusal {
    pub fn reason(&self) -> Reason {
        match self {
            Self::Namespace { .. } | Self::Outside { .. } | Self::ReadOnly { .. } => Reason::ConsentMissing,
            Self::OwnKeys(_) | Self::Overlap { .. } | Self::TooMany | Self::TooManyInNamespace(_) => {
                Reason::InvalidSpec
            }
            Self::OverBudget { .. } | Self::CleansUp { .. } => Reason::OverBudget,
        }
    }
}
