//! Tests of the program, the chart and the documents that need no Kubernetes cluster.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that cannot go on panics; clippy exempts only the test functions themselves"
)]

mod alerts;
mod backup;
mod bad_input;
mod bad_input_files;
mod chart;
mod cluster_chart;
mod crds;
mod diagnosis;
mod edits;
mod examples;
mod failures;
mod fuzz;
mod gitops;
mod hashes;
mod heartbeat;
mod hosts;
mod imports;
mod installer;
mod kubeconfigs;
mod logins;
mod metrics;
mod mirror;
mod mirror_plan;
mod moments;
mod recoveries;
mod reference;
mod released;
mod released_constraints;
mod released_objects;
mod released_program;
mod released_store;
mod restores;
mod rotation;
mod snapshots;
mod stores;
mod tidy;
mod timelines;
mod undo;
mod years;
