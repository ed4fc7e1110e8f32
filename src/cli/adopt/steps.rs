//! The steps that a user takes in a handover. Each can be printed as a command, and most can be run.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Secret, Service};
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Resource, ResourceExt as _};
use quorate_api::EtcdCluster;
use quorate_plan::observed::alias::{AliasState, selects_stateful_set};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::release::{self, Release};
use super::settings::Settings;
use crate::connect::{Host, Objects, Options};
use crate::problem::Problem;
use crate::terminal::shell_quote;

const KEEP_ANNOTATION: (&str, &str) = ("helm.sh/resource-policy", "keep");

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    /// Sets the handover's goal to Take.
    Take,
    Scale {
        set: String,
        replicas: i32,
    },
    /// Keeps a StatefulSet from restarting its Pods.
    HoldUpdates(String),
    /// Annotates a Service so that Helm keeps it. An upgrade reads the annotation from the live object, so the chart needs no change.
    KeepService(String),
    KeepSecret(String),
    /// Deletes Helm's records of a release. The release can then not be upgraded or rolled back, and its objects stay.
    ForgetRelease(String),
    DeleteStatefulSet(String),
    /// Removes `spec.handover`.
    Finish,
    /// A command that only the user can run.
    Manual(String),
}

/// The steps that remove a StatefulSet without Pods, so that Helm cannot bring it back.
pub(super) async fn removal_steps(
    host: &Host,
    options: &Options,
    set: &StatefulSet,
    release: Option<&Release>,
) -> Result<Vec<Step>, Problem> {
    let delete = Step::DeleteStatefulSet(set.name_any());
    let Some(release) = release else { return Ok(vec![delete]) };
    let Some(application) = &release.application else {
        return Ok(vec![Step::ForgetRelease(release.name.clone()), delete]);
    };
    let keep = release.objects.iter().filter_map(|(kind, name)| match kind.as_str() {
        "Service" => Some(Step::KeepService(name.clone())),
        "Secret" => Some(Step::KeepSecret(name.clone())),
        _ => None,
    });
    let pod = Pod { spec: set.spec.as_ref().and_then(|spec| spec.template.spec.clone()), ..Pod::default() };
    let settings = Settings::read(host, &pod).await;
    let address = client_address(host, set).await?;
    let external_etcd_values = match release.chart.name.as_str() {
        "milvus" => format!(",externalEtcd.enabled=true,externalEtcd.endpoints={{{address}}}"),
        "apisix" => {
            let login = settings
                .password()
                .map_or_else(|| "user=".to_owned(), |key| format!("existingSecret={}", key.secret));
            let is_tls =
                settings.flags().get("advertise-client-urls").is_some_and(|urls| urls.starts_with("https"));
            format!(
                ",externalEtcd.host={{http{}://{address}}},externalEtcd.{login}",
                if is_tls { "s" } else { "" }
            )
        }
        _ => String::new(),
    };
    let upgrade = format!(
        "helm {} upgrade {} \"$CHART\" --version {} --reuse-values",
        options.for_helm(host),
        shell_quote(&release.name),
        shell_quote(&release.chart.version)
    );
    let chart = shell_quote(&release.chart.name);
    let command = match &application.condition {
        Some(condition) if !external_etcd_values.is_empty() => format!(
            "{upgrade} --set {}  # CHART: where you got {chart}",
            shell_quote(&format!("{condition}=false{external_etcd_values}"))
        ),
        Some(condition) => format!(
            "{upgrade} --set {}  # CHART: where you got {chart}; add its values for an external etcd at {address}",
            shell_quote(&format!("{condition}=false"))
        ),
        None => format!(
            "{upgrade}  # CHART: where you got {chart}; add its values that turn etcd off, and for an external one at {address}"
        ),
    };
    Ok(keep.chain([Step::Manual(command)]).collect())
}

/// The host and port of the Service for clients.
async fn client_address(host: &Host, set: &StatefulSet) -> Result<String, Problem> {
    let services: Vec<Service> = host.objects().labelled("").await?;
    let address = |service: &Service| {
        let state = AliasState::of(Some(service), &[]);
        let name = state.ports?.pop()?;
        let mut ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
        let port = ports.find(|port| port.name.as_deref().unwrap_or_default() == name)?.port;
        Some((state.is_headless, format!("{}.{}.svc:{port}", service.name_any(), host.namespace)))
    };
    let best = services.iter().filter(|service| selects_stateful_set(service, set)).filter_map(address).min();
    Ok(best.map_or_else(|| "the members' Service".to_owned(), |(_, address)| address))
}

