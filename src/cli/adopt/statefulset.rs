//! Reads the description of an etcd from its StatefulSet, its Services and its Helm release.

use std::collections::BTreeSet;

use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::ResourceExt as _;
use kube::core::{Selector, SelectorExt as _};
use quorate_etcd::address::{ClientIdentity, own_client_url};
use quorate_etcd::credential_files::password;
use quorate_plan::observed::alias::{AliasState, selects_stateful_set};
use serde_json::{Value, json};

use super::release::{self, Release};
use super::settings::{Key, Settings, named_etcd};
use super::source::{Arguments, Report, Source, Verdict};
use super::steps::{Step, removal_steps};
use crate::connect::{Host, Options};
use crate::problem::Problem;

async fn read_secret_value(host: &Host, Key { secret, key }: &Key) -> Result<Option<Vec<u8>>, Problem> {
    Ok(host.objects::<Secret>().get(secret).await?.data.unwrap_or_default().remove(key).map(|value| value.0))
}

pub(super) async fn read_password(host: &Host, key: &Key) -> Result<String, Problem> {
    read_secret_value(host, key).await?.and_then(|value| password(&value).ok()).ok_or_else(|| {
        Problem::Other(format!(
            "the Secret {} has no text under {}; give --password-file",
            key.secret, key.key
        ))
    })
}

pub(super) async fn read_identity(
    host: &Host,
    source: &Source,
    secret: &str,
) -> Result<ClientIdentity, Problem> {
    let field = async |key: &str, otherwise: Option<Key>| {
        let found = match (
            read_secret_value(host, &Key { secret: secret.to_owned(), key: key.to_owned() }).await?,
            otherwise,
        ) {
            (None, Some(other)) => read_secret_value(host, &other).await?,
            (found, _) => found,
        };
        found.ok_or_else(|| {
            Problem::Other(format!(
                "the Secret {secret} has no {key}; name one with ca.crt, tls.crt and tls.key"
            ))
        })
    };
    let authority = field("ca.crt", source.file_of("trusted-ca-file")).await?;
    Ok(ClientIdentity {
        authority,
        certificate: field("tls.crt", None).await?,
        key: field("tls.key", None).await?,
    })
}

async fn find_stateful_set(host: &Host, arguments: &Arguments) -> Result<StatefulSet, Problem> {
    let all: Vec<StatefulSet> = host.objects().labelled("").await?;
    let is_meant = |set: &&StatefulSet| match &arguments.release {
        Some(wanted) => {
            release::release_name(set) == Some(wanted)
                && set.spec.as_ref().and_then(|spec| named_etcd(spec.template.spec.as_ref()?)).is_some()
        }
        None => set.metadata.name == arguments.statefulset,
    };
    let [set] = all.iter().filter(is_meant).collect::<Vec<_>>()[..] else {
        let name = |set: &StatefulSet| {
            set.name_any()
                + &release::release_name(set).map_or_default(|release| format!(" (release {release})"))
        };
        let names = all.iter().map(name).collect::<Vec<_>>().join(", ");
        let namespace = &host.namespace;
        let wanted =
            arguments.release.as_ref().or(arguments.statefulset.as_ref()).cloned().unwrap_or_default();
        return Err(Problem::Other(if all.is_empty() {
            format!("there is no StatefulSet in namespace {namespace}; choose the etcd's namespace with -n")
        } else {
            format!(
                "{wanted} matches no single StatefulSet of etcd in namespace {namespace}; name one of these with --statefulset: {names}"
            )
        }));
    };
    Ok(set.clone())
}

