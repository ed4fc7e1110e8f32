//! The operator's rights: the roles in `deploy/install.yaml`, which is the rendered chart.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use serde_json::Value;

use super::{KINDS, Request, resource};

pub(super) const VERBS: [&str; 6] = ["get", "list", "create", "patch", "update", "delete"];

const INSTALL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/install.yaml");

static ROLES: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let text = std::fs::read_to_string(INSTALL).unwrap();
    let is_role = |part: &&str| part.contains("\nkind: ClusterRole\n") || part.contains("\nkind: Role\n");
    let roles =
        text.split("\n---\n").filter(is_role).map(|role| serde_saphyr::from_str::<Value>(role).unwrap());
    roles.filter(|role| role["metadata"]["name"] == "quorate-operator").collect()
});

/// Kind, whether it is for the status, and verb.
static RIGHTS: LazyLock<BTreeSet<(&str, bool, &str)>> = LazyLock::new(|| {
    let own = &*ROLES;
    let mut rights = BTreeSet::new();
    for (_, kind, _) in KINDS {
        for status in [false, true] {
            let (group, resource) = place(kind, status);
            let verbs =
                VERBS.iter().filter(|verb| own.iter().any(|role| grants(role, group, &resource, verb)));
            rights.extend(verbs.map(|verb| (kind, status, *verb)));
        }
    }
    assert!(rights.len() > 20, "{INSTALL} has no roles of the operator");
    rights
});

/// Whether a role grants the verb.
fn grants(role: &Value, group: &str, resource: &str, verb: &str) -> bool {
    let has =
        |list: &Value, word: &str| list.as_array().is_some_and(|words| words.iter().any(|one| one == word));
    role["rules"].as_array().into_iter().flatten().any(|rule| {
        has(&rule["apiGroups"], group) && has(&rule["resources"], resource) && has(&rule["verbs"], verb)
    })
}

/// API group and resource, as roles name them.
fn place(kind: &str, status: bool) -> (&'static str, String) {
    let (plural, version) = resource(kind);
    let part = if status { "/status" } else { "" };
    (version.split_once('/').map_or("", |(group, _)| group), format!("{plural}{part}"))
}

/// The missing right for a request, if one is missing. An apply to an object that does not exist creates it.
pub(super) fn refusal(request: &Request, exists: bool) -> Option<String> {
    let lacks_right = |verb: &str| !RIGHTS.contains(&(request.kind, request.status, verb));
    let (verb, creates) = (request.verb(), request.verb() == "patch" && !exists && !request.status);
    if lacks_right(verb) {
        Some(lacks(request, verb))
    } else {
        (creates && lacks_right("create")).then(|| lacks(request, "create"))
    }
}

/// The missing right for an eviction, if it is missing.
pub(super) fn of_eviction(request: &Request) -> Option<String> {
    static GRANTED: LazyLock<bool> =
        LazyLock::new(|| ROLES.iter().any(|role| grants(role, "", "pods/eviction", "create")));
    (!*GRANTED).then(|| lacks(request, "create"))
}

/// The missing right to change the resources of a running Pod, if it is missing.
pub(super) fn of_resize(request: &Request) -> Option<String> {
    static GRANTED: LazyLock<bool> =
        LazyLock::new(|| ROLES.iter().any(|role| grants(role, "", "pods/resize", "patch")));
    (!*GRANTED).then(|| lacks(request, "patch"))
}

/// The apiserver's message about a missing right.
pub(super) fn lacks(request: &Request, verb: &str) -> String {
    let (group, resource) = place(request.kind, request.status);
    let about = request.name.as_ref().map_or_default(|name| format!(" \"{name}\""));
    format!(
        r#"{resource}{about} is forbidden: User "system:serviceaccount:quorate-system:quorate-operator" cannot {verb} resource "{resource}" in API group "{group}""#
    )
}
