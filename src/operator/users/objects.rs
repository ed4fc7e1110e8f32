//! The reads and writes in Kubernetes for EtcdUsers.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Namespace, Pod, Secret};
use kube::api::{ApiResource, DynamicObject, ListParams, PatchParams};
use kube::{Api, ResourceExt};
use quorate_api::access::{AccessSpec, NamespaceAccess};
use quorate_api::condition::{READY, is_true};
use quorate_api::reason::Reason;
use quorate_api::user::UserStatus;
use quorate_api::{EtcdCluster, EtcdUser};
use quorate_client::error::chain;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::flags::CLIENT_PORT;
use quorate_etcd::read_limits::ReadLimits;
use quorate_plan::desired::Desired;
use quorate_plan::json;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::names::is_name;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::read_limits::read_limits;
use quorate_plan::tls::chains::{read_chains, rejects_server_certificate};
use quorate_plan::tls::credentials::{ClientCa, SecretState};
use quorate_plan::tls::{credentials, pem, user_certificates};
use quorate_plan::users::consent;
use quorate_plan::users::status::Obstacle;
use serde_json::Value;

use super::watch::cluster_of;
use crate::change::Key;
use crate::cluster::observe::objects::is_member_name;
use crate::context::Context;
use crate::failure::{ApplyError, ObserveError, Verb};
use crate::metrics::{Amount, ObjectGauge, Sample, boolean_series, one};
use crate::read::{list, read};
use crate::scope::Scope;
use crate::write::{create_with_inherited, publish_events, put_status, write};

/// The metrics of an EtcdUser.
#[derive(Clone, Debug, PartialEq)]
pub struct UserSample {
    pub ready: bool,
    /// Whether etcd enforces the user's permissions, as far as is known.
    pub enforced: bool,
    /// Bytes in the keys and values that the user may write.
    pub size_bytes: i64,
}

impl Sample for UserSample {
    const KIND: &'static str = "EtcdUser";
    const GAUGES: &'static [ObjectGauge<Self>] = &[
        ("user_ready", "1 while an EtcdUser's permissions and Secret are as its spec says.", |sample| {
            boolean_series(sample.ready)
        }),
        (
            "user_enforced",
            "0 while the auth of an EtcdUser's cluster is off, or its budget is not enforced.",
            |sample| boolean_series(sample.enforced),
        ),
        (
            "user_size_bytes",
            "Keys and values that an EtcdUser may write, without older revisions, as in its status.",
            |sample| one(Some(Amount::Whole(sample.size_bytes))),
        ),
    ];
}

/// The EtcdUsers of a cluster, and the names in etcd of those that this version cannot read.
pub(super) async fn list_users(
    context: &Context,
    scopes: &[Scope],
    cluster: &Key,
) -> Result<(Vec<EtcdUser>, BTreeSet<String>), ObserveError> {
    let mut users = Vec::new();
    let mut unreadable = BTreeSet::new();
    for scope in scopes {
        let api = scope.untyped(&context.client, &ApiResource::erase::<EtcdUser>(&()));
        for found in list("EtcdUsers", &api, &ListParams::default()).await? {
            if cluster_of(&found).as_ref() != Some(cluster) {
                continue;
            }
            let name = format!("{}/{}", found.namespace().unwrap_or_default(), found.name_any());
            let in_etcd = found.data.pointer("/status/user").and_then(Value::as_str).map(str::to_owned);
            match json::parse(&found) {
                Ok(user) => users.push(user),
                Err(error) => {
                    tracing::warn!(user = name, error = %chain(&error), "an EtcdUser of another version of Quorate is left as it is");
                    unreadable.extend(in_etcd.into_iter().chain([name]));
                }
            }
        }
    }
    Ok((users, unreadable))
}

pub(super) async fn read_cluster(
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
    let parsed = json::parse::<EtcdCluster>(&found).map_err(|error| chain(&error)).and_then(|cluster| {
        let desired = Desired::of(&cluster, &context.installation).map_err(|error| error.to_string())?;
        Ok((cluster, desired))
    });
    Ok(parsed.map_err(Obstacle::Invalid))
}

