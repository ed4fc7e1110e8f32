//! Converts untyped objects into typed ones.

use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};

/// Parses a [`serde_json::Value`] or a `DynamicObject` as a type of Kubernetes or a custom resource.
///
/// Going through text reuses the parser that kube needs for each of these types. `serde_json::from_value` and
/// `DynamicObject::try_parse` would compile a second parser for each, about a megabyte of code in all.
pub fn parse<T: DeserializeOwned>(object: &impl Serialize) -> serde_json::Result<T> {
    serde_json::from_str(&serde_json::to_string(object)?).map_err(|error| describe(&error))
}

/// Rewrites an error that refers to the intermediate text, which the user never sees.
fn describe(error: &serde_json::Error) -> serde_json::Error {
    // The text is valid JSON, but serde_json reports a wrong type of an enum's value as an error of syntax.
    if error.is_syntax() {
        return serde_json::Error::custom("invalid type, expected one of the names that the field permits");
    }
    let position = format!(" at line {} column {}", error.line(), error.column());
    serde_json::Error::custom(error.to_string().trim_end_matches(&position))
}

#[cfg(test)]
mod tests {
    use kube::api::DynamicObject;
    use quorate_api::{EtcdCluster, EtcdClusterSpec};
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

    #[test]
    fn a_wrong_type_of_an_enum_is_named() {
        let error = parse::<EtcdClusterSpec>(&json!({"repair": {"mode": false}})).unwrap_err();
        assert_eq!(error.to_string(), "invalid type, expected one of the names that the field permits");
    }
}
