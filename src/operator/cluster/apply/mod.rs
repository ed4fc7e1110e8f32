//! Carries out a plan. Every write first checks that this replica may still write. A deletion names the UID and the
//! resourceVersion of the observed object, so that the apiserver refuses it if the object has changed.

pub mod issue;
pub(crate) mod objects;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{self as meta, DeleteOptions, ObjectMeta};
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::Status;
use quorate_api::EtcdCluster;
use quorate_api::reason::Reason;
use quorate_client::auth;
use quorate_client::connect::Dialer;
use quorate_client::error::chain;
use quorate_etcd::MemberId;
use quorate_etcd::membership::{Call, ChangeError, Roll};
use quorate_etcd::survey::ListedMember;
use quorate_plan::desired::Desired;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::common::name_of;
use quorate_plan::manifests::trial::with_resources_of_member;
use quorate_plan::names;
use quorate_plan::observed::guests::Route;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::record::Record;
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::rules::safety::Stays;
use quorate_plan::rules::{
    Ensure, Finding, MemberChange, Plan, Precondition, Step, Unlisted, restore, safety,
};
use quorate_plan::tls::credentials::{Auth, CertificateAuthority, LeafState, SecretState};
use serde_json::{Value, json};

use super::apply::issue::change_authority;
use super::apply::objects::{
    Done, create, create_authority, create_pod, delete, fields_patch, merge, put, put_leaf, stored_authority,
    write_replacement_status,
};
use super::observe::{guests, pods};
use crate::context::Context;
use crate::read::read;
use crate::write::{ApplyError, api, end_trial, refusal, write};

/// Maximum number of objects that are written at the same time. They do not depend on each other.
const WRITES_AT_ONCE: usize = 8;

/// How often, and after which pause, an eviction is tried that the PodDisruptionBudget does not permit.
const MOST_EVICTIONS: u32 = 10;

const EVICTION_PAUSE: Duration = Duration::from_millis(200);

/// Result of carrying out a plan.
#[derive(Debug, Default)]
pub struct Applied {
    /// Whether to observe again at once, because something was written, or another client has changed an object.
    pub changed: bool,
    /// Events for users.
    pub notes: Vec<(Reason, String)>,
    /// A change that etcd has refused, or for which no member could be asked.
    pub refused: Option<Finding>,
    /// Writes that the apiserver refuses, with its messages.
    pub refusals: Vec<Finding>,
    /// Whether another client has changed an object. Then the plan's step, which may delete something, is not done.
    overtaken: bool,
    /// Objects that are missing or incomplete because a write was refused, by kind and name.
    lacking: BTreeSet<(ObjectKind, String)>,
}

/// The object that a write changes.
struct Subject {
    kind: ObjectKind,
    name: String,
    /// The changed part of the object, if that part may be refused while other writes to the object are not.
    part: &'static str,
}

impl Subject {
    fn of(kind: ObjectKind, name: impl Into<String>) -> Self {
        Self { kind, name: name.into(), part: "" }
    }
}

/// Carries out the plan: first what deletes nothing, then its step. If the apiserver refuses a write, only steps that need
/// it are left out.
pub async fn apply(
    context: &Context,
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
) -> Result<Applied, ApplyError> {
    let inputs = Inputs { desired, observed };
    let mut applied = Applied::default();
    let mut authority = observed.credentials.authority.clone();
    if plan.ensure.contains(&Ensure::Authority) {
        let subject = Subject::of(ObjectKind::Secret, names::authority(&desired.name));
        if attempt(context, desired, &mut applied, subject, create_authority(context, desired)).await? {
            // The certificates that follow are signed by what is stored, whichever operator has created it.
            authority = stored_authority(context, desired).await;
        }
    }
    let mut writes: Vec<BoxFuture<'_, Result<Applied, ApplyError>>> = Vec::new();
    for item in &plan.ensure {
        writes.push(ensure(context, inputs, &authority, item).boxed());
    }
    let mut writes = stream::iter(writes).buffered(WRITES_AT_ONCE);
    while let Some(done) = writes.try_next().await? {
        applied.add(done);
    }
    for update in &plan.replacements {
        let subject =
            Subject { part: "/status", ..Subject::of(ObjectKind::EtcdMemberReplacement, &update.name) };
        let work = async {
            write_replacement_status(context, &desired.namespace, update).await?;
            Ok(Done::Changed)
        };
        if attempt(context, desired, &mut applied, subject, work).await? {
            applied.notes.extend(update.note.clone());
        }
    }
    for name in &plan.forgotten {
        let subject = Subject { part: "/deletion", ..Subject::of(ObjectKind::EtcdMemberReplacement, name) };
        let api = api(context, &desired.namespace, ObjectKind::EtcdMemberReplacement);
        let parameters = DeleteParams::default();
        let work = async {
            write(context, "delete", format!("EtcdMemberReplacement {name}"), api.delete(name, &parameters))
                .await?;
            Ok(Done::Unchanged)
        };
        attempt(context, desired, &mut applied, subject, work).await?;
    }
    let ready = |step: &&Step| !applied.overtaken && !concerns(step, inputs, &applied.lacking);
    if let Some(step) = plan.step.as_ref().filter(ready) {
        take(context, inputs, step, &mut applied).await?;
    }
    applied.changed |= applied.overtaken;
    Ok(applied)
}

