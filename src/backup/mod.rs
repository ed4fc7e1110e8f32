//! Backups of any etcd: a snapshot as `etcdctl snapshot save` makes it, the proof of what it holds, and the way of its keys back
//! into a running etcd.

pub mod bolt;
pub mod contents;
pub mod fetched;
pub mod follow;
pub mod inspect;
pub mod log;
pub mod manifest;
pub mod rebuild;
pub mod restore;
pub mod save;
pub mod seal;
pub mod series;
pub mod store;
pub mod ways;
pub mod write;
