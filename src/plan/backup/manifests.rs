//! The Jobs that make backups.

use std::collections::{BTreeMap, BTreeSet};

use jiff::SignedDuration;
use k8s_openapi::api::core::v1::{Container, EnvVar, PodSpec, Probe};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use quorate_api::EtcdCluster;
use quorate_api::cluster::TlsMode;
use quorate_etcd::flags::CLIENT_PORT;
use quorate_report::PORT;
use serde_json::{Value, json};

use super::store::StoreId;
use super::task::{Schedule, Task};
use crate::installation::Installation;
use crate::json;
use crate::manifests::backup_store::{StoreAccess, access, gather, identify};
use crate::manifests::base::{
    self, COMPONENT, PodManifest, container_port, empty_dir, http_probe, if_any, literal, read_only_mount,
    resource_requirements, restricted_container, secret_volume, variable, volume_mount,
};
use crate::manifests::common::{digest, is_controlled_by, labels, sealed, string_map};
use crate::manifests::restore::fetch_report;
use crate::manifests::scratch::{keep_node, request_disk};
use crate::names;

/// Name of the container.
pub const CONTAINER: &str = "backup";
/// Name of the container that keeps changes.
pub const CHANGES: &str = "changes";
/// Directory of the client certificate in the container.
const TLS: &str = "/tls";
/// A backup that takes longer, or whose Pod waits for so long, has failed. Otherwise it would hold up all later ones.
pub const LONGEST_SECONDS: u32 = 3 * 3600;
/// After this time Kubernetes does not begin a missed run, and the operator does.
const LATEST_SECONDS: u32 = 600;
/// The Pod that keeps changes is ready while the last kept state is not older. That of an idle etcd is renewed every minute.
pub const LONGEST_LAG: SignedDuration = SignedDuration::from_secs(90);
/// A Job beside the schedule is deleted so long after its end. If it has failed, it is then made again.
const EXTRA_JOB_SECONDS: u32 = 3600;
/// So often a failed or evicted backup is tried again. A `podFailurePolicy` could exempt drains, but with one Kubernetes does not
/// replace a Pod on a dead node.
const MAX_RETRIES: u32 = 4;

/// Name of the Job that makes the first backup of a schedule.
pub fn first(task: &Task) -> String {
    format!("{}-first", task.name)
}

/// A Job.
pub fn job(task: &Task, cluster: &EtcdCluster, installation: &Installation, name: &str) -> Value {
    json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": task_metadata(task, name),
        "spec": backup_workload(task, cluster, installation),
    })
}

/// A Job beside the schedule, for a backup that cannot wait.
pub fn extra_job(task: &Task, cluster: &EtcdCluster, installation: &Installation, name: &str) -> Value {
    let mut job = job(task, cluster, installation, name);
    if let Some(spec) = job.get_mut("spec").and_then(Value::as_object_mut) {
        spec.insert("ttlSecondsAfterFinished".to_owned(), EXTRA_JOB_SECONDS.into());
    }
    job
}

/// The CronJob of a schedule.
pub fn cron_job(
    task: &Task,
    schedule: &Schedule,
    cluster: &EtcdCluster,
    installation: &Installation,
) -> Value {
    sealed(json!({
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": task_metadata(task, &task.name),
        "spec": {
            "schedule": schedule.schedule,
            "timeZone": schedule.time_zone,
            "suspend": schedule.paused,
            "concurrencyPolicy": "Forbid",
            // Kubernetes counts the interval of `@every` from the start of this deadline, so a longer one would never end.
            "startingDeadlineSeconds": (!schedule.schedule.starts_with("@every")).then_some(LATEST_SECONDS),
            "successfulJobsHistoryLimit": 1,
            "failedJobsHistoryLimit": 1,
            "jobTemplate": {
                "metadata": {"labels": all_labels(task)},
                "spec": backup_workload(task, cluster, installation),
            },
        },
    }))
}

/// A hash of the spec of a schedule's Jobs.
pub(super) fn template_hash(task: &Task, cluster: &EtcdCluster, installation: &Installation) -> String {
    digest(&backup_workload(task, cluster, installation).to_string())
}

