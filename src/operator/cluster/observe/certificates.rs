//! Reads the Secrets with certificates, and checks whether members already use and trust new ones while the CAs are being
//! replaced.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use futures::future::{join_all, try_join_all};
use futures::stream::FuturesUnordered;
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::reference::SecretRef;
use quorate_client::auth::AuthError;
use quorate_client::error::chain;
use quorate_client::handshake::{Handshake, probe};
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::survey::Survey;
use quorate_etcd::tls_failure::TlsFailure;
use quorate_etcd::users::fence_auth_user;
use quorate_mirror::switchover::fenced_keys::fence_ids;
use quorate_plan::desired::Desired;
use quorate_plan::names;
use quorate_plan::observed::member_volume::{Volume, holders};
use quorate_plan::observed::record::Record;
use quorate_plan::ownership::{Holder, holder};
use quorate_plan::tls::chains::read_chains;
use quorate_plan::tls::credentials::{
    Auth, ClientCa, Credentials, LeafKind, LeafState, Presented, RotationStage, SecretState,
};
use quorate_plan::tls::loaded_files::{Files, ObservedFiles};
use quorate_plan::tls::{credentials, pem, user_certificates};

use crate::auth_store::RootAccess;
use crate::cluster::apply::issue::issue_old_client;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::get;
use crate::state::Question;

/// Interval of the checks of etcd's auth while it matches the spec, because a user may change it by hand.
const AUTH_CHECK_INTERVAL: SignedDuration = SignedDuration::from_mins(5);
/// If a member has not answered whether auth is on within this time, the next member is asked, too.
const AUTH_REQUEST_STAGGER: std::time::Duration = std::time::Duration::from_millis(250);
/// Interval of the checks of mirrors' fences.
const FENCES_CHECK_INTERVAL: SignedDuration = SignedDuration::from_secs(30);
/// How long the leader may take to list the fences.
const FENCES_DEADLINE: std::time::Duration = std::time::Duration::from_secs(2);
/// Limit of the former members, counted from the newest, whose Secrets are searched.
const MAX_FORMER_MEMBERS: i32 = 1000;
/// Limit of the former members' Secrets that one reconcile reads.
const FORMER_SECRETS_PER_RECONCILE: usize = 8;

/// Reads all Secrets with certificates, and the Secret with the key for signed tokens.
pub(crate) async fn read_certificates(
    context: &Context,
    desired: &Desired,
    record: &Record,
    volumes: &BTreeMap<String, Volume>,
) -> Result<(Credentials, ObservedFiles), ObserveError> {
    if !desired.tls() {
        return Ok((Credentials::default(), ObservedFiles::default()));
    }
    let members = holders(desired, record, volumes);
    let (credentials, mut files) = if desired.secrets().is_some() {
        supplied_certificates(context, desired, &members).await?
    } else {
        let (credentials, of_former_members) = tokio::try_join!(
            own_certificates(context, desired, record, &members),
            find_secrets_of_former_members(context, desired, record, volumes),
        )?;
        (Credentials { of_former_members, ..credentials }, ObservedFiles::default())
    };
    // The Secret of a former member stays as long as its volume. It is read only for the metadata that it inherits.
    if desired.secrets().is_none() && context.inheritance.is_in_use() {
        let former_members = volumes.keys().filter(|name| !members.contains(name));
        let secrets: Vec<String> = former_members.map(|name| names::member_certificate(name)).collect();
        read_secrets(context, desired, &secrets).await?;
    }
    if let Some(jwt) = &desired.spec.auth.jwt {
        let api = Api::<Secret>::namespaced(context.client.clone(), &desired.namespace);
        let secret = match get(context, &api, &jwt.secret_ref.name).await {
            Err(error) if error.is_forbidden() => None,
            secret => secret?,
        };
        let cas = if desired.secrets().is_some() { files.in_secrets } else { Some(Files::default()) };
        files.in_secrets =
            cas.zip(secret).and_then(|(cas, secret)| cas.with_token_key(&secret, &desired.uid));
    }
    Ok((credentials, files))
}

