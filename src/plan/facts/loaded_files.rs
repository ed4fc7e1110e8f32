//! Whether the CAs and the token key that the members have loaded still fit the Secrets, and whether a restart can change that.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use quorate_etcd::tls_failure::TlsFailure;

use super::maintenance::awaits_window;
use super::owned::owns_pod;
use crate::observed::Inputs;
use crate::observed::drift::Drift;
use crate::observed::member_pod::MemberPod;
use crate::tls::chains::Chain;
use crate::tls::credentials::CLOCK_SKEW;
use crate::tls::loaded_files::Files;
use crate::tls::user_certificates::{Use, are_usable};

/// Within this time before a loaded CA expires, restarts wait for neither a window nor a slot. A window opens at least once a week.
const URGENT_RESTART_PERIOD: SignedDuration = SignedDuration::from_hours(8 * 24);

/// A running member whose Pod records the files that its etcd has loaded.
struct RunningMember<'a> {
    name: &'a str,
    pod: &'a MemberPod,
    files: &'a Files,
}

fn running_members(Inputs { desired, observed }: Inputs<'_>) -> impl Iterator<Item = RunningMember<'_>> {
    let files = &observed.objects.files;
    let running =
        observed.pods.iter().filter(move |(_, pod)| owns_pod(desired, pod) && pod.running && !pod.deleting);
    running.filter_map(move |(name, pod)| {
        let files = pod.loaded_files.as_ref()?.files(files.in_secrets.as_ref(), pod.running_since);
        Some(RunningMember { name, pod, files })
    })
}

impl RunningMember<'_> {
    /// When the member's CAs stop accepting this certificate, if they are known to accept it.
    fn accepts_until(&self, chain: &Chain) -> Option<Timestamp> {
        chain.accepted_until(self.files.bundle_for(chain)?)
    }
}

/// When the first certificate in the chains of each use expires. The CAs that members have loaded count, too.
pub fn chain_ends(inputs: Inputs<'_>) -> impl Iterator<Item = (Use, Timestamp)> {
    inputs.observed.objects.files.chains.iter().map(move |chain| {
        let loaded = running_members(inputs).filter_map(|member| member.accepts_until(chain));
        let in_secret = chain.best_anchor().map(|anchor| anchor.valid_until().min(chain.leaf_expires));
        (chain.use_, loaded.fold(in_secret.unwrap_or(chain.leaf_expires), Timestamp::min))
    })
}

/// The members whose loaded CA expires within `renewBefore` although the Secrets have a later one, with the time of expiry. Before that
/// period a restart for another cause may load the new CA. A member that has loaded the Secrets' CAs is never listed, so restarts end.
pub(crate) fn awaiting_renewed_ca(inputs: Inputs<'_>) -> BTreeMap<&str, Timestamp> {
    let files = &inputs.observed.objects.files;
    let renewal_horizon = inputs.observed.now + inputs.desired.lifetimes.renew_before;
    let outdated_end = |member: &RunningMember, chain: &Chain| {
        let loaded = member.files.bundle_for(chain)?;
        let in_secret = files.in_secrets.as_ref()?.bundle_for(chain)?;
        let end = chain.accepted_until(loaded)?;
        // The later CA may also be a successor with another key, which signs nothing yet.
        let has_later_ca = in_secret
            .iter()
            .any(|(id, expires)| *expires > end && loaded.get(id).is_none_or(|known| known < expires));
        (end <= renewal_horizon && has_later_ca).then_some(end)
    };
    let first_end =
        |member: &RunningMember| files.chains.iter().filter_map(|chain| outdated_end(member, chain)).min();
    running_members(inputs).filter_map(|member| Some((member.name, first_end(&member)?))).collect()
}

/// Whether the member is restarted for a renewed CA. Both the loaded and the new CAs must accept the current certificates.
pub(crate) fn restarts_for_renewed_ca(inputs: Inputs<'_>, name: &str, pod: &MemberPod) -> bool {
    let Inputs { desired, observed } = inputs;
    let credentials = &observed.credentials;
    // The annotation makes kubelets update the certificates, which the new CAs may need.
    let is_notified =
        credentials.stored.get(name).is_some_and(|stored| pod.certificates.as_ref() == Some(&stored.version));
    is_notified
        && awaiting_renewed_ca(inputs)
            .get(name)
            .is_some_and(|end| expires_soon(inputs, *end) || !awaits_window(inputs))
        && are_usable(desired, &credentials.problems, observed.now)
        && refused_after_restart(inputs).is_none()
        && with_expired_peer_ca(inputs).is_empty()
        && with_other_peer_ca(inputs).is_empty()
}

/// Whether a member's restart for a renewed CA cannot wait any longer.
pub(crate) fn needs_renewed_ca_now(inputs: Inputs<'_>, name: &str, pod: &MemberPod) -> bool {
    restarts_for_renewed_ca(inputs, name, pod)
        && awaiting_renewed_ca(inputs).get(name).is_some_and(|end| expires_soon(inputs, *end))
}

fn expires_soon(inputs: Inputs<'_>, end: Timestamp) -> bool {
    end.duration_since(inputs.observed.now) <= URGENT_RESTART_PERIOD
}