/// Records in a Job, or in the Jobs of a CronJob, which store and which spec it has.
pub(super) fn with_store_id(mut manifest: Value, store: &StoreId, template_hash: &str) -> Value {
    let job = job_path(&manifest);
    set_annotation(&mut manifest, job, names::TEMPLATE, template_hash);
    set_annotation(&mut manifest, job, names::STORE_ID, &store.to_string());
    set_annotation(&mut manifest, &format!("{job}/spec/template"), names::STORE_ID, &store.to_string());
    manifest
}

/// Stops the kubelet from changing the group of every file on the store's volume at each start of a Pod. It is a step of its own,
/// because the library's manifests stay as they were released.
pub(super) fn with_lazy_fs_group(mut manifest: Value) -> Value {
    let path = format!("{}/spec/template/spec/securityContext", job_path(&manifest));
    if let Some(security) = manifest.pointer_mut(&path).and_then(Value::as_object_mut) {
        security.insert("fsGroupChangePolicy".to_owned(), "OnRootMismatch".into());
    }
    manifest
}

/// Where a CronJob has its Job. A Job or a Deployment has its Pod's template at the same place below the root.
fn job_path(manifest: &Value) -> &'static str {
    if manifest.pointer("/spec/jobTemplate").is_some() { "/spec/jobTemplate" } else { "" }
}

/// Sets an annotation of the object or template at `path`.
pub(super) fn set_annotation(manifest: &mut Value, path: &str, name: &str, value: &str) {
    let metadata = manifest.pointer_mut(&format!("{path}/metadata")).and_then(Value::as_object_mut);
    let annotations = metadata.map(|metadata| metadata.entry("annotations").or_insert_with(|| json!({})));
    if let Some(annotations) = annotations.and_then(Value::as_object_mut) {
        annotations.insert(name.to_owned(), value.into());
    }
}

fn all_labels(task: &Task) -> BTreeMap<String, String> {
    labels("quorate", (task.label, &task.name), (names::BACKUP_UID, &task.uid))
}

fn task_metadata(task: &Task, name: &str) -> Value {
    json!({
        "name": name,
        "namespace": task.namespace,
        "labels": all_labels(task),
        "ownerReferences": task.owner,
    })
}

/// Name of the Deployment that keeps the changes between backups.
pub fn changes(task: &Task) -> String {
    format!("{}-changes", task.name)
}

/// That Deployment. It has no Pod while nothing is to be kept.
pub fn deployment(
    task: &Task,
    schedule: &Schedule,
    cluster: &EtcdCluster,
    installation: &Installation,
) -> Value {
    let replicas = i32::from(schedule.continuous && !schedule.paused);
    let mut template = pod_template(task, cluster, installation, &Work::Changes);
    template.spec.restart_policy = Some("Always".to_owned());
    if let Some(container) = template.spec.containers.first_mut() {
        container.readiness_probe =
            Some(Probe { timeout_seconds: Some(5), ..http_probe("/readyz", PORT, 2, None) });
        container.ports = Some(vec![container_port("metrics", PORT)]);
    }
    sealed(json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": task_metadata(task, &changes(task)),
        "spec": {
            "replicas": replicas,
            // Two at the same time do no harm.
            "selector": {"matchLabels": {names::BACKUP_UID: task.uid, COMPONENT: Work::Changes.component()}},
            "template": template,
        },
    }))
}

/// What a Pod does.
enum Work {
    /// It makes a backup.
    Backup,
    /// It keeps the changes between backups.
    Changes,
}

impl Work {
    /// Value of the Pod's label.
    fn component(&self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Changes => "backup-changes",
        }
    }
}

fn backup_workload(task: &Task, cluster: &EtcdCluster, installation: &Installation) -> Value {
    json!({
        "backoffLimit": MAX_RETRIES,
        "activeDeadlineSeconds": LONGEST_SECONDS,
        "template": pod_template(task, cluster, installation, &Work::Backup),
    })
}

/// Names of the members whose data a dispute has discarded. One that was rebuilt under its name has another ID.
pub fn discarded(cluster: &EtcdCluster) -> BTreeSet<String> {
    let Some(status) = &cluster.status else { return BTreeSet::new() };
    let disputed = status
        .members
        .iter()
        .filter_map(|member| status.dispute.as_ref()?.member(member.member_id.as_ref()?));
    disputed.filter(|member| member.discarded).map(|member| member.name.clone()).collect()
}

