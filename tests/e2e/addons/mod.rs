//! Flux's, Argo CD's and cert-manager's own controllers, as processes of this machine that watch one namespace. Only `cargo verify --full` runs these
//! stories.

mod argo_cd;
mod cert_manager;
mod flux;
mod repository;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::{Story, kubectl};

/// The directory with a program and its CRDs.
fn directory_of(program: &str) -> PathBuf {
    let variable = if program == "argocd" { "QUORATE_ARGO_CD" } else { "QUORATE_ADDONS" };
    std::env::var_os(variable).expect("`cargo verify --full --part addons` builds the addons").into()
}

fn command(program: &str) -> Command {
    Command::new(directory_of(program).join(program))
}

/// Installs the CRDs of a program, and returns the command that starts it.
fn install(program: &str) -> Command {
    let crds = directory_of(program).join("crds").join(program).display().to_string();
    kubectl(&["apply", "--server-side", "-f", &crds]);
    kubectl(&["wait", "--for=condition=Established", "--timeout=2m", "-f", &crds]);
    command(program)
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn apply(story: &Story, manifests: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, manifests).unwrap();
    kubectl(&["apply", "-n", &story.namespace, "-f", file.path().to_str().unwrap()]);
}
