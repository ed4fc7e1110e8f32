//! The reads and writes in Kubernetes for EtcdUsers.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{ApiResource, DynamicObject, ListParams, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use quorate_api::condition::{READY, is_true};
use quorate_api::reason::Reason;
use quorate_api::user::UserStatus;
use quorate_api::{EtcdCluster, EtcdUser};
use quorate_client::error::chain;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::flags::CLIENT_PORT;
use quorate_plan::desired::Desired;
use quorate_plan::names;
use quorate_plan::names::is_name;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::tls::credentials;
use quorate_plan::tls::credentials::{CertificateAuthority, SecretState};
use quorate_plan::users::status::Obstacle;
use serde_json::Value;

use super::watch::cluster_of;
use crate::change::Key;
use crate::context::Context;
use crate::failure::{ApplyError, ObserveError};
use crate::metrics::{ObjectGauge, Sample, truth};
use crate::read::{list, read};
use crate::scope::Scope;
use crate::write::{publish, put_status, write};

/// The metrics of an EtcdUser.
#[derive(Clone, Debug, PartialEq)]
pub struct UserSample {
    pub ready: bool,
}

impl Sample for UserSample {
    const KIND: &'static str = "EtcdUser";
    const GAUGES: &'static [ObjectGauge<Self>] =
        &[("user_ready", "1 while an EtcdUser's permissions and Secret are as its spec says.", |sample| {
            truth(sample.ready)
        })];
}

/// The EtcdUsers of a cluster, and the names in etcd of those that this version cannot read.
pub(super) async fn users(
    context: &Context,
    scopes: &[Scope],
    cluster: &Key,
) -> Result<(Vec<EtcdUser>, BTreeSet<String>), ObserveError> {
    let (mut users, mut unreadable) = (Vec::new(), BTreeSet::new());
    for scope in scopes {
        let api = scope.untyped(&context.client, &ApiResource::erase::<EtcdUser>(&()));
        for found in list("EtcdUsers", &api, &ListParams::default()).await? {
            if cluster_of(&found).as_ref() != Some(cluster) {
                continue;
            }
            let name = format!("{}/{}", found.namespace().unwrap_or_default(), found.name_any());
            match found.try_parse() {
                Ok(user) => users.push(user),
                Err(error) => {
                    tracing::warn!(user = name, error = %chain(&error), "an EtcdUser of another version of Quorate is left as it is");
                    unreadable.insert(name);
                }
            }
        }
    }
    Ok((users, unreadable))
}

pub(super) async fn cluster(
    context: &Context,
    scopes: &[Scope],
    key: &Key,
) -> Result<Result<(EtcdCluster, Desired), Obstacle>, ObserveError> {
    let is_watched =
        scopes.iter().any(|scope| scope.namespace().is_none_or(|watched| watched == key.namespace));
    if !is_watched || !is_name(&key.namespace) || !is_name(&key.name) {
        return Ok(Err(Obstacle::Unwatched));
    }
    let api: Api<DynamicObject> =
        Api::namespaced_with(context.client.clone(), &key.namespace, &ApiResource::erase::<EtcdCluster>(&()));
    let Some(found) = read(&format!("EtcdCluster {key}"), api.get_opt(&key.name)).await? else {
        return Ok(Err(Obstacle::Missing));
    };
    let parsed = found.try_parse::<EtcdCluster>().map_err(|error| chain(&error)).and_then(|cluster| {
        let desired = Desired::of(&cluster, &context.installation).map_err(|error| error.to_string())?;
        Ok((cluster, desired))
    });
    Ok(parsed.map_err(Obstacle::Invalid))
}

pub(super) async fn secret(
    context: &Context,
    namespace: &str,
    name: &str,
) -> Result<Option<Secret>, ObserveError> {
    read(
        &format!("Secret {name}"),
        Api::<Secret>::namespaced(context.client.clone(), namespace).get_opt(name),
    )
    .await
}

