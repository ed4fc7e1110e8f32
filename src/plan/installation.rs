//! Settings of the installation, which apply to all objects unless their spec sets something else.

use k8s_openapi::api::core::v1::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodSpec};
use serde_json::{Value, json};

use crate::manifests::common::USER;

/// The etcd project's own image repository.
pub const ETCD_REPOSITORY: &str = "gcr.io/etcd-development/etcd";

/// The label with the architecture of a node.
const ARCHITECTURE: &str = "kubernetes.io/arch";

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
    /// Text before the version number in the tags of etcd's images, or the whole tag with `{version}` in it.
    pub etcd_tag_prefix: String,
    /// Names of Secrets with registry credentials, in the namespace of each Pod.
    pub pull_secrets: Vec<String>,
    pub roll_outs: Option<RollOutLimit>,
}

/// How many clusters roll out an edit at the same time, and how long each must be healthy before the next one begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RollOutLimit {
    pub at_once: usize,
    pub soak: jiff::SignedDuration,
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
            roll_outs: None,
        }
    }

    /// Gives the spec of a Pod the groups of the installation, and keeps it to nodes that can run Quorate's image. Neither
    /// belongs into the hash of a member's template, which must stay that of earlier releases.
    pub(crate) fn apply_to(&self, spec: &mut PodSpec) {
        if let Some(security) = &mut spec.security_context {
            for &(field, group) in &self.groups {
                match field {
                    "runAsGroup" => security.run_as_group = group,
                    "fsGroup" => security.fs_group = group,
                    _ => {}
                }
            }
        }
        // An operator that runs on another architecture comes from an image of the user's own.
        let is_usual = matches!(std::env::consts::ARCH, "x86_64" | "aarch64");
        if is_usual && !spec.node_selector.as_ref().is_some_and(|labels| labels.contains_key(ARCHITECTURE)) {
            keep_to_architectures(spec);
        }
    }

    /// The same for a spec in JSON. Only the released library needs it, and a method cannot stand in `src/released`.
    pub fn fit(&self, spec: Value) -> Value {
        let Ok(mut typed) = serde_json::from_value(spec.clone()) else { return spec };
        self.apply_to(&mut typed);
        let (Value::Object(mut spec), Value::Object(typed)) = (spec, json!(typed)) else {
            return Value::Null;
        };
        spec.extend(typed.into_iter().filter(|(field, _)| field == "securityContext" || field == "affinity"));
        spec.into()
    }
}

fn keep_to_architectures(spec: &mut PodSpec) {
    let values = Some(vec!["amd64".to_owned(), "arm64".to_owned()]);
    let rule = NodeSelectorRequirement { key: ARCHITECTURE.to_owned(), operator: "In".to_owned(), values };
    let nodes = spec.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    match &mut nodes.required_during_scheduling_ignored_during_execution {
        Some(own) => {
            for term in own.node_selector_terms.iter_mut().filter(|term| has_rules(term)) {
                term.match_expressions.get_or_insert_default().push(rule.clone());
            }
        }
        missing @ None => {
            let term = NodeSelectorTerm { match_expressions: Some(vec![rule]), match_fields: None };
            *missing = Some(NodeSelector { node_selector_terms: vec![term] });
        }
    }
}

/// A term without rules matches no node, so it must not get one.
pub(crate) fn has_rules(term: &NodeSelectorTerm) -> bool {
    [&term.match_fields, &term.match_expressions].into_iter().flatten().any(|rules| !rules.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Where the spec of a Pod has the terms of which its node must match one.
    const TERMS: [&str; 4] =
        ["affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution", "nodeSelectorTerms"];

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
