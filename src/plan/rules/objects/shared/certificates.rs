//! The CAs and the certificates that they sign, or the problems of the user's own.

use quorate_etcd::flags::PeerPorts;

use super::ca_owners;
use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::{Draft, Ensure, Plan};
use crate::cluster::Cluster;
use crate::desired::Desired;
use crate::facts::loaded_files::with_other_peer_ca;
use crate::facts::owned::owns_pod;
use crate::kind::ObjectKind;
use crate::mode::Work;
use crate::names;
use crate::observed::member_pod::MemberPod;
use crate::observed::member_volume::holders;
use crate::observed::{Inputs, Observed};
use crate::tls::credentials::{LeafState, SecretProblem, SecretState, have_same_key, wanted};
use crate::tls::rotation;

/// Plans the certificates. The CAs are created once, before anything trusts them, and later replaced in stages;
/// leaf certificates are renewed as often as needed. Returns the certificates that clients must trust.
pub(super) fn plan_certificates(cluster: &Cluster, plan: &mut Plan) -> Option<String> {
    let inputs = cluster.inputs;
    let Inputs { desired, observed } = inputs;
    let secret = names::authority(&desired.name);
    if observed.objects.taken.contains_key(&(ObjectKind::Secret, secret.clone())) {
        return None;
    }
    let is_enabling_tls =
        desired.is_enabling_tls() && observed.pods.values().all(|pod| pod.peer_ports == PeerPorts::Single);
    let of_another = |pod: &MemberPod| pod.owner_uid.is_some() && !owns_pod(desired, pod);
    match &observed.credentials.authority {
        SecretState::Usable(_) if ca_owners::may_be_collected(inputs) => {
            plan.ensure.extend(ca_owners::add_missing_owners(inputs));
            None
        }
        SecretState::Usable(authority) => {
            plan_leaf_certificates(inputs, plan);
            if let Some((kept, why)) = kept_ca_problem(inputs, Some(&authority.client.pair.certificate)) {
                plan.report(TlsProblem::KeptCaDiffers { kept, why, secret: &secret });
            }
            let members = holders(desired, &observed.record, &observed.volumes);

            let change = if cluster.permits(Work::CaRotation) {
                rotation::due(desired, &observed.credentials, &members)
            } else {
                None
            };
            plan.ensure.extend(
                change.map(Ensure::ChangeAuthority).or_else(|| ca_owners::add_missing_owners(inputs)),
            );
            Some(authority.client.trust(authority.stage))
        }
        SecretState::Damaged(why) => {
            plan.report(TlsProblem::UnusableCa {
                desired,
                secret: &secret,
                why: &format!("cannot be used: {why}"),
            });
            None
        }
        SecretState::Missing
            if observed.credentials.leafs.is_empty() && (observed.pods.is_empty() || is_enabling_tls) =>
        {
            if let Some((kept, why)) = kept_ca_problem(inputs, None) {
                let may_come = observed.credentials.kept_ca == Some(SecretState::Missing);
                plan.report(TlsProblem::AwaitsKeptCa { kept, why, may_come });
                return None;
            }
            plan.ensure.push(Ensure::Authority);
            plan_leaf_certificates(inputs, plan);
            None
        }
        // Pods of a deleted EtcdCluster of this name end later than its Secrets.
        SecretState::Missing
            if observed.credentials.leafs.is_empty() && observed.pods.values().all(of_another) =>
        {
            None
        }
        SecretState::Missing => {
            let why = "is missing, although certificates signed by them exist";
            plan.report(TlsProblem::UnusableCa { desired, secret: &secret, why });
            None
        }
    }
}

/// The name of the Secret in `spec.tls.caSecretRef`, and why it has no CA, or not the `present` one.
fn kept_ca_problem<'a>(inputs: Inputs<'a>, present: Option<&str>) -> Option<(&'a str, String)> {
    let why = match inputs.observed.credentials.kept_ca.as_ref()? {
        SecretState::Missing => "does not exist".to_owned(),
        SecretState::Damaged(why) => format!("cannot be used ({why})"),
        SecretState::Usable(kept) if have_same_key(&kept.certificate, present?) => return None,
        SecretState::Usable(_) => "has another CA than the cluster".to_owned(),
    };
    Some((&inputs.desired.spec.tls.ca_secret_ref.as_ref()?.name, why))
}

