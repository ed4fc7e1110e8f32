//! Observes a cluster in three stages: its objects, the answers of its members, and the questions that those raise. Nothing is written.

mod aliases;
pub mod certificates;
mod compactions;
mod copies;
pub(crate) mod guest_keys;
pub mod guests;
pub mod hashes;
mod nodes;
pub(crate) mod objects;
mod peers;
mod revisions;
mod silence;
mod storage_classes;
pub(crate) mod users_ca;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use quorate_api::cluster::EtcdClusterStatus;
use quorate_etcd::hash::Subject;
use quorate_etcd::survey::Survey;
use quorate_etcd::tls_failure::TlsFailure;
use quorate_etcd::vitals::Examination;
use quorate_plan::desired::Desired;
use quorate_plan::facts::{illness, upgrade_backup};
use quorate_plan::observed::guests::Guests;
use quorate_plan::observed::internal::InternalObservations;
use quorate_plan::observed::{Inputs, Inquiry, Observed, Request, high_water};
use quorate_plan::tls::loaded_files::ObservedFiles;

use self::certificates::{ask_about_tls_and_auth, refused_by, tls_failures};
use self::hashes::{mark_ready_but_not_serving, observe_comparison};
use self::objects::{Objects, read_objects};
use super::{defragmentation, monitor};
use crate::backup::for_cluster::{awaits_backup, last_revisions};
use crate::context::Context;
use crate::failure::ObserveError;
use crate::lock::lock;

/// Reads everything once.
pub async fn observe(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
) -> Result<Observed, ObserveError> {
    observe_with_request(context, desired, status, None).await
}

/// The same with the value of the annotation [`quorate_plan::names::COMPARE`].
pub(super) async fn observe_with_request(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    comparison_request: Option<String>,
) -> Result<Observed, ObserveError> {
    let mut objects = Box::pin(read_objects(context, desired, status)).await?;
    let answers = Box::pin(ask_members(context, desired, status, &mut objects)).await;
    let backups = read_backups(context, desired, &objects).await?;
    let zones = nodes::read_fleet(context).await.zones;

    let mut observed = combine(objects, answers, backups, zones, status, context.now());
    observed.examination.comparison_request = comparison_request;
    Box::pin(ask_follow_up_questions(context, desired, status, &mut observed)).await?;
    Ok(observed)
}

/// What the members have answered.
struct Answers {
    survey: Survey,
    tls_failures: BTreeMap<String, TlsFailure>,
    /// The last measurement of their speed and memory.
    vitals: Examination,
    defragmentation: Option<Request>,
}

/// Asks every running member. Their answers about certificates and auth go into the credentials, and their positions in etcd's log
/// into the record.
async fn ask_members(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    objects: &mut Objects,
) -> Answers {
    let Objects { record, pods, pod_details, addresses, credentials, .. } = objects;
    // Before the survey, which then sees the new size.
    let defragmentation =
        defragmentation::request_state(context, desired, record.defragmentation.as_ref()).await;
    let findings = context.memory.findings(&desired.uid);
    findings.awaits_recovery.store(illness::awaits_recovery(record.slow.as_ref()), Ordering::Relaxed);
    *lock(&findings.pod_limits) = std::mem::take(&mut pod_details.limits);
    let vitals = lock(&findings.examination).clone();

    let (inspection, survey) = tokio::join!(
        ask_about_tls_and_auth(context, desired, status, credentials, addresses),
        monitor::survey_members(
            &*context.etcd,
            context.view.object.as_ref().map(|object| &object.monitor),
            addresses,
            credentials.operator.as_ref(),
            (desired.limits(), &findings),
        ),
    );
    (credentials.presented, credentials.auth, credentials.fenced_by) = inspection;
    credentials.awaits_users = context.memory.awaits_users(&desired.uid, record.cluster_id);
    credentials.users_failure = context.memory.users_failure(&desired.uid);
    let tls_failures = tls_failures(context, desired, credentials, addresses, &survey).await;
    credentials.refused_by = refused_by(desired, credentials, &tls_failures);
    credentials.acceptance =
        users_ca::probe_acceptance(context, desired, credentials, pods, (&*addresses, &survey)).await;
    high_water::raise(record, pods, &survey, |id, mark| context.memory.raise_mark(&desired.uid, id, mark));
    Answers { survey, tls_failures, vitals, defragmentation }
}

