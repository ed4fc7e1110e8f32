//! The invariants U-1 to U-12 (`src/plan/users/mod.rs`), and the state that users must reach in the end.

use std::collections::BTreeSet;

use k8s_openapi::ByteString;
use quorate_etcd::flags::REVOCATION_LIST;
use quorate_etcd::users::{AuthChange, Credential, Grant, MARKER, PermissionKind, REVOCATION, Range};
use quorate_plan::names;
use quorate_plan::tls::revocation::{CRL_FILE, ISSUED};
use quorate_plan::users::withdrawals::WITHDRAWALS;
use serde_json::Value;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use super::state::{Exposure, MIRRORED, User};
use crate::apiserver::{Request, has_voter_label, name_of, text, uid_of};
use crate::etcd::Millis;
use crate::{CLUSTER, NAMESPACE, World};

pub(super) const MINUTE: Millis = 60_000;
const DAY: Millis = 24 * 60 * MINUTE;

fn with_certificate<T>(pem: &str, read: impl FnOnce(&X509Certificate) -> T) -> T {
    let (_, block) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).unwrap();
    read(&block.parse_x509().unwrap())
}

fn common_name(pem: &str) -> Option<String> {
    with_certificate(pem, |certificate| {
        Some(certificate.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
    })
}

fn revocations(world: &World) -> &Value {
    world.api.get("ConfigMap", &names::revocations_config_map(CLUSTER)).unwrap_or(&Value::Null)
}

/// `null` if the certificate is not in the ledger.
fn ledger_entry(world: &World, pem: &str) -> Value {
    let ledger: Value =
        serde_json::from_str(revocations(world)["data"][ISSUED].as_str().unwrap_or("{}")).unwrap();
    ledger[serial_number(pem)].clone()
}

fn serial_number(pem: &str) -> String {
    with_certificate(pem, |certificate| certificate.raw_serial_as_string().replace(':', ""))
}

fn is_in_revocation_list(world: &World, pem: &str) -> bool {
    let ByteString(der) = serde_json::from_value(revocations(world)["binaryData"][CRL_FILE].clone()).unwrap();
    let (_, list) = CertificateRevocationList::from_der(&der).unwrap();
    with_certificate(pem, |certificate| {
        list.iter_revoked_certificates().any(|entry| *entry.serial() == certificate.serial)
    })
}

pub(super) fn secret_field(secret: &Value, name: &str) -> Option<String> {
    let ByteString(bytes) = serde_json::from_value(secret["data"][name].clone()).ok()?;
    String::from_utf8(bytes).ok()
}

fn has_consent(cluster_spec: &Value, range: &Range) -> bool {
    let mut prefixes = cluster_spec["access"]["namespaces"][0]["prefixes"].as_array().into_iter().flatten();
    prefixes.any(|prefix| range.key.starts_with(prefix.as_str().unwrap().as_bytes()))
        && !range.overlaps(&Range::prefix("/__quorate/"))
}

/// A held sync may act on the spec that it has read at its start.
pub(crate) fn before_auth_change(world: &mut World, change: &AuthChange) {
    let specs = [world.users.spec_at_start.clone(), world.cluster().unwrap()["spec"].clone()];
    if let AuthChange::Grant(role, grant) = change
        && !specs.iter().any(|spec| has_consent(spec, &grant.range))
    {
        world.violate("U-1 consent", &format!("grants {role} keys without consent"));
    }
    if specs.iter().all(|spec| !spec["handover"].is_null()) {
        world.violate("U-5 handover", "changes a user during a handover");
    }

    let (AuthChange::AddUser(name, _)
    | AuthChange::DeleteUser(name)
    | AuthChange::AddRole(name)
    | AuthChange::DeleteRole(name)
    | AuthChange::GrantRole { user: name, .. }
    | AuthChange::RevokeRole { user: name, .. }
    | AuthChange::Grant(name, _)
    | AuthChange::Revoke(name, _)) = change;
    let etcd = &world.users.etcd;
    match name.strip_prefix(MARKER) {
        None if name.starts_with(REVOCATION) => {}
        Some(marked) if etcd.users.contains_key(marked) || etcd.roles.contains_key(marked) => {
            world.violate("U-2 marker", &format!("adds or deletes the marker of {marked}, which exists"));
        }
        None if !etcd.has_marker(name) => {
            world.violate("U-2 marker", &format!("changes {name}, which has no marker"));
        }
        Some(_) | None => {}
    }

    if matches!(change, AuthChange::AddUser(..)) {
        // A revocation adds a number to the name of an existing user.
        let is_same_user = |other: &String| other.split('/').take(2).eq(name.split('/').take(2));
        let is_new = !world.users.ever_marked.iter().any(is_same_user);
        world.users.ever_marked.insert(name.clone());
        if is_new && !world.users.etcd.is_enabled {
            world.violate("U-12 enforcement", &format!("adds {name} while auth is off"));
        }
        let mut revoked = world.users.revoked.iter().chain(&world.users.revoked_in_backup);
        if revoked.any(|pem| common_name(pem).as_ref() == Some(name)) {
            world
                .violate("U-6 revocation", &format!("adds {name}, the common name of a revoked certificate"));
        }
    }
    let lost = ranges_lost_by(world, change);
    if !lost.is_empty() {
        let has_lost_consent = lost.iter().any(|range| !has_consent(&world.users.spec_at_start, range));
        expose_running_pods(world, if has_lost_consent { 10 * MINUTE } else { DAY });
    }
}

/// The permissions with which a client may have opened a watch that it could not open after this change.
fn ranges_lost_by(world: &World, change: &AuthChange) -> Vec<Range> {
    let etcd = &world.users.etcd;
    let ranges_of = |name: &String| -> Vec<Range> {
        let has_role = etcd.users.get(name).is_some_and(|user| user.roles.contains(name));
        let grants = etcd.roles.get(name).filter(|_| has_role).into_iter().flatten();
        grants.map(|grant| grant.range.clone()).collect()
    };
    if !etcd.is_enabled || !world.users.has_had_clients {
        Vec::new()
    } else if let AuthChange::DeleteUser(name) = change {
        ranges_of(name)
    } else if let AuthChange::Revoke(name, range) = change {
        let (revoked, kept): (Vec<_>, Vec<_>) = ranges_of(name).into_iter().partition(|own| own == range);
        revoked.into_iter().filter(|range| !range.without(&kept).is_empty()).collect()
    } else {
        Vec::new()
    }
}

fn expose_running_pods(world: &mut World, limit: Millis) {
    for uid in world.etcd.running() {
        let new = Exposure { limit, since: None };
        let exposure = world.users.exposed.entry(uid.to_owned()).or_insert(new);
        if limit < exposure.limit {
            *exposure = new;
        }
    }
}

/// Whether the operator has recorded a roll-out for withdrawn access.
pub(crate) fn rolls_out_withdrawal(world: &World) -> bool {
    let record = revocations(world)["data"][WITHDRAWALS].as_str();
    record.is_some_and(|record| !serde_json::from_str::<Value>(record).unwrap()["rollOut"].is_null())
}

/// The message of the condition RevocationPending.
pub(super) fn pending_revocation(world: &World) -> Option<String> {
    let conditions = world.cluster()?["status"]["conditions"].as_array()?;
    text(conditions.iter().find(|one| one["type"] == "RevocationPending")?, "/message")
}

/// U-9, when the operator writes nothing more.
fn check_exposed_pods(world: &mut World) {
    let now = world.now;
    world.users.exposed.retain(|uid, _| world.etcd.running().any(|running| running == uid));
    let mut is_overdue = false;
    for exposure in world.users.exposed.values_mut() {
        is_overdue |= now - *exposure.since.get_or_insert(now) > exposure.limit;
    }
    if is_overdue {
        world.violate("U-9 open watches", "a member still serves the watches of a withdrawn user");
    } else if !world.users.exposed.is_empty() && pending_revocation(world).is_none() {
        world.violate("U-9 open watches", "the status does not say that withdrawn access goes on");
    }
}

/// U-10, when the operator stops a member's Pod.
fn check_restart(world: &mut World, pod: &Value) {
    let (name, now) = (name_of(pod), world.now);
    let users = &mut world.users;
    if names::serial(CLUSTER, name).is_none() || !users.restarted.insert(uid_of(pod).to_owned()) {
        return;
    }
    let last = users.last_restart.insert(name.to_owned(), now);
    let of_the_day = users.restarts_for_tenants.entry(name.to_owned()).or_default();
    of_the_day.retain(|time| now - time < DAY - MINUTE);
    of_the_day.push(now);
    if of_the_day.len() > 2 {
        world.violate("U-10 few restarts", &format!("lets tenants restart {name} three times in a day"));
    } else if last.is_some_and(|last| now - last < 10 * MINUTE) {
        world.violate("U-10 few restarts", &format!("restarts {name} twice in ten minutes"));
    }
}

/// After each successful write to Kubernetes.
pub(crate) fn after_write(world: &mut World, request: &Request) {
    if !world.users.has_controller {
        return;
    }
    let Some(object) = world.api.get(request.kind, &request.object()).cloned() else { return };
    match request.kind {
        "Secret" if !object["metadata"]["labels"][names::USER].is_null() => check_secret(world, &object),
        "ConfigMap" => check_ledger(world),
        "Pod" if request.evicts || request.method == "DELETE" => check_restart(world, &object),
        "Pod" => check_pod(world, &object, request.method == "POST"),
        _ => {}
    }
}

fn check_secret(world: &mut World, secret: &Value) {
    let (certificate, user) =
        (secret_field(secret, "tls.crt").unwrap(), secret_field(secret, "username").unwrap());
    if !world.users.ever_marked.contains(&user) {
        world.violate("U-3 certificates", &format!("issues a certificate for {user}, which etcd never had"));
    }
    if ledger_entry(world, &certificate).is_null() {
        world.violate("U-6 revocation", &format!("gives {user} a certificate that is not in the ledger"));
    }
    let owner = text(secret, "/metadata/ownerReferences/0/uid").unwrap();
    world.users.issued.entry(certificate).or_insert(owner);
}

fn check_ledger(world: &mut World) {
    let issued = world.users.issued.keys();
    let revoked: BTreeSet<String> =
        issued.filter(|pem| !ledger_entry(world, pem)["revoked"].is_null()).cloned().collect();
    if !revoked.is_superset(&world.users.revoked) {
        world.violate("U-6 revocation", "makes a revoked certificate valid again");
    }
    world.users.revoked = revoked;
    let listed = world.users.revoked.iter().filter(|pem| is_in_revocation_list(world, pem)).count();
    if listed > std::mem::replace(&mut world.users.listed, listed) {
        expose_running_pods(world, DAY);
    }
}

fn check_pod(world: &mut World, pod: &Value, is_new: bool) {
    let names_list = pod["spec"]["containers"][0]["command"].to_string().contains(REVOCATION_LIST);
    if names_list && revocations(world)["binaryData"][CRL_FILE].is_null() {
        world.violate("U-7 revocation list", &format!("{} names a list that does not exist", name_of(pod)));
    }
    if is_new && world.users.revoked_in_backup.iter().all(|pem| is_in_revocation_list(world, pem)) {
        world.users.created_with_list.insert(uid_of(pod).to_owned());
    }
    if has_voter_label(pod) && !world.users.created_with_list.contains(uid_of(pod)) {
        let problem =
            format!("puts {} into the Service, which may accept a revoked certificate", name_of(pod));
        world.violate("U-11 recovery", &problem);
    }
    let wants_auth = world.cluster().unwrap()["spec"]["auth"]["enabled"] == true;
    if has_voter_label(pod) && !std::mem::replace(&mut world.users.has_had_clients, true) && wants_auth {
        let problem =
            if world.users.etcd.is_enabled { find_wrong_user(world) } else { Some("auth is off".to_owned()) };
        if let Some(problem) = problem {
            world.violate(
                "U-8 closed Service",
                &format!("puts {} into the Service, but {problem}", name_of(pod)),
            );
        }
    }
}

/// After a sync in which no request has failed.
pub(crate) fn after_complete_sync(world: &mut World) {
    let etcd = &world.users.etcd;
    let specs = [&world.users.spec_at_start, &world.cluster().unwrap()["spec"]];
    if !etcd.is_fenced() || specs.iter().any(|spec| !spec["handover"].is_null()) {
        return;
    }
    let opens_fence =
        |grant: &Grant| grant.kind != PermissionKind::Read && grant.range.overlaps(&Range::prefix(MIRRORED));
    let writer =
        etcd.roles.iter().find(|(role, grants)| etcd.has_marker(role) && grants.iter().any(opens_fence));
    if let Some(role) = writer.map(|(role, _)| role.clone()) {
        world.violate("U-4 fence", &format!("leaves {role} a permission to write fenced keys"));
    }
}

fn etcd_name(user: &Value) -> String {
    text(user, "/status/user").unwrap_or_else(|| format!("{NAMESPACE}/{}", name_of(user)))
}

/// The EtcdUsers that should exist in etcd, each with its permission.
fn granted_users(world: &World) -> Vec<(&Value, Grant)> {
    let (etcd, mut granted) = (&world.users.etcd, Vec::new());
    for user in world.api.all("EtcdUser") {
        let range = Range::prefix(user["spec"]["permissions"][0]["prefix"].as_str().unwrap());
        let is_foreign = etcd.users.contains_key(&etcd_name(user)) && !etcd.has_marker(&etcd_name(user));
        if has_consent(&world.cluster().unwrap()["spec"], &range) && !is_foreign {
            let is_fenced = etcd.is_fenced() && range.overlaps(&Range::prefix(MIRRORED));
            let kind = if is_fenced { PermissionKind::Read } else { PermissionKind::ReadWrite };
            granted.push((user, Grant { kind, range }));
        }
    }
    granted
}

/// How the users in etcd differ from the EtcdUsers.
fn find_wrong_user(world: &World) -> Option<String> {
    let (etcd, granted) = (&world.users.etcd, granted_users(world));
    for (user, grant) in &granted {
        let name = etcd_name(user);
        let has_own_role = etcd.users.get(&name).is_some_and(|found| found.roles == [name.clone()].into());
        if !has_own_role || etcd.roles.get(&name) != Some(&vec![grant.clone()]) {
            return Some(format!("{name} is not in etcd as its spec says"));
        }
    }
    let mut marked = etcd.roles.keys().filter_map(|role| role.strip_prefix(MARKER));
    let left = marked.find(|name| granted.iter().all(|(user, _)| etcd_name(user) != *name))?;
    Some(format!("{left} is left in etcd"))
}

/// Why the Secret of a user would not let its application in.
fn find_wrong_secret(world: &World, user: &Value) -> Option<String> {
    let name = etcd_name(user);
    let is_own = |secret: &&Value| secret["metadata"]["ownerReferences"][0]["uid"] == user["metadata"]["uid"];
    let Some(secret) = world.api.all("Secret").find(is_own) else {
        return Some(format!("{name} has no Secret"));
    };
    let certificate = secret_field(secret, "tls.crt").unwrap();
    let credential = if user["spec"]["password"] == true {
        secret_field(secret, "password").map(Credential::Password)
    } else {
        (common_name(&certificate).as_ref() == Some(&name)).then_some(Credential::Certificate)
    };
    let logs_in = secret_field(secret, "username").as_ref() == Some(&name)
        && credential.as_ref() == Some(&world.users.etcd.users[&name].credential);
    if !logs_in || world.users.revoked.contains(&certificate) {
        return Some(format!("etcd refuses the Secret of {name}"));
    }
    None
}

/// When the operator writes nothing more.
pub(crate) fn at_rest(world: &mut World) {
    if world.users.to_revoke.iter().any(|pem| !is_in_revocation_list(world, pem)) {
        world.violate("U-6 revocation", "a certificate that must be revoked is not in the list");
    }
    let mut revoked_names = world.users.revoked.iter().filter_map(|pem| common_name(pem));
    if let Some(name) = revoked_names.find(|name| world.users.etcd.has_marker(name)) {
        world.violate("U-6 revocation", &format!("keeps {name}, the common name of a revoked certificate"));
    }
    let has_revoked_password = |user: &User| matches!(&user.credential, Credential::Password(password) if world.users.passwords_to_replace.contains(password));
    if world.users.etcd.users.values().any(has_revoked_password) {
        world.violate("U-6 revocation", "a password has outlived its revocation");
    }
    let has_role = |pem: &String| {
        let prefix = format!("{REVOCATION}{}/", serial_number(pem));
        world.users.etcd.roles.keys().any(|role| role.starts_with(&prefix))
    };
    if !world.users.revoked.iter().all(has_role) {
        world.violate("U-11 recovery", "a backup would lack a revocation");
    }
    check_exposed_pods(world);
    let undeleted = world.api.all("EtcdUser").find(|user| !user["metadata"]["deletionTimestamp"].is_null());
    let problem = undeleted
        .map(|user| format!("the deletion of {} does not end", name_of(user)))
        .or_else(|| find_wrong_user(world))
        .or_else(|| granted_users(world).iter().find_map(|(user, _)| find_wrong_secret(world, user)));
    if let Some(problem) = problem {
        world.violate("ESR", &problem);
    }
}
