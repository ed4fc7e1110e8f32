//! A fence by roles: which permissions the writers lose, and which other users could still write. This module makes no
//! requests.
//!
//! As long as any permission is removed on a site, the key `fence` of that site lists all of them:
//!
//! | `fence` | roles | next step |
//! |---|---|---|
//! | absent | unchanged | to fence: write the record first |
//! | present | any of the listed permissions may be removed | to fence: remove the remaining ones; to restore: give all of them back, then delete the record |
//!
//! - **Invariant (F1), nothing is forgotten:** only permissions that the record lists are changed. The record is written before
//!   the first change, and deleted after the last one.
//! - **Invariant (F2), the fence holds:** a site counts as fenced only after etcd's users and roles were read again after the
//!   last change, and no user can write a mirrored key except those with the role `root` and the mirror itself.

use std::collections::{BTreeMap, BTreeSet};

pub use quorate_etcd::users::{Grant, PermissionKind, Range};
use serde::{Deserialize, Serialize};

use crate::keyspace::{Keyspace, OWN_KEYS, Side, Span};
use crate::store::json::Unreadable;
use crate::text::{read, shown};

/// The role with all permissions.
const ROOT: &str = "root";

/// A role's permission before it was fenced.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevokedPermission {
    pub role: String,
    /// What the permission allowed: to write, or to read and write.
    pub kind: PermissionKind,
    /// First key of the range, as text.
    pub key: String,
    /// End of the range, as text.
    pub end: String,
}

/// Value of the key `fence`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FenceRecord {
    /// Every permission that was changed or will be changed.
    pub taken: Vec<RevokedPermission>,
}

/// Users, roles and permissions of an etcd cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Book {
    /// Roles of each user.
    pub users: BTreeMap<String, Vec<String>>,
    /// Permissions of each role: the roles of all users, and the named ones that exist.
    pub roles: BTreeMap<String, Vec<Grant>>,
    /// The roles that Quorate has made for EtcdUsers.
    pub marked: BTreeSet<String>,
}

/// What to fence.
#[derive(Clone, Debug)]
pub struct Fenced<'a> {
    /// Roles of the writers.
    pub roles: &'a [String],
    /// The mirror's own user, if it has one. That user must be able to write later.
    pub own: Option<&'a str>,
    /// Mirrored key ranges of the fenced site.
    pub spans: &'a [Span],
}

/// Whether a role is named `namespace/name`.
fn is_of_an_etcd_user(role: &str) -> bool {
    let is_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
    };
    role.split_once('/').is_some_and(|(namespace, name)| is_name(namespace) && is_name(name))
}

fn span_of(range: &Range) -> Span {
    let start = if range.key.is_empty() { vec![0] } else { range.key.clone() };
    let end = match range.end.as_slice() {
        [] => Some([start.as_slice(), &[0]].concat()),
        [0] => None,
        end => Some(end.to_vec()),
    };
    Span { start, end }
}

/// The intersection of two spans.
fn intersect_spans(one: &Span, other: &Span) -> Option<Span> {
    let start = (&one.start).max(&other.start).clone();
    let end = match (&one.end, &other.end) {
        (Some(one), Some(other)) => Some(one.min(other).clone()),
        (end, None) | (None, end) => end.clone(),
    };
    end.as_ref().is_none_or(|end| start < *end).then_some(Span { start, end })
}

fn is_within(inner: &Span, outer: &Span) -> bool {
    let ends = match (&inner.end, &outer.end) {
        (_, None) => true,
        (None, Some(_)) => false,
        (Some(inner), Some(outer)) => inner <= outer,
    };
    inner.start >= outer.start && ends
}

/// Whether a permission allows writes to mirrored keys of these spans.
fn can_write(grant: &Grant, spans: &[Span]) -> bool {
    let own = Span::of_prefix(OWN_KEYS);
    let granted = span_of(&grant.range);
    grant.kind != PermissionKind::Read
        && spans
            .iter()
            .filter_map(|span| intersect_spans(span, &granted))
            .any(|shared| !is_within(&shared, &own))
}

