//! What a StatefulSet, its Services and its Helm release tell about an etcd.

use std::collections::BTreeMap;
use std::io::Read as _;

use k8s_openapi::ByteString;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Container, PodSpec, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::ResourceExt as _;
use quorate_api::quantity::parse_bytes;
use quorate_plan::observed::alias::AliasState;
use serde_json::Value;

use super::source::{Arguments, Report, Source, Verdict};
use crate::connect::Host;
use crate::problem::Problem;

/// Helm's record of a release has less, even unpacked.
const LARGEST_RELEASE: u64 = 64 << 20;

pub(super) async fn secret_text(host: &Host, name: &str, key: &str) -> Result<String, Problem> {
    let value = host.objects::<Secret>().get(name).await?.data.unwrap_or_default().remove(key);
    value.and_then(|value| String::from_utf8(value.0).ok()).ok_or_else(|| {
        Problem::Other(format!("the Secret {name} has no text under {key}; give --password-file"))
    })
}

fn pod_spec(set: &StatefulSet) -> Option<&PodSpec> {
    set.spec.as_ref()?.template.spec.as_ref()
}

fn etcd(set: &StatefulSet) -> Option<&Container> {
    pod_spec(set)?.containers.iter().find(|container| container.name.contains("etcd"))
}

fn release(set: &StatefulSet) -> Option<&String> {
    set.annotations().get("meta.helm.sh/release-name")
}

