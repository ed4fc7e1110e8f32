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
//! - **Invariant (F7), fences add up:** if the fences of several mirrors list one permission, only the keys that none of them closes
//!   can be written. The last one to be lifted restores the permission.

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

/// The way from one closure to another, beside the fences of other mirrors (F7).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transition {
    /// The rests of permissions that only other fences will restrict. Those fences must list them first.
    pub handed_over: BTreeSet<Rest>,
    /// The settings that come first.
    pub closing: Vec<Setting>,
    pub lifting: Vec<Setting>,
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
    pub(crate) fn of(role: &str, grant: &Grant) -> Self {
        let TextRange { key, end } = TextRange::of(&grant.range);
        Self { role: role.to_owned(), kind: grant.kind, key, end }
    }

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

    /// Whether the record has a permission of this role and range.
    pub(crate) fn lists(&self, permission: &RevokedPermission) -> bool {
        let RevokedPermission { role, key, end, .. } = permission;
        self.taken.iter().any(|taken| (&taken.role, &taken.key, &taken.end) == (role, key, end))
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

    /// Whether both list a permission.
    pub fn shares_permission(&self, other: &Self) -> bool {
        self.record.taken.iter().any(|taken| other.record.lists(taken))
    }

    /// The keys that this fence closes for a permission. A fence of format 5 closes all of its keys.
    fn closed_for(&self, taken: &RevokedPermission) -> Vec<Range> {
        if !self.record.lists(taken) {
            Vec::new()
        } else if self.grants.closed.is_empty() {
            taken.range().into_iter().collect()
        } else {
            self.grants.closed.iter().filter_map(TextRange::range).collect()
        }
    }

    /// Whether another fence's rest would open this one.
    fn is_opened_by(&self, rest: &Rest) -> bool {
        let of_role = self.record.taken.iter().filter(|taken| taken.role == rest.role);
        let mut closed = of_role.flat_map(|taken| self.closed_for(taken));
        rest.range.range().is_some_and(|range| closed.any(|closed| closed.overlaps(&range)))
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
    pub fn closure(&self, fenced: &Fenced, others: &[&Closure]) -> Closure {
        let closed = fenced.spans.iter().map(|span| TextRange::of(&range_of(span))).collect();
        let record = FenceRecord::default().with(self.to_take(fenced));
        let mut closure = Closure { record, grants: Grants { closed, rests: BTreeSet::new() } };
        let all = [others, &[&closure]].concat();
        closure.grants.rests =
            closure.record.taken.iter().flat_map(|taken| self.rests(taken, &all)).collect();
        closure
    }

    /// The parts of a permission that none of these fences closes, unless the role can write exactly that range anyway.
    fn rests(&self, taken: &RevokedPermission, fences: &[&Closure]) -> Vec<Rest> {
        let closed: Vec<Range> = fences.iter().flat_map(|fence| fence.closed_for(taken)).collect();
        let grants = self.roles.get(&taken.role).map_or_default(Vec::as_slice);
        let rest = |range: Range| {
            let mut same = grants.iter().filter(|grant| grant.range == range).peekable();
            let could_read = same.peek().is_some();
            same.all(|grant| grant.kind == PermissionKind::Read).then(|| Rest {
                role: taken.role.clone(),
                range: TextRange::of(&range),
                could_read,
            })
        };
        taken.range().iter().flat_map(|range| range.without(&closed)).filter_map(rest).collect()
    }

    /// How a fence gets from `stored` to `wanted`, in these roles as they are without any fence. An empty closure lifts the fence.
    pub fn transition(&self, stored: &Closure, wanted: &Closure, others: &[&Closure]) -> Transition {
        let released = stored.record.taken.iter().filter(|taken| !wanted.record.lists(taken)).cloned();
        let (shared, restored): (Vec<_>, Vec<_>) =
            released.partition(|taken| others.iter().any(|other| other.record.lists(taken)));
        let handed_over: BTreeSet<Rest> = shared.iter().flat_map(|taken| self.rests(taken, others)).collect();
        let mut closing = wanted.clone();
        closing.grants.rests.extend(handed_over.iter().cloned());

        let of_others = others.iter().flat_map(|other| &other.grants.rests);
        let (opening, harmless): (Vec<&Rest>, Vec<&Rest>) =
            of_others.partition(|rest| wanted.is_opened_by(rest));
        let stays = |rest: &Rest| {
            let mut kept = closing.grants.rests.iter().chain(harmless.iter().copied());
            kept.any(|kept| kept.role == rest.role && kept.range == rest.range)
        };
        let rests = stored.grants.rests.iter().chain(opening).filter(|rest| !stays(rest)).cloned().collect();
        let undone = Closure {
            record: FenceRecord { taken: restored },
            grants: Grants { rests, ..Grants::default() },
        };
        Transition { handed_over, closing: closing.closing(), lifting: undone.lifting() }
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
            let writes = grants.iter().filter(|grant| can_write(grant, fenced.spans));
            writes.map(|grant| RevokedPermission::of(role, grant)).collect::<Vec<_>>()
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
                    before.closure(&Fenced { roles: &["writers".to_owned()], own: None, spans: &spans }, &[]);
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

    /// F7, for three mirrors whose fences are closed, checked, narrowed and lifted in every order of four steps.
    #[test]
    fn the_fences_of_several_mirrors_add_up() {
        const STEPS: u32 = 4;
        const PREFIXES: [&str; 3] = ["/a/", "/b/", "/c/"];
        let original = book(&[(
            "writers",
            vec![grant(ReadWrite, "\0", "\0"), grant(Write, "/a/", "/b0"), grant(Read, "/a0", "\0")],
        )]);
        let sorted = |book: &Book| -> BTreeSet<_> {
            book.roles["writers"].iter().map(|grant| (grant.range.clone(), grant.kind)).collect()
        };
        for history in 0..9_usize.pow(STEPS) {
            let mut current = original.clone();
            let mut stored = [(); 3].map(|()| Closure::default());
            let mut closed: [Vec<Span>; 3] = Default::default();
            let steps = (0..STEPS).map(|step| history / 9_usize.pow(step) % 9);
            for (mirror, action) in steps.chain(0..3).map(|step| (step % 3, step / 3)) {
                let prefix = [PREFIXES[mirror], if action == 2 { "x" } else { "" }].concat();
                closed[mirror] =
                    (action > 0).then(|| Span::of_prefix(prefix.as_bytes())).into_iter().collect();
                let mut recovered = current.clone();
                recovered.apply(stored.iter().flat_map(Closure::lifting).collect());
                assert_eq!(sorted(&recovered), sorted(&original), "history {history}");

                let own = std::mem::take(&mut stored[mirror]);
                let others: Vec<&Closure> = stored.iter().collect();
                let fenced = Fenced { roles: &["writers".to_owned()], own: None, spans: &closed[mirror] };
                let wanted = recovered.closure(&fenced, &others);
                let Transition { handed_over, closing, lifting } =
                    recovered.transition(&own, &wanted, &others);
                for other in stored.iter_mut().filter(|other| other.shares_permission(&own)) {
                    other.grants.rests.extend(handed_over.iter().cloned());
                }
                current.apply([closing, lifting].concat());
                stored[mirror] = wanted;

                for key in
                    ["!", "/a/1", "/a/x", "/a0", "/b/1", "/b/x", "/c/1", "/c/x", "/d"].map(str::as_bytes)
                {
                    let writes = |grant: &Grant| grant.kind != Read && span_of(&grant.range).contains(key);
                    let is_closed = closed.iter().flatten().any(|span| span.contains(key));
                    assert_ne!(
                        current.roles["writers"].iter().any(writes),
                        is_closed,
                        "history {history}: {}",
                        shown(key)
                    );
                }
            }
            assert_eq!(sorted(&current), sorted(&original), "history {history}");
        }
    }
}
