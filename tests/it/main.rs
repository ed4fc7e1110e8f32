//! Tests of the program, the CRDs and the documents that need no root, no cluster and no other program.

mod alerts;
mod bad_input;
mod bad_input_files;
mod chart;
mod crds;
mod credential_files;
mod diagnosis;
mod edits;
mod examples;
#[path = "../shared/failure_fixtures.rs"]
mod failure_fixtures;
mod failures;
mod gitops;
mod imports;
#[path = "../shared/install_script.rs"]
mod install_script;
mod installer;
#[path = "../shared/judge.rs"]
mod judge;
#[path = "../shared/key_value.rs"]
mod key_value;
mod kubeconfigs;
#[path = "../shared/manifests.rs"]
mod manifests;
mod metrics;
mod mirror;
#[path = "../shared/mirror_fixtures.rs"]
mod mirror_fixtures;
mod mirror_plan;
mod own_image;
#[path = "../shared/program.rs"]
mod program;
mod recoveries;
mod reference;
mod released_constraints;
mod released_objects;
mod released_store;
mod renovate;
mod replace;
mod rotation;
mod schemas;
mod snapshots;
mod stand_in;
#[path = "../shared/store_files.rs"]
mod store_files;
mod stores;
mod tidy;
mod timelines;
mod years;
