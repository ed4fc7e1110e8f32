//! The requests that bring one user and its role to the wanted state (U-2, U-4). The requests are sent in order, and after any
//! number of them the same function finds the rest.

use quorate_etcd::users::{
    AuthChange, AuthStore, Credential, Fences, Grant, MARKER, PermissionKind, Range, marked_names,
};

/// A user that should exist.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub grants: Vec<Grant>,
    /// `None` if the user's Secret cannot be used. Then no user is added or replaced.
    pub credential: Option<Credential>,
}

/// etcd has a user or a role of this name that Quorate did not make.
#[derive(Debug, PartialEq, Eq)]
pub struct Taken;

/// The users that Quorate has made.
pub fn owned_users(store: &AuthStore) -> impl Iterator<Item = &str> {
    marked_names(&store.roles)
}

/// Removes one of [`owned_users`]. The user's access ends with the first request.
pub fn changes_to_remove(store: &AuthStore, name: &str) -> Vec<AuthChange> {
    let user = store.users.contains(name).then(|| AuthChange::DeleteUser(name.to_owned()));
    let role = store.roles.contains(name).then(|| AuthChange::DeleteRole(name.to_owned()));
    user.into_iter().chain(role).chain([AuthChange::DeleteRole(format!("{MARKER}{name}"))]).collect()
}

/// Adds a user, or repairs its role and permissions. An existing user's credential is not changed.
pub fn changes_to_update(
    store: &AuthStore,
    name: &str,
    wanted: &Wanted,
    fences: &Fences,
) -> Result<Vec<AuthChange>, Taken> {
    let own = || name.to_owned();
    let marker = format!("{MARKER}{name}");
    let mut changes = Vec::new();
    let has_user = store.users.contains(name);
    let has_role = store.roles.contains(name);
    if !store.roles.contains(&marker) {
        if has_user || has_role {
            return Err(Taken);
        }
        if wanted.credential.is_none() {
            return Ok(changes);
        }
        changes.push(AuthChange::AddRole(marker));
    }
    if !has_role {
        changes.push(AuthChange::AddRole(own()));
    }
    changes.extend(permission_changes(
        name,
        store.grants_of.get(name).map_or(&[], Vec::as_slice),
        &wanted.grants,
        fences,
    ));
    let mut roles = store.roles_of.get(name).cloned();
    if !has_user && let Some(credential) = wanted.credential.clone() {
        changes.push(AuthChange::AddUser(own(), credential));
        roles = Some(Vec::new());
    }
    if let Some(roles) = roles {
        changes.extend((!roles.contains(&own())).then(|| AuthChange::GrantRole { user: own(), role: own() }));
        changes.extend(
            roles
                .into_iter()
                .filter(|role| role != name)
                .map(|role| AuthChange::RevokeRole { user: own(), role }),
        );
    }
    Ok(changes)
}

/// Gives an existing user another credential by deleting and adding it: etcd cannot give a password to a user without one, or take it away.
pub fn replacement(name: &str, credential: Credential) -> Vec<AuthChange> {
    let own = || name.to_owned();
    vec![
        AuthChange::DeleteUser(own()),
        AuthChange::AddUser(own(), credential),
        AuthChange::GrantRole { user: own(), role: own() },
    ]
}

/// The permission, reduced to reading, as behind a fence or over a budget.
pub fn read_only(grant: &Grant) -> Grant {
    Grant { kind: PermissionKind::Read, range: grant.range.clone() }
}

/// The wanted permissions, and those for the parts of them that no fence closes.
fn with_writable_rests(wanted: &[Grant], fences: &Fences) -> Vec<Grant> {
    let mut grants = wanted.to_vec();
    for rest in
        wanted.iter().filter(|grant| fences.forbid(grant)).flat_map(|grant| fences.writable_rest(grant))
    {
        match grants.iter_mut().find(|grant| grant.range == rest.range) {
            Some(same) if same.kind == PermissionKind::Read => same.kind = PermissionKind::ReadWrite,
            Some(_) => {}
            None => grants.push(rest),
        }
    }
    grants
}

/// New permissions are granted before old ones are revoked, so that keys in both stay usable.
fn permission_changes(role: &str, found: &[Grant], wanted: &[Grant], fences: &Fences) -> Vec<AuthChange> {
    let mut unmatched: Vec<Grant> = found.to_vec();
    let mut changes = Vec::new();
    let mut revocations = Vec::new();
    let revoke = |range: &Range| AuthChange::Revoke(role.to_owned(), range.clone());
    for grant in &with_writable_rests(wanted, fences) {
        // An existing permission stays if the fence revokes and restores it, or if its keys may not be mirrored at all.
        let is_recorded = fences.recorded.iter().any(|(other, range)| other == role && *range == grant.range);
        let is_kept = found.contains(grant) && (is_recorded || !fences.mirrors(&grant.range));
        let grant = if fences.forbid(grant) && !is_kept { read_only(grant) } else { grant.clone() };
        let same_range: Vec<Grant> = unmatched.extract_if(.., |other| other.range == grant.range).collect();
        if same_range.len() == 1 && same_range.contains(&grant) {
            continue;
        }
        // etcd replaces a permission only if no other one has the same first key. Otherwise it may add a second one.
        let is_ambiguous =
            same_range.len() > 1 || unmatched.iter().any(|other| other.range.key == grant.range.key);
        if is_ambiguous && !same_range.is_empty() {
            changes.push(revoke(&grant.range));
        }
        changes.push(AuthChange::Grant(role.to_owned(), grant));
    }
    for extra in &unmatched {
        if !revocations.contains(&revoke(&extra.range)) {
            revocations.push(revoke(&extra.range));
        }
    }
    [changes, revocations].concat()
}
