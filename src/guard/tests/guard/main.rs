//! The guard against volumes that the tests make up.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test that cannot go on panics"
)]

mod boots;
mod crashes;
mod damage;
mod fuzz;
mod logs;
mod planted;