impl Step {
    fn patch(&self) -> Value {
        match self {
            Self::Take => json!({"spec": {"handover": {"goal": "Take"}}}),
            Self::Finish => json!({"spec": {"handover": null}}),
            Self::Scale { replicas, .. } => json!({"spec": {"replicas": replicas}}),
            Self::HoldUpdates(_) => {
                json!({"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}}})
            }
            Self::KeepService(_) | Self::KeepSecret(_) => {
                json!({"metadata": {"annotations": {KEEP_ANNOTATION.0: KEEP_ANNOTATION.1}}})
            }
            Self::ForgetRelease(_) | Self::DeleteStatefulSet(_) | Self::Manual(_) => Value::Null,
        }
    }

    /// The step as a shell command. `kubectl` is that program with its flags.
    pub(super) fn command(&self, kubectl: &str, cluster: &str) -> String {
        let keep = |kind, name| {
            format!(
                "{kubectl} annotate {kind} {} --overwrite {}={}",
                shell_quote(name),
                KEEP_ANNOTATION.0,
                KEEP_ANNOTATION.1
            )
        };
        match self {
            Self::Take | Self::Finish => {
                format!("{kubectl} patch ec {cluster} --type=merge -p '{}'", self.patch())
            }
            Self::Scale { set, replicas } => format!("{kubectl} scale sts {set} --replicas={replicas}"),
            Self::HoldUpdates(set) => format!("{kubectl} patch sts {set} --type=merge -p '{}'", self.patch()),
            Self::KeepService(name) => keep("service", name),
            Self::KeepSecret(name) => keep("secret", name),
            Self::ForgetRelease(name) => {
                format!("{kubectl} delete secret -l {}", shell_quote(&release::release_selector(name)))
            }
            Self::DeleteStatefulSet(name) => format!("{kubectl} delete sts {name}"),
            Self::Manual(command) => command.clone(),
        }
    }

    /// Runs the step. Returns false for a manual step, which cannot be run. An edit of the EtcdCluster fails if the object
    /// has changed since `cluster` was read.
    pub(super) async fn run(&self, host: &Host, cluster: &EtcdCluster) -> Result<bool, Problem> {
        match self {
            Self::Take | Self::Finish => {
                let spec = self.patch().get("spec").cloned();
                let edit = json!({"metadata": {"resourceVersion": cluster.resource_version()}, "spec": spec});
                patch_object(host.objects::<EtcdCluster>(), &cluster.name_any(), edit).await?;
            }
            Self::Scale { set, .. } | Self::HoldUpdates(set) => {
                patch_object(host.objects::<StatefulSet>(), set, self.patch()).await?;
            }
            Self::KeepService(name) => patch_object(host.objects::<Service>(), name, self.patch()).await?,
            Self::KeepSecret(name) => patch_object(host.objects::<Secret>(), name, self.patch()).await?,
            Self::ForgetRelease(name) => {
                for revision in host.objects::<Secret>().labelled(&release::release_selector(name)).await? {
                    delete_object(host.objects(), &revision).await?;
                }
            }
            Self::DeleteStatefulSet(name) => {
                delete_object(host.objects(), &host.objects::<StatefulSet>().get(name).await?).await?;
            }
            Self::Manual(_) => return Ok(false),
        }
        Ok(true)
    }
}

async fn patch_object<K: Clone + std::fmt::Debug + DeserializeOwned>(
    objects: Objects<'_, K>,
    name: &str,
    edit: Value,
) -> Result<(), Problem> {
    let parameters =
        PatchParams { field_manager: Some("kubectl-quorate".to_owned()), ..PatchParams::default() };
    objects
        .send("patch", Some(name), objects.api.patch(name, &parameters, &Patch::Merge(edit)))
        .await
        .map(drop)
}

async fn delete_object<K: Resource + Clone + std::fmt::Debug + DeserializeOwned>(
    objects: Objects<'_, K>,
    object: &K,
) -> Result<(), Problem> {
    let preconditions = Some(Preconditions { uid: object.uid(), resource_version: None });
    let name = object.name_any();
    let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
    objects.send("delete", Some(&name), objects.api.delete(&name, &parameters)).await.map(drop)
}
