//! Certificates, Services, PodDisruptionBudget, ConfigMap, and etcd's auth.

use std::fmt;

use quorate_api::reason::Reason;
use quorate_etcd::flags::PeerPorts;
use serde_json::Value;

use super::finding::IntoFinding;
use super::roster::Roster;
use super::{Ensure, Finding, Plan, aliases, authority_owners, budget, handover, owns};
use crate::kind::ObjectKind;
use crate::manifests::common::fingerprint;
use crate::manifests::{network, says_all};
use crate::names;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::holders;
use crate::observed::{Inputs, Observed};
use crate::tls::credentials::{Auth, LeafState, SecretProblem, SecretState, wanted};
use crate::tls::rotation;

pub(super) fn rule(inputs: Inputs, roster: Option<&Roster>, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    let trust = if desired.secrets().is_some() {
        plan.report_all(
            observed.credentials.problems.iter().map(|problem| secret_problem(observed, problem)),
        );
        plan.report_all(unknown_authority(inputs));
        observed.credentials.trust.clone()
    } else if desired.tls() {
        certificates(inputs, plan)
    } else {
        None
    };
    plan.findings.extend(taken_names(inputs));
    for (kind, manifest) in network::all(inputs, &budget::wanted(inputs, roster), trust.as_deref()) {
        want(observed, kind, manifest, plan);
    }
    aliases::rule(inputs, roster, plan);
    touches(inputs, plan);
    if observed.record.guests.is_empty() && !handover::has_not_begun(inputs) {
        auth(inputs, plan);
    }
}

/// Names that the cluster needs and that belong to other owners.
pub(super) fn taken_names(inputs: Inputs<'_>) -> impl Iterator<Item = Finding> {
    let taken = inputs.observed.taken.iter();
    taken.map(move |((kind, name), holder)| Finding::taken(inputs.desired, *kind, name, holder))
}

/// Plans to create or change an object if necessary, unless its name belongs to another owner.
pub(super) fn want(observed: &Observed, kind: ObjectKind, mut manifest: Value, plan: &mut Plan) {
    let name = manifest.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default();
    let key = (kind, name.to_owned());
    if observed.taken.contains_key(&key) {
        return;
    }
    let Some(found) = observed.children.get(&key) else {
        plan.ensure.push(Ensure::Create { kind, manifest });
        return;
    };
    if says_all(&manifest, found) && network::selected_uid(&manifest) == network::selected_uid(found) {
        return;
    }
    // Only the observed object is changed. Another one may have taken its name since.
    if let (Some(uid), Some(metadata)) =
        (found.pointer("/metadata/uid"), manifest.get_mut("metadata").and_then(Value::as_object_mut))
    {
        metadata.insert("uid".to_owned(), uid.clone());
    }
    if observed.futile.get(&key) != Some(&fingerprint(&manifest)) {
        plan.ensure.push(Ensure::Apply { kind, manifest });
    }
}

