//! `tests/fixtures/failures/<minor>/<Failure>[-<how>].json`: termination messages of the guard, and their classification.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_etcd::failure::{Exit, Failure};
use quorate_plan::observed::guard_report::GuardReport;

pub(crate) fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/failures")
}

/// A minor's fixtures by name.
pub(crate) fn fixtures(minor: &str) -> BTreeMap<String, String> {
    let entries = fs::read_dir(folder().join(minor)).unwrap().map(|entry| entry.unwrap().path());
    entries
        .map(|path| {
            (path.file_stem().unwrap().to_str().unwrap().to_owned(), fs::read_to_string(&path).unwrap())
        })
        .collect()
}

/// The failure in a fixture's name.
pub(crate) fn failure_named(fixture: &str) -> &str {
    fixture.split('-').next().unwrap_or(fixture)
}

/// The name of the failure for the operator; `None` if the message describes no failure.
pub(crate) fn sorted(message: &str) -> &'static str {
    failure(message).map_or("None", |failure| failure.name())
}

pub(crate) fn failure(message: &str) -> Option<Failure> {
    let report: GuardReport = serde_json::from_str(message).unwrap();
    let GuardReport { exit, signal, cause, message, lines, .. } = &report;
    Failure::of(&Exit {
        exit: *exit,
        signal: *signal,
        cause: cause.as_deref(),
        sentence: message.as_deref(),
        lines,
        out_of_memory: false,
    })
}