/// Creates or changes one object, or a setting of etcd.
async fn ensure(
    context: &Context,
    inputs: Inputs<'_>,
    authority: &SecretState<CertificateAuthority>,
    item: &Ensure,
) -> Result<Applied, ApplyError> {
    let Inputs { desired, observed } = inputs;
    let mut applied = Applied::default();
    match item {
        // It was created before everything else.
        Ensure::Authority => {}
        Ensure::Leaf(leaf) => {
            let SecretState::Usable(authority) = authority else { return Ok(applied) };
            let subject = Subject::of(ObjectKind::Secret, &leaf.secret);
            let work = put_leaf(context, inputs, leaf, authority);
            let done = attempt(context, desired, &mut applied, subject, work).await?;
            if let (true, Some(LeafState::Renew(why))) = (done, observed.credentials.leafs.get(&leaf.secret))
            {
                applied.notes.push((
                    Reason::CertificateRenewed,
                    format!("the certificates in {} were renewed: {why}", leaf.secret),
                ));
            }
        }
        Ensure::ChangeAuthority(change) => {
            let SecretState::Usable(authority) = &observed.credentials.authority else { return Ok(applied) };
            let name = names::authority(&desired.name);
            let work = async {
                let fields = change_authority(desired, authority, change, context.now())?;
                let patch = fields_patch(&authority.resource_version, &fields);
                merge(context, desired, ObjectKind::Secret, &name, &patch).await
            };
            let subject = Subject::of(ObjectKind::Secret, &name);
            if attempt(context, desired, &mut applied, subject, work).await? {
                applied.notes.push(change.note());
            }
        }
        Ensure::Annotate { pod, uid, annotation, value } => {
            let patch = json!({"metadata": {"uid": uid, "annotations": {*annotation: value}}});
            let subject = Subject { part: "/annotations", ..Subject::of(ObjectKind::Pod, pod) };
            let work = merge(context, desired, ObjectKind::Pod, pod, &patch);
            attempt(context, desired, &mut applied, subject, work).await?;
        }
        Ensure::Resize { pod, after, resources, annotations } => {
            let subject = Subject { part: "/resize", ..Subject::of(ObjectKind::Pod, &pod.name) };
            let work = resize(context, desired, pod, *after, resources, annotations);
            attempt(context, desired, &mut applied, subject, work).await?;
        }
        // No member serves while a backup is tried, so that does not wait for the roll-outs of other clusters.
        Ensure::Try { .. } | Ensure::Move { .. }
            if restore::wanted(desired, observed).is_none() && !context.memory.takes_turn(&desired.uid) => {}
        Ensure::Try { manifest } => {
            let subject = Subject::of(ObjectKind::Pod, name_of(manifest));
            let work = async {
                match create_pod(context, desired, manifest).await {
                    // A LimitRange may demand more than a trial needs. Members have what it permits.
                    Err(error) if error.is_refusal() => {
                        create_pod(context, desired, &with_resources_of_member(desired, manifest)).await
                    }
                    done => done,
                }
            };
            attempt(context, desired, &mut applied, subject, work).await?;
        }
        Ensure::EndTrial { uid } => {
            let name = names::trial(&desired.name);
            let subject = Subject { part: "/deletion", ..Subject::of(ObjectKind::Pod, &name) };
            let work = async {
                end_trial(context, &desired.namespace, &name, uid).await?;
                Ok(Done::Changed)
            };
            attempt(context, desired, &mut applied, subject, work).await?;
        }
        Ensure::EndAlias { name, uid } => {
            let kind = ObjectKind::EndpointSlice;
            let preconditions = Some(Preconditions { uid: Some(uid.clone()), resource_version: None });
            let (api, parameters) = (
                api(context, &desired.namespace, kind),
                DeleteParams { preconditions, ..DeleteParams::default() },
            );
            let work = async {
                write(context, "delete", format!("{kind} {name}"), api.delete(name, &parameters)).await?;
                Ok(Done::Changed)
            };
            attempt(
                context,
                desired,
                &mut applied,
                Subject { part: "/deletion", ..Subject::of(kind, name) },
                work,
            )
            .await?;
        }
        Ensure::Auth(on) => match set_auth(context, inputs, *on).await? {
            Ok(note) => {
                applied.notes.push(note);
                applied.changed = true;
            }
            Err(refused) => applied.refused = Some(refused),
        },
        Ensure::Apply { kind, manifest } => {
            let subject = Subject::of(*kind, name_of(manifest));
            let work = put(context, inputs, *kind, manifest);
            attempt(context, desired, &mut applied, subject, work).await?;
        }
        Ensure::Grow { manifest } => {
            let kind = ObjectKind::PersistentVolumeClaim;
            let subject = Subject { part: "/size", ..Subject::of(kind, name_of(manifest)) };
            let work = put(context, inputs, kind, manifest);
            attempt(context, desired, &mut applied, subject, work).await?;
        }
        Ensure::Move { manifest } => {
            let kind = ObjectKind::EtcdMemberReplacement;
            let subject = Subject::of(kind, name_of(manifest));
            attempt(context, desired, &mut applied, subject, create(context, desired, kind, manifest))
                .await?;
        }
        Ensure::Create { kind, manifest } => {
            let subject = Subject::of(*kind, name_of(manifest));
            let work = async {
                if *kind == ObjectKind::Pod {
                    return create_pod(context, desired, manifest).await;
                }
                create(context, desired, *kind, manifest).await
            };
            attempt(context, desired, &mut applied, subject, work).await?;
        }
    }
    Ok(applied)
}