/// A role of the source, and its range, if no application can write any of those keys at the target.
pub(crate) fn find_without_writer<'a>(
    source: &'a [(String, Span)],
    target: &[(String, Span)],
    keyspace: &Keyspace,
) -> Option<&'a (String, Span)> {
    source.iter().find(|(_, span)| {
        let copies =
            keyspace.next(Some(&span.start)).and_then(|place| keyspace.opposite(place, span, Side::Source));
        copies.is_some_and(|copies| {
            target.iter().all(|(_, writable)| intersect_spans(&copies, writable).is_none())
        })
    })
}

impl RevokedPermission {
    /// The range; `None` if the record was edited.
    pub fn range(&self) -> Option<Range> {
        Some(Range { key: read(&self.key)?, end: read(&self.end)? })
    }

    /// What remains of the permission while the site is fenced.
    pub fn rest(&self) -> Option<PermissionKind> {
        (self.kind == PermissionKind::ReadWrite).then_some(PermissionKind::Read)
    }
}

impl FenceRecord {
    /// The stored value.
    pub fn text(&self) -> Vec<u8> {
        // serde_json fails only for maps whose keys are not strings; there are none.
        serde_json::to_string(self).unwrap_or_default().into_bytes()
    }

    /// Parses a stored value.
    pub fn parse(value: &[u8]) -> Result<Self, Unreadable> {
        let record: Self =
            serde_json::from_slice(value).map_err(|error| Unreadable::Form(error.to_string()))?;
        match record.taken.iter().find(|taken| taken.range().is_none()) {
            None => Ok(record),
            Some(taken) => Err(Unreadable::Form(format!("{:?} is no range of keys", taken.key))),
        }
    }

    /// Adds permissions that are removed now. Permissions already in the record are kept, because they are the original
    /// ones. If a permission occurs twice, the stronger one is kept.
    #[must_use]
    pub fn with(mut self, more: Vec<RevokedPermission>) -> Self {
        for new in more {
            let same = |old: &&mut RevokedPermission| {
                (&old.role, &old.key, &old.end) == (&new.role, &new.key, &new.end)
            };
            match self.taken.iter_mut().find(same) {
                Some(old) if old.kind == new.kind => {}
                Some(old) => old.kind = PermissionKind::ReadWrite,
                None => self.taken.push(new),
            }
        }
        self.taken.sort();
        self
    }
}

