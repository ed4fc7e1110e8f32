//! How a cluster begins, stops, and gets other data.

pub(super) mod bootstrap;
pub(super) mod handover;
pub(super) mod records;
pub mod restore;
pub(super) mod stop;
