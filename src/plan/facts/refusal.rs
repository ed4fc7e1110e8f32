//! Why no member may join a running etcd. The operator and `kubectl quorate adopt` use the same checks.

use std::collections::BTreeSet;

use quorate_api::handover::Goal;
use quorate_api::quantity::format_bytes;
use quorate_etcd::ClusterId;
use quorate_etcd::key::escaped;
use quorate_etcd::survey::{Inspection, ListedMember, Tokens};

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::desired::Desired;
use crate::observed::Inputs;
use crate::observed::guests::{Guests, KeyHashes, host};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "This EtcdCluster has begun as a new, empty cluster. Delete it, and create it again with spec.handover."
    )]
    Bootstraps,
    #[error(
        "No member has joined, so there is nothing to give. Delete the EtcdCluster, with spec.deletionProtection false."
    )]
    NothingToGive,
    #[error("A Secret of spec.handover cannot be used: {0}. Correct it.")]
    Secret(String),
    #[error(
        "The endpoints of the running etcd do not serve: {0}. Check them, root's password or certificate, and NetworkPolicies."
    )]
    Unreachable(String),
    #[error("This etcd is cluster {found}, not {wanted}. Correct spec.handover.clusterID or endpoints.")]
    WrongId { found: ClusterId, wanted: String },
    #[error("The member at {0} matches none of spec.handover.peers. Add its peer URL, or remove the member.")]
    NotAGuest(String),
    #[error("{guest} does not serve: {why}. Repair the cluster first.")]
    Ill { guest: String, why: String },
    #[error("etcd has raised an alarm. Repair the cluster first; etcdctl alarm list names it.")]
    Alarm,
    #[error("etcd {0} has no learners. Upgrade it to 3.4, or use spec.startFrom.")]
    TooOld(String),
    #[error("The guests run etcd {runs}. Set spec.version to {minor}, and upgrade afterwards.")]
    OtherMinor { runs: String, minor: String },
    #[error("spec.quotaBackend is below the guests' {}, and a member that reaches it stops all writes. Raise it.", format_bytes(*.0) )]
    Quota(u64),
    #[error("{}", if *.is_on { AUTH_ON } else { AUTH_OFF })]
    Auth { is_on: bool },
    #[error("{}", if *.0 == Tokens::Signed { SIGNED_TOKENS } else { SIMPLE_TOKENS })]
    Tokens(Tokens),
    #[error("The guests' peer URLs use http. Add Peers to spec.tls.plain.")]
    PlainPeers,
    #[error(
        "Members and guests would not accept each other's peer certificates: {0}. Use spec.tls.secrets with certificates of the guests' CA, or spec.handover.autoTLS if they have none."
    )]
    Distrust(String),
    #[error("The peer URL {0} cannot be reached from other Pods. Change it with etcdctl member update.")]
    LocalUrl(String),
    #[error(
        "With TLS, Quorate's members demand a certificate of every client. Give the clients one first, and the operator, too."
    )]
    NoClientCertificate,
    #[error("Keys of the v2 API are not carried over. Migrate and delete them first.")]
    V2Keys,
    #[error(
        "This is the etcd of this Kubernetes cluster, which cannot run the etcd that it depends on. Adopt it into another one."
    )]
    OwnEtcd,
    #[error(
        "The keys differ: {0}. Stop no guest; replace the members whose data are wrong, or call the handover off with the goal Give."
    )]
    KeysDiffer(String),
    #[error(
        "The guests have an empty password for {0}. etcd 3.4 stores one if a newer member takes the request to set a password. Set each password again, with a guest as the only endpoint: etcdctl user passwd USER."
    )]
    EmptyPasswords(String),
    #[error(
        "{0} has other keys than the guests, like the learner before it: a client sends requests that only their etcd accepts. Upgrade them to the newest patch, then: kubectl delete pod,pvc {0}."
    )]
    DiffersAgain(String),
    #[error(
        "{guest} cannot connect to {url}, so that learner is not promoted. Check DNS, NetworkPolicies and the peer certificates."
    )]
    Undialled { guest: String, url: String },
}

