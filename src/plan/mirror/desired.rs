//! The parsed spec: spec → [`Desired`].

use std::time::Duration;

use kube::ResourceExt;
use quorate_api::duration::parse_duration;
use quorate_api::mirror::{EtcdMirror, EtcdMirrorSpec, MirrorSite, RequestsDone, VerifyMode};
use quorate_report::mirror::config::{ActiveSite, Fence, Requests};

use super::observed::MirrorOutline;
use super::self_heal::{committed_override, is_reverted};
use super::writers::{is_left_over, stopped};
use crate::desired::InvalidSpec;
use crate::installation::Installation;
use crate::names;

const FALLBACK_VERIFY_INTERVAL: Duration = Duration::from_hours(24);
const FALLBACK_LAG_OBJECTIVE: Duration = Duration::from_mins(1);

/// An EtcdMirror with a valid spec.
#[derive(Clone, Debug)]
pub struct Desired {
    /// Namespace of the EtcdMirror.
    pub namespace: String,
    /// Name of the EtcdMirror.
    pub name: String,
    /// UID of the EtcdMirror, which all of its objects contain.
    pub uid: String,
    /// Generation of the EtcdMirror.
    pub generation: i64,
    /// The outline that is checked for conflicts with other EtcdMirrors.
    pub pair: MirrorOutline,
    /// The spec, with its `prefixes` written as `mappings`.
    pub spec: EtcdMirrorSpec,
    /// Both sites, in the order of the spec.
    pub sites: [MirrorSite; 2],
    /// Interval of comparisons; `None` if they run only on request.
    pub verify_every: Option<Duration>,
    /// Maximum age of the target's state.
    pub lag_objective: Duration,
    /// The user's confirmation that the writers are stopped for a switch; `None` without one. A fence of roles is not
    /// here.
    pub writers: Option<Fence>,
    /// Whether `spec.fence` was only left behind by `mirror switch --writers-stopped` of 0.1.0 (format 1).
    pub fence_is_left_over: bool,
    /// The stored value of `spec.active`, if a GitOps tool has only reverted it. `spec` then names the site that is active.
    pub reverted_to: Option<String>,
    /// The site that was last published, according to the status.
    pub last_active: Option<ActiveSite>,
    /// Names of the sites that have a fence, according to the status.
    pub fenced_sites: Vec<String>,
    /// One-time requests of the user.
    pub requests: Requests,
    /// The requests that were done last, according to the status.
    pub done: RequestsDone,
    /// The last term in which etcd's records and `active` named the same site, according to the status.
    pub agreed_term: Option<u64>,
    /// Whether the EtcdMirror is being deleted.
    pub deleting: bool,
    /// Settings of the installation, which apply unless the spec sets something else.
    pub installation: Installation,
}

impl Desired {
    /// Parses `object`. Everything that the schema refuses is refused here too, because the object may be older than
    /// the schema.
    pub fn of(object: &EtcdMirror, installation: &Installation) -> Result<Self, InvalidSpec> {
        let mut spec = object.spec.clone();
        let source = object.status.as_ref().and_then(|status| status.source.clone());
        let reverted_to = if is_reverted(object) {
            source.map(|source| std::mem::replace(&mut spec.active, source))
        } else {
            None
        };
        let invalid = |field, message: String| InvalidSpec { field, message };
        let sites: [MirrorSite; 2] = spec.sites.clone().try_into().map_err(|sites: Vec<MirrorSite>| {
            invalid("sites", format!("there are {} sites. Use exactly two.", sites.len()))
        })?;
        if !sites.iter().any(|site| site.name == spec.active) {
            let message = format!("{} is no name in sites. Use one of them.", spec.active);
            return Err(invalid("active", message));
        }
        if !spec.prefixes.is_empty() && !spec.mappings.is_empty() {
            return Err(invalid(
                "prefixes",
                "mappings selects the keys, too. Use only one of them.".to_owned(),
            ));
        }
        spec.mappings = spec.all_mappings();
        spec.prefixes.clear();
        let has_run = object.status.as_ref().is_some_and(|status| status.term.is_some());
        if !has_run && let Some(invalid) = invalid_duration(&spec) {
            return Err(invalid);
        }
        let interval = parse_duration(&spec.verify.interval).unwrap_or(FALLBACK_VERIFY_INTERVAL);
        let lag_objective = parse_duration(&spec.lag_objective.time).unwrap_or(FALLBACK_LAG_OBJECTIVE);
        let requested = |annotation: &str| object.annotations().get(annotation).cloned();
        Ok(Self {
            namespace: object.namespace().unwrap_or_default(),
            name: object.name_any(),
            uid: object.uid().unwrap_or_default(),
            generation: object.metadata.generation.unwrap_or_default(),
            pair: MirrorOutline::of(object),
            sites,
            verify_every: match spec.verify.mode {
                VerifyMode::Scheduled => Some(interval),
                VerifyMode::OnRequest => None,
            },
            lag_objective,
            agreed_term: object
                .status
                .as_ref()
                .and_then(|status| status.agreed_term)
                .and_then(|term| u64::try_from(term).ok()),
            writers: stopped(object),
            fence_is_left_over: is_left_over(object),
            reverted_to,
            last_active: object.status.as_ref().and_then(|status| {
                Some(ActiveSite { site: status.source.clone()?, term: u64::try_from(status.term?).ok()? })
            }),
            fenced_sites: object
                .status
                .iter()
                .flat_map(|status| &status.sites)
                .filter(|site| site.fenced)
                .map(|site| site.name.clone())
                .collect(),
            done: finished_requests(object),
            requests: Requests { verify: requested(names::VERIFY), resync: requested(names::RESYNC) },
            deleting: object.metadata.deletion_timestamp.is_some(),
            installation: installation.clone(),
            spec,
        })
    }

    /// The requests that a restarted agent must not repeat.
    pub(crate) fn done_requests(&self) -> Requests {
        let RequestsDone { verify, resync, .. } = self.done.clone();
        let if_still_requested = |done: Option<String>, requested: &Option<String>| {
            done.filter(|done| Some(done) == requested.as_ref())
        };
        Requests {
            verify: if_still_requested(verify, &self.requests.verify),
            resync: if_still_requested(resync, &self.requests.resync),
        }
    }

    /// The other of the two sites.
    pub fn other(&self, site: &str) -> &MirrorSite {
        let [first, second] = &self.sites;
        if first.name == site { second } else { first }
    }
}

/// The first duration in the spec that cannot be parsed. A mirror that has already run uses a fallback value instead, so that
/// its agent and its certificates are still maintained.
pub(super) fn invalid_duration(spec: &EtcdMirrorSpec) -> Option<InvalidSpec> {
    [("verify.interval", &spec.verify.interval), ("lagObjective.time", &spec.lag_objective.time)]
        .into_iter()
        .find_map(|(field, text)| {
            Some(InvalidSpec { field, message: parse_duration(text).err()?.to_string() })
        })
}

/// The requests that are done. A status of format 1 (0.1.0) has no `requestsDone`: if the mirror has run, all of its requests
/// count as done.
fn finished_requests(object: &EtcdMirror) -> RequestsDone {
    let status = object.status.clone().unwrap_or_default();
    let requested = |annotation: &str| {
        if status.term.is_some() { object.annotations().get(annotation).cloned() } else { None }
    };
    let done = status.requests_done.clone().unwrap_or_else(|| RequestsDone {
        verify: requested(names::VERIFY),
        resync: requested(names::RESYNC),
        ..RequestsDone::default()
    });
    RequestsDone { committed: committed_override(object).or(done.committed), ..done }
}