/// Finds the Secrets of members that have no volume any more. Secrets cannot be listed, so each former name is tried until it has none.
async fn find_secrets_of_former_members(
    context: &Context,
    desired: &Desired,
    record: &Record,
    volumes: &BTreeMap<String, Volume>,
) -> Result<BTreeMap<String, String>, ObserveError> {
    let is_former = |name: &String| !volumes.contains_key(name) && !record.members.contains_key(name);
    let mut cleared = context.memory.members_without_secret(&desired.uid);
    cleared.retain(is_former);
    let unchecked: Vec<String> = (0..record.next_serial.min(MAX_FORMER_MEMBERS))
        .map(|earlier| names::member(&desired.name, record.next_serial - 1 - earlier))
        .filter(|name| record.cluster_id.is_some() && is_former(name) && !cleared.contains(name))
        .take(FORMER_SECRETS_PER_RECONCILE)
        .collect();
    let secrets: Vec<String> = unchecked.iter().map(|name| names::member_certificate(name)).collect();
    let mut found = BTreeMap::new();
    for (member, secret) in unchecked.into_iter().zip(read_secrets(context, desired, &secrets).await?) {
        let own =
            secret.filter(|secret| holder(&desired.name, &desired.uid, &secret.metadata) == Holder::Cluster);
        if let Some(uid) = own.and_then(|secret| secret.metadata.uid) {
            found.insert(member, uid);
        } else {
            cleared.insert(member);
        }
    }
    context.memory.set_members_without_secret(&desired.uid, cleared);
    Ok(found)
}

/// Reads the Secrets that the operator writes.
async fn own_certificates(
    context: &Context,
    desired: &Desired,
    record: &Record,
    members: &[String],
) -> Result<Credentials, ObserveError> {
    let wanted = credentials::wanted(desired, members);
    let mut names = vec![names::authority(&desired.name)];
    names.extend(wanted.iter().map(|leaf| leaf.secret.clone()));
    let kept = desired.spec.tls.ca_secret_ref.as_ref();
    names.extend(kept.map(|kept| kept.name.clone()));
    let mut secrets = read_secrets(context, desired, &names).await?.into_iter();
    let needed_until = context.now() + desired.lifetimes.renew_before * 3;
    let kept_ca = kept.map(|_| credentials::kept_ca(secrets.next_back().flatten().as_ref(), needed_until));
    let holder_of = |secret: &Secret| holder(&desired.name, &desired.uid, &secret.metadata);
    let stored = secrets.next().flatten();
    let authority = credentials::authority(stored.as_ref());
    let mut found = Credentials { authority, kept_ca, read_at: context.now(), ..Credentials::default() };
    if matches!(found.authority, SecretState::Usable(_)) {
        found
            .uids
            .extend(stored.as_ref().and_then(Secret::uid).map(|uid| (names::authority(&desired.name), uid)));
    }
    found.owners =
        stored.as_ref().filter(|secret| !matches!(holder_of(secret), Holder::Other(_))).map(|secret| {
            credentials::Owners {
                secret: names::authority(&desired.name),
                resource_version: secret.metadata.resource_version.clone().unwrap_or_default(),
                references: secret.metadata.owner_references.clone().unwrap_or_default(),
            }
        });
    // A Secret that was restored from a copy may have lost its labels. Its certificates then prove that it belongs to
    // this cluster.
    let is_usable = matches!(found.authority, SecretState::Usable(_));
    let unusable_holder = if is_usable { None } else { stored.as_ref().map(holder_of) };
    if let Some(holder @ (Holder::Earlier | Holder::Other(_))) = unusable_holder {
        found.taken.insert(names::authority(&desired.name), holder);
    }
    for (leaf, secret) in wanted.iter().zip(secrets) {
        let Some(secret) = secret else { continue };
        let holder = holder_of(&secret);
        let is_signed_by_own_ca =
            matches!(&found.authority, SecretState::Usable(of) if credentials::is_of(leaf, &secret, of));
        if holder != Holder::Cluster && !is_signed_by_own_ca {
            found.taken.insert(leaf.secret.clone(), holder);
            continue;
        }
        found.uids.insert(leaf.secret.clone(), secret.metadata.uid.clone().unwrap_or_default());
        match &leaf.kind {
            LeafKind::Operator => found.operator = credentials::operator_identity(Some(&secret)),
            LeafKind::Member(member) => {
                found.stored.extend(credentials::stored(&secret).map(|stored| (member.clone(), stored)));
            }
            LeafKind::Client => {}
        }
        let state = match &found.authority {
            SecretState::Usable(authority) => {
                let state = credentials::leaf(
                    leaf,
                    &secret,
                    authority,
                    desired.lifetimes.renew_before,
                    found.read_at,
                );
                // Without an owner the Secret would outlive the cluster that has adopted it.
                let is_orphan = record.cluster_id.is_some()
                    && secret.owner_references().is_empty()
                    && secret.labels().get(names::CLUSTER_UID).is_some_and(|uid| *uid != desired.uid);
                let orphaned = is_orphan.then(|| "they were issued for an earlier EtcdCluster".to_owned());
                match credentials::lacking_name(&secret, &desired.extra_certificate_names()).or(orphaned) {
                    Some(why) if matches!(state, LeafState::Good(_)) => LeafState::Renew(why),
                    Some(_) | None => state,
                }
            }
            SecretState::Missing | SecretState::Damaged(_) => LeafState::Unjudged,
        };
        found.leafs.insert(leaf.secret.clone(), state);
    }
    Ok(found)
}

