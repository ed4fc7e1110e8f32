//! etcd's users, roles and permissions.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The role with this prefix marks the user and the role that follow it as Quorate's.
pub const MARKER: &str = "quorate.dev/owns/";

/// An empty role with this prefix records a revoked certificate. Unlike a key, it changes no revision and is not mirrored.
pub const REVOCATION: &str = "quorate.dev/revoked/";

/// Begins the name of a mirror's key that exists while its fence has auth on. The name of the applications' user follows.
pub const FENCE_AUTH: &str = "auth/";

/// The user for whom a mirror's fence has turned auth on, if this key records that.
pub fn fence_auth_user(key: &[u8]) -> Option<&str> {
    let (_id, name) = str::from_utf8(key).ok()?.strip_prefix("/__quorate/mirror/")?.split_once('/')?;
    name.strip_prefix(FENCE_AUTH)
}

/// The names of the users and roles that these roles mark.
pub fn marked_names<'a>(roles: impl IntoIterator<Item = &'a String>) -> impl Iterator<Item = &'a str> {
    roles.into_iter().filter_map(|role| role.strip_prefix(MARKER)).filter(|name| name.contains('/'))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PermissionKind {
    Read,
    Write,
    ReadWrite,
}

/// Key range of a permission in etcd's form: an empty end means a single key, the end `\0` means "to the last key".
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Range {
    pub key: Vec<u8>,
    /// End of the range, exclusive.
    pub end: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub kind: PermissionKind,
    pub range: Range,
}

impl Range {
    /// One key.
    pub fn key(key: &str) -> Self {
        Self { key: key.into(), end: Vec::new() }
    }

    /// All keys with a prefix. UTF-8 has no byte 0xff, so the prefix's last byte can be incremented.
    pub fn prefix(prefix: &str) -> Self {
        match prefix.as_bytes().split_last() {
            Some((last, rest)) => Self { key: prefix.into(), end: [rest, &[last + 1]].concat() },
            None => Self { key: vec![0], end: vec![0] },
        }
    }

    /// Whether both have a key in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.has(&other.key) || other.has(&self.key)
    }

    /// The parts of this range that are in none of the others.
    pub fn without(&self, others: &[Self]) -> Vec<Self> {
        let cut =
            |parts: Vec<Self>, other: &Self| parts.iter().flat_map(|part| part.without_one(other)).collect();
        others.iter().fold(vec![self.clone()], cut)
    }

    fn without_one(&self, other: &Self) -> Vec<Self> {
        if !self.overlaps(other) {
            return vec![self.clone()];
        }
        let first = |range: &Self| range.key.clone().max(vec![0]);
        let before = (first(self) < first(other)).then(|| Self { key: first(self), end: other.key.clone() });
        let after =
            other.key_after().filter(|key| self.has(key)).map(|key| Self { key, end: self.end.clone() });
        before.into_iter().chain(after).collect()
    }

    /// The first key after the range; `None` if the range goes to the last key.
    fn key_after(&self) -> Option<Vec<u8>> {
        match self.end.as_slice() {
            [] => Some([self.key.as_slice(), &[0]].concat()),
            [0] => None,
            end => Some(end.to_vec()),
        }
    }

    fn has(&self, key: &[u8]) -> bool {
        match self.end.as_slice() {
            [] => self.key == key,
            [0] => *self.key <= *key,
            end => *self.key <= *key && key < end,
        }
    }
}

/// The names of all users and roles, and the details of those that were asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthStore {
    pub users: BTreeSet<String>,
    pub roles: BTreeSet<String>,
    /// By user.
    pub roles_of: BTreeMap<String, Vec<String>>,
    /// By role.
    pub grants_of: BTreeMap<String, Vec<Grant>>,
}

/// What mirrors have fenced in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fences {
    /// Keys that are known to be mirrored.
    pub mirrored: Vec<Range>,
    /// Whether the keys of some fence are not known.
    pub has_unknown: bool,
    /// The roles and ranges that the fences revoke and restore themselves.
    pub recorded: Vec<(String, Range)>,
}

impl Fences {
    pub fn mirrors(&self, range: &Range) -> bool {
        self.mirrored.iter().any(|mirrored| mirrored.overlaps(range))
    }

    /// What a permission that a fence forbids may still write (F4).
    pub fn writable_rest(&self, grant: &Grant) -> Vec<Grant> {
        let rest = grant.range.without(&self.mirrored).into_iter();
        rest.map(|range| Grant { kind: PermissionKind::Write, range })
            .filter(|rest| !self.forbid(rest))
            .collect()
    }

    /// Whether a fence withholds this permission, but would not give it back.
    pub fn withholds_unrecorded(&self, role: &str, grant: &Grant) -> bool {
        let is_recorded = self.recorded.iter().any(|(other, range)| other == role && *range == grant.range);
        grant.kind != PermissionKind::Read && self.mirrors(&grant.range) && !is_recorded
    }

    /// Whether granting this permission might open a fence.
    pub fn forbid(&self, grant: &Grant) -> bool {
        grant.kind != PermissionKind::Read
            && (self.has_unknown
                || self.mirrors(&grant.range)
                || self.recorded.iter().any(|(_, range)| *range == grant.range))
    }
}

/// How a user proves who it is.
#[derive(Clone, PartialEq, Eq)]
pub enum Credential {
    /// By the common name of a certificate only.
    Certificate,
    Password(String),
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(if *self == Self::Certificate { "Certificate" } else { "Password" })
    }
}

/// One request that changes users or roles. Each raises etcd's auth revision by one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthChange {
    AddUser(String, Credential),
    DeleteUser(String),
    AddRole(String),
    DeleteRole(String),
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    /// Grants a permission to a role.
    Grant(String, Grant),
    /// Revokes a permission from a role.
    Revoke(String, Range),
}

#[cfg(test)]
mod tests {
    use super::Range;

    #[test]
    fn ranges_overlap_if_they_share_a_key() {
        let prefix = Range::prefix;
        let key = Range::key;
        for (one, other, expected) in [
            (prefix("/a/"), prefix("/a/b"), true),
            (prefix("/a/"), key("/a/"), true),
            (prefix("/a/"), key("/a0"), false),
            (prefix("/a/"), key("/a"), false),
            (prefix("/ÿ"), key("/ÿÿ"), true),
            (prefix(""), key("z"), true),
            (key("a"), key("ab"), false),
        ] {
            assert_eq!(
                (one.overlaps(&other), other.overlaps(&one)),
                (expected, expected),
                "{one:?} {other:?}"
            );
        }
    }
}
