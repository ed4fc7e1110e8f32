//! Compares the etcd in the Pod's image with the version that it must have.
//!
//! Only a canary Pod is given a version. That Pod's volume is empty, so an etcd of any version starts there, also
//! one that cannot open the members' data, or that would change their format.

use std::process::Command;

use crate::config::Config;
use crate::refusal::{Cause, Refusal};

/// Begins the line with the version in the output of `etcd --version` (`server/etcdmain/config.go`).
const VERSION_PREFIX: &str = "etcd Version: ";

/// Refuses an etcd of another minor version than the expected one. A program that does not print its version is not refused.
pub(crate) fn check(config: &Config) -> Result<(), Refusal> {
    let (Some(expected), Some(program)) = (&config.minor, config.command.first()) else { return Ok(()) };
    let output = Command::new(program).arg("--version").output().map_err(|error| {
        Refusal::new(
            Cause::BadConfiguration,
            format!("could not start {}: {error}", program.to_string_lossy()),
        )
    })?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let version = stdout.lines().find_map(|line| line.strip_prefix(VERSION_PREFIX));
    match version.filter(|version| !version.starts_with(&format!("{expected}."))) {
        None => Ok(()),
        Some(other) => Err(Refusal::new(
            Cause::BadConfiguration,
            format!("spec.version asks for etcd {expected}, but the image of spec.image has {other}"),
        )),
    }
}