/// Reads the Secrets of `spec.tls.secrets`. A member can start as soon as the Secrets that it mounts have all fields;
/// whether the certificates are valid is checked separately.
async fn supplied_certificates(
    context: &Context,
    desired: &Desired,
    members: &[String],
) -> Result<(Credentials, ObservedFiles), ObserveError> {
    // The first three are the server, peer and operator Secrets, in this order.
    let supplied = user_certificates::required(desired, members);
    let names: Vec<String> = supplied.iter().map(|supplied| supplied.secret.to_owned()).collect();
    let secrets = read_secrets(context, desired, &names).await?;
    let now = context.now();
    let mut found = Credentials {
        read_at: now,
        problems: user_certificates::problems(&supplied, &secrets, desired.lifetimes.renew_before, now),
        hints: user_certificates::hints(&supplied, &secrets, now),
        file_warning: user_certificates::file_warning(&supplied, &secrets),
        ..Credentials::default()
    };
    let can_be_mounted =
        secrets.iter().take(2).all(|secret| secret.as_ref().is_some_and(user_certificates::is_complete));
    if can_be_mounted {
        let leafs = members.iter().map(|member| (names::member_certificate(member), LeafState::Unjudged));
        found.leafs.extend(leafs);
    }
    // If a Secret is damaged, the kubelets are not asked to update the mounted files at once.
    if can_be_mounted && user_certificates::are_usable(desired, &found.problems, now) {
        let stored = credentials::user_secrets_content(secrets.iter().take(2).flatten(), found.read_at);
        found.stored.extend(members.iter().map(|member| (member.clone(), stored.clone())));
    }
    found.operator = credentials::operator_identity(secrets.get(2).and_then(Option::as_ref));
    found.trust = secrets.get(2).and_then(Option::as_ref).and_then(pem::trust);
    let server = secrets.first().and_then(Option::as_ref);
    found.bypass = user_certificates::describe_gateway_bypass(desired, server);
    let mut users_ca = None;
    if let Some(SecretRef { name }) = &desired.spec.tls.ca_secret_ref {
        let ca = get(context, &Api::<Secret>::namespaced(context.client.clone(), &desired.namespace), name)
            .await?;
        let checked = ClientCa::own(ca.as_ref(), server, found.trust.clone().unwrap_or_default(), now);
        if checked.is_ok() {
            users_ca = ca.map(|ca| (name.as_str(), ca));
        }
        found.users_ca = Some(checked);
    }
    let peer = secrets.get(1).and_then(Option::as_ref);
    let files = ObservedFiles {
        in_secrets: server.zip(peer).and_then(|(server, peer)| Files::with_cas(server, peer)),
        chains: read_chains(&supplied, &secrets, users_ca.as_ref().map(|(name, ca)| (*name, ca))),
    };
    Ok((found, files))
}

async fn read_secrets(
    context: &Context,
    desired: &Desired,
    names: &[String],
) -> Result<Vec<Option<Secret>>, ObserveError> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &desired.namespace);
    let requests = names.iter().map(|name| get(context, &api, name));
    try_join_all(requests).await
}