/// Plans the certificates. The authorities are created once, before anything trusts them, and later replaced in stages;
/// leaf certificates are renewed as often as needed. Returns the certificates that clients must trust.
fn certificates(inputs: Inputs, plan: &mut Plan) -> Option<String> {
    let Inputs { desired, observed } = inputs;
    let secret = names::authority(&desired.name);
    if observed.taken.contains_key(&(ObjectKind::Secret, secret.clone())) {
        return None;
    }
    let gains_tls =
        desired.gains_tls() && observed.pods.values().all(|pod| pod.peer_ports == PeerPorts::Single);
    let of_another = |pod: &MemberPod| pod.owner_uid.is_some() && !owns(desired, pod);
    match &observed.credentials.authority {
        SecretState::Usable(_) if authority_owners::may_be_collected(inputs) => {
            plan.ensure.extend(authority_owners::missing(inputs));
            None
        }
        SecretState::Usable(authority) => {
            leafs(inputs, plan);
            let members = holders(desired, &observed.record, &observed.volumes);
            // Before the cluster is recorded, no member can be asked which authorities it trusts.
            let formed = observed.record.cluster_id.is_some() && observed.record.guests.is_empty();
            let change = rotation::due(desired, &observed.credentials, &members).filter(|_| formed);
            plan.ensure
                .extend(change.map(Ensure::ChangeAuthority).or_else(|| authority_owners::missing(inputs)));
            Some(authority.client.trust(authority.stage))
        }
        SecretState::Damaged(why) => {
            plan.report(TlsProblem::AuthorityDamaged { secret: &secret, why });
            None
        }
        SecretState::Missing
            if observed.credentials.leafs.is_empty() && (observed.pods.is_empty() || gains_tls) =>
        {
            plan.ensure.push(Ensure::Authority);
            leafs(inputs, plan);
            None
        }
        // Pods of a deleted EtcdCluster of this name end later than its Secrets.
        SecretState::Missing
            if observed.credentials.leafs.is_empty() && observed.pods.values().all(of_another) =>
        {
            None
        }
        SecretState::Missing => {
            plan.report(TlsProblem::AuthorityMissing { secret: &secret });
            None
        }
    }
}

fn leafs(inputs: Inputs, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    for leaf in wanted(desired, &holders(desired, &observed.record, &observed.volumes)) {
        if observed.taken.contains_key(&(ObjectKind::Secret, leaf.secret.clone())) {
            continue;
        }
        match observed.credentials.leafs.get(&leaf.secret) {
            Some(LeafState::Good(_) | LeafState::Unjudged) => {}
            Some(LeafState::Renew(_)) | None => plan.ensure.push(Ensure::Leaf(leaf)),
        }
    }
}

/// Makes kubelets update the certificates in Pods at once, which they otherwise do within two minutes. A Pod that was
/// created after its certificates has mounted them already.
fn touches(inputs: Inputs, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    for name in &holders(desired, &observed.record, &observed.volumes) {
        let (Some(stored), Some(pod)) = (observed.credentials.stored.get(name), observed.pods.get(name))
        else {
            continue;
        };
        let ours = owns(desired, pod) && !pod.deleting;
        let annotated = pod.certificates.as_ref() == Some(&stored.version);
        let older = pod.created.is_some_and(|created| created < stored.issued);
        if ours && !annotated && older {
            plan.ensure.push(Ensure::Annotate {
                pod: name.clone(),
                uid: pod.uid.clone(),
                annotation: names::CERTIFICATES,
                value: stored.version.clone(),
            });
        }
    }
}

/// Reports a problem of the user's own Secrets. The operator never writes them, so only the user can solve it.
fn secret_problem<'a>(observed: &Observed, problem: &'a SecretProblem) -> TlsProblem<'a> {
    match problem.ends {
        None => TlsProblem::Unusable(problem),
        Some(end) if end <= observed.credentials.looked_at => TlsProblem::Expired(problem),
        Some(_) => TlsProblem::Expiring(problem),
    }
}

/// Reports running members that do not trust the authority of the user's new certificates.
fn unknown_authority(inputs: Inputs<'_>) -> Option<TlsProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let members: Vec<&str> = observed.credentials.refused_by.iter().map(String::as_str).collect();
    (!members.is_empty()).then_some(TlsProblem::UnknownAuthority { namespace: &desired.namespace, members })
}