/// Does one write. Returns whether it has succeeded and changed something. A refusal is reported, and the write is
/// retried later.
async fn attempt(
    context: &Context,
    desired: &Desired,
    applied: &mut Applied,
    subject: Subject,
    work: impl Future<Output = Result<Done, ApplyError>>,
) -> Result<bool, ApplyError> {
    let Subject { kind, name, part } = subject;
    let what = format!("{kind} {name}{part}");
    let finding = if let Some(finding) = context.memory.standing_refusal(desired, &what) {
        finding
    } else {
        let finding = match work.await {
            Ok(done @ (Done::Changed | Done::Unchanged)) => {
                context.memory.was_accepted(desired, &what);
                let changed = matches!(done, Done::Changed);
                applied.changed |= changed;
                return Ok(changed);
            }
            Ok(Done::Taken(holder)) => Finding::taken(desired, kind, &name, &holder),
            Err(error) if error.is_overtaken() => {
                tracing::debug!(error = %chain(&error), "another client has changed an object, starting again");
                applied.overtaken = true;
                return Ok(false);
            }
            Err(error) if error.is_refusal() => {
                context.metrics.refused("EtcdCluster");
                refused_write(desired, kind, &name, &error)
            }
            Err(error) => return Err(error),
        };
        if context.memory.was_refused(desired, &what, finding.clone()) {
            applied.notes.push((finding.reason, finding.message.clone()));
        }
        finding
    };
    applied.refusals.push(finding);
    // If only a part was refused, such as more space or an annotation, the object still has everything that a step
    // needs.
    if part.is_empty() {
        applied.lacking.insert((kind, name));
    }
    Ok(false)
}

/// The message about a refused write. A Pod that fails Kubernetes' validation does not become valid by waiting.
fn refused_write(desired: &Desired, kind: ObjectKind, name: &str, error: &ApplyError) -> Finding {
    let is_invalid = matches!(
        error,
        ApplyError::Refused { verb: "create", source: kube::Error::Api(status), .. } if status.code == 422
    );
    Finding {
        stalled: is_invalid && kind == ObjectKind::Pod,
        ..Finding::refused(desired, name, &refusal(error), &error.cure())
    }
}

