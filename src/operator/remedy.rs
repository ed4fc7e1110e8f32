//! Advice for refused writes. The apiserver's message names the cause; this adds the field or object to change.

use kube::core::Status;

/// Fields of the operator's objects, and the fields of the spec that they come from.
const FIELDS: [(&str, &str); 18] = [
    ("spec.affinity", "spec.placement.affinity"),
    ("spec.topologySpreadConstraints", "spec.placement.topologySpreadConstraints"),
    ("spec.tolerations", "spec.placement.tolerations"),
    ("spec.nodeSelector", "spec.placement.nodeSelector"),
    ("spec.priorityClassName", "spec.podTemplate.priorityClassName"),
    ("spec.securityContext", "spec.podTemplate.runAsUser"),
    ("spec.imagePullSecrets", "spec.image.pullSecrets"),
    ("spec.serviceAccountName", "spec.podTemplate.serviceAccountName"),
    ("spec.volumes", "spec.podTemplate.volumes"),
    ("spec.containers[0].volumeMounts", "spec.podTemplate.volumeMounts"),
    ("spec.containers[0].env", "spec.podTemplate.env"),
    ("spec.initContainers", "spec.podTemplate.sidecars or spec.resources"),
    ("spec.ports", "spec.access.service.nodePort"),
    ("spec.containers", "spec.resources or spec.image"),
    ("spec.storageClassName", "spec.storage.storageClassName"),
    ("spec.resources", "spec.storage.size"),
    ("metadata.labels", "spec.podTemplate.metadata.labels"),
    ("metadata.annotations", "spec.podTemplate.metadata.annotations"),
];

/// Whether RBAC has refused a request. Quotas and admission policies answer with 403, too.
pub(crate) fn lacks_permission(refusal: &Status) -> bool {
    refusal.code == 403 && refusal.message.contains(" cannot ")
}