fn plan_leaf_certificates(inputs: Inputs, plan: &mut Plan) {
    let Inputs { desired, observed } = inputs;
    for leaf in wanted(desired, &holders(desired, &observed.record, &observed.volumes)) {
        if observed.objects.taken.contains_key(&(ObjectKind::Secret, leaf.secret.clone())) {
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
pub(crate) fn refresh_in_pods(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    for name in &holders(desired, &observed.record, &observed.volumes) {
        let (Some(stored), Some(pod)) = (observed.credentials.stored.get(name), observed.pods.get(name))
        else {
            continue;
        };
        let ours = owns_pod(desired, pod) && !pod.deleting;
        let annotated = pod.certificates.as_ref() == Some(&stored.version);
        let predates_certificates = pod.created.is_some_and(|created| created < stored.issued);
        if ours && !annotated && predates_certificates {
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
pub(super) fn secret_problem<'a>(observed: &Observed, problem: &'a SecretProblem) -> TlsProblem<'a> {
    match problem.ends {
        None => TlsProblem::Unusable(problem),
        Some(end) if end <= observed.credentials.read_at => TlsProblem::Expired(problem),
        Some(_) => TlsProblem::Expiring(problem),
    }
}

/// Reports running members that do not trust the CA of the user's new certificates.
pub(super) fn unknown_ca(inputs: Inputs<'_>) -> Option<TlsProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let mut members = with_other_peer_ca(inputs);
    members.extend(observed.credentials.refused_by.iter().map(String::as_str));
    members.sort_unstable();
    members.dedup();
    (!members.is_empty()).then_some(TlsProblem::UnknownCa { namespace: &desired.namespace, members })
}

#[derive(Debug, thiserror::Error)]
pub(super) enum TlsProblem<'a> {
    #[error(
        "The Secret {secret} with the cluster's certificate authorities {why}. Members keep their certificates, but none is created or renewed. Restore the Secret if you have a copy. Otherwise hibernate the cluster, run `kubectl -n {namespace} delete secret -l quorate.dev/cluster={cluster}`, and wake it: the data stay, and all clients need new certificates.",
        namespace = .desired.namespace,
        cluster = .desired.name
    )]
    UnusableCa { desired: &'a Desired, secret: &'a str, why: &'a str },
    #[error(
        "The Secret {kept} of spec.tls.caSecretRef {why}. No certificate is created before it has the CA, in tls.crt and tls.key."
    )]
    AwaitsKeptCa { kept: &'a str, why: String, may_come: bool },
    #[error(
        "The Secret {kept} of spec.tls.caSecretRef {why}, so clients would not trust a cluster that is created again. Copy client-ca.crt and client-ca.key of the Secret {secret} to its tls.crt and tls.key."
    )]
    KeptCaDiffers { kept: &'a str, why: String, secret: &'a str },
    #[error("The Secret {secret} of spec.tls.secrets cannot be used: {what}. New connections may fail within two minutes, or when a member restarts, so roll-outs wait. Correct or create the Secret. The operator checks it again within a minute.", secret = .0.secret, what = .0.what)]
    Unusable(&'a SecretProblem),
    #[error("The certificate in the Secret {secret} of spec.tls.secrets has expired: {what}. Connections with it are refused. Renew it; members need no restart.", secret = .0.secret, what = .0.what)]
    Expired(&'a SecretProblem),
    #[error("The certificate in the Secret {secret} of spec.tls.secrets expires soon: {what}. Renew it; members need no restart.", secret = .0.secret, what = .0.what)]
    Expiring(&'a SecretProblem),
    #[error("The certificates in spec.tls.secrets are signed by a new CA, which is unknown to {}: etcd reads ca.crt only when it starts. Restart the members together; their data stay: kubectl -n {namespace} delete pod {}.", .members.join(", "), .members.join(" "))]
    UnknownCa { namespace: &'a str, members: Vec<&'a str> },
}

impl From<TlsProblem<'_>> for Finding {
    fn from(problem: TlsProblem) -> Self {
        match problem {
            TlsProblem::AwaitsKeptCa { may_come: true, .. } | TlsProblem::KeptCaDiffers { .. } => {
                Self::waiting(ClusterReason::SecretDamaged, problem)
            }
            TlsProblem::UnusableCa { .. } | TlsProblem::Unusable(_) | TlsProblem::AwaitsKeptCa { .. } => {
                Self::stalled(ClusterReason::SecretDamaged, problem)
            }
            TlsProblem::Expired(_) => Self::stalled(ClusterReason::CertificateExpired, problem),
            TlsProblem::Expiring(_) => Self::waiting(ClusterReason::CertificateExpiring, problem),
            TlsProblem::UnknownCa { .. } => Self::stalled(ClusterReason::CertificateRefused, problem),
        }
    }
}