/// Root's certificate, and the CAs if they are the operator's.
pub(super) async fn certificates(
    context: &Context,
    desired: &Desired,
) -> Result<(Option<ClientIdentity>, Option<CertificateAuthority>), ObserveError> {
    let root = desired
        .secrets()
        .map_or_else(|| names::operator_certificate(&desired.name), |secrets| secrets.operator.clone());
    let identity = credentials::operator_identity(secret(context, &desired.namespace, &root).await?.as_ref());
    if desired.secrets().is_some() {
        return Ok((identity, None));
    }
    Ok(
        match credentials::authority(
            secret(context, &desired.namespace, &names::authority(&desired.name)).await?.as_ref(),
        ) {
            SecretState::Usable(authority) => (identity, Some(authority)),
            SecretState::Missing | SecretState::Damaged(_) => (identity, None),
        },
    )
}

/// The voters that run, the ready ones first.
pub(super) async fn addresses(context: &Context, desired: &Desired) -> Result<Vec<Address>, ObserveError> {
    let voters = format!("{}={},{}={}", names::CLUSTER_UID, desired.uid, names::ROLE, names::VOTER);
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let pods = list("Pods", &api, &ListParams::default().labels(&voters)).await?;
    let mut pods: Vec<_> = pods
        .iter()
        .map(|pod| (pod.name_any(), MemberPod::of(pod, context.now())))
        .filter(|(_, pod)| pod.running)
        .collect();
    pods.sort_by_key(|(_, pod)| (pod.deleting, !pod.ready));
    let address = |(name, pod): (String, MemberPod)| {
        let dial = std::net::SocketAddr::new(pod.ip?.parse().ok()?, CLIENT_PORT).to_string();
        Some(Address { dial, name: desired.address(&name) })
    };
    Ok(pods.into_iter().filter_map(address).collect())
}

/// Creates the Secret of a user, or patches it if the manifest has no kind.
pub(super) async fn put_secret(
    context: &Context,
    user: &EtcdUser,
    manifest: &Value,
) -> Result<(), ApplyError> {
    let (name, field_manager) = (user.secret_name(), Some(names::MANAGER.to_owned()));
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &user.namespace().unwrap_or_default());
    let what = format!("Secret {name}");
    if manifest.get("kind").is_none() {
        let (parameters, patch) =
            (PatchParams { field_manager, ..PatchParams::default() }, kube::api::Patch::Merge(manifest));
        return write(context, "patch", what, api.patch(&name, &parameters, &patch)).await.map(drop);
    }
    let create = async {
        let secret = serde_json::from_value(manifest.clone()).map_err(kube::Error::SerdeError)?;
        api.create(&PostParams { field_manager, dry_run: false }, &secret).await
    };
    write(context, "create", what, create).await.map(drop)
}

/// Writes the status if it has changed, and an event if its reason has.
pub(super) async fn report(
    context: &Context,
    user: &mut EtcdUser,
    status: UserStatus,
) -> Result<(), ApplyError> {
    let (namespace, name) = (user.namespace().unwrap_or_default(), user.name_any());
    if user.metadata.deletion_timestamp.is_none() {
        context.metrics.tell(&namespace, &name, &UserSample { ready: is_true(&status.conditions, READY) });
    }
    let before = user.status.clone().unwrap_or_default();
    if before == status {
        return Ok(());
    }
    user.metadata.resource_version =
        put_status::<EtcdUser>(context, (&namespace, &name), user.resource_version().as_deref(), &status)
            .await?;
    let note = |reason: &str| Some((Reason::parse(reason)?, status.conditions.first()?.message.clone()));
    let mut notes: Vec<_> = status
        .reason
        .as_deref()
        .filter(|_| status.reason != before.reason)
        .and_then(note)
        .into_iter()
        .collect();
    if let Some(ends) = status
        .certificate_expires
        .as_ref()
        .filter(|ends| before.certificate_expires.as_ref().is_some_and(|old| old != *ends))
    {
        notes.push((
            Reason::CertificateRenewed,
            format!("the Secret {} has a new certificate, valid until {ends}", user.secret_name()),
        ));
    }
    publish(context, user, notes).await;
    Ok(())
}
