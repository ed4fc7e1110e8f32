//! Work on healthy members.

pub(super) mod alarms;
pub(super) mod canary;
pub(super) mod defragmentation;
pub(super) mod downgrade;
pub(super) mod restart;
