//! Carries out each [`Ensure`] of a plan. None of them deletes a member's Pod or volume.

use kube::api::{DeleteParams, Preconditions};
use quorate_api::reason::Reason;
use quorate_plan::actions::Ensure;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::canary::with_resources_of_member;
use quorate_plan::manifests::common::name_of;
use quorate_plan::names;
use quorate_plan::observed::Inputs;
use quorate_plan::tls::credentials::{CertificateAuthority, LeafState, SecretState};
use serde_json::json;

use super::applied::{Applied, Subject};
use super::auth::set_auth;
use super::issue::change_authority;
use super::objects::{
    WriteOutcome, apply_object, create_object, create_pod, fields_patch, merge_patch, patch_object, put_leaf,
};
use super::pods::resize_pod;
use super::recheck::all_commit;
use super::revocations::put_revocation_list;
use crate::context::Context;
use crate::failure::{ApplyError, Verb};
use crate::write::{delete_pod_at_once, dynamic_api, write};

/// Creates or changes one object, or a setting of etcd.
pub(super) async fn apply_ensure(
    context: &Context,
    inputs: Inputs<'_>,
    authority: &SecretState<CertificateAuthority>,
    item: &Ensure,
) -> Result<Applied, ApplyError> {
    let Inputs { desired, observed } = inputs;
    let mut applied = Applied::default();
    match item {
        // `apply` has created this Secret before all other writes.
        Ensure::Authority => {}
        Ensure::Leaf(leaf) => {
            let SecretState::Usable(authority) = authority else { return Ok(applied) };
            let subject = Subject::of(ObjectKind::Secret, &leaf.secret);
            let work = put_leaf(context, inputs, leaf, authority);
            let is_written = applied.attempt_write(context, desired, subject, work).await?;
            if is_written && let Some(LeafState::Renew(why)) = observed.credentials.leafs.get(&leaf.secret) {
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
                merge_patch(context, desired, ObjectKind::Secret, &name, &patch).await
            };
            let subject = Subject::of(ObjectKind::Secret, &name);
            if applied.attempt_write(context, desired, subject, work).await? {
                applied.notes.push(change.note());
            }
        }
        Ensure::Annotate { pod, uid, annotation, value } => {
            applied = annotate_pod(context, inputs, pod, uid, annotation, value).await?;
        }
        Ensure::Disconnect { member, uid, order, witnesses } => {
            context.may_write()?;
            if all_commit(context, inputs, witnesses).await {
                applied =
                    annotate_pod(context, inputs, member, uid, names::DISCONNECT, &order.text()).await?;
            }
        }
        Ensure::Resize { pod, after, resources, annotations } => {
            let subject = Subject::of(ObjectKind::Pod, &pod.name).part("/resize");
            let work = resize_pod(context, desired, pod, *after, resources, annotations);
            applied.attempt_write(context, desired, subject, work).await?;
        }
        Ensure::CreateCanary { manifest } => {
            let subject = Subject::of(ObjectKind::Pod, name_of(manifest));
            let work = async {
                match create_pod(context, desired, manifest).await {
                    // A LimitRange may demand more than a canary Pod needs. The members' resources are known to satisfy it.
                    Err(error) if error.is_refusal() => {
                        create_pod(context, desired, &with_resources_of_member(desired, manifest)).await
                    }
                    result => result,
                }
            };
            applied.attempt_write(context, desired, subject, work).await?;
        }
        Ensure::DeleteCanary { uid } => {
            let name = names::canary_pod(&desired.name);
            let subject = Subject::of(ObjectKind::Pod, &name).part("/deletion");
            let work = async {
                delete_pod_at_once(context, &desired.namespace, &name, uid).await?;
                Ok(WriteOutcome::Changed)
            };
            applied.attempt_write(context, desired, subject, work).await?;
        }
        &Ensure::Delete { kind, ref name, ref uid } => {
            let preconditions = Some(Preconditions { uid: Some(uid.clone()), resource_version: None });
            let api = dynamic_api(context, &desired.namespace, kind);
            let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
            let work = async {
                write(context, Verb::Delete, format!("{kind} {name}"), api.delete(name, &parameters)).await?;
                Ok(WriteOutcome::Changed)
            };
            applied.attempt_write(context, desired, Subject::of(kind, name).part("/deletion"), work).await?;
        }
        Ensure::Revocations(ledger) => {
            let subject = Subject::of(ObjectKind::ConfigMap, names::revocations_config_map(&desired.name));
            applied
                .attempt_write(context, desired, subject, put_revocation_list(context, inputs, ledger))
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
            let work = apply_object(context, inputs, *kind, manifest);
            applied.attempt_write(context, desired, subject, work).await?;
        }
        Ensure::Patch { kind, patch } => {
            let part = if item.is_metadata_patch() { "/metadata" } else { "" };
            let subject = Subject::of(*kind, name_of(patch)).part(part);
            let work = patch_object(context, inputs, *kind, patch);
            applied.attempt_write(context, desired, subject, work).await?;
        }
        Ensure::Grow { manifest } => {
            let kind = ObjectKind::PersistentVolumeClaim;
            let subject = Subject::of(kind, name_of(manifest)).part("/size");
            let work = apply_object(context, inputs, kind, manifest);
            applied.attempt_write(context, desired, subject, work).await?;
        }
        Ensure::Move { manifest } => {
            let kind = ObjectKind::EtcdMemberReplacement;
            let subject = Subject::of(kind, name_of(manifest));
            applied
                .attempt_write(context, desired, subject, create_object(context, desired, kind, manifest))
                .await?;
        }
        Ensure::Create { kind, manifest } => {
            let subject = Subject::of(*kind, name_of(manifest));
            let work = async {
                if *kind == ObjectKind::Pod {
                    return create_pod(context, desired, manifest).await;
                }
                create_object(context, desired, *kind, manifest).await
            };
            applied.attempt_write(context, desired, subject, work).await?;
        }
    }
    Ok(applied)
}

async fn annotate_pod(
    context: &Context,
    inputs: Inputs<'_>,
    pod: &str,
    uid: &str,
    annotation: &str,
    value: &str,
) -> Result<Applied, ApplyError> {
    let mut applied = Applied::default();
    let patch = json!({"metadata": {"uid": uid, "annotations": {annotation: value}}});
    let subject = Subject::of(ObjectKind::Pod, pod).part("/annotations");
    let work = merge_patch(context, inputs.desired, ObjectKind::Pod, pod, &patch);
    applied.attempt_write(context, inputs.desired, subject, work).await?;
    Ok(applied)
}