pub(super) async fn read(host: &Host, arguments: &Arguments, report: &mut Report) -> anyhow::Result<Source> {
    let all: Vec<StatefulSet> = host.objects().labelled("").await?;
    let is_meant = |set: &&StatefulSet| match &arguments.release {
        Some(wanted) => release(set) == Some(wanted) && etcd(set).is_some(),
        None => set.metadata.name == arguments.statefulset,
    };
    let [set] = all.iter().filter(is_meant).collect::<Vec<_>>()[..] else {
        let name = |set: &StatefulSet| {
            set.name_any() + &release(set).map(|release| format!(" (release {release})")).unwrap_or_default()
        };
        let (names, namespace) = (all.iter().map(name).collect::<Vec<_>>().join(", "), &host.namespace);
        let wanted =
            arguments.release.as_ref().or(arguments.statefulset.as_ref()).cloned().unwrap_or_default();
        return Err(Problem::Other(if all.is_empty() {
            format!("there is no StatefulSet in namespace {namespace}; choose the etcd's namespace with -n")
        } else {
            format!("{wanted} matches no single StatefulSet of etcd in namespace {namespace}; name one of these with --statefulset: {names}")
        })
        .into());
    };
    let (name, spec) = (set.name_any(), set.spec.clone().unwrap_or_default());
    let container =
        etcd(set).or(pod_spec(set).and_then(|pod| pod.containers.first())).cloned().unwrap_or_default();
    let pods: Vec<String> =
        (0..spec.replicas.unwrap_or(1).min(9)).map(|ordinal| format!("{name}-{ordinal}")).collect();
    let claim = spec
        .volume_claim_templates
        .iter()
        .flatten()
        .find_map(|claim| claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage"));
    let mut source = Source {
        flags: flags(&container),
        volume_bytes: claim.and_then(|size| parse_bytes(&size.0).ok()),
        ..Source::default()
    };

    let labels = spec.template.metadata.and_then(|metadata| metadata.labels).unwrap_or_default();
    for service in host.objects::<Service>().labelled("").await? {
        let own = service.spec.clone().unwrap_or_default();
        let selects = own
            .selector
            .is_some_and(|selector| selector.iter().all(|(key, value)| labels.get(key) == Some(value)));
        if selects && AliasState::of(Some(&service), &[]).ports.is_some_and(|ports| !ports.is_empty()) {
            let hostnames =
                if service.metadata.name == spec.service_name { pods.clone() } else { Vec::new() };
            source.services.push((service.name_any(), hostnames));
            let is_kept =
                service.annotations().get("helm.sh/resource-policy").is_some_and(|policy| policy == "keep");
            if !is_kept && own.cluster_ip.as_deref() != Some("None") {
                source.not_kept.push(service.name_any());
            }
        }
    }
    source.services.sort_by_key(|(_, hostnames)| hostnames.len());
    let scheme = if arguments.tls_secret.is_some() { "https" } else { "http" };
    source.endpoints.extend(
        source
            .services
            .first()
            .map(|(service, _)| format!("{scheme}://{service}.{}.svc:2379", host.namespace)),
    );
    let password = container.env.iter().flatten().find(|variable| variable.name == "ETCD_ROOT_PASSWORD");
    source.password = password
        .and_then(|variable| variable.value_from.as_ref()?.secret_key_ref.as_ref())
        .map(|from| (from.name.clone(), from.key.clone()));
    source.password =
        source.password.or_else(|| mounted(set, &container, source.flags.get("root-password-file")?));
    let key_file = source
        .flags
        .get("auth-token")
        .and_then(|flag| flag.split(',').find_map(|option| option.strip_prefix("priv-key=")));
    source.token_key = key_file.and_then(|file| mounted(set, &container, file));
    source.pods = pods;
    hazards(host, set, &container, &source, report).await;
    Ok(source)
}

/// The flags in variables and arguments. Those in a script or a file are not found.
fn flags(container: &Container) -> BTreeMap<String, String> {
    let variables = container.env.iter().flatten().filter_map(|variable| {
        Some((variable.name.strip_prefix("ETCD_")?.to_lowercase().replace('_', "-"), variable.value.clone()?))
    });
    let words =
        container.command.iter().chain(&container.args).flatten().filter_map(|word| word.strip_prefix("--"));
    let arguments = words
        .map(|flag| flag.split_once('=').unwrap_or((flag, "true")))
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    variables.chain(arguments).collect()
}

/// The Secret and the key that are mounted as a file.
fn mounted(set: &StatefulSet, container: &Container, file: &str) -> Option<(String, String)> {
    let (directory, key) = file.rsplit_once('/')?;
    let mount = container
        .volume_mounts
        .iter()
        .flatten()
        .find(|mount| mount.mount_path.trim_end_matches('/') == directory)?;
    let volume = pod_spec(set)?.volumes.iter().flatten().find(|volume| volume.name == mount.name)?;
    let projected = || {
        volume
            .projected
            .as_ref()?
            .sources
            .iter()
            .flatten()
            .find_map(|source| Some(source.secret.as_ref()?.name.clone()))
    };
    Some((
        volume.secret.as_ref().and_then(|secret| secret.secret_name.clone()).or_else(projected)?,
        key.to_owned(),
    ))
}

/// What would work against the handover.
async fn hazards(
    host: &Host,
    set: &StatefulSet,
    container: &Container,
    source: &Source,
    report: &mut Report,
) {
    let mut add = |verdict, line: String| report.push((verdict, line));
    if let Some(owner) = set.owner_references().first() {
        add(
            Verdict::Refused,
            format!(
                "The operator of the {} {} would remove the new members. Stop it, and remove the StatefulSet's owner reference.",
                owner.kind, owner.name
            ),
        );
    }
    if source.flags.get("disaster-recovery").is_some_and(|value| value == "yes") {
        add(
            Verdict::Refused,
            "disasterRecovery would restore a snapshot when too few old members answer. Turn it off."
                .to_owned(),
        );
    }
    if let Some(release) = release(set) {
        match upgrade_hooks(host, release).await {
            Some(hooks) if hooks.is_empty() => {
                add(Verdict::Ok, format!("The release {release} has no hook for upgrades."));
            }
            Some(hooks) => add(
                Verdict::Refused,
                format!(
                    "The hook {} of helm upgrade may remove the new members. Turn it off; in Bitnami's chart: preUpgradeJob.enabled=false.",
                    hooks.join(", ")
                ),
            ),
            None => add(
                Verdict::Warn,
                format!(
                    "The hooks of the release {release} cannot be read. Do not upgrade it during the handover."
                ),
            ),
        }
        if !source.not_kept.is_empty() {
            add(
                Verdict::Warn,
                format!(
                    "helm uninstall deletes the Service {}, and a new one has another IP address. Give it the annotation helm.sh/resource-policy: keep in the chart's values.",
                    source.not_kept.join(" and ")
                ),
            );
        }
    }
    let is_synced = |key: &String| key.contains("argoproj.io/") || key.contains("fluxcd.io/");
    if set.labels().keys().chain(set.annotations().keys()).any(is_synced) {
        add(Verdict::Warn, "GitOps manages the StatefulSet, and would start stopped Pods again. Suspend it, or scale down in Git.".to_owned());
    }
    if host.objects::<NetworkPolicy>().labelled("").await.is_ok_and(|policies| !policies.is_empty()) {
        add(Verdict::Warn, "The namespace has NetworkPolicies. Old and new Pods must reach each other at the ports 2380 and 2382, and clients and the operator both at 2379.".to_owned());
    }
    if container.env_from.is_some() || source.flags.keys().any(|flag| flag == "config-file") {
        add(
            Verdict::Warn,
            "Flags in envFrom or a configuration file were not read. Copy them into extraArgs.".to_owned(),
        );
    }
}

/// Names of the Jobs that Helm runs for an upgrade. Its Secret has the release as JSON, packed by gzip, in base64.
async fn upgrade_hooks(host: &Host, release: &str) -> Option<Vec<String>> {
    let secret = host
        .objects::<Secret>()
        .labelled(&format!("owner=helm,status=deployed,name={release}"))
        .await
        .ok()?
        .pop()?;
    let ByteString(packed) =
        serde_json::from_value(String::from_utf8(secret.data?.remove("release")?.0).ok()?.into()).ok()?;
    let record: Value = serde_json::from_reader(std::io::BufReader::new(
        flate2::read::GzDecoder::new(packed.as_slice()).take(LARGEST_RELEASE),
    ))
    .ok()?;
    let hooks = record.get("hooks").and_then(Value::as_array).into_iter().flatten();
    let runs = |hook: &&Value| {
        hook["kind"] == "Job"
            && hook["events"].to_string().contains("-upgrade")
            && hook["name"].to_string().contains("etcd")
    };
    Some(hooks.filter(runs).filter_map(|hook| Some(hook["name"].as_str()?.to_owned())).collect())
}
