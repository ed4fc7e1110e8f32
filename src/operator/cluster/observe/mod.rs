//! Observes a cluster in three stages: its objects, the answers of its members, and the questions that those answers raise.
//! Nothing is written.

mod aliases;
pub(crate) mod certificates;
mod compactions;
mod copies;
pub(crate) mod guest_keys;
pub mod guests;
pub(crate) mod hashes;
mod nodes;
pub(crate) mod objects;
mod peers;
mod pod_log;
mod retention;
mod revisions;
mod silence;
mod storage_classes;
pub(crate) mod users_ca;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use quorate_api::cluster::EtcdClusterStatus;
use quorate_etcd::survey::Survey;
use quorate_plan::desired::Desired;
use quorate_plan::facts::{illness, upgrade_backup};
use quorate_plan::observed::guests::Guests;
use quorate_plan::observed::inquiries::{Inquiries, PlanChecks, SilentNodes};
use quorate_plan::observed::{DataComparison, Inputs, MemberStates, Observed, high_water};

use self::certificates::{ask_about_tls_and_auth, refused_by, tls_failures};
use self::hashes::{Environment, mark_ready_but_not_serving};
use self::objects::{InKubernetes, read_objects};
use super::{defragmentation, monitor};
use crate::backup::for_cluster::{awaits_backup, last_revisions};
use crate::context::Context;
use crate::failure::ObserveError;
use crate::lock::lock;

/// Reads everything once. `comparison_request` is the value of the annotation [`quorate_plan::names::COMPARE`].
pub(super) async fn observe(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    comparison_request: Option<String>,
) -> Result<Observed, ObserveError> {
    // This comes first, so that the objects have all that the sync has written (U-11).
    let cluster_id = status.and_then(|status| status.cluster_id.as_ref()?.parse().ok());
    let awaits_users = context.memory.awaits_users(&desired.uid, cluster_id);
    let mut in_kubernetes = Box::pin(read_objects(context, desired, status)).await?;
    in_kubernetes.credentials.awaits_users = awaits_users;
    let (survey, members) = Box::pin(ask_members(context, desired, status, &mut in_kubernetes)).await;
    let InKubernetes { record, pods, addresses, volumes, credentials, objects } = in_kubernetes;

    let awaits_backup = awaits_backup(context, desired, &pods).await?;
    let schedules = if upgrade_backup::is_pending(desired, &record) {
        Some(last_revisions(context, desired, &record).await?)
    } else {
        None
    };
    let zones = nodes::read_fleet(context).await.zones;
    let mut observed = Observed {
        now: context.now(),
        record,
        volumes,
        pods,
        addresses,
        survey,
        credentials,
        objects,
        zones,
        members,
        guests: Guests::default(),
        aliases: BTreeMap::new(),
        comparison: DataComparison { request: comparison_request, ..DataComparison::default() },
        inquiries: Inquiries { schedules, awaits_backup, ..Inquiries::default() },
        checks: PlanChecks::default(),
    };
    Box::pin(ask_follow_up_questions(context, desired, status, &mut observed)).await?;
    Ok(observed)
}

/// Asks every running member. Their answers about certificates and auth go into the credentials, and their positions in etcd's log
/// into the record.
async fn ask_members(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    in_kubernetes: &mut InKubernetes,
) -> (Survey, MemberStates) {
    let InKubernetes { record, pods, addresses, credentials, .. } = in_kubernetes;
    // This comes before the survey, so that the survey sees the size after a defragmentation.
    let defragmentation =
        defragmentation::request_state(context, desired, record.defragmentation.as_ref()).await;
    let measurements = context.memory.measurements(&desired.uid);
    measurements.awaits_recovery.store(illness::awaits_recovery(record.slow.as_ref()), Ordering::Relaxed);
    *lock(&measurements.pod_limits) = pods.iter().map(|(name, pod)| (name.clone(), pod.limits)).collect();
    let vitals = lock(&measurements.examination).clone();

    let ((presented, auth, fenced_by), survey) = tokio::join!(
        ask_about_tls_and_auth(context, desired, status, credentials, addresses),
        monitor::survey_members(
            &*context.etcd,
            context.view.object.as_ref().map(|object| &object.monitor),
            addresses,
            credentials.operator.as_ref(),
            desired.limits(),
            &measurements,
        ),
    );
    credentials.presented = presented;
    credentials.auth = auth;
    credentials.fenced_by = fenced_by;
    credentials.users_failure = context.memory.users_failure(&desired.uid);
    let tls_failures = tls_failures(context, desired, credentials, addresses, &survey).await;
    credentials.refused_by = refused_by(desired, credentials, &tls_failures);
    credentials.acceptance =
        users_ca::probe_acceptance(context, desired, credentials, pods, addresses, &survey).await;
    high_water::raise(record, pods, &survey, |id, mark| {
        context.memory.raise_high_water_mark(&desired.uid, id, mark)
    });
    (survey, MemberStates { tls_failures, vitals, defragmentation })
}

/// Asks what costs further requests, and only if the answers so far call for it.
async fn ask_follow_up_questions(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    observed.inquiries.unheard = silence::find_unheard_members(context, Inputs { desired, observed }).await;
    if let Some(name) = defragmentation::member_being_defragmented(observed) {
        mark_ready_but_not_serving(observed, name, "it is being defragmented");
    }

    Box::pin(guests::observe_guests(context, desired, observed)).await?;
    observed.guests.without_quorum = guests::without_quorum(context, observed).await;
    Box::pin(aliases::observe_aliases(context, desired, observed)).await?;
    if observed.record.guests.is_empty() {
        observe_comparison(context, desired, status, observed).await;
    }

    observed.inquiries.candidate_nodes =
        nodes::list_candidate_nodes(context, Inputs { desired, observed }).await;
    observed.inquiries.matches_no_node =
        nodes::matches_no_node(context, Inputs { desired, observed }).await?;
    observed.inquiries.silent_nodes = ask_about_silent_nodes(context, Inputs { desired, observed }).await?;
    observed.inquiries.closed_to_clients =
        silence::find_closed_members(context, Inputs { desired, observed }).await;
    observed.inquiries.translated = peers::find_translated_peer(context, Inputs { desired, observed }).await;
    observed.inquiries.provisioning_failures =
        storage_classes::find_provisioning_failures(context, Inputs { desired, observed }).await;
    Ok(())
}

/// Continues the comparison of the members' data, and adds its last result to `observed`.
async fn observe_comparison(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    observed: &mut Observed,
) {
    let mut rounds = context.memory.take(&desired.uid, |state| &mut state.hash_rounds);
    let environment = Environment {
        etcd: &context.etcd,
        client: &context.client,
        clock: &context.clock,
        clusters: context.view.objects,
    };
    rounds.observe(environment, desired, status, observed).await;
    context.memory.change(&desired.uid, |state| state.hash_rounds = rounds);
}

async fn ask_about_silent_nodes(
    context: &Context,
    inputs: Inputs<'_>,
) -> Result<Option<SilentNodes>, ObserveError> {
    let Some(members) = nodes::find_members_on_silent_nodes(context, inputs).await? else { return Ok(None) };
    let peers =
        if members.is_empty() { BTreeMap::new() } else { peers::ask_for_peers(context, inputs).await };
    Ok(Some(SilentNodes { members, peers }))
}
