//! The condition CertificatesValid.

use quorate_api::condition::{CERTIFICATES_VALID, Statement};
use quorate_api::reason::Reason;

use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::facts::access::describe_auth_bypass;
use crate::facts::loaded_files::{describe_tls_failures, with_former_token_key};
use crate::mode::Work;
use crate::observed::Inputs;
use crate::status::summary::{Summary, condition_from_finding, statement_of};
use crate::tls::credentials::{Acceptance, LeafState, RotationStage, SecretState};

pub(crate) fn certificates_condition(summary: &Summary) -> Option<Statement> {
    let Inputs { desired, observed } = summary.inputs;
    if !desired.tls() {
        return None;
    }
    // A coming expiry is weeks away, so it is reported only if nothing else is wrong.
    let broken = summary.first_of(&[
        ClusterReason::SecretDamaged,
        ClusterReason::CertificateRefused,
        ClusterReason::CertificateExpired,
    ]);
    let of_clients = describe_tls_failures(summary.inputs)
        .map(|message| Finding::waiting(ClusterReason::CertificateRefused, message))
        .or_else(|| Some(Finding::waiting(ClusterReason::NotEnforced, describe_auth_bypass(summary.inputs)?)))
        .or_else(|| {
            Some(Finding::waiting(ClusterReason::SecretDamaged, observed.credentials.file_warning.clone()?))
        })
        .or_else(|| users_ca_problem(summary.inputs))
        .or_else(|| changed_token_key(summary.inputs));
    if let Some(found) =
        broken.or(of_clients.as_ref()).or_else(|| summary.first_of(&[ClusterReason::CertificateExpiring]))
    {
        return Some(condition_from_finding(CERTIFICATES_VALID, false, found));
    }
    let renew_before = &desired.spec.tls.rotation.renew_before;
    if desired.secrets().is_some() {
        let mut message =
            format!("The certificates of spec.tls.secrets are valid for more than {renew_before}.");
        for hint in &observed.credentials.hints {
            message = format!("{message} {hint}");
        }
        return Some(statement_of(CERTIFICATES_VALID, true, Reason::Healthy, message));
    }
    let good = observed.credentials.leafs.values().filter(|leaf| matches!(leaf, LeafState::Good(_))).count();
    // One for each member, one for the operator, and one for applications.
    let wanted = summary.member_names.len() + 2;
    if good < wanted {
        let created = summary
            .cluster
            .deferred_until(Work::Objects)
            .map_or("being created".to_owned(), |until| format!("created when {until}"));
        let message = format!(
            "{good} of {wanted} certificates are valid for more than {renew_before}; the others are {created}."
        );
        return Some(statement_of(CERTIFICATES_VALID, false, Reason::CertificateExpiring, message));
    }
    let SecretState::Usable(authority) = &observed.credentials.authority else { return None };
    let (reason, message) = match authority.stage {
        RotationStage::Settled => {
            (Reason::Healthy, format!("All {good} certificates are valid for more than {renew_before}."))
        }
        RotationStage::Overlap(since) => (
            Reason::AuthorityRotating,
            format!("The certificate authorities were replaced at {since}, and the new ones have signed all certificates. The old ones stay trusted for {renew_before} after that, and until every member serves its new certificate."),
        ),
        RotationStage::Retiring => (
            Reason::AuthorityRotating,
            "The old certificate authorities are being retired. Members that still trust them are restarted one at a time, while all members are healthy.".to_owned(),
        ),
    };
    Some(statement_of(CERTIFICATES_VALID, true, reason, message))
}

fn changed_token_key(inputs: Inputs) -> Option<Finding> {
    let desired = inputs.desired;
    let members = with_former_token_key(inputs);
    if members.is_empty() {
        return None;
    }
    let message = format!(
        "The key in the Secret {} of spec.auth.jwt has changed since the start of {}. etcd reads it only when it starts, and members with different keys refuse each other's tokens. Restore the former key, or restart the members: kubectl quorate restart {} -n {}.",
        desired.spec.auth.jwt.as_ref()?.secret_ref.name,
        members.join(", "),
        desired.name,
        desired.namespace
    );
    Some(Finding::waiting(ClusterReason::SecretDamaged, message))
}

/// Why the user's own CA gives EtcdUsers no certificate that works. The members are not affected.
fn users_ca_problem(Inputs { desired, observed }: Inputs) -> Option<Finding> {
    let secret = &desired.spec.tls.ca_secret_ref.as_ref()?.name;
    let credentials = &observed.credentials;
    if let Err(why) = credentials.users_ca.as_ref()? {
        let message =
            format!("EtcdUsers get no certificate from the Secret {secret} of spec.tls.caSecretRef: {why}.");
        return Some(Finding::waiting(ClusterReason::SecretDamaged, message));
    }
    let refusing = credentials.acceptance.iter().filter(|(_, answer)| **answer == Acceptance::Refused);
    let members: Vec<&str> = refusing.map(|(name, _)| name.as_str()).collect();
    let message = if members.is_empty() {
        credentials.acceptance.iter().find_map(|(member, answer)| {
            let Acceptance::Failed(why) = answer else { return None };
            Some(format!(
                "A test connection to {member} with a certificate of the users' CA has failed: {why}. Until it succeeds, EtcdUsers keep the certificates that they have. If that lasts, the member's log has the cause, such as the CA in the Secret {secret}, or cipher-suites that do not fit the server's key."
            ))
        })?
    } else {
        format!(
            "The certificates of EtcdUsers are refused by {}, because etcd reads ca.crt only when it starts. Restart the members: kubectl quorate restart {} -n {}.",
            members.join(", "),
            desired.name,
            desired.namespace
        )
    };
    Some(Finding::waiting(ClusterReason::CertificateRefused, message))
}