/// What the cluster's schedules have saved. It is read only before a hibernation or a minor upgrade.
struct Backups {
    is_awaited: bool,
    /// By schedule; `None` if no upgrade is pending.
    last_revisions: Option<BTreeMap<String, Option<i64>>>,
}

async fn read_backups(
    context: &Context,
    desired: &Desired,
    objects: &Objects,
) -> Result<Backups, ObserveError> {
    let is_awaited = awaits_backup(context, desired, &objects.pods).await?;
    let last_revisions = if upgrade_backup::is_pending(desired, &objects.record) {
        Some(last_revisions(context, desired, &objects.record).await?)
    } else {
        None
    };
    Ok(Backups { is_awaited, last_revisions })
}

/// The observation before the follow-up questions.
fn combine(
    objects: Objects,
    answers: Answers,
    backups: Backups,
    zones: BTreeMap<String, String>,
    status: Option<&EtcdClusterStatus>,
    now: jiff::Timestamp,
) -> Observed {
    let mut observed = Observed {
        now,
        zones,
        roll_out: status.and_then(|status| status.roll_out.clone()),

        record: objects.record,
        pods: objects.pods,
        canary_pod: objects.canary_pod,
        addresses: objects.addresses,
        volumes: objects.volumes,
        missing_storage_class: objects.volume_classes.missing,
        expandable_classes: objects.volume_classes.expandable,
        missing_classes: objects.missing_classes,
        children: objects.children,
        taken: objects.foreign_holders,
        reverted_manifests: objects.reverted_manifests,
        credentials: objects.credentials,
        replacements: objects.replacements,
        replacements_without_node: objects.replacements_without_node,
        nodes: objects.nodes,

        survey: answers.survey,
        defragmentation: answers.defragmentation,
        examination: InternalObservations {
            read_limits: objects.pod_details.read_limits,
            files: ObservedFiles { loaded: objects.pod_details.loaded_files, ..objects.files },
            volumes: objects.volume_details,
            vitals: answers.vitals,
            tls_failures: answers.tls_failures,
            awaits_backup: backups.is_awaited,
            ..InternalObservations::default()
        },

        // The follow-up questions and the planner share their conditions, which take an `Observed`. That type is exported, so
        // it cannot be split, and these fields begin empty.
        not_asked: BTreeSet::new(),
        schedules: BTreeMap::new(),
        unheard: BTreeSet::new(),
        silences: BTreeMap::new(),
        guests: Guests::default(),
        aliases: BTreeMap::new(),
        hashes: None,
        compared_by: Subject::History,
        comparison_error: None,
        reads_keys: false,
        is_not_compared: false,
        copied: BTreeSet::new(),
        room: BTreeMap::new(),
        matches_no_node: false,
        out_of_sight: BTreeSet::new(),
        peers: BTreeMap::new(),
        translated: None,
        slot_holders: Vec::new(),
    };
    observed.schedules = observed.note(Inquiry::Schedules, backups.last_revisions);
    observed
}

/// Asks what costs further requests, and only if the answers so far call for it.
async fn ask_follow_up_questions(
    context: &Context,
    desired: &Desired,
    status: Option<&EtcdClusterStatus>,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    (observed.unheard, observed.silences) =
        silence::find_unheard_members(context, Inputs { desired, observed }).await;
    if let Some(name) = defragmentation::member_being_defragmented(observed) {
        mark_ready_but_not_serving(observed, name, "it is being defragmented");
    }

    Box::pin(guests::observe_guests(context, desired, observed)).await?;
    observed.guests.without_quorum = guests::without_quorum(context, observed).await;
    Box::pin(aliases::observe_aliases(context, desired, observed)).await?;
    if observed.record.guests.is_empty() {
        observe_comparison(context, desired, status, observed).await;
    }

    let candidate_nodes = nodes::list_candidate_nodes(context, Inputs { desired, observed }).await;
    observed.room = observed.note(Inquiry::Capacity, candidate_nodes);
    let matches_no_node = nodes::matches_no_node(context, Inputs { desired, observed }).await?;
    observed.matches_no_node = observed.note(Inquiry::MatchingNode, matches_no_node);
    let on_silent_nodes = nodes::find_members_on_silent_nodes(context, Inputs { desired, observed }).await?;
    observed.out_of_sight = observed.note(Inquiry::SilentNodes, on_silent_nodes);

    observed.peers = peers::ask_for_peers(context, Inputs { desired, observed }).await;
    observed.translated = peers::find_translated_peer(context, Inputs { desired, observed }).await;
    Ok(())
}