/// A certificate of the peers or the operator that a restarted member would refuse, although the operator's own check accepts it: its CA
/// is not valid yet, or may not sign certificates.
pub(crate) fn cuts_off_after_restart(inputs: Inputs<'_>) -> Option<&Chain> {
    let Inputs { desired, observed } = inputs;
    let is_refused = |chain: &&Chain| {
        matches!(chain.use_, Use::Peer | Use::Operator)
            && !chain.is_accepted_at(observed.now)
            && chain
                .best_anchor()
                .is_none_or(|anchor| anchor.begins.duration_since(observed.now) > CLOCK_SKEW)
    };
    let chain = observed.objects.files.chains.iter().find(is_refused)?;
    are_usable(desired, &observed.credentials.problems, observed.now).then_some(chain)
}

/// A certificate that a member would refuse with the CAs in the Secrets.
pub(crate) fn refused_after_restart(Inputs { observed, .. }: Inputs<'_>) -> Option<&Chain> {
    let is_checked_by_members = |chain: &Chain| matches!(chain.verifier, Use::Server | Use::Peer);
    let mut chains = observed.objects.files.chains.iter();
    chains.find(|chain| is_checked_by_members(chain) && !chain.is_accepted_at(observed.now))
}

/// The chain of the peer certificate, if members that start now accept it.
fn valid_peer_chain(Inputs { observed, .. }: Inputs<'_>) -> Option<&Chain> {
    let mut chains = observed.objects.files.chains.iter();
    chains.find(|chain| chain.use_ == Use::Peer && chain.is_accepted_at(observed.now))
}

/// Members that refuse new connections of their peers, because they have not loaded the renewed CA in time. Open connections
/// last, so the cluster may look healthy, but a member that restarts alone is cut off.
pub(crate) fn with_expired_peer_ca(inputs: Inputs<'_>) -> Vec<&str> {
    let Some(chain) = valid_peer_chain(inputs) else { return Vec::new() };
    let has_expired =
        |member: &RunningMember| member.accepts_until(chain).is_some_and(|end| end <= inputs.observed.now);
    running_members(inputs).filter(has_expired).map(|member| member.name).collect()
}

/// Members that refuse new connections of their peers, because they have not loaded the CA of the peer certificate at all.
pub(crate) fn with_other_peer_ca(inputs: Inputs<'_>) -> Vec<&str> {
    let Some(chain) = valid_peer_chain(inputs).filter(|chain| !chain.has_unknown_issuer) else {
        return Vec::new();
    };
    let lacks_ca = |member: &RunningMember| {
        member.files.bundle_for(chain).is_some_and(|loaded| chain.accepted_until(loaded).is_none())
    };
    running_members(inputs).filter(lacks_ca).map(|member| member.name).collect()
}

/// Members whose recorded files name a CA that did not exist when they started. Pods of 0.3.0 and earlier (formats 1 to 3) have no
/// [`crate::names::LOADED_FILES`], so the operator recorded for them what the Secrets held at the upgrade.
pub(crate) fn started_before_their_ca(inputs: Inputs<'_>) -> Vec<&str> {
    let is_older = |member: &RunningMember, chain: &Chain| {
        let Some((anchor, started)) = chain.best_anchor().zip(member.pod.running_since) else { return false };
        member.accepts_until(chain) == Some(anchor.expires)
            && anchor.begins.duration_since(started) > CLOCK_SKEW
    };
    let chains = &inputs.observed.objects.files.chains;
    let older = running_members(inputs).filter(|member| chains.iter().any(|chain| is_older(member, chain)));
    older.map(|member| member.name).collect()
}

/// Members that sign tokens with a key other than the Secret's. They are not restarted for that: the key never expires, and a chart
/// that generates a key at each sync would restart them all the time.
pub(crate) fn with_former_token_key(inputs: Inputs<'_>) -> Vec<&str> {
    let in_secrets = inputs.observed.objects.files.in_secrets.as_ref();
    let Some(key) = in_secrets.and_then(|files| files.token_key.as_ref()) else { return Vec::new() };
    let has_other_key = |member: &RunningMember| {
        member.files.token_key.as_ref().is_some_and(|loaded| loaded != key)
            // After an edit the Pod may mount another Secret, and its restart is planned anyway.
            && Drift::of(inputs.desired, member.pod) != Some(Drift::Edited)
    };
    running_members(inputs).filter(has_other_key).map(|member| member.name).collect()
}

/// Describes the members that the operator reaches, but with which it cannot complete a TLS handshake.
pub(crate) fn describe_tls_failures(Inputs { desired, observed }: Inputs<'_>) -> Option<String> {
    let failures = &observed.members.tls_failures;
    let first = failures.values().next()?;
    let members: Vec<&str> =
        failures.iter().filter(|(_, failure)| *failure == first).map(|(name, _)| name.as_str()).collect();
    let failure = format!("The TLS handshake with {} fails: {first}.", members.join(", "));
    // Members read their certificates for each connection, so a restart would only cost the quorum.
    if matches!(first, TlsFailure::ServerCertificate(_)) {
        return Some(format!(
            "{failure} Pods get changed certificates within two minutes. If this lasts, check the server's certificate, and the clock of the operator's node."
        ));
    }
    Some(format!(
        "{failure} Pods get changed certificates within two minutes, but etcd reads its CAs only when it starts. If this lasts, the nodes' clocks are right and applications cannot connect either, restart the members together; their data stay: kubectl -n {} delete pod {}.",
        desired.namespace,
        members.join(" ")
    ))
}
