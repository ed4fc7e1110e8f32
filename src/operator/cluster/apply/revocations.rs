//! Writes the revocation list.

use k8s_openapi::ByteString;
use quorate_plan::facts::access::revocations_config_map;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::metadata;
use quorate_plan::names;
use quorate_plan::observed::Inputs;
use quorate_plan::tls::credentials::SecretState;
use quorate_plan::tls::revocation::{CRL_FILE, Ledger};
use serde_json::json;

use super::issue::revocation_list;
use super::objects::{WriteOutcome, create_object, merge_patch};
use crate::context::Context;
use crate::failure::ApplyError;

pub(super) async fn put_revocation_list(
    context: &Context,
    inputs: Inputs<'_>,
    ledger: &Ledger,
) -> Result<WriteOutcome, ApplyError> {
    let Inputs { desired, observed } = inputs;
    let kind = ObjectKind::ConfigMap;
    let credentials = &observed.credentials;
    let name = names::revocations_config_map(&desired.name);
    let signer = match (&credentials.authority, &credentials.users_ca) {
        (SecretState::Usable(authority), _) => Some(&authority.client.pair),
        (_, Some(Ok(own))) => Some(&own.pair),
        _ => None,
    };
    let list = json!({CRL_FILE: ByteString(revocation_list(ledger, signer, context.now())?)});
    if let Some(stored) = revocations_config_map(inputs) {
        let patch = json!({
            "metadata": {"resourceVersion": stored.pointer("/metadata/resourceVersion"), "annotations": {names::REVOKED: ledger.version()}},
            "data": ledger.data(),
            "binaryData": list,
        });
        return merge_patch(context, desired, kind, &name, &patch).await;
    }
    let mut metadata = metadata(desired, &name);
    let ca = names::authority(&desired.name);
    // The operator's CA outlives the EtcdCluster together with the volumes, and so must its revocations. Neither owner is the controller,
    // so the next EtcdCluster of this name takes the ConfigMap as its own.
    if let Some((fields, uid)) = metadata.as_object_mut().zip(credentials.uids.get(&ca)) {
        let owners = json!([
            {"apiVersion": "v1", "kind": "Secret", "name": ca, "uid": uid},
            {"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "name": desired.name, "uid": desired.uid},
        ]);
        fields.insert("ownerReferences".to_owned(), owners);
    }
    let manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "binaryData": list});
    create_object(context, desired, kind, &manifest).await
}
