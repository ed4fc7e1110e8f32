//! What belongs to the whole cluster.

pub(super) mod aliases;
pub(super) mod auth;
pub(super) mod revocations;
pub(super) mod shared;