/// The message for a guest whose answer has another member's ID.
pub const ANOTHER_MEMBER: &str = "its client URL leads to another member";
const AUTH_ON: &str = "Auth is on in etcd. Set spec.auth.enabled, and name root's Secret in spec.handover.";
const AUTH_OFF: &str = "Auth is off in etcd. Set spec.auth.enabled to false, and turn it on afterwards.";
const SIGNED_TOKENS: &str = "The guests sign their tokens. Name their key in spec.auth.jwt.";
const SIMPLE_TOKENS: &str = "The guests use simple tokens. Remove spec.auth.jwt, and add it afterwards.";

/// All reasons why the first member may not join.
pub fn before_first_member(desired: &Desired, guests: &Guests) -> Vec<Refusal> {
    if desired.goal() == Some(Goal::Give) {
        return vec![Refusal::NothingToGive];
    }
    if let Some(why) = &guests.bad_secret {
        return vec![Refusal::Secret(why.clone())];
    }
    let entry = match &guests.entry {
        Some(Ok(entry)) => entry,
        Some(Err(why)) => return vec![Refusal::Unreachable(why.to_string())],
        None => return vec![Refusal::Unreachable("the operator has no certificate for https".to_owned())],
    };
    if let Some(wrong) = wrong_id(desired, entry.cluster_id) {
        return vec![wrong];
    }
    let mut refusals = match &guests.inspection {
        Some(Ok(inspection)) => refusals_from_inspection(desired, guests, *inspection),
        Some(Err(why)) => vec![Refusal::Unreachable(why.clone())],
        None => vec![Refusal::Unreachable("they were not examined".to_owned())],
    };
    let Some(quorum) = &entry.quorum else {
        refusals.push(Refusal::Unreachable("a read with quorum fails".to_owned()));
        return refusals;
    };
    let foreign = quorum.members.iter().filter(|member| !desired.is_guest(&member.peer_urls));
    refusals.extend(foreign.map(|member| Refusal::NotAGuest(member.peer_urls.join(", "))));
    refusals.extend(guests.distrust.clone().map(Refusal::Distrust));
    refusals.extend(check_guests(desired, guests, &quorum.members));
    refusals.extend(guests.keys.as_ref().and_then(refusal_for_differing_keys));
    refusals
}

/// The reason that blocks every change of a recorded cluster, if there is one.
pub(crate) fn find_for_recorded_cluster(Inputs { desired, observed }: Inputs) -> Option<Refusal> {
    let secret = if observed.record.guests.is_empty() { None } else { observed.guests.bad_secret.clone() };
    let Some(id) = observed.record.cluster_id else { return Some(Refusal::Bootstraps) };
    wrong_id(desired, id).or(secret.map(Refusal::Secret))
}

/// The guests' problems that keep the next member from joining.
pub(crate) fn of_guests(Inputs { desired, observed }: Inputs, listed: &[ListedMember]) -> Vec<Refusal> {
    check_guests(desired, &observed.guests, listed)
}

/// The error of the first guest that does not answer.
pub(crate) fn error_of_first_silent_guest(inputs: Inputs<'_>) -> Option<&str> {
    inputs
        .observed
        .guests
        .asked
        .values()
        .find_map(|guest| guest.answer.as_ref().err())
        .map(|error| error.message.as_str())
}

pub(crate) fn refusal_for_differing_keys(keys: &KeyHashes) -> Option<Refusal> {
    let hashes: BTreeSet<_> = keys.values().collect();
    let describe_group = |hash: &&Option<u32>| {
        let ids: Vec<_> = keys.iter().filter(|(_, own)| own == hash).map(|(id, _)| id.to_string()).collect();
        ids.join(", ") + if hash.is_none() { " (without the latest revisions)" } else { "" }
    };
    (hashes.len() > 1)
        .then(|| Refusal::KeysDiffer(hashes.iter().map(describe_group).collect::<Vec<_>>().join(" against ")))
}

pub(crate) fn refusal_for_empty_passwords(guests: &Guests) -> Option<Refusal> {
    const MAX_NAMES: usize = 10;
    let users = &guests.empty_passwords;
    let names: Vec<_> = users.iter().take(MAX_NAMES).map(|user| escaped(user)).collect();
    let others = if users.len() > MAX_NAMES { " and others" } else { "" };
    (!users.is_empty()).then(|| Refusal::EmptyPasswords(names.join(", ") + others))
}

