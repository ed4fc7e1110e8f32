//! Asks the guests of a handover. Their client URLs come from the member list, else from the status, else from the endpoints.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::Api;
use quorate_api::handover::{Goal, HandoverSpec};
use quorate_client::handshake::{Handshake, probe};
use quorate_etcd::MemberId;
use quorate_etcd::address::{Address, ClientIdentity, Login};
use quorate_etcd::credential_files;
use quorate_etcd::error::MemberError;
use quorate_etcd::membership::Members;
use quorate_etcd::survey::{Answer, ListedMember};
use quorate_plan::desired::Desired;
use quorate_plan::facts::aliases;
use quorate_plan::facts::refusal::ANOTHER_MEMBER;
use quorate_plan::names;
use quorate_plan::names::is_name;
use quorate_plan::observed::Observed;
use quorate_plan::observed::guests::{Access, AskedGuest, GuestPod, PodName, Route, client_url, host};
use quorate_plan::tls::credentials::{SecretState, operator_identity};

use super::guest_keys::compare_guest_keys;
use super::silence::listening_time;
use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::{get, read};

/// Deadline for a member's own member list, which it has in memory.
const LOCAL_LIST_DEADLINE: Duration = Duration::from_secs(1);
/// How long a StatefulSet may take to create a guest's Pod again.
const POD_RECREATION_WAIT: Duration = Duration::from_secs(2);

/// Adds the guests to an observation of the members.
pub(super) async fn observe_guests(
    context: &Context,
    desired: &Desired,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    let Some(handover) = &desired.spec.handover else { return Ok(()) };
    match read_guest_access(context, desired, handover, observed).await? {
        Ok(access) => observed.guests.access = access,
        Err(why) => observed.guests.bad_secret = Some(why),
    }
    let urls =
        observed.listed().map_or_else(|| observed.record.guests.clone(), |listed| urls_in(desired, listed));
    if let [Some(url)] = urls.values().collect::<Vec<_>>()[..]
        && observed.record.voters(&desired.name) > 0
    {
        pin_guest_addresses(context, desired, &mut observed.guests.access, url).await?;
    }
    observed.guests.asked = ask_all(context, desired, &mut observed.guests.access, urls).await?;
    if observed.listed().is_none()
        && (observed.record.cluster_id.is_none() || !observed.record.guests.is_empty())
    {
        ask_through_endpoints(context, desired, handover, observed).await?;
    }
    // A guest in another namespace may have the name of a member.
    let answers =
        observed.survey.values_mut().chain(observed.guests.asked.values_mut().map(|guest| &mut guest.answer));
    for member in
        answers.flatten().filter_map(|answer| answer.quorum.as_mut()).flat_map(|quorum| &mut quorum.members)
    {
        if desired.is_guest(&member.peer_urls) && names::serial(&desired.name, &member.name).is_some() {
            member.name = host(member);
        }
    }
    // Asks whom the leader hears from. Its list of connections would not do: that keeps a peer from which the member has caught
    // up, even after the peer has ended.
    let leader = observed
        .known_answers()
        .find(|(_, answer)| answer.quorum.is_some() && answer.leader == Some(answer.member_id));
    let leader = leader.and_then(|(name, _)| observed.addresses.get(name).cloned());
    if let Some(leader) = leader
        && observed.record.guests.keys().any(|id| observed.guest_answer(*id).is_none())
    {
        observed.guests.heard = context.etcd.heard(leader, listening_time(desired)).await.ok();
    }
    let keys = context.memory.take(&desired.uid, |state| &mut state.guest_keys);
    let keys = compare_guest_keys(keys, &context.etcd, desired, observed, context.now()).await;
    context.memory.change(&desired.uid, |state| state.guest_keys = keys);
    Ok(())
}

/// The local member list of a cluster's only member, if that does not read with quorum; otherwise empty. Only in a cluster of one does
/// etcd allow adding a voter that ends quorum.
pub(super) async fn without_quorum(context: &Context, observed: &Observed) -> Vec<ListedMember> {
    let members: Vec<_> = observed.record.members.iter().collect();
    let ([(name, id)], None) = (members.as_slice(), observed.listed()) else { return Vec::new() };
    let Some(Route { address, identity, .. }) = observed.route(name) else { return Vec::new() };
    let listed =
        tokio::time::timeout(LOCAL_LIST_DEADLINE, context.etcd.local_list(address, identity)).await.ok();
    listed.filter(|listed| listed.iter().any(|member| member.id == **id)).unwrap_or_default()
}

fn urls_in(desired: &Desired, listed: &[ListedMember]) -> BTreeMap<MemberId, Option<String>> {
    listed
        .iter()
        .filter(|member| desired.is_guest(&member.peer_urls))
        .map(|member| (member.id, client_url(member)))
        .collect()
}

