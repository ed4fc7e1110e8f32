//! Flux's and cert-manager's own controllers, as processes of this machine that watch one namespace. Only `cargo verify --full` runs these
//! stories.

mod cert_manager;
mod flux;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::{Story, kubectl};

fn addons() -> PathBuf {
    std::env::var_os("QUORATE_ADDONS")
        .expect("`cargo verify --full --part addons` sets QUORATE_ADDONS")
        .into()
}

/// Installs the CRDs of a program, and returns the command that starts it.
fn install(program: &str) -> Command {
    let crds = addons().join("crds").join(program).display().to_string();
    kubectl(&["apply", "--server-side", "-f", &crds]);
    kubectl(&["wait", "--for=condition=Established", "--timeout=2m", "-f", &crds]);
    Command::new(addons().join(program))
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn apply(story: &Story, manifests: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, manifests).unwrap();
    kubectl(&["apply", "-n", &story.namespace, "-f", file.path().to_str().unwrap()]);
}
