//! Converts untyped objects into typed ones.

use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};

/// Parses a [`serde_json::Value`] or a `DynamicObject` as a type of Kubernetes or a custom resource.
///
/// The way through text reuses the parser that kube needs for each of these types. `serde_json::from_value` and
/// `DynamicObject::try_parse` would compile a second one, which has a megabyte for all of them.
pub fn parse<T: DeserializeOwned>(object: &impl Serialize) -> serde_json::Result<T> {
    serde_json::from_str(&serde_json::to_string(object)?).map_err(|error| without_position(&error))
}

/// The position refers to a text that the user never sees.
fn without_position(error: &serde_json::Error) -> serde_json::Error {
    let position = format!(" at line {} column {}", error.line(), error.column());
    serde_json::Error::custom(error.to_string().trim_end_matches(&position))
}

#[cfg(test)]
mod tests {
    use kube::api::DynamicObject;
    use quorate_api::EtcdCluster;
    use serde_json::json;

    use super::parse;

    #[test]
    fn results_and_errors_are_those_of_from_value() {
        for spec in [json!({"replicas": 3}), json!({"replicas": "three"}), json!({"storage": 1}), json!(null)]
        {
            let value = json!({
                "apiVersion": "quorate.dev/v1alpha1",
                "kind": "EtcdCluster",
                "metadata": {"name": "main"},
                "spec": spec,
            });
            let comparable = |result: serde_json::Result<EtcdCluster>| {
                result.map(|cluster| json!(cluster)).map_err(|error| error.to_string())
            };
            let object: DynamicObject = serde_json::from_value(value.clone()).unwrap();
            assert_eq!(comparable(parse(&object)), comparable(serde_json::from_value(value)), "{spec}");
        }
    }
}