/// Asks members what the Secrets do not show: which certificates they serve and trust, whether auth is on, and which mirrors have
/// fenced the cluster.
pub(crate) async fn ask_about_tls_and_auth(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    credentials: &Credentials,
    addresses: &BTreeMap<String, Address>,
) -> (BTreeMap<String, Presented>, Option<Auth>, Option<Vec<String>>) {
    tokio::join!(
        probe_served_certificates(context, credentials, addresses),
        ask_for_auth_state(context, desired, status, credentials, addresses),
        ask_for_fences(context, desired, status, credentials, addresses),
    )
}

async fn probe_served_certificates(
    context: &Context,
    credentials: &Credentials,
    addresses: &BTreeMap<String, Address>,
) -> BTreeMap<String, Presented> {
    let (SecretState::Usable(authority), Some(identity)) = (&credentials.authority, &credentials.operator)
    else {
        return BTreeMap::new();
    };
    let old = match authority.stage {
        RotationStage::Settled => return BTreeMap::new(),
        RotationStage::Overlap(_) => None,
        RotationStage::Retiring => match issue_old_client(authority, context.now()) {
            Ok(old) => old,
            Err(error) => {
                tracing::warn!(error = %chain(&error), "cannot find out which certificate authorities the members trust");
                None
            }
        },
    };
    let ask = async |(name, address): (&String, &Address)| {
        let wanted = credentials.stored.get(name).map(|stored| stored.server.clone());
        let served = probe(address, identity).await;
        let current = wanted.is_some_and(|wanted| served == Handshake::Accepted(wanted));
        let accepts_old = match &old {
            Some(old) => accepts_certificate(address, old).await,
            None => None,
        };
        (name.clone(), Presented { current, accepts_old })
    };
    join_all(addresses.iter().map(ask)).await.into_iter().collect()
}

/// Finds running members that answer nothing because the TLS handshake fails.
pub(crate) async fn tls_failures(
    context: &Context,
    desired: &Desired,
    credentials: &Credentials,
    addresses: &BTreeMap<String, Address>,
    survey: &Survey,
) -> BTreeMap<String, TlsFailure> {
    let Some(identity) = &credentials.operator else { return BTreeMap::new() };
    // The operator's own certificates fail for all members or for none, and one ill member must not delay the observation.
    if desired.secrets().is_none() && survey.values().any(Result::is_ok) {
        return BTreeMap::new();
    }
    let silent = addresses.iter().filter(|(name, _)| survey.get(*name).is_some_and(Result::is_err));
    let ask = async |(name, address): (&String, &Address)| {
        Some((name.clone(), context.etcd.tls_failure(address.clone(), identity.clone()).await?))
    };
    join_all(silent.map(ask)).await.into_iter().flatten().collect()
}

/// The members that refuse the operator's certificate because they do not know its CA: etcd reads the trusted CAs only when it
/// starts. If the Secrets do not match each other, no member is returned, because a restart would not help.
pub(crate) fn refused_by(
    desired: &Desired,
    credentials: &Credentials,
    failures: &BTreeMap<String, TlsFailure>,
) -> BTreeSet<String> {
    if !user_certificates::are_usable(desired, &credentials.problems, credentials.read_at) {
        return BTreeSet::new();
    }
    let refusing = failures.iter().filter(|(_, failure)| **failure == TlsFailure::UnknownCa);
    refusing.map(|(name, _)| name.clone()).collect()
}

async fn accepts_certificate(address: &Address, identity: &ClientIdentity) -> Option<bool> {
    match probe(address, identity).await {
        Handshake::Accepted(_) => Some(true),
        Handshake::UnknownAuthority => Some(false),
        Handshake::WrongName(_) | Handshake::InvalidCertificate(_) | Handshake::Failed(_) => None,
    }
}

/// Asks the leader for the fences of mirrors, which have an effect only with auth.
async fn ask_for_fences(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    credentials: &Credentials,
    addresses: &BTreeMap<String, Address>,
) -> Option<Vec<String>> {
    let status = status.filter(|status| status.handover.is_none())?;
    let identity = credentials.operator.as_ref()?;
    if !matches!(status.auth.as_deref().and_then(Auth::of), Some(Auth::On | Auth::ForFence)) {
        return Some(Vec::new());
    }
    let leader = addresses.get(status.leader.as_ref()?)?;
    if !context.memory.is_due(&desired.uid, Question::Fences, FENCES_CHECK_INTERVAL) {
        return None;
    }
    let asked = context.auth_store.list_mirror_keys(RootAccess { address: leader, identity });
    let keys = tokio::time::timeout(FENCES_DEADLINE, asked).await.ok()??;
    Some(fence_ids(keys.iter().map(Vec::as_slice)))
}

