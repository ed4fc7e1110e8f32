//! The files that etcd reads only when it starts: the user's trusted CAs, and the key for signed tokens. The operator's own CAs
//! are in [`super::rotation`].
//!
//! etcd cannot be asked what it has loaded. So the operator notes the content of the Secrets on each Pod when it first sees the Pod
//! ([`names::LOADED_FILES`]). A restarted container reads the files again, but they lag behind the Secrets. So a change of the
//! Secrets is noted, too, and counts as loaded only by a container that has started well after that.
//!
//! **Invariant:** in doubt the note keeps the older files. That may cost a restart, but hides no expiry.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::chains::{Bundle, Chain, digest_of_bytes, read_bundle};
use super::user_certificates::Use;
use crate::names;

/// The field of the Secret in `spec.auth.jwt`.
const TOKEN_KEY: &str = "jwt-token.pem";
/// Digits of the token key's hash. More would let a reader of Pods verify a guessed HMAC key.
const TOKEN_KEY_DIGITS: usize = 4;
/// A kubelet updates the files at once when an annotation of the Pod changes. This leaves time for a busy node, and for its clock.
const KUBELET_DELAY: SignedDuration = SignedDuration::from_secs(30);

/// What is known about these files in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedFiles {
    /// What a new Pod would load; `None` if the cluster has no such files, or one of them cannot be read.
    pub in_secrets: Option<Files>,
    /// The chains of the user's own certificates.
    pub chains: Vec<Chain>,
    /// The notes on the Pods, by member.
    pub loaded: BTreeMap<String, LoadedFiles>,
}

impl ObservedFiles {
    /// Whether the CAs of the operator's Secret must not be published, because clients would refuse the members with them.
    pub(crate) fn rejects_server_certificate(&self) -> bool {
        let is_rejected = |chain: &Chain| {
            chain.use_ == Use::Server && chain.verifier == Use::Operator && chain.anchors.is_empty()
        };
        self.chains.iter().any(is_rejected)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Files {
    #[serde(skip_serializing_if = "Bundle::is_empty")]
    client_cas: Bundle,
    #[serde(skip_serializing_if = "Bundle::is_empty")]
    peer_cas: Bundle,
    /// The beginning of a hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_key: Option<String>,
}

impl Files {
    /// The CAs in the user's Secrets `server` and `peer`.
    pub fn with_cas(server: &Secret, peer: &Secret) -> Option<Self> {
        let client_cas = read_bundle(Use::Server, server)?;
        let peer_cas = read_bundle(Use::Peer, peer)?;
        Some(Self { client_cas, peer_cas, token_key: None })
    }

    /// Adds the key in the Secret of `spec.auth.jwt`.
    pub fn with_token_key(self, secret: &Secret, cluster_uid: &str) -> Option<Self> {
        let key = secret.data.as_ref()?.get(TOKEN_KEY)?;
        let mut hash = digest_of_bytes(&[cluster_uid.as_bytes(), &key.0].concat());
        hash.truncate(TOKEN_KEY_DIGITS);
        Some(Self { token_key: Some(hash), ..self })
    }

    /// The CAs against which a member checks this chain; `None` if only clients check it.
    pub(crate) fn bundle_for(&self, chain: &Chain) -> Option<&Bundle> {
        let bundle = match chain.verifier {
            Use::Server => &self.client_cas,
            Use::Peer => &self.peer_cas,
            Use::Operator | Use::Client => return None,
        };
        if bundle.is_empty() { None } else { Some(bundle) }
    }

    pub(crate) fn has_same_cas(&self, other: &Self) -> bool {
        self.client_cas == other.client_cas && self.peer_cas == other.peer_cas
    }

    fn version(&self) -> String {
        digest_of_bytes(json!(self).to_string().as_bytes())
    }
}

/// The note on a Pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedFiles {
    files: Files,
    /// Set while the Secrets have other files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    change: Option<Change>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Change {
    /// Hash of the other files.
    version: String,
    since: Timestamp,
}

impl LoadedFiles {
    /// The notes that can be read, by the name of their Pod.
    pub fn of_pods<'a>(pods: impl IntoIterator<Item = &'a Pod>) -> BTreeMap<String, Self> {
        let read = |pod: &Pod| {
            let note = serde_json::from_str(pod.annotations().get(names::LOADED_FILES)?).ok()?;
            Some((pod.name_any(), note))
        };
        pods.into_iter().filter_map(read).collect()
    }

    /// What the container that has `started` then has loaded.
    pub(crate) fn files<'a>(
        &'a self,
        in_secrets: Option<&'a Files>,
        started: Option<Timestamp>,
    ) -> &'a Files {
        match (&self.change, in_secrets, started) {
            (Some(change), Some(files), Some(started))
                if started.duration_since(change.since) >= KUBELET_DELAY
                    && change.version == files.version() =>
            {
                files
            }
            _ => &self.files,
        }
    }

    /// The note that a Pod should have. One without a note is assumed to have what the Secrets have now.
    pub(crate) fn updated(
        note: Option<&Self>,
        in_secrets: &Files,
        started: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        let files = note.map_or(in_secrets, |note| note.files(Some(in_secrets), started)).clone();
        if files == *in_secrets {
            return Self { files, change: None };
        }
        let version = in_secrets.version();
        let known = note.and_then(|note| note.change.as_ref()).filter(|change| change.version == version);
        let since = known.map_or(now, |change| change.since);
        Self { files, change: Some(Change { version, since }) }
    }
}
