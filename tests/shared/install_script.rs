//! Runs `deploy/install` with stand-ins for kubectl, Docker and kind.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

pub(crate) struct Outcome {
    pub(crate) has_succeeded: bool,
    pub(crate) printed: String,
    /// One line for each call of a program.
    pub(crate) calls: String,
    pub(crate) applied: Option<String>,
}

/// The variables are those of `tests/shared/installer.sh`.
pub(crate) fn install(arguments: &[&str], variables: &[(&str, &str)]) -> Outcome {
    let directory = tempfile::tempdir().unwrap();
    let engine = if variables.contains(&("ENGINE", "podman")) { "podman" } else { "docker" };
    for program in ["kubectl", engine, "kind", "k3d", "minikube", "getconf", "uname"] {
        let stand_in = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/shared/installer.sh");
        symlink(stand_in, directory.path().join(program)).unwrap();
    }
    // Only these, so that the script does not find this machine's Docker.
    for program in "awk cat chmod cut dirname grep head ln mkdir mktemp mv rm sed sleep sort".split(' ') {
        let installed = ["/usr/bin", "/bin"].map(|directory| Path::new(directory).join(program));
        symlink(installed.iter().find(|path| path.exists()).unwrap(), directory.path().join(program))
            .unwrap();
    }
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/install"));
    script.args(arguments).env_clear().envs(variables.iter().copied()).env("RECORD", directory.path());
    let output = script.env("PATH", directory.path()).output().unwrap();
    let read = |file| fs::read_to_string(directory.path().join(file)).ok();
    Outcome {
        has_succeeded: output.status.success(),
        printed: String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        calls: read("calls").unwrap_or_default(),
        applied: read("applied"),
    }
}
