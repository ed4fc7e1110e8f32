//! The conditions that warn of future problems: SwitchoverReady and CertificatesValid. Pure.

use jiff::SignedDuration;
use quorate_api::condition::{CERTIFICATES_VALID, SWITCHOVER_READY, Statement};
use quorate_api::mirror::{EtcdMirrorSpec, EtcdMirrorStatus};
use quorate_api::reason::Reason;
use quorate_report::mirror::LARGEST_GAP;
use quorate_report::mirror::status::{AgentPhase, AgentStatus, ProblemReason, Readiness};

use super::desired::Desired;
use super::observed::{Cluster, ClusterSeen, Observed};
use super::reason::api_reason;
use crate::tls::credentials::end_of;

/// How long before its expiry a certificate is reported. A copy from another Kubernetes cluster is not renewed with its original.
const EXPIRY_WARNING_PERIOD: SignedDuration = SignedDuration::from_hours(30 * 24);

/// Begins each of the agent's warnings, which are at the end of the message of SwitchoverReady.
const WARNING_LEAD: &str = "Warning: ";

/// Whether a change of `spec.active` would switch the sites. `ready` says whether the target follows.
pub(super) fn switchover_condition(agent: Option<&AgentStatus>, ready: Option<&Statement>) -> Statement {
    let statement =
        |status, reason, message: String| Statement { type_: SWITCHOVER_READY, status, reason, message };
    let not_ready =
        |reason, why: &str| statement(false, reason, format!("A switchover would not succeed now: {why}"));
    let Some(ready) = ready else { return not_ready(Reason::PausedByUser, "spec.state is not Running.") };
    let Some(agent) = agent.filter(|agent| ready.status && agent.phase == AgentPhase::Streaming) else {
        return not_ready(ready.reason, "the mirror is not Ready.");
    };
    if let Some(problem) = agent.problem.as_ref().filter(|problem| {
        !matches!(problem.reason, ProblemReason::FenceMissing | ProblemReason::RestartUnconfirmed)
    }) {
        return not_ready(api_reason(problem.reason), "see the condition Stalled.");
    }
    if let Some(waiting) = waiting_plan_condition(agent) {
        return waiting;
    }
    if agent.verification.as_ref().is_some_and(|last| last.mismatched() > 0) {
        return not_ready(Reason::MismatchFound, "the sites differed when they were last compared.");
    }
    let Some(readiness) = &agent.readiness else {
        return statement(false, Reason::AgentStarting, "The agent has not checked that yet.".to_owned());
    };
    let message = "A change of spec.active would switch the sites.".to_owned();
    checked_by_agent(readiness, statement(true, Reason::Healthy, message))
}

/// The condition SwitchoverReady while a plan waits beside the stream.
pub(super) fn waiting_plan_condition(agent: &AgentStatus) -> Option<Statement> {
    agent.plan.is_some().then(|| Statement {
        type_: SWITCHOVER_READY,
        status: false,
        reason: Reason::TargetDiffers,
        message: "A switchover would not succeed now: a plan waits for approval.".to_owned(),
    })
}

/// The obstacle that the agent has found, or else `otherwise`; followed by the agent's warnings.
pub(super) fn checked_by_agent(readiness: &Readiness, otherwise: Statement) -> Statement {
    let mut statement = match &readiness.obstacle {
        Some(obstacle) => Statement {
            status: false,
            reason: api_reason(obstacle.reason),
            message: format!("Before a switchover, solve this: {}.", obstacle.message),
            ..otherwise
        },
        None => otherwise,
    };
    for warning in &readiness.warnings {
        statement.message += &format!(" {WARNING_LEAD}{warning}");
    }
    statement
}

/// The warnings in the condition SwitchoverReady, each beginning with "Warning: ". They are only for display.
pub fn switchover_warnings(status: &EtcdMirrorStatus) -> Vec<String> {
    let ready = status.conditions.iter().filter(|condition| condition.type_ == SWITCHOVER_READY);
    let texts = ready.flat_map(|ready| ready.message.split(WARNING_LEAD).skip(1));
    texts.map(|text| format!("{WARNING_LEAD}{}", text.trim_end())).collect()
}

/// Advice if the failover that the status offers would wait for a gap of revisions. Uses the last gap that was measured.
pub fn failover_gap_advice(name: &str, spec: &EtcdMirrorSpec, status: &EtcdMirrorStatus) -> Option<String> {
    // The gap is the follower's, so it does not matter if the follower is given up.
    let loses_source = status.source.as_ref() == Some(&status.failover.as_ref()?.site);
    let remaining = status.target.as_ref()?;
    (spec.raises_revisions() && loses_source && status.revision_gap? > LARGEST_GAP).then(|| {
        format!(
            "{remaining} was too many revisions behind, so it would stay closed to writers until you also run: kubectl quorate mirror raise-revision {name}. Or add clientsRestart: true to givesUp, and restart all clients."
        )
    })
}

/// Why the mirror gets no new certificate for a cluster.
pub(super) fn why_no_certificate(
    Cluster { namespace, name, certificate_failure, .. }: &Cluster,
) -> Option<String> {
    let why = certificate_failure.as_ref()?;
    Some(format!(
        "The mirror's certificate for the EtcdCluster {namespace}/{name} cannot be issued or checked: {why}. An agent that \
         has a certificate keeps it. If that lasts, see: kubectl quorate status {name} -n {namespace}."
    ))
}

/// The condition CertificatesValid: a certificate that cannot be issued, or else the earliest expiry in the Secrets of external sites.
pub(super) fn certificates_condition(desired: &Desired, observed: &Observed) -> Option<Statement> {
    let failure = observed.clusters.values().find_map(|seen| {
        let ClusterSeen::Formed(cluster) = seen else { return None };
        why_no_certificate(cluster)
    });
    if let Some(message) = failure {
        return Some(Statement {
            type_: CERTIFICATES_VALID,
            status: false,
            reason: Reason::ReconcileError,
            message,
        });
    }
    let roots = || desired.spec.fence.iter().flat_map(|fence| &fence.root);
    let secrets = desired.sites.iter().filter_map(|site| {
        let root = roots().find(|root| root.site == site.name).and_then(|root| root.tls_secret_ref.as_ref());
        Some([site.external.as_ref()?.tls_secret_ref.as_ref(), root])
    });
    let expiries = secrets.flatten().flatten().filter_map(|secret| {
        Some((end_of(&observed.secrets.get(&secret.name)?.text("tls.crt")?).ok()?, &secret.name))
    });
    let (end, secret) = expiries.min()?;
    let renew = "The agent then cannot reach that site. Put the renewed certificate into the Secret.";
    let (reason, message) = match end.duration_since(observed.now) {
        left if left > EXPIRY_WARNING_PERIOD => {
            (Reason::Healthy, format!("The client certificates for external sites are valid until {end}."))
        }
        left if left.is_positive() => (
            Reason::CertificateExpiring,
            format!("The certificate in the Secret {secret} expires at {end}. {renew}"),
        ),
        _ => (
            Reason::CertificateExpired,
            format!(
                "The certificate in the Secret {secret} has expired at {end}. Put the renewed one into the Secret."
            ),
        ),
    };
    Some(Statement { type_: CERTIFICATES_VALID, status: reason == Reason::Healthy, reason, message })
}
