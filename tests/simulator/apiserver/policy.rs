//! What can refuse or change a permitted write in many clusters: quotas, and admission policies that refuse or rewrite.

use std::fmt;

use serde_json::{Value, json};

use super::rights::VERBS;
use super::{Apiserver, Request, rights};

/// A restriction for a verb and a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    /// The operator has lost this right.
    Revoke(&'static str, &'static str),
    /// An admission policy refuses these writes.
    Refuse(&'static str, &'static str),
    /// The quota for Pods, or for the space on volumes, is used up.
    Quota(&'static str),
    /// An admission policy changes every written object of this kind: it sets a label, takes images from another
    /// registry and adds a toleration.
    Rewrite(&'static str),
    /// A LimitRange refuses Pods whose containers request less than 100Mi of memory.
    LimitRange,
    /// A LimitRange gives containers without a memory limit one of 512Mi.
    DefaultMemoryLimit,
}

impl fmt::Display for Policy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revoke(verb, kind) => write!(formatter, "revoke {verb} {kind}"),
            Self::Refuse(verb, kind) => write!(formatter, "refuse {verb} {kind}"),
            Self::Quota(kind) => write!(formatter, "quota {kind}"),
            Self::Rewrite(kind) => write!(formatter, "rewrite {kind}"),
            Self::LimitRange => formatter.write_str("limit-range"),
            Self::DefaultMemoryLimit => formatter.write_str("default-memory-limit"),
        }
    }
}

impl Policy {
    /// Reads a line; the inverse of `Display`.
    pub(crate) fn parse(words: &[&str]) -> Option<Self> {
        let verb = || VERBS.into_iter().find(|verb| words.get(1) == Some(verb));
        let kind = |at: usize| super::kind(words.get(at)?);
        Some(match *words.first()? {
            "revoke" => Self::Revoke(verb()?, kind(2)?),
            "refuse" => Self::Refuse(verb()?, kind(2)?),
            "quota" => Self::Quota(kind(1)?),
            "rewrite" => Self::Rewrite(kind(1)?),
            "limit-range" => Self::LimitRange,
            "default-memory-limit" => Self::DefaultMemoryLimit,
            _ => return None,
        })
    }

    /// The reason why this policy refuses the request, if it does.
    pub(super) fn refusal(&self, api: &Apiserver, request: &Request, exists: bool) -> Option<String> {
        let verb = request.verb();
        let creates = verb == "create" || (verb == "patch" && !exists && !request.status);
        let is = |wanted: &str, kind: &str| {
            request.kind == kind && (verb == wanted || (wanted == "create" && creates))
        };
        match self {
            Self::Revoke(verb, kind) => is(verb, kind).then(|| rights::lacks(request, verb)),
            Self::Refuse(verb, kind) => is(verb, kind).then(|| {
                format!(r#"admission webhook "rules.example" denied the request: no {kind} may be written with {verb}"#)
            }),
            Self::Quota(kind) => (request.kind == *kind && (creates || grows(api, request)))
                .then(|| "exceeded quota: team, what is asked for is more than what is left".to_owned()),
            Self::Rewrite(_) | Self::DefaultMemoryLimit => None,
            Self::LimitRange => (request.kind == "Pod" && creates && asks_for_little(&request.body))
                .then(|| "minimum memory usage per Container is 100Mi, but request is 64Mi".to_owned()),
        }
    }

    /// Whether this policy prevents the operator from writing the status of this kind.
    pub(crate) fn silences(&self, kind: &str) -> bool {
        matches!(self, Self::Revoke("patch" | "get", of) | Self::Refuse("patch", of) if *of == kind)
    }

    /// Whether a Pod may be missing because of this policy for the kind, although its volume exists.
    pub(crate) fn hinders_pods(&self, kind: &str) -> bool {
        match self {
            Self::Revoke("get" | "list", _) => true,
            Self::Revoke("create", of) | Self::Refuse("create", of) => *of == kind,
            Self::Quota(of) => *of == "Pod",
            Self::Revoke(..)
            | Self::Refuse(..)
            | Self::Rewrite(_)
            | Self::LimitRange
            | Self::DefaultMemoryLimit => self.silences("EtcdCluster"),
        }
    }

    pub(super) fn rewrite(&self, kind: &str, object: &mut Value) {
        if *self == Self::DefaultMemoryLimit && kind == "Pod" && object["status"].is_null() {
            let limit = &mut object["spec"]["containers"][0]["resources"]["limits"]["memory"];
            if limit.is_null() {
                *limit = "512Mi".into();
            }
        }
        if *self != Self::Rewrite(kind_of(kind)) {
            return;
        }
        object["metadata"]["labels"]["app.kubernetes.io/managed-by"] = "platform".into();
        if kind != "Pod" {
            return;
        }
        for container in object["spec"]["containers"].as_array_mut().into_iter().flatten() {
            let image = container["image"].as_str().unwrap_or_default();
            if !image.starts_with("mirror.example/") {
                container["image"] = format!("mirror.example/{image}").into();
            }
        }
        let toleration = json!({"key": "team", "operator": "Exists"});
        match object["spec"]["tolerations"].as_array_mut() {
            Some(all) if all.contains(&toleration) => {}
            Some(all) => all.push(toleration),
            None => object["spec"]["tolerations"] = json!([toleration]),
        }
    }
}

fn kind_of(kind: &str) -> &'static str {
    super::kind(kind).unwrap_or_default()
}

/// Whether a cluster-wide policy refuses a Pod because it mounts an image as a volume.
pub(super) fn image_volume(api: &Apiserver, request: &Request) -> Option<String> {
    let words = "volumes[0]: Invalid value: \"image\": image volumes are not allowed to be used";
    let refused = api.refuses_image_volumes && request.method == "POST" && mounts_an_image(&request.body);
    refused.then(|| words.to_owned())
}

/// Admission refuses a new Pod whose ServiceAccount or PriorityClass does not exist.
pub(super) fn missing_reference(api: &Apiserver, request: &Request) -> Option<String> {
    if request.method != "POST" || request.kind != "Pod" {
        return None;
    }
    [("ServiceAccount", "serviceAccountName"), ("PriorityClass", "priorityClassName")].into_iter().find_map(
        |(kind, field)| {
            let name = request.body["spec"][field].as_str()?;
            api.get(kind, name).is_none().then(|| format!("{kind} {name} was not found"))
        },
    )
}

/// Whether the Pod mounts an image as a volume.
pub(crate) fn mounts_an_image(pod: &Value) -> bool {
    pod["spec"]["volumes"].as_array().into_iter().flatten().any(|volume| !volume["image"].is_null())
}

/// Whether a container of the Pod requests less memory than any member.
fn asks_for_little(pod: &Value) -> bool {
    let spec = &pod["spec"];
    let containers = ["initContainers", "containers"].into_iter().filter_map(|list| spec[list].as_array());
    containers.flatten().any(|container| container["resources"]["requests"]["memory"] == "64Mi")
}

/// Whether the request asks for more storage than the object has.
fn grows(api: &Apiserver, request: &Request) -> bool {
    let size = "/spec/resources/requests/storage";
    let wanted = request.body.pointer(size);
    let has = request.name.as_ref().and_then(|name| api.get(request.kind, name)?.pointer(size));
    wanted.is_some() && wanted != has
}
