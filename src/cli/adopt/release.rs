//! Helm's record of the release that has the old etcd.

use std::io::Read as _;

use k8s_openapi::ByteString;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use serde::Deserialize;
use serde_json::Value;

use crate::connect::Host;
use crate::problem::Problem;

/// Limit of an unpacked release record. Real records are smaller.
const MAX_RELEASE_BYTES: u64 = 64 << 20;

pub(super) struct Release {
    pub(super) name: String,
    pub(super) chart: Chart,
    /// Set if the release also contains an application, so that it must not be removed.
    pub(super) application: Option<Application>,
    /// Kind and name of the objects of etcd's chart.
    pub(super) objects: Vec<(String, String)>,
    hooks: Vec<Hook>,
}

pub(super) struct Application {
    /// The value that turns etcd's subchart on.
    pub(super) condition: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Chart {
    pub(super) name: String,
    pub(super) version: String,
    dependencies: Option<Vec<Dependency>>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    alias: Option<String>,
    condition: Option<String>,
}

#[derive(Deserialize)]
struct Hook {
    name: String,
    kind: String,
    path: String,
    events: Option<Vec<String>>,
}

pub(super) fn release_name(set: &StatefulSet) -> Option<&String> {
    set.annotations().get("meta.helm.sh/release-name")
}

/// The labels of the Secrets in which Helm keeps a release.
pub(super) fn release_selector(release: &str) -> String {
    format!("owner=helm,name={release}")
}

impl Release {
    /// Reads the deployed revision, or else the newest that has the StatefulSet. Each revision is a Secret with gzipped JSON in
    /// base64. `None` if Helm has no record; an error if it may have one that cannot be read.
    pub(super) async fn read(host: &Host, set: &StatefulSet) -> Result<Option<Self>, Problem> {
        let Some(release) = release_name(set) else { return Ok(None) };
        let mut revisions = host.objects::<Secret>().labelled(&release_selector(release)).await?;
        let namespace = set.annotations().get("meta.helm.sh/release-namespace");
        if revisions.is_empty() && namespace.is_none_or(|namespace| *namespace == host.namespace) {
            return Ok(None);
        }
        revisions.sort_by_key(|secret| {
            let labels = secret.labels();
            (
                labels.get("status").is_some_and(|status| status == "deployed"),
                labels.get("version").and_then(|number| number.parse::<u32>().ok()),
            )
        });
        let found = revisions.into_iter().rev().find_map(|secret| {
            let ByteString(packed) =
                serde_json::from_value(String::from_utf8(secret.data?.remove("release")?.0).ok()?.into())
                    .ok()?;
            let unpacked = std::io::BufReader::new(
                flate2::read::GzDecoder::new(packed.as_slice()).take(MAX_RELEASE_BYTES),
            );
            Self::of(release, &serde_json::from_reader(unpacked).ok()?, &set.name_any())
        });
        found.map(Some).ok_or_else(|| {
            Problem::Other(format!(
                "Helm's record of the StatefulSet {} cannot be read; remove it from its release, and keep its Services and Secrets",
                set.name_any()
            ))
        })
    }

    /// Parses one revision's record. `None` if it is invalid, or does not contain the StatefulSet.
    fn of(name: &str, record: &Value, set_name: &str) -> Option<Self> {
        let chart = Chart::deserialize(record.pointer("/chart/metadata")?).ok()?;
        // Helm writes the path of its template above each object.
        let mut rendered_objects = Vec::new();
        for text in record.get("manifest")?.as_str()?.split("---\n# Source: ").skip(1) {
            let (path, text) = text.split_once('\n')?;
            let parse_like_helm =
                serde_saphyr::options! { duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins };
            let object: Value = serde_saphyr::from_str_with_options(text, parse_like_helm).ok()?;
            let field = |path: &str| Some(object.pointer(path)?.as_str()?.to_owned());
            let directory = path.split_once("/templates/")?.0.to_owned();
            rendered_objects.extend(
                field("/kind").zip(field("/metadata/name")).map(|(kind, name)| (directory, kind, name)),
            );
        }
        let (directory, ..) =
            rendered_objects.iter().find(|(_, kind, name)| kind == "StatefulSet" && name == set_name)?;
        let subchart = directory.split_once("/charts/").map(|(_, subchart)| subchart);
        let workloads = rendered_objects
            .iter()
            .filter(|(_, kind, _)| ["StatefulSet", "Deployment", "DaemonSet"].contains(&kind.as_str()));
        let dependency = chart
            .dependencies
            .iter()
            .flatten()
            .find(|one| Some(one.alias.as_ref().unwrap_or(&one.name).as_str()) == subchart);
        let condition =
            dependency.and_then(|one| Some(one.condition.as_ref()?.split(',').next()?.trim().to_owned()));
        let mut hooks = Option::<Vec<Hook>>::deserialize(record.get("hooks").unwrap_or(&Value::Null))
            .ok()?
            .unwrap_or_default();
        hooks.retain(|hook| hook.kind == "Job" && hook.path.starts_with(&format!("{directory}/templates/")));
        Some(Self {
            name: name.to_owned(),
            application: (subchart.is_some() || workloads.count() > 1 || !chart.name.contains("etcd"))
                .then_some(Application { condition }),
            objects: rendered_objects
                .iter()
                .filter(|(of, ..)| of == directory)
                .map(|(_, kind, name)| (kind.clone(), name.clone()))
                .collect(),
            chart,
            hooks,
        })
    }

    /// The Jobs that Helm runs before or after `upgrade` or `delete`.
    pub(super) fn hooks(&self, action: &str) -> Vec<&str> {
        let runs = |hook: &&Hook| hook.events.iter().flatten().any(|event| event.ends_with(action));
        self.hooks.iter().filter(runs).map(|hook| hook.name.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Release;

    #[test]
    fn a_subchart_is_told_from_its_application() {
        let object = |chart: &str, kind: &str, name: &str| {
            format!("---\n# Source: {chart}/templates/a.yaml\nkind: {kind}\nmetadata: {{name: {name}}}\n")
        };
        let hook = |chart: &str, name: &str| json!({"name": name, "kind": "Job", "path": format!("{chart}/templates/a.yaml"), "events": ["pre-upgrade"]});
        let read = |etcd: &str, application: &str| {
            let record = json!({
                "chart": {"metadata": {"name": "app-with-etcd", "version": "1", "dependencies": [{"name": "etcd", "alias": "db", "condition": "db.on, global.on"}]}},
                "manifest": object(etcd, "Service", "s") + &object(etcd, "StatefulSet", "old") + application,
                "hooks": [hook(etcd, "prune"), hook("other", "migrate")],
            });
            Release::of("r", &record, "old").unwrap()
        };
        let inside = read("app/charts/db", &object("app", "Service", "web"));
        assert_eq!(
            (inside.objects.len(), inside.hooks("upgrade"), inside.hooks("delete")),
            (2, vec!["prune"], vec![])
        );
        assert_eq!(inside.application.unwrap().condition.as_deref(), Some("db.on"));
        assert!(read("app", "").application.is_none());
        assert_eq!(read("app", &object("app", "Deployment", "web")).application.unwrap().condition, None);
    }
}