/// Turns etcd's auth on or off as the spec says, once the cluster serves. The operator cannot lock itself out, because
/// its certificate is that of `root`.
fn auth(inputs: Inputs, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    let wanted = desired.spec.auth.enabled;
    let serves = observed.record.cluster_id.is_some() && observed.listed().is_some();
    let pending = match observed.credentials.auth {
        Some(Auth::Off) if wanted => AuthPending::Enable,
        // A new user outdates the signed tokens of all clients, so after a handover the user chooses the time.
        Some(Auth::Unfinished) if wanted && desired.spec.handover.is_none() => AuthPending::CreateUser,
        Some(Auth::Unfinished | Auth::On) if !wanted => AuthPending::Disable,
        Some(_) | None => return,
    };
    if !desired.tls() {
        return;
    }
    plan.report(pending);
    if serves && observed.credentials.problems.is_empty() {
        plan.ensure.push(Ensure::Auth(wanted));
    }
}

enum TlsProblem<'a> {
    AuthorityDamaged { secret: &'a str, why: &'a str },
    AuthorityMissing { secret: &'a str },
    Unusable(&'a SecretProblem),
    Expired(&'a SecretProblem),
    Expiring(&'a SecretProblem),
    UnknownAuthority { namespace: &'a str, members: Vec<&'a str> },
}

impl IntoFinding for TlsProblem<'_> {
    fn reason(&self) -> Reason {
        match self {
            Self::AuthorityDamaged { .. } | Self::AuthorityMissing { .. } | Self::Unusable(_) => {
                Reason::SecretDamaged
            }
            Self::Expired(_) => Reason::CertificateExpired,
            Self::Expiring(_) => Reason::CertificateExpiring,
            Self::UnknownAuthority { .. } => Reason::CertificateRefused,
        }
    }

    fn is_stalled(&self) -> bool {
        !matches!(self, Self::Expiring(_))
    }
}

impl fmt::Display for TlsProblem<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let mut authority = |secret: &str, why: &str| {
            write!(
                formatter,
                "The Secret {secret} with the cluster's certificate authorities {why}. Members keep their certificates, but none is created or renewed. Restore the Secret from a backup."
            )
        };
        match self {
            Self::AuthorityDamaged { secret, why } => authority(secret, &format!("cannot be used: {why}")),
            Self::AuthorityMissing { secret } => {
                authority(secret, "is missing, although certificates signed by them exist")
            }
            Self::Unusable(SecretProblem { secret, what, .. }) => write!(
                formatter,
                "The Secret {secret} of spec.tls.secrets cannot be used: {what}. Existing connections stay, but new ones are refused as soon as the Pods have the changed Secret, within two minutes. Correct the Secret. The operator checks it again within a minute."
            ),
            Self::Expired(SecretProblem { secret, what, .. }) => write!(
                formatter,
                "The certificate in the Secret {secret} of spec.tls.secrets has expired: {what}. Connections with it are refused. Renew it; members need no restart."
            ),
            Self::Expiring(SecretProblem { secret, what, .. }) => write!(
                formatter,
                "The certificate in the Secret {secret} of spec.tls.secrets expires soon: {what}. Renew it; members need no restart."
            ),
            Self::UnknownAuthority { namespace, members } => write!(
                formatter,
                "The certificates in spec.tls.secrets are signed by a new CA, which is unknown to {}: etcd reads ca.crt only when it starts. Restart the members together; their data stay: kubectl -n {namespace} delete pod {}.",
                members.join(", "),
                members.join(" ")
            ),
        }
    }
}

/// What is left to do until etcd's auth is as the spec says.
enum AuthPending {
    Enable,
    CreateUser,
    Disable,
}

impl IntoFinding for AuthPending {
    fn reason(&self) -> Reason {
        Reason::AuthPending
    }

    fn is_stalled(&self) -> bool {
        false
    }
}

impl fmt::Display for AuthPending {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let (wanted, is, to) = match self {
            Self::Enable => (true, "off", "on"),
            Self::CreateUser => (true, "on, but the cluster's clients have no user", "on"),
            Self::Disable => (false, "still on", "off"),
        };
        write!(
            formatter,
            "spec.auth.enabled is {wanted}, but etcd's auth is {is}. It is turned {to} as soon as the cluster serves and no Secret of spec.tls.secrets is damaged."
        )
    }
}
