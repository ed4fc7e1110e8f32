//! Finds rights that the operator never uses.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::audit::{self, Use};
use crate::control_plane::kubectl;
use crate::state::Cluster;

const ACCOUNT: &str = "system:serviceaccount:quorate-system:quorate-operator";

/// The admission plugin OwnerReferencesPermissionEnforcement (`--strict-owners`) checks these rights; without them the
/// operator could not create objects with an owner there. They belong to no request, so the audit log does not contain
/// them.
const ASKED_BY_ADMISSION: [[&str; 3]; 7] = [
    ["", "secrets", "delete"],
    ["quorate.dev", "etcdclusters/finalizers", "update"],
    ["quorate.dev", "etcdmirrors/finalizers", "update"],
    ["quorate.dev", "etcdbackups/finalizers", "update"],
    ["quorate.dev", "etcdbackupschedules/finalizers", "update"],
    ["quorate.dev", "etcdrestores/finalizers", "update"],
    ["quorate.dev", "etcdusers/finalizers", "update"],
];

#[derive(Deserialize)]
struct Role {
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    api_groups: Vec<String>,
    resources: Vec<String>,
    verbs: Vec<String>,
}

/// The operator's rights, and those that it has used on the clusters so far.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Rights {
    given: BTreeSet<Use>,
    used: BTreeSet<Use>,
}

impl Rights {
    /// Adds the rights of one more cluster.
    pub(crate) fn note(&mut self, cluster: &Cluster) -> Result<()> {
        self.used.extend(audit::used(cluster, ACCOUNT)?);
        for kind in ["clusterrole", "role"] {
            let words = ["get", "-o", "json", kind, "quorate-operator", "--namespace=quorate-system"];
            let role: Role =
                serde_json::from_str(&kubectl(cluster, &words)?).context("a role cannot be read")?;
            self.given.extend(role.rules.iter().flat_map(rights));
        }
        Ok(())
    }

    /// The number of rights in the operator's roles, and the rights that none of its requests has needed.
    pub(crate) fn unused(&self) -> (usize, Vec<String>) {
        let asked = ASKED_BY_ADMISSION.map(|right| right.map(str::to_owned).into());
        let given: BTreeSet<&Use> = self.given.iter().filter(|right| !asked.contains(*right)).collect();
        let unused = given.iter().filter(|right| !self.used.contains(**right));
        let name = |(group, resource, verb): &Use| format!("{verb} {resource}.{group}");
        (given.len(), unused.map(|right| name(right)).collect())
    }
}

fn rights(rule: &Rule) -> Vec<Use> {
    let mut rights = Vec::new();
    for group in &rule.api_groups {
        for resource in &rule.resources {
            rights.extend(rule.verbs.iter().map(|verb| (group.clone(), resource.clone(), verb.clone())));
        }
    }
    rights
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_gives_every_verb_on_every_resource() {
        let words = |all: &[&str]| all.iter().map(|word| (*word).to_owned()).collect();
        let rule = Rule {
            api_groups: words(&[""]),
            resources: words(&["pods", "secrets"]),
            verbs: words(&["get", "list"]),
        };
        let said: Vec<String> =
            rights(&rule).iter().map(|(_, what, verb)| format!("{verb} {what}")).collect();
        assert_eq!(said, ["get pods", "list pods", "get secrets", "list secrets"]);
    }
}
