//! The guard against real etcd on loopback, and against volumes that the tests make up.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test that cannot go on panics; clippy exempts only the test functions themselves"
)]

mod boots;
mod crashes;
mod damage;
mod fuzz;
mod init;
mod logs;
mod orders;
mod planted;
mod refusals;
mod restores;
mod rollback;
mod survivors;
mod wipes;
mod writer;