/// Whether a step concerns a member whose objects are missing or incomplete. For the removal of a member only its
/// volume matters: the recorded ID on it prevents that another member starts on the volume.
fn concerns(step: &Step, inputs: Inputs, lacking: &BTreeSet<(ObjectKind, String)>) -> bool {
    let Inputs { desired, observed } = inputs;
    let lacks = |name: &str| lacking.iter().any(|(_, lacking)| lacking == name);
    let volume_lacks = |name: &str| lacking.contains(&(ObjectKind::PersistentVolumeClaim, name.to_owned()));
    let name_of = |id: &MemberId| {
        let known = observed.record.members.iter().find(|(_, member)| *member == id);
        known.map(|(name, _)| name.as_str()).unwrap_or_default()
    };
    match step {
        Step::DeletePod(precondition) | Step::Restart(precondition) | Step::DeleteVolume(precondition, _) => {
            lacks(&precondition.name)
        }
        Step::Drain { pod: Precondition { name, .. }, .. } | Step::Defragment(name) => lacks(name),
        Step::Stop(_) => false,
        Step::Change(change) => change.calls.iter().any(|call| match call {
            Call::AddLearner(url) => {
                desired.member_of(std::slice::from_ref(url)).is_some_and(|name| lacks(&name))
            }
            Call::Promote(id) => lacks(name_of(id)),
            Call::Remove(id) => volume_lacks(name_of(id)),
            Call::Update(..)
            | Call::MoveLeader(_)
            | Call::Disarm(..)
            | Call::Nudge(_)
            | Call::Downgrade(_) => false,
        }),
    }
}

/// Does the step of a plan.
async fn take(
    context: &Context,
    inputs: Inputs<'_>,
    step: &Step,
    applied: &mut Applied,
) -> Result<(), ApplyError> {
    let Inputs { desired, observed } = inputs;
    let rests_on_record =
        observed.record.cluster_id.is_none() || matches!(step, Step::Stop(_) | Step::Defragment(_));
    if rests_on_record && !is_same_start(context, inputs).await {
        applied.refused = Some(called_off(Stays::RecordChanged));
        return Ok(());
    }
    match step {
        Step::DeletePod(precondition) => {
            if let Err(why) = still_expendable(context, inputs, &precondition.name).await {
                applied.refused = Some(called_off(why));
                return Ok(());
            }
            let subject = Subject { part: "/deletion", ..Subject::of(ObjectKind::Pod, &precondition.name) };
            let mut deleted = precondition.clone();
            let work = async {
                deleted = delete_pod(context, inputs, precondition).await?;
                Ok(Done::Changed)
            };
            if attempt(context, desired, applied, subject, work).await? {
                applied.deleted(Reason::PodDeleted, ObjectKind::Pod, &deleted);
            }
        }
        Step::Stop(precondition) => {
            let subject = Subject { part: "/deletion", ..Subject::of(ObjectKind::Pod, &precondition.name) };
            let work = async {
                delete(context, desired, ObjectKind::Pod, precondition).await?;
                Ok(Done::Changed)
            };
            if attempt(context, desired, applied, subject, work).await? {
                applied.deleted(Reason::PodDeleted, ObjectKind::Pod, precondition);
            }
        }
        Step::Restart(_) if !context.memory.takes_turn(&desired.uid) => {}
        Step::Restart(pod) => {
            // A Pod that is not ready counts as missing already.
            let is_counted =
                observed.pods.get(&pod.name).is_some_and(|pod| pod.ready) && !desired.forbids_evictions();
            stop_healthy(context, inputs, pod, if is_counted { Stop::Evict } else { Stop::Delete }, applied)
                .await?;
        }
        Step::Drain { pod, permits_evictions } => {
            stop_healthy(
                context,
                inputs,
                pod,
                if *permits_evictions { Stop::EvictOrDelete } else { Stop::Delete },
                applied,
            )
            .await?;
        }
        Step::Defragment(member) => match still_answer(context, inputs).await {
            Ok(()) => {
                context.may_write()?;
                super::defragmentation::request(context, inputs, member);
                applied.changed = true;
            }
            Err(why) => applied.refused = Some(called_off(why)),
        },
        Step::DeleteVolume(precondition, evidence) => {
            if let Some(evidence) = evidence
                && let Err(finding) = still_unlisted(context, observed, evidence).await
            {
                applied.refused = Some(finding);
                return Ok(());
            }
            let kind = ObjectKind::PersistentVolumeClaim;
            let subject = Subject { part: "/deletion", ..Subject::of(kind, &precondition.name) };
            let work = async {
                delete(context, desired, kind, precondition).await?;
                Ok(Done::Changed)
            };
            if attempt(context, desired, applied, subject, work).await? {
                applied.deleted(Reason::VolumeDeleted, kind, precondition);
            }
        }
        Step::Change(change) => make(context, inputs, change, applied).await?,
    }
    Ok(())
}

