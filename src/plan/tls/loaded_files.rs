//! The files that etcd reads only when it starts: the user's trusted CAs, and the key for signed tokens. The operator's own CAs
//! are in [`super::rotation`].
//!
//! etcd cannot be asked what it has loaded. So the operator notes the content of the Secrets on each Pod when it first sees the Pod
//! ([`crate::names::LOADED_FILES`]). A restarted container reads the files again, but they lag behind the Secrets. So a change of the
//! Secrets is noted, too, and counts as loaded only by a container that has started well after that.
//!
//! **Invariant:** in doubt the note keeps the older files. That may cost a restart, but hides no expiry.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Secret;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::chains::{Bundle, Chain, digest_of_bytes, read_bundle};
use super::user_certificates::Use;

/// The field of the Secret in `spec.auth.jwt`.
const TOKEN_KEY: &str = "jwt-token.pem";
/// Digits of the token key's hash. More would let a reader of Pods verify a guessed HMAC key.
const TOKEN_KEY_DIGITS: usize = 4;
/// A kubelet updates the files at once when an annotation of the Pod changes. This leaves time for a busy node, and for its clock.
const KUBELET_DELAY: SignedDuration = SignedDuration::from_secs(30);

/// What is known about the CAs and the token key in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedFiles {
    /// What a new Pod would load; `None` if the cluster has no such files, or one of them cannot be read.
    pub in_secrets: Option<Files>,
    /// The chains of the user's own certificates.
    pub chains: Vec<Chain>,
}

/// The trusted CAs and the token key of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Files {
    #[serde(skip_serializing_if = "Bundle::is_empty")]
    client_cas: Bundle,
    #[serde(skip_serializing_if = "Bundle::is_empty")]
    peer_cas: Bundle,
    /// The first `TOKEN_KEY_DIGITS` of the token key's hash.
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

/// What a member has loaded, as noted in the annotation [`crate::names::LOADED_FILES`] of its Pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedFiles {
    files: Files,
    /// Set while the files in the Secrets differ from `files`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    change: Option<Change>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Change {
    /// Hash of the files in the Secrets.
    version: String,
    since: Timestamp,
}

impl LoadedFiles {
    /// The files loaded by the container that started at `started`.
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

    /// The note that a Pod should have. A Pod without a note is assumed to have loaded what the Secrets have now.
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
