//! Mirrors one keyspace of an etcd exactly into another etcd.
//!
//! This crate does not depend on Kubernetes, so it runs on any host. All decisions are plain code over plain data
//! ([`engine`]: events in, commands out); [`client`] and [`run`] carry them out.
//!
//! The target stores the checkpoint, which is written in the same transaction as the data. So a crash at any point
//! loses nothing and repeats nothing, two agents cannot interleave their writes, and a target that is restored from a
//! backup has the checkpoint of its data.
//!
//! - **Invariant (I1), exact:** if the checkpoint says `stream` without an offset, the target's mirrored keys are
//!   exactly those of the source at its revision. If it says `first` or `resync`, this holds for the keys before its
//!   cursor. (With recreated leases there is an exception: a lease that expires in the target too early deletes its
//!   keys there, until both sides have been compared: see `engine/machine/leases.rs`.)
//! - **Invariant (I2), one step:** every transaction with data also writes the checkpoint, and compares the checkpoint
//!   that it replaces.
//! - **Invariant (I3), one writer:** every such transaction also compares `owner`. Taking over and promoting change
//!   only `owner`.
//! - **Invariant (I4), whole revisions:** a batch ends at the end of a source revision. A revision that is too large
//!   for one transaction is divided, and the checkpoint says how far it is done.
//! - **Invariant (I5), forward:** the revision decreases only when a new scan begins.
//! - **Invariant (I6), applied once:** a transaction whose answer was lost is repeated unchanged, or withdrawn before
//!   any other is sent.
//! - **Invariant (I7), only its own keys:** the mirror writes and deletes only mirrored keys and its own keys. It touches
//!   an ignored key only to delete a copy of its own, after an approval. To discard another client's value, a scan needs permission.
//!
//! If the source was restored, or is a different cluster, nothing is copied without approval: the target may hold the
//! only copy of the data.

pub mod agent;
pub mod client;
pub mod config;
pub mod discarded;
pub mod engine;
pub mod keyspace;
pub mod metrics;
pub mod patterns;
pub mod release;
pub mod run;
pub mod serve;
pub mod stop;
pub mod store;
pub mod switchover;
pub mod text;
pub mod verify;
