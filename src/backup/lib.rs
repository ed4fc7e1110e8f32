//! Backups of any etcd: snapshots as `etcdctl snapshot save` makes them, change logs, their verification, and the restore of
//! their keys into a running etcd.

pub mod bolt;
pub mod bolt_writer;
pub mod change_log;
pub mod contents;
pub mod encryption;
pub mod fetched;
pub mod follow;
pub mod inspect;
pub mod manifest;
pub mod rebuild;
pub mod recovery_chain;
pub mod restore;
pub mod save;
pub mod series;
pub mod store;
