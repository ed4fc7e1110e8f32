//! Tests of the charts and their alerts with Helm and promtool. `cargo cluster programs` provides the programs.

mod alerts;
mod chart;
mod cluster_chart;
#[path = "../shared/install_script.rs"]
mod install_script;
mod installer;
#[path = "../shared/manifests.rs"]
mod manifests;
#[path = "../shared/mirror_fixtures.rs"]
mod mirror_fixtures;