/// How the Pod of a member that serves is stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    Evict,
    /// It is deleted if Kubernetes evicts no such Pod at all, as when two budgets select it.
    EvictOrDelete,
    Delete,
}

/// Stops a member that serves, if all still answer as in the observation.
async fn stop_healthy(
    context: &Context,
    inputs: Inputs<'_>,
    pod: &Precondition,
    how: Stop,
    applied: &mut Applied,
) -> Result<(), ApplyError> {
    let desired = inputs.desired;
    if let Err(why) = still_answer(context, inputs).await {
        applied.refused = Some(called_off(why));
        return Ok(());
    }
    let subject = Subject { part: "/restart", ..Subject::of(ObjectKind::Pod, &pod.name) };
    let work = async {
        if how != Stop::Delete {
            match evict(context, desired, pod).await {
                Err(error)
                    if how == Stop::EvictOrDelete
                        && error.is_refusal()
                        && !error.is_too_early()
                        && !error.is_overtaken() => {}
                done => return done.map(|()| Done::Changed),
            }
        }
        delete(context, desired, ObjectKind::Pod, pod).await?;
        Ok(Done::Changed)
    };
    if attempt(context, desired, applied, subject, work).await? {
        applied.deleted(Reason::PodDeleted, ObjectKind::Pod, pod);
    }
    Ok(())
}

impl Applied {
    fn add(&mut self, other: Self) {
        let Self { changed, notes, refused, refusals, overtaken, lacking } = other;
        self.changed |= changed;
        self.notes.extend(notes);
        self.refused = self.refused.take().or(refused);
        self.refusals.extend(refusals);
        self.overtaken |= overtaken;
        self.lacking.extend(lacking);
    }

    fn deleted(&mut self, reason: Reason, kind: ObjectKind, precondition: &Precondition) {
        self.notes.push((reason, format!("{kind} {} was deleted: {}", precondition.name, precondition.why)));
    }
}

/// Checks that the Pod may still be deleted; the observation may be half a minute old. If the member served then, all
/// members that answered are asked again, because the others must have quorum without it. If it did not serve, it keeps
/// its Pod if it serves now. All other reasons for a deletion are visible in the Pod itself, whose resourceVersion must
/// be the observed one.
async fn still_expendable(context: &Context, inputs: Inputs<'_>, member: &str) -> Result<(), Stays> {
    let observed = inputs.observed;
    if safety::silent(&observed.survey, member).is_err() {
        return still_answer(context, inputs).await;
    }
    let Some(address) = observed.addresses.get(member) else { return Ok(()) };
    let members = BTreeMap::from([(member.to_owned(), address.clone())]);
    let now = context.etcd.survey(members, observed.credentials.operator.clone()).await;
    safety::silent(&now, member)
}

/// Deletes a Pod. If its container ends and restarts all the time, the Pod has always changed since the observation.
/// Then the planner decides again with the same observation and the current state of this Pod.
async fn delete_pod(
    context: &Context,
    inputs: Inputs<'_>,
    precondition: &Precondition,
) -> Result<Precondition, ApplyError> {
    let desired = inputs.desired;
    let conflict = match delete(context, desired, ObjectKind::Pod, precondition).await {
        Ok(()) => return Ok(precondition.clone()),
        Err(error) if error.is_conflict() => error,
        Err(error) => return Err(error),
    };
    let Some(precondition) = once_more(context, inputs, precondition).await else { return Err(conflict) };
    delete(context, desired, ObjectKind::Pod, &precondition).await?;
    Ok(precondition)
}