async fn read_secret(
    context: &Context,
    desired: &Desired,
    name: &str,
) -> Result<Option<Secret>, ObserveError> {
    get(context, &Api::namespaced(context.client.clone(), &desired.namespace), name).await
}

async fn read_guest_access(
    context: &Context,
    desired: &Desired,
    handover: &HandoverSpec,
    observed: &Observed,
) -> Result<Result<Access, String>, ObserveError> {
    let prefers_tls = handover.endpoints.iter().any(|url| url.starts_with("https://"));
    let mut access =
        Access { identity: observed.credentials.operator.clone(), prefers_tls, ..Access::default() };
    let field =
        |secret: &Option<Secret>, key: &str| Some(secret.as_ref()?.data.as_ref()?.get(key)?.0.clone());
    if let Some(reference) = &handover.auth_secret_ref {
        let found = read_secret(context, desired, &reference.name).await?;
        // Both fields are often made from files.
        let text = |key| credential_files::password(&field(&found, key)?).ok();
        let Some((user, password)) = text("username").zip(text("password")) else {
            return Ok(Err(format!("{} is missing, or lacks username or password", reference.name)));
        };
        access.login = Some(Login { user, password });
    }
    if let Some(reference) = &handover.tls_secret_ref {
        let found = read_secret(context, desired, &reference.name).await?;
        let Some(authority) = field(&found, "ca.crt") else {
            return Ok(Err(format!("{} is missing, or lacks ca.crt", reference.name)));
        };
        let [certificate, key] = ["tls.crt", "tls.key"].map(|key| field(&found, key).unwrap_or_default());
        access.identity = Some(ClientIdentity { authority, certificate, key });
    }
    Ok(Ok(access))
}

/// Asks the endpoints for the member list, and then the guests in it.
async fn ask_through_endpoints(
    context: &Context,
    desired: &Desired,
    handover: &HandoverSpec,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    let guests = &mut observed.guests;
    let etcd = context.etcd.as_ref();
    qualify_short_names(context, desired, &mut guests.access, &handover.endpoints).await;
    let routes: Vec<Route> = handover.endpoints.iter().filter_map(|url| guests.access.route(url)).collect();
    let answers = join_all(routes.iter().map(|route| ask(etcd, route.clone()))).await;
    let best = routes
        .into_iter()
        .zip(answers)
        .max_by_key(|(_, answer)| answer.as_ref().ok().map(|answer| answer.quorum.is_some()));
    let Some((Route { address, identity, login }, entry)) = best else { return Ok(()) };
    let listed = entry.as_ref().ok().and_then(|entry| entry.quorum.clone()).map(|quorum| quorum.members);
    if let Some(listed) = &listed {
        guests.asked = ask_all(context, desired, &mut guests.access, urls_in(desired, listed)).await?;
    }
    if observed.record.cluster_id.is_none() && entry.is_ok() {
        let key =
            format!("/registry/{}/etcdclusters/{}/{}", quorate_api::GROUP, desired.namespace, desired.name);
        guests.inspection =
            Some(context.etcd_as(login).inspect(address, identity, (key, desired.uid.clone())).await);
    }
    guests.entry = Some(entry);
    let peer =
        listed.iter().flatten().flat_map(|member| &member.peer_urls).find(|url| url.starts_with("https://"));
    if observed.record.cluster_id.is_none()
        && !handover.auto_tls
        && let Some(url) = peer
        && let Some(peer) = observed.guests.access.address(url)
    {
        observed.guests.distrust = probe_peer_trust(context, desired, observed, &peer).await?;
    }
    Ok(())
}

/// Tests whether a guest accepts the members' peer certificate, and returns why not. With the operator's own CA, the members may
/// have no certificate yet, and only the guest's certificate can be checked against the CA.
async fn probe_peer_trust(
    context: &Context,
    desired: &Desired,
    observed: &Observed,
    peer: &Address,
) -> Result<Option<String>, ObserveError> {
    let identity = match (desired.secrets(), &observed.credentials.authority, &observed.credentials.operator)
    {
        (Some(secrets), ..) => {
            operator_identity(read_secret(context, desired, &secrets.peer).await?.as_ref())
        }
        (None, SecretState::Usable(authority), Some(own)) => Some(ClientIdentity {
            authority: authority.peer.pair.certificate.clone().into_bytes(),
            ..own.clone()
        }),
        (None, ..) => None,
    };
    let Some(identity) = identity else { return Ok(Some("the members have no certificates yet".to_owned())) };
    Ok(match probe(peer, &identity).await {
        Handshake::UnknownAuthority if desired.secrets().is_some() => {
            Some(format!("{} does not know the members' CA", peer.name))
        }
        Handshake::WrongName(why) | Handshake::InvalidCertificate(why) => {
            Some(format!("{}: {why}", peer.name))
        }
        // A NetworkPolicy may let members in, and not the operator.
        Handshake::Accepted(_) | Handshake::UnknownAuthority | Handshake::Failed(_) => None,
    })
}

