//! `doctor --bundle`: a ZIP file for a bug report.
//!
//! **Invariant:** no Secret, no ConfigMap and no key of etcd is read for it. Objects and members' logs are filtered by `redact`.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use kube::api::{ApiResource, DynamicObject, ListParams, LogParams};
use quorate_api::{
    EtcdBackup, EtcdBackupSchedule, EtcdCluster, EtcdMemberReplacement, EtcdMirror, EtcdRestore, EtcdUser,
};
use quorate_diagnosis::redact;
use quorate_plan::names;
use quorate_report::member_log;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::connect::Host;
use crate::problem::Problem;

/// Limits of each log, and of each list of objects.
const MAX_LOG_LINES: i64 = 5000;
const MAX_LOG_BYTES: i64 = 16 << 20;
const MAX_OBJECTS: u32 = 5000;
const MAX_PODS: u32 = 20;
const OPERATOR_SELECTOR: &str = "app.kubernetes.io/name=quorate,app.kubernetes.io/component=operator";

pub(super) struct Bundle {
    path: PathBuf,
    zip: ZipWriter<NamedTempFile>,
    /// The errors of the requests that have failed, for missing.txt.
    missing: Vec<String>,
}

impl Bundle {
    pub(super) fn new(path: &Path) -> anyhow::Result<Self> {
        if path.exists() {
            return Err(
                Problem::Usage(format!("{} exists: name a new file for --bundle", path.display())).into()
            );
        }
        let file = NamedTempFile::new_in(path.parent().unwrap_or(path))
            .with_context(|| format!("could not write {}", path.display()))?;
        let mut bundle = Self { path: path.to_owned(), zip: ZipWriter::new(file), missing: Vec::new() };
        bundle.add("version.txt", concat!("quorate ", env!("CARGO_PKG_VERSION"), "\n"))?;
        Ok(bundle)
    }

    pub(super) fn add(&mut self, name: &str, text: &str) -> anyhow::Result<()> {
        let now = TimeZone::UTC.to_datetime(Timestamp::now()).try_into().unwrap_or_default();
        self.zip.start_file(name, SimpleFileOptions::default().last_modified_time(now))?;
        self.zip
            .write_all(text.as_bytes())
            .with_context(|| format!("could not write {}", self.path.display()))
    }

    /// Returns a successful answer. An error is noted for missing.txt.
    fn note_if_missing<T>(&mut self, answer: Result<T, Problem>) -> Option<T> {
        answer.inspect_err(|problem| self.missing.push(problem.to_string())).ok()
    }

