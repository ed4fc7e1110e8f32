//! The user's CAs that expire, in the Secrets or in the members' memory, and the note of what each member has loaded.

use jiff::Timestamp;
use quorate_etcd::tls_failure::TlsFailure;
use serde_json::json;

use crate::actions::Ensure;
use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::desired::Desired;
use crate::facts::loaded_files::{
    awaiting_renewed_ca, cuts_off_after_restart, refused_after_restart, started_before_their_ca,
    with_expired_peer_ca,
};
use crate::facts::owned::owns_pod;
use crate::names;
use crate::observed::Inputs;
use crate::tls::chains::Chain;
use crate::tls::loaded_files::LoadedFiles;
use crate::tls::user_certificates::{Use, are_usable};

/// Notes on each Pod what its etcd has loaded. A Pod is annotated only if its note changes.
pub(super) fn note_loaded_files(Inputs { desired, observed }: Inputs<'_>) -> Vec<Ensure> {
    let files = &observed.objects.files;
    let Some(in_secrets) = &files.in_secrets else { return Vec::new() };
    let mut notes = Vec::new();
    for (name, pod) in observed.pods.iter().filter(|(_, pod)| owns_pod(desired, pod) && !pod.deleting) {
        let before = pod.loaded_files.as_ref();
        let note = LoadedFiles::updated(before, in_secrets, pod.running_since, observed.now);
        if before != Some(&note) {
            notes.push(Ensure::Annotate {
                pod: name.clone(),
                uid: pod.uid.clone(),
                annotation: names::LOADED_FILES,
                value: json!(note).to_string(),
            });
        }
    }
    notes
}

