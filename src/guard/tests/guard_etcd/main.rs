//! The guard against real etcd on loopback, and as process 1. `cargo cluster programs` provides etcd.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test that cannot go on panics")]

mod boots;
mod damage;
mod init;
mod logs;
mod orders;
mod refusals;
mod restores;
mod rollback;
mod survivors;
mod wipes;