/// Whether a host name has at most two labels, so that what it leads to depends on the namespace of the client.
fn is_short(name: &str) -> bool {
    name.split('.').count() <= 2 && name.split('.').all(is_name)
}

/// Dials short names in the cluster's namespace. The guests' peers resolve them there first, but the operator runs elsewhere.
async fn qualify_short_names(context: &Context, desired: &Desired, access: &mut Access, urls: &[String]) {
    let names = urls.iter().filter_map(|url| Some(Address::of_url(url)?.name));
    let short = names.filter(|name| is_short(name) && !access.dialled.contains_key(name));
    let find = async |name: String| {
        let qualified = format!("{name}.{}.svc", desired.namespace);
        (!context.etcd.resolve(qualified.clone()).await.is_empty()).then_some((name, qualified))
    };
    let found = join_all(short.map(find)).await;
    access.dialled.extend(found.into_iter().flatten());
}

/// An alias makes the last guest's name lead to the members, too. So that guest is dialled at the address of its Pod.
async fn pin_guest_addresses(
    context: &Context,
    desired: &Desired,
    access: &mut Access,
    url: &str,
) -> Result<(), ObserveError> {
    if aliases::has_pod_name(desired, url)
        && let Some(address) = Address::of_url(url)
    {
        let ip = read_guest_pod(context, desired, url).await?.and_then(|pod| pod.ip);
        let host = ip.map(|ip| if ip.contains(':') { format!("[{ip}]") } else { ip });
        access.dialled.extend(host.map(|host| (address.name, host)));
    }
    Ok(())
}

async fn ask_all(
    context: &Context,
    desired: &Desired,
    access: &mut Access,
    urls: BTreeMap<MemberId, Option<String>>,
) -> Result<BTreeMap<MemberId, AskedGuest>, ObserveError> {
    qualify_short_names(context, desired, access, &urls.values().flatten().cloned().collect::<Vec<_>>())
        .await;
    let access = &*access;
    let reachable = urls.into_iter().filter_map(|(id, url)| Some((id, access.route(url.as_ref()?)?, url?)));
    let ask_one = async |(id, route, url): (MemberId, Route, String)| {
        let metrics = context.etcd.guest_metrics(route.address.clone(), route.identity.clone());
        let (answer, metrics) = tokio::join!(ask_listed(context.etcd.as_ref(), route, id), metrics);
        // Only its Pod shows that a short name is a Pod's.
        let is_short = Address::of_url(&url).is_some_and(|address| is_short(&address.name));
        let needs_pod = answer.is_err() || desired.goal() == Some(Goal::Give) || is_short;
        let pod = if needs_pod { read_guest_pod(context, desired, &url).await? } else { None };
        // A StatefulSet creates a Pod again at once, so a guest that restarts lacks one only for a moment.
        let pod = if answer.is_err() && pod.is_none() {
            tokio::time::sleep(POD_RECREATION_WAIT).await;
            read_guest_pod(context, desired, &url).await?
        } else {
            pod
        };
        Ok((id, AskedGuest { url, answer, metrics, pod }))
    };
    join_all(reachable.map(ask_one)).await.into_iter().collect()
}

/// The Pod of a guest. One in a namespace that the operator may not read counts as none.
async fn read_guest_pod(
    context: &Context,
    desired: &Desired,
    url: &str,
) -> Result<Option<GuestPod>, ObserveError> {
    let Some(PodName { namespace, pod: name, .. }) = PodName::of_url(url, &desired.namespace)
        .filter(|name| is_name(&name.namespace) && is_name(&name.pod))
    else {
        return Ok(None);
    };
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
    match read(&format!("Pod {name}"), pods.get_opt(&name)).await {
        Err(error) if error.is_forbidden() => Ok(None),
        found => Ok(found?.map(|pod| GuestPod { ip: pod.status.and_then(|status| status.pod_ip) })),
    }
}

/// Asks the guest with this ID. The name of a stopped guest leads to the members, so an answer with another ID is an error.
pub(crate) async fn ask_listed(
    etcd: &dyn Members,
    route: Route,
    id: MemberId,
) -> Result<Answer, MemberError> {
    let answer = ask(etcd, route).await?;
    (answer.member_id == id).then_some(answer).ok_or_else(|| MemberError::other(ANOTHER_MEMBER))
}

/// Asks one guest for its status and its view of the cluster.
pub async fn ask(
    etcd: &dyn Members,
    Route { address, identity, login }: Route,
) -> Result<Answer, MemberError> {
    let logged_in = login.map(|login| etcd.with_login(login));
    let mut answers =
        logged_in.as_deref().unwrap_or(etcd).survey([(String::new(), address)].into(), identity).await;
    answers.pop_first().map_or_else(|| Err(MemberError::other("it was not asked")), |(_, answer)| answer)
}
