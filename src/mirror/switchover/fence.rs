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
//! - **Invariant (F4), other keys stay writable:** the rest of each removed permission is granted by itself. The key `grants` lists
//!   these rests, and is written and deleted together with the key `fence`. An agent of format 5 refuses more fields in that key.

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

/// A range of keys, as text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TextRange {
    key: String,
    end: String,
}

/// A permission to write that a fence grants, for keys which it does not close.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rest {
    pub role: String,
    pub range: TextRange,
    /// Whether the role had a permission to read exactly this range.
    pub could_read: bool,
}

/// Value of the key `grants`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    /// The keys that the fence closes.
    pub closed: BTreeSet<TextRange>,
    /// Every rest that was granted or will be granted.
    pub rests: BTreeSet<Rest>,
}

/// All that a fence changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Closure {
    pub record: FenceRecord,
    pub grants: Grants,
}

/// A role's permission for exactly one range; without a kind, that the role has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub role: String,
    pub range: Range,
    pub kind: Option<PermissionKind>,
}

/// Users, roles and permissions of an etcd cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Book {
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
    /// The key ranges to close.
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

fn range_of(span: &Span) -> Range {
    Range { key: span.start.clone(), end: span.range_end() }
}

/// The keys of the source that a fence closes: the mapped ones, except whole ranges of ignored keys.
pub fn closed_spans(keyspace: &Keyspace) -> Vec<Span> {
    let ignored: Vec<Range> = keyspace.ignored_spans(Side::Source).iter().map(range_of).collect();
    let closed = keyspace.spans(Side::Source).into_iter().flat_map(|span| range_of(&span).without(&ignored));
    let mut closed: Vec<Span> = closed.map(|range| span_of(&range)).collect();
    // A pattern may also cover the mirrors' own keys.
    if keyspace.spans(Side::Source).iter().any(|span| span.contains(OWN_KEYS))
        && !closed.iter().any(|span| span.contains(OWN_KEYS))
    {
        closed.push(Span::of_prefix(OWN_KEYS));
    }
    closed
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
        && spans.iter().filter_map(|span| span.intersection(&granted)).any(|shared| !is_within(&shared, &own))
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
        copies
            .is_some_and(|copies| target.iter().all(|(_, writable)| copies.intersection(writable).is_none()))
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

impl TextRange {
    fn of(range: &Range) -> Self {
        Self { key: shown(&range.key), end: shown(&range.end) }
    }

    /// The range; `None` if the record was edited.
    pub(crate) fn range(&self) -> Option<Range> {
        Some(Range { key: read(&self.key)?, end: read(&self.end)? })
    }
}

impl Closure {
    /// The changes of both closures. A record must list them while the one replaces the other.
    #[must_use]
    pub fn with(mut self, other: &Self) -> Self {
        self.grants.closed.extend(other.grants.closed.iter().cloned());
        self.grants.rests.extend(other.grants.rests.iter().cloned());
        Self { record: self.record.with(other.record.taken.clone()), ..self }
    }

    /// The changes that `other` does not make.
    #[must_use]
    pub fn without(mut self, other: &Self) -> Self {
        let is_same = |one: &RevokedPermission, other: &RevokedPermission| {
            one.role == other.role && one.range() == other.range()
        };
        self.record.taken.retain(|taken| !other.record.taken.iter().any(|kept| is_same(taken, kept)));
        self.grants.rests.retain(|rest| {
            !other.grants.rests.iter().any(|kept| kept.role == rest.role && kept.range == rest.range)
        });
        self
    }

    /// The settings that close the fence, in order. The rests come first, so that their keys can be written throughout.
    pub fn closing(&self) -> Vec<Setting> {
        let granted = |rest: &Rest| {
            Some(if rest.could_read { PermissionKind::ReadWrite } else { PermissionKind::Write })
        };
        self.rest_settings(granted).chain(self.taken_settings(RevokedPermission::rest)).collect()
    }

    /// The settings that lift the fence, in order.
    pub fn lifting(&self) -> Vec<Setting> {
        let before = |rest: &Rest| rest.could_read.then_some(PermissionKind::Read);
        self.taken_settings(|taken| Some(taken.kind)).chain(self.rest_settings(before)).collect()
    }

    fn taken_settings(
        &self,
        kind: fn(&RevokedPermission) -> Option<PermissionKind>,
    ) -> impl Iterator<Item = Setting> {
        self.record.taken.iter().filter_map(move |taken| {
            Some(Setting { role: taken.role.clone(), range: taken.range()?, kind: kind(taken) })
        })
    }

    fn rest_settings(&self, kind: fn(&Rest) -> Option<PermissionKind>) -> impl Iterator<Item = Setting> {
        self.grants.rests.iter().filter_map(move |rest| {
            Some(Setting { role: rest.role.clone(), range: rest.range.range()?, kind: kind(rest) })
        })
    }
}

impl Book {
    /// Changes the permissions as etcd would. A role that does not exist is left out.
    pub fn apply(&mut self, settings: Vec<Setting>) {
        for Setting { role, range, kind } in settings {
            if let Some(grants) = self.roles.get_mut(&role) {
                grants.retain(|grant| grant.range != range);
                grants.extend(kind.map(|kind| Grant { kind, range }));
            }
        }
    }

    /// Whether the permissions are as these settings would make them.
    pub(crate) fn has(&self, settings: &[Setting]) -> bool {
        settings.iter().all(|Setting { role, range, kind }| {
            let same = self.roles.get(role).into_iter().flatten().filter(|grant| grant.range == *range);
            same.map(|grant| grant.kind).eq(*kind)
        })
    }

    /// Adds the applications' shared user, as the fence does before it turns auth on.
    pub(crate) fn add_client(&mut self, name: &str) {
        let roles = self.users.entry(name.to_owned()).or_default();
        if roles.is_empty() {
            roles.push(name.to_owned());
        }
        let grants = self.roles.entry(name.to_owned()).or_default();
        if grants.is_empty() {
            grants.push(Grant { kind: PermissionKind::ReadWrite, range: Range::prefix("") });
        }
    }

    /// What a fence changes in these roles, which no fence has changed yet.
    pub fn closure(&self, fenced: &Fenced) -> Closure {
        let closed: Vec<Range> = fenced.spans.iter().map(range_of).collect();
        let record = FenceRecord::default().with(self.to_take(fenced));
        let mut rests = BTreeSet::new();
        for taken in &record.taken {
            for range in taken.range().iter().flat_map(|range| range.without(&closed)) {
                let mut same = self
                    .roles
                    .get(&taken.role)
                    .into_iter()
                    .flatten()
                    .filter(|grant| grant.range == range)
                    .peekable();
                let could_read = same.peek().is_some();
                if same.all(|grant| grant.kind == PermissionKind::Read) {
                    rests.insert(Rest { role: taken.role.clone(), range: TextRange::of(&range), could_read });
                }
            }
        }
        Closure { record, grants: Grants { closed: closed.iter().map(TextRange::of).collect(), rests } }
    }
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

    /// The closed ranges that applications can write, each with the role that allows it.
    pub(crate) fn writable(&self, fenced: &Fenced) -> Vec<(String, Span)> {
        let applications = self.users.iter().filter(|(user, _)| Some(user.as_str()) != fenced.own);
        let held: BTreeSet<&String> = applications.flat_map(|(_, roles)| roles).collect();
        let mut writable = Vec::new();
        for permission in &self.to_take(fenced) {
            if !held.contains(&permission.role) {
                continue;
            }
            let Some(range) = permission.range() else { continue };
            let mirrored = fenced.spans.iter().filter_map(|span| span.intersection(&span_of(&range)));
            writable.extend(mirrored.map(|span| (permission.role.clone(), span)));
        }
        writable
    }

    /// Why these roles must not be fenced; `None` if they may.
    pub(crate) fn objection(&self, fenced: &Fenced) -> Option<String> {
        if fenced.roles.iter().any(|role| role == ROOT) {
            return Some(
                "the role root cannot be restricted: name the roles of the writers instead".to_owned(),
            );
        }
        let own = fenced.own?;
        let role = self.users.get(own)?.iter().find(|role| fenced.roles.contains(role))?;
        Some(format!(
            "the mirror itself uses the user {own} with the role {role}, and must write there later: give it a user and a role of its own"
        ))
    }

    /// Why a fence of these roles would not hold; `None` if it would.
    pub(crate) fn refusal(&self, fenced: &Fenced) -> Option<String> {
        if let Some(objection) = self.objection(fenced) {
            return Some(objection);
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

    use super::PermissionKind::{Read, ReadWrite, Write};
    use super::*;
    use crate::keyspace::{Fate, Mapping};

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

    fn keyspace(prefix: &str, ignore: &[&str]) -> Keyspace {
        let mappings = [Mapping { source: prefix.to_owned(), target: prefix.to_owned() }];
        Keyspace::new(
            &mappings,
            &ignore.iter().map(|pattern| (*pattern).to_owned()).collect::<Vec<_>>(),
            Side::Source,
        )
        .unwrap()
    }

    const KEYS: [&str; 12] = [
        "!",
        "/a",
        "/a/",
        "/a/c",
        "/a/c/1",
        "/a/c0",
        "/a/cache",
        "/a/x",
        "/a/x\0",
        "/a0",
        "/b/1",
        "/__quorate/mirror/default/site",
    ];

    #[test]
    fn a_fence_closes_every_mirrored_key_and_no_ignored_prefix() {
        for (pattern, open) in [
            ("/a/c.*", &["/a/c", "/a/c/1", "/a/c0", "/a/cache"][..]),
            ("^/a/c(/.*)?$", &["/a/c", "/a/c/1"]),
            (r"\/a/x", &["/a/x"]),
            ("/a/c|/a/x.*", &[]),
            (r"/a/c\.*", &[]),
            ("/a/./.*", &[]),
            ("(?i)/a/c.*", &[]),
        ] {
            let keyspace = keyspace("", &[pattern]);
            let closed = closed_spans(&keyspace);
            let is_open = |key: &&str| !closed.iter().any(|span| span.contains(key.as_bytes()));
            assert_eq!(KEYS.into_iter().filter(is_open).collect::<Vec<_>>(), open, "{pattern}");
            assert!(open.iter().all(|key| keyspace.of_source(key.as_bytes()) == Fate::Ignored), "{pattern}");
        }
    }

    /// F1, F2 and F4, for all roles of up to three of these permissions, and a crash after any change.
    #[test]
    fn a_fence_takes_only_the_closed_keys_and_gives_everything_back() {
        let ranges =
            [("\0", "\0"), ("/a/", "/a0"), ("/a/c/", "/a/c0"), ("/a/x", ""), ("/a/c", "/b0"), ("/a0", "\0")];
        let all: Vec<Grant> = ranges
            .iter()
            .flat_map(|(key, end)| [Read, Write, ReadWrite].map(|kind| grant(kind, key, end)))
            .collect();
        let may = |book: &Book, not: PermissionKind, key: &str| {
            book.roles["writers"]
                .iter()
                .any(|grant| grant.kind != not && span_of(&grant.range).contains(key.as_bytes()))
        };
        let sorted = |book: &Book| {
            book.roles["writers"]
                .iter()
                .map(|grant| (grant.range.clone(), grant.kind))
                .collect::<BTreeSet<_>>()
        };
        for spans in [keyspace("", &["/a/c/.*"]), keyspace("/a/", &[]), keyspace("/a/", &["/a/c(/.*)?"])]
            .map(|keyspace| closed_spans(&keyspace))
        {
            for choice in 0..all.len().pow(3) {
                let mut before = book(&[("writers", Vec::new())]);
                let setting = |power| {
                    let Grant { kind, range } = all[choice / all.len().pow(power) % all.len()].clone();
                    Setting { role: "writers".to_owned(), range, kind: Some(kind) }
                };
                before.apply((0..3).map(setting).collect());
                let closure =
                    before.closure(&Fenced { roles: &["writers".to_owned()], own: None, spans: &spans });
                let mut fenced = before.clone();
                for setting in closure.closing() {
                    fenced.apply(vec![setting]);
                    let mut lifted = fenced.clone();
                    lifted.apply(closure.lifting());
                    assert_eq!(sorted(&lifted), sorted(&before));
                }
                for key in KEYS {
                    let is_closed = spans.iter().any(|span| span.contains(key.as_bytes()));
                    assert_eq!(
                        may(&fenced, Read, key),
                        may(&before, Read, key) && !is_closed,
                        "{key} in {before:?}"
                    );
                    assert_eq!(may(&fenced, Write, key), may(&before, Write, key), "{key} in {before:?}");
                }
            }
        }
    }
}
