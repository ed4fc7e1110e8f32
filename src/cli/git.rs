//! Warns when a command writes a field that Argo CD, Flux or Helm owns, because that tool will write its own value back.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

/// Field managers by the beginning of their names, and their tools.
const TOOLS: [(&str, &str); 4] =
    [("argocd", "Argo CD"), ("kustomize-controller", "Flux"), ("helm-controller", "Flux"), ("helm", "Helm")];

/// The tool that owns a field of the spec.
pub(crate) fn owning_tool(metadata: &ObjectMeta, field: &str) -> Option<&'static str> {
    metadata.managed_fields.iter().flatten().find_map(|entry| {
        entry.fields_v1.as_ref()?.0.get("f:spec")?.get(format!("f:{field}"))?;
        let manager = entry.manager.as_deref()?;
        TOOLS.iter().find(|(name, _)| manager.starts_with(name)).map(|(_, tool)| *tool)
    })
}

/// The warning for a user who writes these fields of the spec; `None` if none of [`TOOLS`] owns one of them.
pub(crate) fn gitops_warning(metadata: &ObjectMeta, spec: &Value) -> Option<String> {
    let fields = spec.as_object()?;
    let (field, tool) = fields.keys().find_map(|field| Some((field, owning_tool(metadata, field)?)))?;
    let kept = without_nulls(spec);
    let yaml = serde_saphyr::to_string(&json!({"spec": kept})).ok()?;
    let removed = fields
        .iter()
        .filter(|(_, value)| value.is_null())
        .map(|(field, _)| format!("# and remove spec.{field}\n"));
    Some(format!(
        "Warning: {tool} owns spec.{field}, and will write its own value back. Commit this change:\n{yaml}{}",
        removed.collect::<String>()
    ))
}

/// Removes the fields that are null, which in a merge patch means removal.
fn without_nulls(value: &Value) -> Value {
    let Some(fields) = value.as_object() else { return value.clone() };
    fields
        .iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| (name.clone(), without_nulls(value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_field_of_git_is_named_with_the_change_to_commit() {
        let of = |manager: &str, spec: Value| {
            let entry =
                json!({"manager": manager, "fieldsV1": {"f:spec": {"f:active": {}, "f:givesUp": {}}}});
            gitops_warning(&serde_json::from_value(json!({"managedFields": [entry]})).unwrap(), &spec)
        };
        expect![[r"
            Warning: Flux owns spec.active, and will write its own value back. Commit this change:
            spec:
              active: north
            # and remove spec.givesUp
        "]]
        .assert_eq(&of("kustomize-controller", json!({"active": "north", "givesUp": null})).unwrap());
        assert_eq!(of("kubectl-client-side-apply", json!({"active": "north"})), None);
        assert_eq!(of("argocd-controller", json!({"state": "Paused"})), None);
    }
}