impl Book {
    /// The roles that a fence covers: the named ones, and those that Quorate has made, except an EtcdUser of the mirror itself.
    /// The applications' shared role `client_role` is always covered, because they would pass the fence with the mirror's identity.
    pub(crate) fn covered(
        &self,
        named: &[String],
        client_role: Option<&String>,
        own: Option<&str>,
    ) -> Vec<String> {
        let users = self.marked.iter().filter(|role| Some(role.as_str()) != own);
        let made = users.chain(client_role).filter(|role| self.roles.contains_key(*role));
        named.iter().chain(made).cloned().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The permissions that a fence removes from the named roles.
    pub(crate) fn to_take(&self, fenced: &Fenced) -> Vec<RevokedPermission> {
        let of = |role: &String| {
            let grants = self.roles.get(role).map_or_default(Vec::as_slice);
            let taken = |grant: &Grant| RevokedPermission {
                role: role.clone(),
                kind: grant.kind,
                key: shown(&grant.range.key),
                end: shown(&grant.range.end),
            };
            let writes = grants.iter().filter(|grant| can_write(grant, fenced.spans));
            writes.map(taken).collect::<Vec<_>>()
        };
        fenced.roles.iter().flat_map(of).collect()
    }

    /// The mirrored ranges that applications can write, each with the role that allows it. The permissions in `record`, which
    /// a fence has removed, count too.
    pub(crate) fn writable(&self, fenced: &Fenced, record: &FenceRecord) -> Vec<(String, Span)> {
        let applications = self.users.iter().filter(|(user, _)| Some(user.as_str()) != fenced.own);
        let held: BTreeSet<&String> = applications.flat_map(|(_, roles)| roles).collect();
        let mut writable = Vec::new();
        for permission in self.to_take(fenced).iter().chain(&record.taken) {
            if !held.contains(&permission.role) {
                continue;
            }
            let Some(range) = permission.range() else { continue };
            let mirrored = fenced.spans.iter().filter_map(|span| intersect_spans(span, &span_of(&range)));
            writable.extend(mirrored.map(|span| (permission.role.clone(), span)));
        }
        writable
    }

    /// Why a fence of these roles would not hold; `None` if it would.
    pub(crate) fn refusal(&self, fenced: &Fenced) -> Option<String> {
        if fenced.roles.iter().any(|role| role == ROOT) {
            return Some(
                "the role root cannot be restricted: name the roles of the writers instead".to_owned(),
            );
        }
        // A role that Quorate makes may exist at one site only. If it is misspelt, its user is found as a writer below.
        let fences_any = fenced.roles.iter().any(|role| self.roles.contains_key(role));
        let may_be_missing =
            |role: &str| fences_any && (is_of_an_etcd_user(role) || role.ends_with("-client"));
        if let Some(missing) =
            fenced.roles.iter().find(|role| !self.roles.contains_key(*role) && !may_be_missing(role))
        {
            return Some(format!("there is no role {missing}"));
        }
        let of_own = fenced.own.and_then(|own| Some((own, self.users.get(own)?)));
        if let Some((own, roles)) = of_own
            && let Some(role) = roles.iter().find(|role| fenced.roles.contains(role))
        {
            return Some(format!(
                "the mirror itself uses the user {own} with the role {role}, and must write there later: give it a \
                 user and a role of its own"
            ));
        }
        self.writer(fenced, fenced.roles).map(|(user, role)| {
            format!("the user {user} could still write mirrored keys through the role {role}, which the fence does not \
                name")
        })
    }

    /// A user who can write a mirrored key, and the role that allows it. The roles in `except` are left out.
    pub(crate) fn writer(&self, fenced: &Fenced, except: &[String]) -> Option<(&str, &str)> {
        let others = self.users.iter().filter(|(user, roles)| {
            Some(user.as_str()) != fenced.own && !roles.iter().any(|role| role == ROOT)
        });
        others.into_iter().find_map(|(user, roles)| {
            let writes = |role: &&String| {
                let grants = self.roles.get(*role).map_or_default(Vec::as_slice);
                !except.contains(role) && grants.iter().any(|grant| can_write(grant, fenced.spans))
            };
            roles.iter().find(writes).map(|role| (user.as_str(), role.as_str()))
        })
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn grant(kind: PermissionKind, key: &str, end: &str) -> Grant {
        Grant { kind, range: Range { key: key.into(), end: end.into() } }
    }

    fn book(roles: &[(&str, Vec<Grant>)]) -> Book {
        let roles: BTreeMap<_, _> =
            roles.iter().map(|(role, grants)| ((*role).to_owned(), grants.clone())).collect();
        let users = roles.keys().map(|role| (format!("user-{role}"), vec![role.clone()]));
        Book { users: users.collect(), roles, marked: BTreeSet::new() }
    }

    fn refused(book: &Book, own: Option<&str>, prefixes: &[&str]) -> String {
        let roles = ["writers".to_owned()];
        let spans: Vec<Span> = prefixes.iter().map(|prefix| Span::of_prefix(prefix.as_bytes())).collect();
        let refusal = book.refusal(&Fenced { roles: &roles, own, spans: &spans });
        refusal.unwrap_or_else(|| "it holds".to_owned())
    }

    #[test]
    fn a_fence_is_refused_if_another_user_can_write() {
        use PermissionKind::{Read, ReadWrite, Write};
        let writers = ("writers", vec![grant(ReadWrite, "/a/", "/a0")]);
        let with = |other: &str, grants: Vec<Grant>| book(&[writers.clone(), (other, grants)]);
        let holds = "it holds";
        assert_eq!(refused(&book(std::slice::from_ref(&writers)), None, &["/a/"]), holds);
        for (grants, prefixes, refusal) in [
            (vec![grant(Read, "", "\0")], &["/a/"], holds),
            (vec![grant(Write, "/b/", "/b0")], &["/a/"], holds),
            (vec![grant(ReadWrite, "/a", "")], &["/a/"], holds),
            (vec![grant(ReadWrite, "/__quorate/mirror/", "/__quorate/mirror0")], &[""], holds),
            (vec![grant(ReadWrite, "/a/k", "")], &["/a/"], "user-other"),
            (vec![grant(Write, "/a/k", "/a/l")], &["/a/"], "user-other"),
            (vec![grant(ReadWrite, "/__", "\0")], &["/a/"], "user-other"),
            (vec![grant(ReadWrite, "\0", "\0")], &[""], "user-other"),
            (vec![grant(Write, "/__quorate/", "/__quorate0")], &[""], "user-other"),
        ] {
            let message = refused(&with("other", grants.clone()), None, prefixes);
            assert!(message.contains(refusal), "{grants:?} in {prefixes:?}: {message}");
        }
        assert_eq!(refused(&with("root", vec![grant(ReadWrite, "\0", "\0")]), None, &["/a/"]), holds);
        let mirror = with("mirror", vec![grant(ReadWrite, "\0", "\0")]);
        assert_eq!(refused(&mirror, Some("user-mirror"), &["/a/"]), holds);
        assert!(refused(&mirror, Some("user-writers"), &["/a/"]).contains("of its own"));
        assert!(refused(&book(&[]), None, &["/a/"]).contains("no role writers"));
    }

    #[test]
    fn only_the_role_of_an_etcd_user_may_be_missing_beside_another() {
        let writes = || vec![grant(PermissionKind::ReadWrite, "/a/", "/a0")];
        let book = book(&[("shop/app", writes()), ("shop/batch", writes())]);
        let refusal = |roles: &str| {
            let roles: Vec<String> = roles.split(' ').map(str::to_owned).collect();
            book.refusal(&Fenced { roles: &roles, own: None, spans: &[Span::of_prefix(b"/a/")] })
        };
        assert_eq!(refusal("shop/app shop/batch standby/app"), None);
        assert_eq!(refusal("standby/app").unwrap(), "there is no role standby/app");
        assert_eq!(refusal("shop/app shop/batch /a/writers").unwrap(), "there is no role /a/writers");
        assert!(
            refusal("shop/app shop/bacth")
                .unwrap()
                .contains("could still write mirrored keys through the role shop/batch")
        );
    }

    #[test]
    fn permissions_to_write_mirrored_keys_are_removed() {
        let grants = vec![
            grant(PermissionKind::Read, "/a/", "/a0"),
            grant(PermissionKind::ReadWrite, "/a/\u{1}", ""),
            grant(PermissionKind::Write, "/a/w", "/a/x"),
            grant(PermissionKind::ReadWrite, "/other/", "/other0"),
        ];
        let roles = ["writers".to_owned()];
        let spans = [Span::of_prefix(b"/a/")];
        let fenced = Fenced { roles: &roles, own: None, spans: &spans };
        let record = FenceRecord::default().with(book(&[("writers", grants)]).to_take(&fenced));
        expect![[r#"{"taken":[{"role":"writers","kind":"write","key":"/a/w","end":"/a/x"},{"role":"writers","kind":"readwrite","key":"/a/%01","end":""}]}"#]]
            .assert_eq(&String::from_utf8(record.text()).unwrap());
        assert_eq!(FenceRecord::parse(&record.text()), Ok(record.clone()));
        let rests: Vec<Option<PermissionKind>> = record.taken.iter().map(RevokedPermission::rest).collect();
        assert_eq!(rests, [None, Some(PermissionKind::Read)]);
        assert!(
            FenceRecord::parse(br#"{"taken":[{"role":"w","kind":"write","key":"%","end":""}]}"#).is_err()
        );
    }

    #[test]
    fn a_continued_fence_keeps_the_recorded_permissions() {
        let taken = |kind: PermissionKind, key: &str| RevokedPermission {
            role: "w".to_owned(),
            kind,
            key: key.to_owned(),
            end: String::new(),
        };
        let saved = FenceRecord {
            taken: vec![taken(PermissionKind::ReadWrite, "/a"), taken(PermissionKind::Write, "/b")],
        };
        assert_eq!(
            saved.clone().with(Vec::new()),
            saved.clone().with(vec![taken(PermissionKind::Write, "/a")])
        );
        let more = saved
            .clone()
            .with(vec![taken(PermissionKind::ReadWrite, "/b"), taken(PermissionKind::Write, "/c")]);
        let kinds: Vec<(PermissionKind, &str)> =
            more.taken.iter().map(|taken| (taken.kind, taken.key.as_str())).collect();
        assert_eq!(
            kinds,
            [
                (PermissionKind::Write, "/c"),
                (PermissionKind::ReadWrite, "/a"),
                (PermissionKind::ReadWrite, "/b")
            ]
        );
    }
}