/// The flag that tells `backup save` of a tie. It gets only endpoints, so it cannot read the status.
pub fn tie_flag(cluster: &EtcdCluster) -> Option<String> {
    cluster.status.as_ref()?.dispute.as_ref()?.is_tie().then(|| "--tie".to_owned())
}

/// The flags with which such a Pod reaches the members.
pub fn endpoints(task: &Task, cluster: &EtcdCluster) -> Vec<String> {
    let discarded = discarded(cluster);
    if !discarded.is_empty() {
        // The Service of the peers also leads to those.
        return member_endpoints(task, cluster, |name| !discarded.contains(name));
    }
    // Without a quorum, only the second one still leads to a member.
    let services = [task.cluster.clone(), names::peers(&task.cluster)];
    connection_flags(cluster, services.iter().map(|service| format!("{service}.{}.svc", task.namespace)))
}

/// The same with one endpoint for each wanted member.
pub fn member_endpoints(task: &Task, cluster: &EtcdCluster, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let members =
        cluster.status.iter().flat_map(|status| &status.members).filter(|member| is_wanted(&member.name));
    connection_flags(
        cluster,
        members.map(|member| names::address(&task.namespace, &task.cluster, &member.name)),
    )
}

fn connection_flags(cluster: &EtcdCluster, hosts: impl Iterator<Item = String>) -> Vec<String> {
    let tls = cluster.served_tls() != TlsMode::Disabled;
    let scheme = if tls { "https" } else { "http" };
    let mut flags: Vec<String> =
        hosts.map(|host| format!("--endpoints={scheme}://{host}:{CLIENT_PORT}")).collect();
    if tls {
        let files = [("cacert", "ca.crt"), ("cert", "tls.crt"), ("key", "tls.key")];
        flags.extend(files.map(|(flag, file)| format!("--{flag}={TLS}/{file}")));
    }
    flags
}

/// A Pod like those of the schedule's own CronJob, for a user's command. By its container's name it does not count as a backup.
pub fn pod_for_command(task: &Task, cron_job: &Value, arguments: &[String]) -> Option<Value> {
    let template = cron_job.pointer("/spec/jobTemplate/spec/template")?;
    if !is_controlled_by(&task.uid, cron_job) {
        return None;
    }
    let mut pod: PodManifest = json::parse(template).ok()?;
    pod.metadata.generate_name = Some(format!("{}-command-", task.name));
    pod.metadata.owner_references = base::typed_owner_references(task.owner.clone());
    // That would take a further RBAC permission on OpenShift.
    pod.metadata.owner_references.as_mut()?.first_mut()?.block_owner_deletion = Some(false);
    pod.spec.active_deadline_seconds = Some(LONGEST_SECONDS.into());
    let container = pod.spec.containers.first_mut()?;
    container.name = "command".to_owned();
    container.args = Some(literal(arguments));
    container.env.get_or_insert_default().push(fetch_report());
    // The certificate goes with the EtcdCluster, and then its backups are needed most.
    for volume in pod.spec.volumes.iter_mut().flatten().filter(|volume| volume.name == "tls") {
        volume.secret.as_mut()?.optional = Some(true);
    }
    Some(json!(pod))
}

