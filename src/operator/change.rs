//! What the watches report.

use std::fmt;
use std::marker::PhantomData;

use futures::stream::BoxStream;

/// The name of a custom resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.namespace, self.name)
    }
}

/// The metadata of a custom resource that distinguishes an edit from a write of its status.
#[derive(Clone, Debug)]
pub(crate) struct ObjectVersion {
    pub(crate) uid: String,
    pub(crate) generation: Option<i64>,
    /// Hash of the annotations, by which users ask for restarts and the like, and of the labels, which children may inherit.
    pub(crate) metadata_hash: u64,
    pub(crate) resource_version: String,
}

impl ObjectVersion {
    /// Whether both are the same object, with the same spec, labels and annotations.
    pub(crate) fn has_same_spec_and_metadata(&self, other: &Self) -> bool {
        (&self.uid, self.generation, self.metadata_hash)
            == (&other.uid, other.generation, other.metadata_hash)
    }
}

/// What a watch reports.
pub(crate) enum Change {
    /// A custom resource existed when its watch began. `is_quiet` means that its status shows nothing to do.
    Listed { key: Key, version: ObjectVersion, is_quiet: bool },
    /// A custom resource has changed, or is gone.
    Own { key: Key, version: Option<ObjectVersion> },
    /// An object that belongs to a custom resource has changed.
    Child { kind: String, owner: Key },
    /// An object that any custom resource may read has changed.
    Shared { kind: String, namespace: Option<String>, name: String },
    /// The watch of a kind has failed.
    Unwatched { kind: String },
    /// The watch of a kind has begun. Changes before its beginning may have been missed.
    Watched { kind: String },
}

/// The watches for one kind of custom resource.
pub struct Watches<K>(pub(crate) Vec<BoxStream<'static, Change>>, pub(crate) PhantomData<K>);
