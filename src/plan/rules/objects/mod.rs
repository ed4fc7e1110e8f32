//! Objects and settings that belong to the whole cluster.

pub(super) mod aliases;
pub(super) mod auth;
pub(super) mod revocations;
pub(super) mod shared;