/// The Pod without a name.
fn pod_template(task: &Task, cluster: &EtcdCluster, installation: &Installation, work: &Work) -> PodManifest {
    let tls = cluster.served_tls() != TlsMode::Disabled;
    let secret = match &cluster.spec.tls.secrets {
        Some(secrets) if cluster.served_tls() == TlsMode::Secrets => secrets.operator.clone(),
        Some(_) | None => names::operator_certificate(&task.cluster),
    };
    let StoreAccess { arguments, mut volumes, mut mounts, mut variables } = access(&task.store, None, true);
    let (name, verb) = match work {
        Work::Backup => (CONTAINER, "save"),
        Work::Changes => (CHANGES, "follow"),
    };
    let mut command: Vec<String> = ["backup", verb].map(str::to_owned).into();
    command.extend(arguments);
    if let Work::Backup = work {
        // Without these flags nothing is deleted. An old backup may be the only evidence of whose data are right.
        let dispute = cluster.status.as_ref().and_then(|status| status.dispute.as_ref());
        let retention = if dispute.is_none() { task.schedule.as_ref() } else { None };
        command.extend(tie_flag(cluster));
        command.extend(retention.map(|schedule| format!("--keep={}", schedule.keep)));
        let also = retention.iter().flat_map(|schedule| &schedule.keep_also);
        command.extend(also.map(|(flag, count)| format!("--keep-{flag}={count}")));
        command.push("--report=/dev/termination-log".to_owned());
    } else {
        command.push("--listen".to_owned());
    }
    variables.extend(common_environment(task, cluster));
    command.extend(endpoints(task, cluster));
    command.push(format!("--name={}", task.cluster));
    if let (None, Work::Backup) = (&task.schedule, work) {
        command.push("--lasting".to_owned());
    }
    // The snapshot is checked here before it goes into a bucket.
    volumes.push(empty_dir("tmp", None));
    mounts.push(volume_mount("tmp", "/tmp"));
    if tls {
        volumes.push(secret_volume("tls", &secret));
        mounts.push(read_only_mount("tls", TLS));
    }
    let usual =
        || resource_requirements(&[("cpu", "50m"), ("memory", "128Mi")], &[("cpu", "1"), ("memory", "1Gi")]);
    let container = Container {
        args: Some(literal(&command)),
        env: Some(variables),
        resources: Some(task.resources.clone().unwrap_or_else(usual)),
        volume_mounts: Some(mounts),
        ..restricted_container(name, &installation.image)
    };
    let own = task.store.pod_template.clone().unwrap_or_default();
    let members = base::cluster_pod_spec(installation, &cluster.spec);
    // With the store's own tolerations, the members' nodes may not take the Pod.
    let inherited = if own.tolerations.is_empty() { members.node_selector } else { None };
    let spec = PodSpec {
        restart_policy: Some("Never".to_owned()),
        containers: vec![container],
        volumes: Some(volumes),
        node_selector: if_any(&own.node_selector).or(inherited),
        tolerations: if_any(&own.tolerations).or(members.tolerations),
        priority_class_name: own.priority_class_name,
        ..members
    };
    let mut pod = PodManifest {
        metadata: pod_metadata(task, work.component()),
        spec: base::add_unhashed_fields(installation, spec),
    };
    // Whether the Secret has a key to encrypt is not known here. A volume takes the packed copy itself.
    let may_pack = task.compress || task.store.secret_ref.is_some();
    request_disk(
        &mut pod,
        cluster.database_bytes(),
        u64::from(may_pack) + u64::from(task.store.url.is_some()),
    );
    if let Work::Backup = work {
        keep_node(&mut pod);
    }
    gather(&mut pod, &task.store);
    identify(&mut pod, &task.store);
    pod
}

/// What holds for every command in such a Pod, also for those that a plugin starts with arguments of its own.
fn common_environment(task: &Task, cluster: &EtcdCluster) -> Vec<EnvVar> {
    let from = cluster.status.as_ref().and_then(|status| status.restored_from.as_ref());
    let restored = from.and_then(|from| {
        let parent = from.parent.as_ref()?;
        Some(format!("{}:{}:{}", from.cluster_id, parent.cluster_id, parent.revision))
    });
    let all = [
        ("QUORATE_FOR_CLUSTER", Some(task.cluster.clone())),
        ("QUORATE_FOR_CLUSTER_ID", cluster.cluster_id().map(str::to_owned)),
        ("QUORATE_FOR_NAMESPACE", Some(task.namespace.clone())),
        ("QUORATE_SCHEDULE", task.schedule.as_ref().map(|_| task.name.clone())),
        ("QUORATE_COMPRESS", task.compress.then(|| "true".to_owned())),
        ("QUORATE_RESTORED", restored),
    ];
    all.into_iter().filter_map(|(name, value)| Some(variable(name, value?))).collect()
}

/// Labels and annotations of a Pod.
pub(super) fn pod_metadata(task: &Task, component: &str) -> ObjectMeta {
    let mut metadata = base::outside_mesh();
    let labels = all_labels(task).into_iter().chain(string_map([(COMPONENT, component)]));
    metadata.labels.get_or_insert_default().extend(labels);
    metadata
}
