//! Settings of the installation, which apply to all objects unless their spec sets something else.

use serde_json::{Value, json};

use crate::manifests::common::USER;

/// The etcd project's own image repository.
pub const ETCD_REPOSITORY: &str = "gcr.io/etcd-development/etcd";

/// The label with the architecture of a node.
const ARCHITECTURE: &str = "kubernetes.io/arch";
/// Where the spec of a Pod has the terms of which its node must match one.
const TERMS: [&str; 4] =
    ["affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution", "nodeSelectorTerms"];

/// The settings of an installation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installation {
    /// Quorate's own image, for the guard in members and for the agents of mirrors.
    pub image: String,
    /// User ID and group ID of Pods; `None` if admission sets them.
    pub user: Option<i64>,
    /// `runAsGroup` and `fsGroup` of Pods, where they differ from the user ID; `None` leaves the field out.
    pub groups: Vec<(&'static str, Option<i64>)>,
    /// Repository of etcd's images.
    pub etcd_repository: String,
    /// Text before the version number in the tags of etcd's images.
    pub etcd_tag_prefix: String,
    /// Names of Secrets with registry credentials, in the namespace of each Pod.
    pub pull_secrets: Vec<String>,
}

impl Installation {
    /// Default settings with this image of Quorate.
    pub fn of(image: impl Into<String>) -> Self {
        Self {
            image: image.into(),
            user: Some(USER),
            groups: Vec::new(),
            etcd_repository: ETCD_REPOSITORY.to_owned(),
            etcd_tag_prefix: "v".to_owned(),
            pull_secrets: Vec::new(),
        }
    }

    /// Gives the spec of a Pod the groups of the installation, and keeps it to nodes that can run Quorate's image. Neither
    /// belongs into the hash of a member's template, which must stay that of earlier releases.
    pub fn fit(&self, mut spec: Value) -> Value {
        if let Some(security) = spec.get_mut("securityContext").and_then(Value::as_object_mut) {
            for &(field, group) in &self.groups {
                security.remove(field);
                security.extend(group.map(|group| (field.to_owned(), Value::from(group))));
            }
        }
        // An operator that runs on another architecture comes from an image of the user's own.
        let is_usual = matches!(std::env::consts::ARCH, "x86_64" | "aarch64");
        if is_usual && spec.get("nodeSelector").and_then(|labels| labels.get(ARCHITECTURE)).is_none() {
            keep_to_architectures(&mut spec);
        }
        spec
    }
}

fn keep_to_architectures(spec: &mut Value) {
    let rule = json!({"key": ARCHITECTURE, "operator": "In", "values": ["amd64", "arm64"]});
    let terms = TERMS.into_iter().try_fold(spec, |value, field| {
        Some(value.as_object_mut()?.entry(field).or_insert_with(|| json!({})))
    });
    match terms {
        Some(Value::Array(terms)) => {
            for term in terms.iter_mut().filter_map(Value::as_object_mut) {
                // A term without rules matches no node, and with one it would.
                if term.values().filter_map(Value::as_array).any(|rules| !rules.is_empty())
                    && let Value::Array(rules) = term.entry("matchExpressions").or_insert_with(|| json!([]))
                {
                    rules.push(rule.clone());
                }
            }
        }
        Some(missing) => *missing = json!([{"matchExpressions": [rule]}]),
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_set_or_left_out_apart_from_the_user() {
        let spec = json!({"securityContext": {"runAsUser": 7, "runAsGroup": 7, "fsGroup": 7}});
        let mut installation = Installation::of("quorate:test");
        assert_eq!(installation.fit(spec.clone())["securityContext"], spec["securityContext"]);
        installation.groups = vec![("runAsGroup", None), ("fsGroup", Some(9))];
        assert_eq!(installation.fit(spec)["securityContext"], json!({"runAsUser": 7, "fsGroup": 9}));
    }

    #[test]
    fn a_pod_keeps_to_the_architectures_of_the_image_unless_it_names_one() {
        let installation = Installation::of("quorate:test");
        let with = |terms: Value| TERMS.into_iter().rfold(terms, |inner, field| json!({field: inner}));
        let rules = json!([{"key": ARCHITECTURE, "operator": "In", "values": ["amd64", "arm64"]}]);
        assert_eq!(installation.fit(json!({})), with(json!([{"matchExpressions": rules}])));
        let own = json!([{"key": "metadata.name", "operator": "NotIn", "values": ["n1"]}]);
        assert_eq!(
            installation.fit(with(json!([{"matchFields": own}, {}]))),
            with(json!([{"matchFields": own, "matchExpressions": rules}, {}]))
        );
        let named = json!({"nodeSelector": {ARCHITECTURE: "s390x"}});
        assert_eq!(installation.fit(named.clone()), named);
    }
}