/// The problems of the user's CAs, the most urgent first.
pub(super) fn ca_problems(inputs: Inputs<'_>) -> Vec<CaProblem<'_>> {
    let Inputs { desired, observed } = inputs;
    let mut problems = Vec::new();
    let expired = with_expired_ca(inputs);
    if let Some(chain) = cuts_off_after_restart(inputs) {
        problems.push(CaProblem::Unusable(chain));
    } else if expired.is_empty() {
        problems.extend(pending_restarts(inputs));
    } else {
        problems.push(CaProblem::LoadedExpired { namespace: &desired.namespace, members: expired });
    }
    problems.extend(first_end_in_secrets(inputs).map(|end| {
        if end.time <= observed.now { CaProblem::Expired(end) } else { CaProblem::Expiring(end) }
    }));
    let older = started_before_their_ca(inputs);
    if !older.is_empty() {
        problems.push(CaProblem::LoadedUnknown { desired, members: older });
    }
    problems
}

/// Members whose loaded CA has expired, while new Pods would get a valid one.
fn with_expired_ca(inputs: Inputs<'_>) -> Vec<&str> {
    let Inputs { desired, observed } = inputs;

    let mut members = with_expired_peer_ca(inputs);
    let is_valid = |chain: &Chain| chain.use_ == Use::Operator && chain.is_accepted_at(observed.now);
    // etcd's TLS alert also shows the expiry for members without a note.
    if are_usable(desired, &observed.credentials.problems, observed.now)
        && observed.objects.files.chains.iter().any(is_valid)
    {
        let refusing =
            observed.members.tls_failures.iter().filter(|(_, failure)| **failure == TlsFailure::Expired);
        members.extend(refusing.map(|(name, _)| name.as_str()));
    }
    members.sort_unstable();
    members.dedup();
    members
}

fn pending_restarts(inputs: Inputs<'_>) -> Option<CaProblem<'_>> {
    let awaiting = awaiting_renewed_ca(inputs);
    let end = awaiting.values().copied().min()?;
    let members = awaiting.into_keys().collect();
    Some(match refused_after_restart(inputs) {
        Some(chain) => CaProblem::RestartsHeld { members, end, chain },
        None => CaProblem::RestartsPending { members, end },
    })
}

/// The CA in the Secrets that expires first, if that is within `renewBefore`.
fn first_end_in_secrets(Inputs { desired, observed }: Inputs<'_>) -> Option<CaEnd<'_>> {
    let ends = observed.objects.files.chains.iter().filter_map(|chain| {
        let anchor = chain.best_anchor()?;
        Some(if anchor.intermediate_expires < anchor.expires {
            CaEnd { secret: &chain.secret, file: "tls.crt", time: anchor.intermediate_expires }
        } else {
            CaEnd { secret: &chain.ca_secret, file: "ca.crt", time: anchor.expires }
        })
    });
    // The certificates of EtcdUsers end with the CA's `tls.crt`, even if `ca.crt` has a renewed one.
    let signer = observed.credentials.users_ca.as_ref().and_then(|ca| ca.as_ref().ok());
    // The expiry itself must not hold back the members' restarts. `CertificatesValid` reports it as a damaged Secret.
    let signer = signer.filter(|ca| ca.ends > observed.now);
    let signer = desired.spec.tls.ca_secret_ref.as_ref().zip(signer);
    let signer = signer.map(|(secret, ca)| CaEnd { secret: &secret.name, file: "tls.crt", time: ca.ends });
    ends.chain(signer)
        .min_by_key(|end| end.time)
        .filter(|end| end.time <= observed.now + desired.lifetimes.renew_before)
}

#[derive(Debug)]
pub(super) struct CaEnd<'a> {
    secret: &'a str,
    file: &'static str,
    time: Timestamp,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum CaProblem<'a> {
    #[error("A CA in {file} of the Secret {secret} expires at {time}. Renew it with the same key, and update the Secret; cert-manager does that when it renews the Secret's certificate.", file = .0.file, secret = .0.secret, time = .0.time)]
    Expiring(CaEnd<'a>),
    #[error("A CA in {file} of the Secret {secret} has expired at {time}, so new connections are refused. Renew it with the same key, and update the Secret; cert-manager does that when it renews the Secret's certificate.", file = .0.file, secret = .0.secret, time = .0.time)]
    Expired(CaEnd<'a>),
    #[error("The CA loaded by {} is valid only until {end}. These members are restarted one at a time to load the new ca.crt, while all members are healthy; until eight days before that only within a maintenance window for roll-outs.", .members.join(", "))]
    RestartsPending { members: Vec<&'a str>, end: Timestamp },
    #[error("The CA loaded by {} is valid only until {end}. These members are not restarted, because no valid CA in ca.crt of the Secret {} has signed the certificate in {}. Correct one of these Secrets{}.", .members.join(", "), .chain.ca_secret, .chain.secret, if .chain.use_ == Use::Client { ", or else delete these Pods one at a time" } else { "" })]
    RestartsHeld { members: Vec<&'a str>, end: Timestamp, chain: &'a Chain },
    #[error("The CA loaded by {} has expired, so new connections are refused: etcd reads ca.crt only when it starts. Restart the members together; their data stay: kubectl -n {namespace} delete pod {}.", .members.join(", "), .members.join(" "))]
    LoadedExpired { namespace: &'a str, members: Vec<&'a str> },
    #[error("A member that starts now would refuse the certificate in the Secret {}, because its CA in ca.crt of the Secret {} is not valid yet, or lacks CA:TRUE or the key usage keyCertSign. Put a valid CA there, and delete no Pod until then.", .0.secret, .0.ca_secret)]
    Unusable(&'a Chain),
    #[error("The CA in ca.crt was issued after the start of {}, so the CA loaded then may expire at any time. Restart the members: kubectl quorate restart {} -n {}.", .members.join(", "), .desired.name, .desired.namespace)]
    LoadedUnknown { desired: &'a Desired, members: Vec<&'a str> },
}

impl CaProblem<'_> {
    /// When connections begin to fail; `None` if they can fail already. An unknown time counts as the latest.
    pub(super) fn coming_end(&self) -> Option<Timestamp> {
        match self {
            Self::Expired(_) | Self::LoadedExpired { .. } | Self::Unusable(_) => None,
            Self::Expiring(end) => Some(end.time),
            Self::RestartsPending { end, .. } | Self::RestartsHeld { end, .. } => Some(*end),
            Self::LoadedUnknown { .. } => Some(Timestamp::MAX),
        }
    }
}

impl From<CaProblem<'_>> for Finding {
    fn from(problem: CaProblem) -> Self {
        match problem {
            CaProblem::Expired(_) | CaProblem::LoadedExpired { .. } => {
                Self::stalled(ClusterReason::CertificateExpired, problem)
            }
            CaProblem::Unusable(_) => Self::stalled(ClusterReason::CertificateRefused, problem),
            CaProblem::Expiring(_)
            | CaProblem::RestartsPending { .. }
            | CaProblem::RestartsHeld { .. }
            | CaProblem::LoadedUnknown { .. } => Self::waiting(ClusterReason::CertificateExpiring, problem),
        }
    }
}