pub(super) async fn read_source(
    host: &Host,
    arguments: &Arguments,
    report: &mut Report,
) -> anyhow::Result<Source> {
    let set = find_stateful_set(host, arguments).await?;
    let name = set.name_any();
    let spec = set.spec.clone().unwrap_or_default();
    let pods: Vec<String> =
        (0..spec.replicas.unwrap_or(1).min(9)).map(|ordinal| format!("{name}-{ordinal}")).collect();
    let first_pod = host.objects::<Pod>().find(&format!("{name}-0")).await?;
    let first_pod = first_pod
        .filter(|pod| pod.status.as_ref().and_then(|status| status.phase.as_deref()) != Some("Pending"));
    let first_pod = first_pod.ok_or_else(|| {
        Problem::Other(format!("the Pod {name}-0 does not run; wait until the etcd serves"))
    })?;
    // Settings come from the Pod, which may be older than the template and has the values of its variables.
    // Placement and resources come from the template, which lacks what admission has added.
    let settings = Settings::read(host, &first_pod).await;
    let template = spec.volume_claim_templates.iter().flatten().next();
    let claim = match template {
        Some(template) => host
            .objects::<PersistentVolumeClaim>()
            .find(&format!("{}-{name}-0", template.name_any()))
            .await
            .ok()
            .flatten(),
        None => None,
    };
    let flags = settings.flags();
    let urls = |flag: &str| {
        flags.get(flag).iter().flat_map(|urls| urls.split(',')).map(str::to_owned).collect::<Vec<_>>()
    };
    let mut source = Source {
        advertised: own_client_url(&urls("initial-advertise-peer-urls"), &urls("advertise-client-urls"))
            .filter(|url| !url.contains('$'))
            .cloned(),
        claim: claim.as_ref().or(template).and_then(|claim| claim.spec.clone()).unwrap_or_default(),
        pod: spec.template.spec.clone().unwrap_or_default(),
        settings,
        pods,
        ..Source::default()
    };
    for service in host.objects::<Service>().labelled("").await? {
        let state = AliasState::of(Some(&service), &[]);
        if selects_stateful_set(&service, &set) && state.ports.is_some_and(|ports| !ports.is_empty()) {
            let is_governing_service = service.metadata.name == spec.service_name;
            if is_governing_service && !state.is_headless {
                report.push((Verdict::Warn, format!("The Service {} is not headless, so its Pods' names cannot lead to the members. Give the clients the Service's name first.", service.name_any())));
            }
            let hostnames =
                if is_governing_service && state.is_headless { source.pods.clone() } else { Vec::new() };
            source.services.push((service.name_any(), hostnames));
        }
    }
    source.services.sort_by_key(|(_, hostnames)| hostnames.len());
    let scheme = if arguments.tls_secret.is_some() { "https" } else { "http" };
    if (arguments.tls_secret.is_none() || source.advertised.is_none())
        && let Some((service, _)) = source.services.first()
    {
        source.endpoints.push(format!("{scheme}://{service}.{}.svc:2379", host.namespace));
    }
    report_hazards(host, &set, &source, report).await;
    if let Some(name) = release::release_name(&set) {
        match Release::read(host, &set).await {
            Ok(Some(release)) => {
                report_release(host, &arguments.connection, &set, &source, &release, report).await;
            }
            Ok(None) | Err(_) => report.push((
                Verdict::Warn,
                format!("The release {name} cannot be read. Do not upgrade it during the handover."),
            )),
        }
    }
    Ok(source)
}

/// Reports the settings and objects that would disturb the handover.
async fn report_hazards(host: &Host, set: &StatefulSet, source: &Source, report: &mut Report) {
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
    if source.settings.variable("ETCD_DISASTER_RECOVERY") == Some("yes") {
        add(
            Verdict::Refused,
            "disasterRecovery would restore a snapshot when too few old members answer. Turn it off, which restarts the Pods."
                .to_owned(),
        );
    }
    let retention = set
        .spec
        .as_ref()
        .and_then(|spec| spec.persistent_volume_claim_retention_policy.clone())
        .unwrap_or_default();
    if [retention.when_deleted, retention.when_scaled].iter().flatten().any(|what| what == "Delete") {
        add(Verdict::Warn, "The StatefulSet's persistentVolumeClaimRetentionPolicy deletes the old volumes when you stop the guests, or delete it.".to_owned());
    }
    let is_gitops_key = |key: &String| key.contains("argoproj.io/") || key.contains("fluxcd.io/");
    if set.labels().keys().chain(set.annotations().keys()).any(is_gitops_key) {
        add(Verdict::Warn, "GitOps manages the StatefulSet, and would start stopped Pods again. Suspend it. When you remove the etcd from Git, keep its Services and Secrets there.".to_owned());
    }
    let policies = host.objects::<NetworkPolicy>().labelled("").await.unwrap_or_default();
    if !policies.is_empty() {
        add(Verdict::Warn, "The namespace has NetworkPolicies. Old and new Pods must reach each other at the ports 2380 and 2382, and clients and the operator both at 2379.".to_owned());
    }
    let labels = set
        .spec
        .as_ref()
        .and_then(|spec| spec.template.metadata.as_ref()?.labels.clone())
        .unwrap_or_default();
    let protects = |policy: &&NetworkPolicy| {
        let selector =
            policy.spec.as_ref().and_then(|spec| Selector::try_from(spec.pod_selector.clone()?).ok());
        selector.is_some_and(|selector| !selector.selects_all() && selector.matches(&labels))
    };
    for policy in policies.iter().filter(protects) {
        add(
            Verdict::Warn,
            format!(
                "The NetworkPolicy {} selects the old Pods by their labels, and will not protect the members. Apply one for them first: deploy/examples/members-networkpolicy.yaml.",
                policy.name_any()
            ),
        );
    }
    // Few users may read kube-system, so a failure is ignored. The operator tests DNS itself before a guest stops.
    let dns = host.objects_in::<Deployment>(Some("kube-system")).find("kube-dns").await.ok().flatten();
    let containers = dns.and_then(|dns| dns.spec?.template.spec).unwrap_or_default().containers;
    if containers.iter().any(|container| container.name == "kubedns") {
        add(Verdict::Warn, "This Kubernetes has kube-dns, which may ignore EndpointSlices. The old Pods' names then cannot lead to the members, and the handover waits before the first guest stops. Give the clients the Service's name, and remove hostnames from the manifest.".to_owned());
    }
}

