//! When the chart's alerts fire, according to promtool.

use std::path::Path;
use std::process::Command;

use quorate_support::programs;

/// Runs Prometheus' own test tool, which says when alerts fire and when they do not.
fn judge(cases: &str) {
    let cases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/helm").join(cases);
    let promtool = Some(programs::directory().join("promtool")).filter(|path| path.exists());
    let output =
        Command::new(promtool.unwrap_or("promtool".into())).args(["test", "rules"]).arg(cases).output();
    let output = output.expect("there is no promtool: run `cargo cluster programs`");
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    assert!(said.contains("SUCCESS"), "{said}");
}

#[test]
fn alerts_for_mirrors_fire_only_when_they_should() {
    judge("alerts_of_mirrors.yaml");
}

#[test]
fn a_cluster_that_sleeps_causes_no_alert() {
    judge("alerts_of_sleep.yaml");
}

#[test]
fn the_alert_for_full_volumes_fires_for_members_only() {
    judge("alerts_of_volumes.yaml");
}

#[test]
fn different_data_and_failing_comparisons_cause_alerts() {
    judge("alerts_of_data.yaml");
}

#[test]
fn repeated_repairs_and_lasting_illnesses_cause_alerts() {
    judge("alerts_of_repairs.yaml");
}

#[test]
fn backups_that_stop_in_silence_cause_an_alert() {
    judge("alerts_of_backups.yaml");
}

#[test]
fn a_mirror_on_a_host_that_is_gone_causes_an_alert() {
    judge("alerts_of_hosts.yaml");
}

#[test]
fn access_that_is_not_as_its_spec_says_causes_alerts() {
    judge("alerts_of_access.yaml");
}
