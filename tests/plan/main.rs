//! The planner's rules, on observations that the tests make up.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on panics; clippy exempts only the test functions themselves"
)]

mod handover;
mod harm;
mod plan;
mod replacements;
mod rollout;
mod spread;
mod status;
mod user_certificates;
mod users;
