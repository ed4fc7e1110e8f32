//! All tests that need no Kubernetes cluster and no network.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that cannot go on panics; clippy exempts only the test functions themselves"
)]

/// The simulated world creates and drops millions of small JSON objects.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod alerts;
mod backup;
mod bad_input;
mod bad_input_files;
mod brought;
mod chart;
mod crds;
mod examples;
mod failures;
mod gitops;
mod harm;
mod hashes;
#[path = "../e2e/judges.rs"]
mod judges;
mod metrics;
mod mirror;
mod mirror_plan;
mod mirror_reconcile;
mod moments;
mod offline;
mod plan;
mod restores;
mod rollout;
mod rotation;
#[path = "../e2e/s3.rs"]
mod s3;
mod seeds;
mod tidy;
mod world;