/// Evicts the Pod of a healthy member. The eviction, unlike a deletion, needs the
/// permission of the PodDisruptionBudget, so it waits for a drain that takes the last member that the quorum can do without.
async fn evict(context: &Context, desired: &Desired, precondition: &Precondition) -> Result<(), ApplyError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let eviction = Eviction {
        metadata: ObjectMeta { name: Some(precondition.name.clone()), ..ObjectMeta::default() },
        delete_options: Some(DeleteOptions {
            // With a resourceVersion that has changed, the apiserver would try for ten seconds.
            preconditions: Some(meta::Preconditions {
                uid: Some(precondition.uid.clone()),
                resource_version: None,
            }),
            ..DeleteOptions::default()
        }),
    };
    let (mut tries, parameters) = (0, PostParams::default());
    loop {
        tries += 1;
        let request =
            api.create_subresource::<_, Status>("eviction", &precondition.name, &parameters, &eviction);
        match write(context, "evict", format!("Pod {}", precondition.name), request).await {
            // The budget's status lags behind the Pods for a moment.
            Err(error) if error.is_too_early() && tries < MOST_EVICTIONS => {
                tokio::time::sleep(EVICTION_PAUSE).await;
            }
            done => return done.map(drop),
        }
    }
}

/// Changes the resources of a running member. Where Kubernetes cannot do that, such as for another QoS class, the Pod loses the
/// annotation for it, and so the member restarts. A node or quota without room is no reason for a restart, because the new Pod
/// might not run either.
async fn resize(
    context: &Context,
    desired: &Desired,
    pod: &Precondition,
    after: Option<i64>,
    resources: &Value,
    annotations: &Value,
) -> Result<Done, ApplyError> {
    let parameters = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    let (api, what) = (api(context, &desired.namespace, ObjectKind::Pod), format!("Pod {}", pod.name));
    let mut version = pod.resource_version.clone();
    if let Some(generation) = after {
        let mark = json!({names::RESIZE_AFTER: generation.to_string()});
        let patch = Patch::Merge(json!({"metadata": {"resourceVersion": version, "annotations": mark}}));
        let marked =
            write(context, "change", what.clone(), api.patch(&pod.name, &parameters, &patch)).await?;
        version = marked.metadata.resource_version.unwrap_or(version);
    }
    let patch = Patch::Strategic(json!({
        "metadata": {"resourceVersion": version},
        "spec": {"containers": [{"name": "etcd", "resources": resources}]},
    }));
    let request = api.patch_subresource("resize", &pod.name, &parameters, &patch);
    let annotations = match write(context, "resize", what, request).await {
        Ok(_) => annotations.clone(),
        Err(error) if error.is_impossible() => {
            tracing::info!(error = %chain(&error), "the member restarts for its new resources");
            match after {
                Some(_) => json!({names::RESOURCES: null, names::RESIZE_AFTER: null}),
                // The mark of an earlier change stays true.
                None => json!({names::RESOURCES: null}),
            }
        }
        Err(error) => return Err(error),
    };
    let patch = json!({"metadata": {"uid": pod.uid, "annotations": annotations}});
    merge(context, desired, ObjectKind::Pod, &pod.name, &patch).await
}

/// Returns the new version of the same Pod, if the planner would still delete it. If the Pod has become ready,
/// everything is observed again.
async fn once_more(
    context: &Context,
    inputs: Inputs<'_>,
    precondition: &Precondition,
) -> Option<Precondition> {
    let Inputs { desired, observed } = inputs;
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &desired.namespace);
    let found = read(&format!("Pod {}", precondition.name), api.get_opt(&precondition.name)).await.ok()??;
    let pod = MemberPod::of(&found, context.now());
    if pod.uid != precondition.uid || pod.ready {
        return None;
    }
    let mut now = observed.clone();
    now.pods.insert(precondition.name.clone(), pod);
    match (context.planner)(desired, &now).step {
        Some(Step::DeletePod(again)) if again.uid == precondition.uid => Some(again),
        Some(_) | None => None,
    }
}

/// Reads the EtcdCluster again, for steps that no member list confirms. It was read before its Pods and volumes, so in a
/// delayed pass these may belong to a later start.
async fn is_same_start(context: &Context, inputs: Inputs<'_>) -> bool {
    let Inputs { desired, observed } = inputs;
    let clusters = Api::<EtcdCluster>::namespaced(context.client.clone(), &desired.namespace);
    read("the EtcdCluster", clusters.get(&desired.name)).await.is_ok_and(|now| {
        let Record { bootstrap, cluster_id, defragmentation, .. } = Record::of(now.status.as_ref());
        bootstrap == observed.record.bootstrap
            && cluster_id == observed.record.cluster_id
            && defragmentation == observed.record.defragmentation
    })
}