/// Reports what Helm would do to the etcd, and how the adoption ends.
async fn report_release(
    host: &Host,
    options: &Options,
    set: &StatefulSet,
    source: &Source,
    release: &Release,
    report: &mut Report,
) {
    let name = &release.name;
    report.push(match release.hooks("upgrade").as_slice() {
        [] => (Verdict::Ok, format!("The release {name} has no hook for upgrades.")),
        hooks => (Verdict::Warn, format!("The hook {} of helm upgrade may remove the new members. Upgrade the release {name} only as the last step says.", hooks.join(", "))),
    });
    let mut pods: Vec<Pod> = host.objects().labelled("").await.unwrap_or_default();
    pods.retain(|pod| !source.pods.contains(&pod.name_any()));
    let object = |(kind, name): &(String, String)| {
        let users: BTreeSet<String> = pods
            .iter()
            .filter(|pod| refers_to_object(&json!(pod.spec), kind, name))
            .map(workload_name)
            .collect();
        let users = Vec::from_iter(users).join(" and ");
        if users.is_empty() { format!("{kind} {name}") } else { format!("{kind} {name} (used by {users})") }
    };
    let hooks = release.hooks("delete").into_iter().map(|hook| format!("whatever the hook {hook} deletes"));
    let removed = release.objects.iter().map(object).chain(hooks).collect::<Vec<_>>().join(", ");
    let last = removal_steps(host, options, set, Some(release)).await.unwrap_or_default().pop();
    report.push((Verdict::Warn, match last {
        Some(Step::Manual(command)) => format!(
            "etcd is a part of the release {name}, whose next upgrade would start it again. Turning it off removes: {removed}. --follow keeps the Services and Secrets, and then the last step is: {command}"
        ),
        _ => format!("Do not run helm uninstall {name}. It would remove: {removed}. --follow deletes only the StatefulSet and Helm's records."),
    }));
}

/// The name of a Pod's owner, or its own.
fn workload_name(pod: &Pod) -> String {
    pod.owner_references().first().map_or_else(|| pod.name_any(), |owner| owner.name.clone())
}

/// Whether a part of a Pod's spec names a Secret or ConfigMap, or has a Service's name as a host.
fn refers_to_object(spec: &Value, kind: &str, name: &str) -> bool {
    match spec {
        Value::Object(fields) => fields.iter().any(|(field, value)| {
            let names = |key: &str| value.get(key).is_some_and(|found| found == name);
            field.to_lowercase().starts_with(&kind.to_lowercase()) && (names("name") || names("secretName"))
                || refers_to_object(value, kind, name)
        }),
        Value::Array(all) => all.iter().any(|value| refers_to_object(value, kind, name)),
        Value::String(text) => {
            kind == "Service"
                && text.contains(":2379")
                && text.split(['/', ':', '.', ',', '=', ' ']).any(|word| word == name)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}