/// Returns the advice as one sentence.
pub(crate) fn remedy(refusal: &Status) -> String {
    let message = refusal.message.as_str();
    let word_after = |prefix: &str| {
        let rest = message.split_once(prefix)?.1;
        rest.split([',', ':', ' '])
            .find(|word| !word.is_empty())
            .map(|word| word.trim_matches('"').to_owned())
    };
    let causes = refusal.details.iter().flat_map(|details| &details.causes);
    let field = causes.into_iter().find_map(|cause| {
        FIELDS
            .iter()
            .find(|(object_field, _)| cause.field.starts_with(object_field))
            .map(|(_, spec_field)| *spec_field)
    });
    if let Some(quota) = word_after("exceeded quota: ") {
        // The apiserver names only the limits that are exceeded.
        let counts = [
            "count/",
            "pods=",
            "persistentvolumeclaims=",
            "secrets=",
            "configmaps=",
            "services=",
            "services.",
        ];
        if counts.iter().any(|count| message.contains(count)) {
            return format!(
                "Raise the ResourceQuota {quota}, because it limits the number of these objects."
            );
        }
        return format!(
            "Raise the ResourceQuota {quota}, or request less in spec.resources or spec.storage.size."
        );
    }
    if let Some(quota) = word_after("failed quota: ") {
        return format!(
            "The ResourceQuota {quota} needs requests and limits on every container: set them in spec.resources."
        );
    }
    // The schema of an EtcdCluster does not let a request exceed its own limit, so such a limit is a default.
    let has_default_limit = message.contains("must be less than or equal to") && message.contains(" limit");
    if has_default_limit || message.contains("usage per Container") || message.contains("usage per Pod") {
        return "Change spec.resources, or the LimitRange of the namespace.".to_owned();
    }
    if message.contains("enough allocatable resources") {
        return "Request less in spec.resources, or let the member look for another node: kubectl quorate restart."
            .to_owned();
    }
    if message.contains("violates PodSecurity") {
        return "Change what it names in spec.podTemplate, or the Pod Security level of the namespace."
            .to_owned();
    }
    if message.contains("security context constraint") {
        return "Set spec.podTemplate.runAsUser to a user that the namespace allows, or change its policy."
            .to_owned();
    }
    if let Some(webhook) = word_after("failed calling webhook ") {
        return format!("The admission webhook {webhook} does not answer: check its server.");
    }
    if let Some(policy) =
        word_after("admission webhook ").or_else(|| word_after("ValidatingAdmissionPolicy "))
    {
        return format!("The admission policy {policy} refuses it: change what it names, or the policy.");
    }
    if message.contains("disruption budget") {
        return "Another Pod of the cluster is missing, or another PodDisruptionBudget selects this one: `kubectl get pdb` shows them."
            .to_owned();
    }
    if lacks_permission(refusal) {
        return "The operator lacks a right: apply the roles of its release again.".to_owned();
    }
    let is_claim = refusal.details.as_ref().is_some_and(|details| details.kind == "PersistentVolumeClaim");
    match field {
        Some(field) if is_claim => format!("Correct {}.", field.replace("podTemplate", "storage")),
        Some(field) => format!("Correct {field}."),
        None => "Solve the problem that the API server names.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(code: u16, message: &str, field: &str) -> Status {
        serde_json::from_value(serde_json::json!({
            "code": code, "message": message, "details": {"causes": [{"reason": "FieldValueInvalid", "message": "", "field": field}]},
        }))
        .unwrap()
    }

    #[test]
    fn the_words_of_the_apiserver_lead_to_what_a_user_can_change() {
        let cases = [
            (
                r#"pods "main-1" is forbidden: exceeded quota: team, requested: pods=1, used: pods=3"#,
                "the ResourceQuota team, because it limits the number",
            ),
            (
                r#"secrets "main-ca" is forbidden: exceeded quota: team, requested: secrets=1"#,
                "the ResourceQuota team, because it limits the number",
            ),
            (
                r#"pods "main-1" is forbidden: exceeded quota: team, requested: limits.memory=1Gi"#,
                "the ResourceQuota team, or request less",
            ),
            (
                r#"pods "main-0" is forbidden: failed quota: team: must specify limits.cpu for: guard"#,
                "The ResourceQuota team ",
            ),
            (r#"pods "main-0" is forbidden: violates PodSecurity "restricted:latest""#, "Pod Security level"),
            ("unable to validate against any security context constraint", "runAsUser"),
            (
                r#"admission webhook "validate.kyverno.svc" denied the request: no"#,
                "policy validate.kyverno.svc ",
            ),
            (r#"Internal error occurred: failed calling webhook "a.b": no endpoints"#, "webhook a.b "),
            (r#"pods is forbidden: User "x" cannot create resource "pods""#, "lacks a right"),
            (
                r#"requests: Invalid value: "256Mi": must be less than or equal to memory limit of 32Mi"#,
                "LimitRange",
            ),
            (r#"pods "main-0" is forbidden: minimum memory usage per Container is 64Mi"#, "LimitRange"),
            (
                r#"pods "main-0" is forbidden: node didn't have enough allocatable resources: cpu"#,
                "less in spec.resources",
            ),
        ];
        for (message, wanted) in cases {
            let remedy = remedy(&status(403, message, ""));
            assert!(remedy.contains(wanted), "{message}: {remedy}");
        }
        let invalid = status(422, "Pod \"main-0\" is invalid", "spec.tolerations[0].operator");
        assert_eq!(remedy(&invalid), "Correct spec.placement.tolerations.");
    }

    #[test]
    fn a_refused_field_leads_to_the_field_of_the_spec_that_it_came_from() {
        let of = |kind: &str, field: &str| {
            let details = serde_json::json!({"kind": kind, "causes": [{"field": field}]});
            remedy(&serde_json::from_value(serde_json::json!({"code": 422, "details": details})).unwrap())
        };
        assert_eq!(of("PersistentVolumeClaim", "metadata.labels"), "Correct spec.storage.metadata.labels.");
        assert_eq!(of("Pod", "metadata.labels"), "Correct spec.podTemplate.metadata.labels.");
        assert_eq!(
            of("Pod", "spec.containers[0].volumeMounts[4].name"),
            "Correct spec.podTemplate.volumeMounts."
        );
    }
}