/// Whether the cluster has begun with data that decide about auth, and has not been asked for it yet.
fn has_unknown_auth(desired: &Desired, status: &EtcdClusterStatus) -> bool {
    let began_with_data =
        desired.spec.start_from.is_some() || desired.adopt.is_some() || status.restored_from.is_some();
    began_with_data
        && desired.spec.auth.enabled.is_none()
        && status.cluster_id.is_some()
        && status.auth.is_none()
}

/// Asks for the state of etcd's auth: always while it differs from the spec, and every [`AUTH_CHECK_INTERVAL`] while it is on as
/// wanted. Nothing is asked during a handover, or while auth is neither wanted nor known to be on, unless a mirror's fence may
/// turn it on, or the data of a backup may have it.
async fn ask_for_auth_state(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    credentials: &Credentials,
    addresses: &BTreeMap<String, Address>,
) -> Option<Auth> {
    if status.is_some_and(|status| status.handover.is_some()) {
        return None;
    }
    let identity = credentials.operator.as_ref()?;
    let last_state = status.and_then(|status| status.auth.as_deref()).and_then(Auth::of);
    let wanted = desired.wants_auth;
    let is_off = last_state.is_none_or(|last_state| last_state == Auth::Off);
    let is_inherited = !wanted && status.is_some_and(|status| has_unknown_auth(desired, status));
    let never_used = !wanted && is_off && !desired.is_mirror_site && !is_inherited;
    // The client's user of an adopted cluster is created when spec.handover is removed.
    let awaits_end_of_handover = last_state == Some(Auth::Unfinished) && desired.spec.handover.is_some();
    let awaits_auth = status.is_some_and(EtcdClusterStatus::awaits_auth);
    // An agent that does not know yet that the spec has auth turns it off when it lifts its fence (F5).
    let is_fenced = status.is_some_and(|status| !status.fenced_by.is_empty());
    let is_on = !awaits_auth && !is_fenced && (last_state == Some(Auth::On) || awaits_end_of_handover);
    let is_settled =
        if wanted { is_on } else { !is_inherited && (is_off || last_state == Some(Auth::ForFence)) };
    let interval =
        if desired.is_mirror_site || !wanted { FENCES_CHECK_INTERVAL } else { AUTH_CHECK_INTERVAL };
    if never_used || (is_settled && !context.memory.is_due(&desired.uid, Question::Auth, interval)) {
        return None;
    }
    let user = names::client_certificate(&desired.name);
    let ask = async |address: &Address| {
        let member = RootAccess { address, identity };
        if !context.auth_store.is_auth_enabled(member).await? {
            // The status names no state until the spec or a fence has used auth.
            return Ok::<_, AuthError>((wanted || is_inherited || last_state.is_some()).then_some(Auth::Off));
        }
        if !wanted {
            // The record of a fence is written before auth is turned on, and so is read afterwards.
            let keys = context.auth_store.list_mirror_keys(member).await.ok_or(AuthError::Deadline)?;
            if keys.iter().any(|key| fence_auth_user(key).is_some()) {
                return Ok(Some(Auth::ForFence));
            }
            if last_state == Some(Auth::ForFence) {
                return Ok(Some(Auth::LeftByFence));
            }
            if !is_inherited {
                // Auth that a user has turned on by hand stays.
                return Ok((!is_off).then_some(Auth::On));
            }
        }
        let is_finished = last_state == Some(Auth::On) || context.auth_store.has_role(member, &user).await?;
        Ok(Some(if is_finished { Auth::On } else { Auth::Unfinished }))
    };
    // An ill member must not delay the observation, which its clients wait for.
    let in_turn = async |(turn, address): (u32, &Address)| {
        tokio::time::sleep(AUTH_REQUEST_STAGGER * turn).await;
        ask(address).await
    };
    let mut answers: FuturesUnordered<_> = (0..).zip(addresses.values()).map(in_turn).collect();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(found) => return found,
            Err(error) => {
                tracing::debug!(error = %chain(&error), "a member has not answered whether auth is on");
            }
        }
    }
    None
}