fn wrong_id(desired: &Desired, found: ClusterId) -> Option<Refusal> {
    let wanted = desired.spec.handover.as_ref()?.cluster_id.clone();
    (wanted.parse() != Ok(found)).then_some(Refusal::WrongId { found, wanted })
}

/// Checks the guests' auth, tokens and data. The kinds of tokens must not mix: a member with simple tokens derives a guessable token
/// from a login at a member with signed tokens.
fn refusals_from_inspection(desired: &Desired, guests: &Guests, inspection: Inspection) -> Vec<Refusal> {
    let signs = desired.spec.auth.jwt.is_some()
        || desired.spec.extra_args.get("auth-token").is_some_and(|flag| flag.starts_with("jwt"));
    let access = &guests.access;
    let lacks_certificate = access.prefers_tls
        && access.identity.as_ref().is_some_and(|identity| identity.certificate.is_empty());
    let refusals = [
        inspection.holds_object.then_some(Refusal::OwnEtcd),
        (inspection.auth != desired.wants_auth).then_some(Refusal::Auth { is_on: inspection.auth }),
        inspection.tokens.filter(|tokens| (*tokens == Tokens::Signed) != signs).map(Refusal::Tokens),
        lacks_certificate.then_some(Refusal::NoClientCertificate),
        inspection.has_v2_keys.then_some(Refusal::V2Keys),
    ];
    refusals.into_iter().flatten().collect()
}

fn check_guests(desired: &Desired, guests: &Guests, listed: &[ListedMember]) -> Vec<Refusal> {
    let mut refusals = Vec::new();
    for member in listed.iter().filter(|member| desired.is_guest(&member.peer_urls)) {
        let refusal = check_guest(desired, guests, member).err();
        refusals.extend(refusal.filter(|refusal| !refusals.contains(refusal)));
    }
    refusals
}

fn check_guest(desired: &Desired, guests: &Guests, member: &ListedMember) -> Result<(), Refusal> {
    let host = host(member);
    let is_local = host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified());
    if is_local || host == "localhost" {
        return Err(Refusal::LocalUrl(member.peer_urls.join(", ")));
    }
    let guest = if member.name.is_empty() { &host } else { &member.name };
    let ill = |why: &str| Refusal::Ill { guest: guest.clone(), why: why.to_owned() };
    let asked = guests.asked.get(&member.id).ok_or_else(|| ill("it has not started"))?;
    let answer = asked.answer.as_ref().map_err(|error| ill(&error.message))?;
    let minor: u32 = answer
        .version
        .strip_prefix("3.")
        .and_then(|rest| rest.split('.').next()?.parse().ok())
        .unwrap_or_default();
    if minor < 4 {
        return Err(Refusal::TooOld(answer.version.clone()));
    }
    if answer.member_id != member.id || wrong_id(desired, answer.cluster_id).is_some() {
        return Err(ill(ANOTHER_MEMBER));
    }
    let quorum = answer
        .quorum
        .as_ref()
        .ok_or_else(|| ill(if member.learner { "it is a learner" } else { "it cannot read with quorum" }))?;
    if !quorum.alarms.is_empty() {
        return Err(Refusal::Alarm);
    }
    let minor = format!("3.{}", minor.max(5));
    if minor != desired.version.minor.text() {
        return Err(Refusal::OtherMinor { runs: answer.version.clone(), minor });
    }
    let metrics = asked.metrics.as_ref().map_err(|why| ill(&format!("its metrics can be read neither at its client URL nor, for --listen-client-http-urls, at port 2383: {why}")))?;
    if let Some(quota) = metrics.quota_bytes.filter(|quota| *quota > desired.quota_bytes) {
        return Err(Refusal::Quota(quota));
    }
    // Beside guests without TLS, a learner with TLS can catch up from the log and vote, but never receives a snapshot.
    let is_plain = member.peer_urls.iter().any(|url| url.starts_with("http://"));
    if is_plain && desired.wanted_plain_port().is_none() {
        return Err(Refusal::PlainPeers);
    }
    if !is_plain && !desired.tls() {
        return Err(Refusal::Distrust("spec.tls.mode is Disabled".to_owned()));
    }
    Ok(())
}

impl From<Refusal> for Finding {
    fn from(refusal: Refusal) -> Self {
        Self::stalled(ClusterReason::HandoverRefused, refusal)
    }
}