/// Reads the member list again, to check that it still does not contain the volume's member.
async fn still_unlisted(context: &Context, observed: &Observed, evidence: &Unlisted) -> Result<(), Finding> {
    let Some(address) = observed.addresses.get(&evidence.via) else { return Err(unreachable(&evidence.via)) };
    let identity = observed.credentials.operator.clone();
    let roll = context.etcd.roll(address.clone(), identity).await.map_err(|error| refused(&error))?;
    let listed = roll
        .members
        .iter()
        .any(|member| Some(member.id) == evidence.id || member.peer_urls.contains(&evidence.peer_url));
    let same = observed.record.cluster_id == Some(roll.cluster_id);
    if same && !listed { Ok(()) } else { Err(changed_meanwhile()) }
}

/// Makes the calls of a change one after the other, if the member list and the leader are still the observed ones.
async fn make(
    context: &Context,
    inputs: Inputs<'_>,
    change: &MemberChange,
    applied: &mut Applied,
) -> Result<(), ApplyError> {
    let observed = inputs.observed;
    let Some(Route { address, identity, login }) = observed.route(&change.via) else {
        applied.refused = Some(unreachable(&change.via));
        return Ok(());
    };
    if let Some(learner) = cut_off_learner(context, inputs, change).await {
        let why = format!("the learner {learner} does not reach the leader. Check the network between them");
        applied.refused = Some(refused(&ChangeError::Wait(why)));
        return Ok(());
    }
    let etcd = context.etcd_as(login);
    let roll = match etcd.roll(address.clone(), identity.clone()).await {
        Ok(roll) => roll,
        Err(error) => {
            applied.refused = Some(refused(&error));
            return Ok(());
        }
    };
    if !is_as_observed(change, &roll) {
        applied.refused = Some(changed_meanwhile());
        return Ok(());
    }
    if let Err(why) = still_answer(context, inputs).await {
        applied.refused = Some(called_off(why));
        return Ok(());
    }
    for call in &change.calls {
        context.may_write()?;
        if let Err(error) = etcd.change(address.clone(), identity.clone(), call.clone()).await {
            applied.refused = Some(refused(&error));
            break;
        }
        applied.changed |= *call != Call::Nudge(1);
    }
    let is_change = change.calls.iter().any(|call| !matches!(call, Call::Nudge(_)));
    if applied.refused.is_none() && applied.changed && is_change {
        applied.notes.push((Reason::MembershipChanged, change.why.clone()));
    }
    Ok(())
}

/// A learner that is to be promoted, and could not vote. A cluster of one member would lose its quorum by that (I-1).
async fn cut_off_learner<'a>(
    context: &Context,
    inputs: Inputs<'a>,
    change: &MemberChange,
) -> Option<&'a str> {
    let observed = inputs.observed;
    for (name, id) in &observed.record.members {
        if change.calls.contains(&Call::Promote(*id))
            && let Some(address) = observed.addresses.get(name)
            && context.etcd.is_cut_off(address.clone()).await
        {
            return Some(name);
        }
    }
    None
}

/// Reads the Pods again, and asks all members that answered, because the other writes of this pass have taken time.
async fn still_answer(context: &Context, inputs: Inputs<'_>) -> Result<(), Stays> {
    let Inputs { desired, observed } = inputs;
    let Ok(pods) = pods(context, desired).await else { return Err(Stays::PodsUnknown) };
    safety::same_pods(observed, &pods)?;
    let answered = |name: &String| observed.survey.get(name).is_some_and(Result::is_ok);
    let members = observed.addresses.iter().filter(|(name, _)| answered(name));
    let members: BTreeMap<_, _> = members.map(|(name, address)| (name.clone(), address.clone())).collect();
    // Silent guests, too: one that has returned must not be removed.
    let guests = observed
        .guests
        .asked
        .keys()
        .map(ToString::to_string)
        .filter_map(|id| Some((observed.route(&id)?, id)));
    let guests =
        join_all(guests.map(async |(route, id)| (id, guests::ask(context.etcd.as_ref(), route).await)));
    let (mut now, guests) =
        tokio::join!(context.etcd.survey(members, observed.credentials.operator.clone()), guests);
    now.extend(guests);
    safety::same_answers(observed, &now)
}