pub(super) async fn read_secret(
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

/// Root's certificate, and the CA of the users' certificates or why that cannot be used. The CA is `None` if the cluster has none.
pub(super) async fn read_certificates(
    context: &Context,
    desired: &Desired,
) -> Result<(Option<ClientIdentity>, Option<Result<ClientCa, String>>), ObserveError> {
    let read_named = async |name: &str| read_secret(context, &desired.namespace, name).await;
    let Some(supplied) = desired.secrets() else {
        let root = credentials::operator_identity(
            read_named(&names::operator_certificate(&desired.name)).await?.as_ref(),
        );
        let ca = match credentials::authority(read_named(&names::authority(&desired.name)).await?.as_ref()) {
            SecretState::Usable(authority) => Ok(ClientCa::of(&authority)),
            SecretState::Missing | SecretState::Damaged(_) => {
                Err("the cluster's CA is missing or damaged".to_owned())
            }
        };
        return Ok((root, Some(ca)));
    };
    // EtcdUsers get the CAs of the operator's Secret. They must keep their present CAs while it has none, or the wrong ones.
    let operator = read_named(&supplied.operator).await?;
    let server = read_named(&supplied.server).await?;
    let server_peer_operator = [server.clone(), None, operator.clone()];
    let chains = read_chains(&user_certificates::required(desired, &[]), &server_peer_operator, None);
    let has_wrong_cas = rejects_server_certificate(&chains);
    let root = credentials::operator_identity(operator.as_ref())
        .filter(|root| !has_wrong_cas && pem::is_loadable(&root.authority));
    let Some((ca, identity)) = desired.spec.tls.ca_secret_ref.as_ref().zip(root.as_ref()) else {
        return Ok((root, None));
    };
    let trust = String::from_utf8_lossy(&identity.authority).into_owned();
    let ca = ClientCa::own(read_named(&ca.name).await?.as_ref(), server.as_ref(), trust, context.now());
    Ok((
        root,
        Some(
            ca.map_err(|why| format!("the CA in spec.tls.caSecretRef of its cluster cannot be used: {why}")),
        ),
    ))
}

/// Whether the Secret of the operator's certificate still has these CAs.
pub(super) async fn still_trusts(context: &Context, (key, cas): &(Key, Vec<u8>)) -> bool {
    let found = read_secret(context, &key.namespace, &key.name).await.ok().flatten();
    credentials::operator_identity(found.as_ref()).is_some_and(|identity| identity.authority == *cas)
}

/// The consent for each namespace. Selectors cost one request each.
pub(super) async fn read_consents(
    context: &Context,
    access: &AccessSpec,
) -> Result<Vec<NamespaceAccess>, ObserveError> {
    let api = Api::<Namespace>::all(context.client.clone());
    let mut labels = BTreeMap::new();
    for selector in &access.namespace_selectors {
        let selected =
            ListParams::default().labels_from(&selector.match_labels.clone().into_iter().collect());
        let found = match read("Namespaces", api.list_metadata(&selected)).await {
            // No namespace can have a label that is not valid.
            Err(ObserveError::Read { source: kube::Error::Api(status), .. }) if status.code == 400 => {
                continue;
            }
            found => found?,
        };
        labels.extend(found.into_iter().map(|namespace| (namespace.name_any(), namespace.labels().clone())));
    }
    Ok(consent::consents(access, &labels))
}

/// The addresses of the running members, those in the Service first. A new cluster has none there before its users are synced.
/// Also returns the limits for reading their keys.
pub(super) async fn list_member_addresses(
    context: &Context,
    desired: &Desired,
) -> Result<(Vec<Address>, ReadLimits), ObserveError> {
    let voters = format!("{}={},{}", names::CLUSTER_UID, desired.uid, names::IN_BUDGET);
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let pods = list("Pods", &api, &ListParams::default().labels(&voters)).await?;
    let limits = read_limits(&pods);
    let mut pods: Vec<_> = pods
        .iter()
        .map(|pod| (pod.name_any(), MemberPod::of(pod, context.now())))
        .filter(|(_, pod)| pod.running)
        .collect();
    pods.sort_by_key(|(_, pod)| (pod.deleting, !pod.voter_label, !pod.ready));
    let address = |(name, pod): (String, MemberPod)| {
        let dial = std::net::SocketAddr::new(pod.ip?.parse().ok()?, CLIENT_PORT).to_string();
        Some(Address { dial, name: desired.address(&name) })
    };
    Ok((pods.into_iter().filter_map(address).collect(), limits))
}

/// The Pods of members that should stop, even those that are being deleted.
pub(super) async fn stopping_pods(context: &Context, desired: &Desired) -> Result<Vec<String>, ObserveError> {
    if !desired.stops_members() {
        return Ok(Vec::new());
    }
    let members = format!("{}={},{}", names::CLUSTER_UID, desired.uid, names::MEMBER);
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let pods = list("Pods", &api, &ListParams::default().labels(&members)).await?;
    // A copy of a member's Pod has its labels, and is never stopped.
    Ok(pods.iter().filter(|pod| is_member_name(desired, *pod)).map(ResourceExt::name_any).collect())
}

/// Creates the Secret of a user, or patches it if the manifest has no kind.
pub(super) async fn put_secret(
    context: &Context,
    user: &EtcdUser,
    manifest: &Value,
) -> Result<(), ApplyError> {
    let name = user.secret_name();
    let namespace = user.namespace().unwrap_or_default();
    if manifest.get("kind").is_some() {
        return create_with_inherited(context, &namespace, ObjectKind::Secret, manifest).await;
    }
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
    let parameters = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    let patch = kube::api::Patch::Merge(manifest);
    write(context, Verb::Patch, format!("Secret {name}"), api.patch(&name, &parameters, &patch))
        .await
        .map(drop)
}

/// Writes the status if it has changed, and an event if its reason has.
pub(super) async fn write_status(
    context: &Context,
    user: &mut EtcdUser,
    status: UserStatus,
) -> Result<(), ApplyError> {
    let namespace = user.namespace().unwrap_or_default();
    let name = user.name_any();
    if user.metadata.deletion_timestamp.is_none() {
        let sample = UserSample {
            ready: is_true(&status.conditions, READY),
            enforced: status.reason != Some(Reason::NotEnforced.to_string()),
            size_bytes: status.size_bytes.unwrap_or_default(),
        };
        context.metrics.set_sample(&namespace, &name, &sample);
    }
    let before = user.status.clone().unwrap_or_default();
    if before == status {
        return Ok(());
    }
    user.metadata.resource_version =
        put_status::<EtcdUser>(context, &namespace, &name, user.resource_version().as_deref(), &status)
            .await?
            .resource_version;
    let note = |reason: &str| Some((Reason::parse(reason)?, status.conditions.first()?.message.clone()));
    let mut notes = Vec::new();
    if status.reason != before.reason {
        notes.extend(status.reason.as_deref().and_then(note));
    }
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
    publish_events(context, user, notes).await;
    Ok(())
}
