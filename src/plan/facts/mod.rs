//! Questions about a cluster that several rules, or rules and status, ask. Nothing here changes a plan.

pub(crate) mod alarms;
pub(crate) mod bootstrap;
pub(crate) mod budget;
pub mod canary;
pub(crate) mod defragmentation;
pub mod diagnosis;
pub(crate) mod existing_volumes;
pub mod handover;
pub(crate) mod hibernation;
pub mod illness;
pub(crate) mod last_good;
pub(crate) mod maintenance;
pub(crate) mod owned;
pub(crate) mod quota_growth;
pub mod rebalance;
pub mod refusal;
pub(crate) mod replacement;
pub(crate) mod restart_cause;
pub mod restore;
pub(crate) mod roster;
pub mod safety;
pub(crate) mod scaling;
pub mod slot;
pub(crate) mod unfit_node;
pub mod upgrade_backup;
pub(crate) mod witnesses;