    pub(super) async fn add_cluster(
        &mut self,
        host: &Host,
        name: &str,
        members: &[Pod],
    ) -> anyhow::Result<()> {
        let kinds = [
            ApiResource::erase::<EtcdCluster>(&()),
            ApiResource::erase::<EtcdMemberReplacement>(&()),
            ApiResource::erase::<EtcdBackupSchedule>(&()),
            ApiResource::erase::<EtcdBackup>(&()),
            ApiResource::erase::<EtcdRestore>(&()),
            ApiResource::erase::<EtcdUser>(&()),
            ApiResource::erase::<EtcdMirror>(&()),
            ApiResource::erase::<Pod>(&()),
            ApiResource::erase::<PersistentVolumeClaim>(&()),
            ApiResource::erase::<Service>(&()),
            ApiResource::erase::<PodDisruptionBudget>(&()),
            ApiResource::erase::<Event>(&()),
        ];
        // Events are last in `kinds`, so that only those about the objects collected before are kept.
        let mut uids: Vec<Value> = Vec::new();
        let mut schedules = Vec::new();
        for kind in kinds {
            let is_quorate_kind = kind.group == quorate_api::GROUP;
            let mut parameters = ListParams::default().limit(MAX_OBJECTS);
            parameters.label_selector =
                (!is_quorate_kind && kind.kind != "Event").then(|| format!("{}={name}", names::CLUSTER));
            // Users and mirrors may be in any namespace.
            let is_anywhere = ["EtcdUser", "EtcdMirror"].contains(&kind.kind.as_str());
            let everywhere = if is_anywhere {
                self.note_if_missing(host.untyped(&kind, None).list(&parameters).await)
            } else {
                None
            };
            let list = match everywhere {
                Some(list) => Some(list),
                None => {
                    self.note_if_missing(host.untyped(&kind, Some(&host.namespace)).list(&parameters).await)
                }
            };
            let Some(list) = list else { continue };
            let belongs = |object: &DynamicObject| match kind.kind.as_str() {
                "EtcdCluster" => object.name_any() == name,
                "Event" => object.data.pointer("/involvedObject/uid").is_some_and(|uid| uids.contains(uid)),
                _ => !is_quorate_kind || refers_to(object, &host.namespace, name),
            };
            let objects: Vec<DynamicObject> = list.into_iter().filter(belongs).collect();
            uids.extend(objects.iter().filter_map(|object| object.uid().map(Value::from)));
            if kind.kind == "EtcdBackupSchedule" {
                schedules.extend(objects.iter().filter_map(DynamicObject::uid));
            }
            let mut objects = json!(objects);
            redact::object(&mut objects);
            self.add(&format!("objects/{}.json", kind.plural), &format!("{objects:#}\n"))?;
        }
        for pod in members {
            let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
            let has_restarted =
                statuses.filter(|status| status.name == "etcd").any(|status| status.restart_count > 0);
            for previous in [false, true].into_iter().take(1 + usize::from(has_restarted)) {
                let parameters =
                    LogParams { container: Some("etcd".to_owned()), previous, ..LogParams::default() };
                self.add_log(host, pod, parameters, |line| Some(member_log::redact(line))).await?;
            }
        }
        // Of a schedule's Pods, only those that store changes are read. The others may run `du` or `history`, whose output has keys.
        for uid in schedules {
            let labels = format!("{}={uid},app.kubernetes.io/component=backup-changes", names::BACKUP_UID);
            for pod in self
                .note_if_missing(list_pods(host, Some(&host.namespace), &labels).await)
                .unwrap_or_default()
            {
                self.add_log(host, &pod, LogParams::default(), |line| Some(line.to_owned())).await?;
            }
        }
        // Only the operator's lines that name this cluster are kept. The others are about the clusters of other teams.
        let namespace = &host.namespace;
        let has_word = |line: &str, word: &str| {
            line.split(|letter: char| !letter.is_alphanumeric() && !"-.".contains(letter))
                .any(|found| found == word)
        };
        for pod in self.note_if_missing(list_pods(host, None, OPERATOR_SELECTOR).await).unwrap_or_default() {
            self.add_log(host, &pod, LogParams::default(), |line| {
                (has_word(line, namespace) && has_word(line, name)).then(|| line.to_owned())
            })
            .await?;
        }
        Ok(())
    }

    async fn add_log(
        &mut self,
        host: &Host,
        pod: &Pod,
        parameters: LogParams,
        keep: impl Fn(&str) -> Option<String>,
    ) -> anyhow::Result<()> {
        let name = pod.name_any();
        let namespace = pod.namespace().unwrap_or_default();
        let parameters =
            LogParams { tail_lines: Some(MAX_LOG_LINES), limit_bytes: Some(MAX_LOG_BYTES), ..parameters };
        let pods = host.objects_in::<Pod>(Some(&namespace)).subresource("log");
        let log = pods.send("get", Some(&name), pods.api.logs(&name, &parameters)).await;
        let Some(log) = self.note_if_missing(log) else { return Ok(()) };
        let lines: String = log.lines().filter_map(keep).map(|line| line + "\n").collect();
        self.add(&format!("logs/{name}{}.log", if parameters.previous { "-previous" } else { "" }), &lines)
    }

    /// Writes the file, and returns the message for the user.
    pub(super) fn finish(mut self) -> anyhow::Result<String> {
        let lacks = if self.missing.is_empty() {
            ""
        } else {
            self.add("missing.txt", &(self.missing.join("\n") + "\n"))?;
            " Its missing.txt lists what could not be read."
        };
        let write_failed = || format!("could not write {}", self.path.display());
        self.zip
            .finish()
            .with_context(write_failed)?
            .persist_noclobber(&self.path)
            .with_context(write_failed)?;
        Ok(format!(
            "Wrote {}. It has names and addresses of your systems; read it before you share it.{lacks}",
            self.path.display()
        ))
    }
}

/// Whether an object, or one of its sites, names the cluster.
fn refers_to(object: &DynamicObject, namespace: &str, name: &str) -> bool {
    let Some(spec) = object.data.get("spec") else { return false };
    let sites = spec.get("sites").and_then(Value::as_array).into_iter().flatten();
    sites.chain([spec]).filter_map(|part| part.get("clusterRef")).any(|cluster| {
        let cluster_namespace =
            cluster.get("namespace").and_then(Value::as_str).or(object.metadata.namespace.as_deref());
        cluster.get("name").is_some_and(|found| found == name) && cluster_namespace == Some(namespace)
    })
}

pub(super) async fn list_pods(
    host: &Host,
    namespace: Option<&str>,
    labels: &str,
) -> Result<Vec<Pod>, Problem> {
    host.objects_in(namespace).list(&ListParams::default().labels(labels).limit(MAX_PODS)).await
}
