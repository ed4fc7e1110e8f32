//! EtcdUsers: the operator's real sync against the simulated apiserver and a model of etcd's users and roles.

pub(crate) mod bugs;
pub(crate) mod checks;
mod events;
mod runs;
pub(crate) mod state;
mod withdrawals;