/// Whether the member list is still the observed one. Names are not compared, because a member publishes its own name
/// when it starts.
fn is_as_observed(change: &MemberChange, roll: &Roll) -> bool {
    let rows = |members: &[ListedMember]| -> BTreeSet<(MemberId, bool, Vec<String>)> {
        members.iter().map(|member| (member.id, member.learner, member.peer_urls.clone())).collect()
    };
    roll.cluster_id == change.cluster_id
        && roll.leader == change.leader
        && rows(&roll.members) == rows(&change.members)
}

fn refused(error: &ChangeError) -> Finding {
    let message = match error {
        ChangeError::Wait(_) => format!("{error}. The operator retries every second."),
        ChangeError::Refused(_) => {
            format!("{error}. The operator reads the member list again and decides again.")
        }
        ChangeError::Unknown(_) => {
            format!(
                "{error}. It is not known whether the change was made, so the operator reads the member list again first."
            )
        }
    };
    Finding { reason: Reason::MembershipRefused, member: None, message, stalled: false }
}

fn unreachable(member: &str) -> Finding {
    refused(&ChangeError::Wait(format!("{member} cannot be asked, because its Pod has no IP address")))
}

fn called_off(why: Stays) -> Finding {
    refused(&ChangeError::Wait(format!("it was not asked, because {why}")))
}

fn changed_meanwhile() -> Finding {
    refused(&ChangeError::Wait(
        "it was not asked, because the members or the leader have changed meanwhile".to_owned(),
    ))
}

/// Turns etcd's auth on or off through any serving member. A refusal is reported, and retried later.
async fn set_auth(
    context: &Context,
    inputs: Inputs<'_>,
    on: bool,
) -> Result<Result<(Reason, String), Finding>, ApplyError> {
    let Inputs { desired, observed } = inputs;
    context.may_write()?;
    let serves = |name: &String| {
        let answer = observed.survey.get(name).and_then(|answer| answer.as_ref().ok());
        answer.is_some_and(|answer| answer.quorum.is_some())
    };
    let address = observed.addresses.iter().find(|(name, _)| serves(name)).map(|(_, address)| address);
    let pending =
        |message: String| Finding { reason: Reason::AuthPending, member: None, message, stalled: false };
    let (Some(address), Some(identity)) = (address, &observed.credentials.operator) else {
        return Ok(Err(pending("spec.auth cannot be applied yet, because no member serves.".to_owned())));
    };
    let (user, dialer) = (names::client_certificate(&desired.name), &Dialer::new(Some(identity)));
    let (done, note) = if on {
        let note = if observed.credentials.auth == Some(Auth::Unfinished) {
            format!(
                "the user {user} was added, and may use every key; clients with signed tokens must log in again"
            )
        } else {
            format!(
                "auth is on: a client's user is the common name of its certificate; {user} may use every key; clients of the HTTP gateway need an EtcdUser with a password"
            )
        };
        (auth::turn_on(address, dialer, &user).await, (Reason::AuthEnabled, note))
    } else {
        let note = "auth is off: every client with a certificate may do everything".to_owned();
        (auth::turn_off(address, dialer).await, (Reason::AuthDisabled, note))
    };
    Ok(match done {
        Ok(()) => Ok(note),
        Err(error) => Err(pending(format!(
            "spec.auth.enabled is {on}, but etcd's auth could not be changed: {}. The operator retries.",
            chain(&error)
        ))),
    })
}

#[cfg(test)]
mod tests {
    use quorate_plan::installation::Installation;

    use super::*;

    #[test]
    fn an_invalid_pod_needs_a_user_at_once() {
        let cluster = json!({"metadata": {"name": "main", "namespace": "default", "uid": "uid"}, "spec": {}});
        let desired =
            Desired::of(&serde_json::from_value(cluster).unwrap(), &Installation::of("quorate:1")).unwrap();
        let stalls = |code: u16| {
            let status = json!({"status": "Failure", "code": code, "reason": "", "message": "no"});
            let source = kube::Error::Api(serde_json::from_value(status).unwrap());
            let error = ApplyError::Refused { verb: "create", what: "Pod main-0".to_owned(), source };
            refused_write(&desired, ObjectKind::Pod, "main-0", &error).stalled
        };
        assert!(stalls(422) && !stalls(403));
    }
}
