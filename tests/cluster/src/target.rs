//! cargo's target directory, if several checkouts share one (CARGO_TARGET_DIR).
//!
//! In that directory cargo uses the same name for a crate of the workspace whichever checkout it is from, and considers it
//! up to date if it is newer than the sources. So it could run the tests, or build the image, of another checkout.
//! Therefore the workspace's crates in a target directory outside the checkout are always compiled again, and only one run
//! at a time uses that directory. Dependencies stay, and a directory inside the checkout is left alone.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::programs::checkout;

/// The target directory that contains this program.
pub(crate) fn directory() -> Result<PathBuf> {
    Ok(target_of(&std::env::current_exe()?).unwrap_or(checkout()?.join("target")))
}

/// Begins a run of cargo commands. The directory belongs to this run until the returned lock is dropped.
pub(crate) fn claim() -> Result<Option<File>> {
    let checkout = checkout()?;
    // The checkout in which `cargo run` was called. This program may have been built from another one.
    let called_in = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    if let Some(other) = called_in.filter(|called_in| is_another(called_in, &checkout)) {
        bail!(
            "this program is the one of the checkout {}, which shares CARGO_TARGET_DIR with yours: run `touch {}/src/main.rs`, then the same command again",
            checkout.display(),
            other.display()
        );
    }
    let program = std::env::current_exe()?;
    let Some(target) = target_of(&program).filter(|target| !target.starts_with(&checkout)) else {
        return Ok(None);
    };
    let lock = File::create(target.join("quorate.lock"))?;
    if lock.try_lock().is_err() {
        eprintln!("waiting for another run that uses {} …", target.display());
        lock.lock().with_context(|| format!("cannot lock {}", target.display()))?;
    }
    for folder in workspace_outputs(&target) {
        fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
    }
    Ok(Some(lock))
}

fn is_another(called_in: &Path, checkout: &Path) -> bool {
    let own = Path::new("tests/cluster");
    called_in.ends_with(own)
        && called_in.canonicalize().is_ok_and(|called_in| called_in != checkout.join(own))
}

/// The target directory that contains this program: `TARGET/debug/quorate-cluster`.
fn target_of(program: &Path) -> Option<PathBuf> {
    let target = program.ancestors().nth(2)?;
    target.join("CACHEDIR.TAG").exists().then(|| target.to_owned())
}

/// The directories in which cargo keeps what it has built of the workspace's packages: `TARGET/PROFILE/build/PACKAGE`.
fn workspace_outputs(target: &Path) -> Vec<PathBuf> {
    let folders = |folder: &Path| {
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let all = folders(target).into_iter().flat_map(|profile| folders(&profile.join("build")));
    let is_ours = |folder: &PathBuf| {
        folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with("quorate"))
    };
    all.filter(is_ours).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::{is_another, workspace_outputs};

    #[test]
    fn a_program_of_another_checkout_is_recognised() {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let checkout = here.join("../..").canonicalize().unwrap();
        assert!(!is_another(here, &checkout));
        assert!(is_another(here, Path::new("/another")));
        // Under `cargo test` of another package the variable contains that package.
        assert!(!is_another(&checkout, Path::new("/another")));
    }

    #[test]
    fn only_the_workspaces_crates_are_compiled_again() {
        let target = std::env::temp_dir().join(format!("quorate-target-{}", std::process::id()));
        let remembered = target.join("debug/build");
        for name in ["quorate", "quorate-guard", "tokio"] {
            fs::create_dir_all(remembered.join(name)).unwrap();
        }
        let mut found = workspace_outputs(&target);
        found.sort();
        fs::remove_dir_all(&target).unwrap();
        assert_eq!(found, [remembered.join("quorate"), remembered.join("quorate-guard")]);
    }

    /// Fails if a release of cargo changes its layout.
    #[test]
    fn this_test_is_among_the_outputs_of_the_workspace() {
        let program = std::env::current_exe().unwrap();
        // cargo writes no CACHEDIR.TAG into a directory that exists already.
        let profile = program.ancestors().find(|folder| folder.join(".cargo-lock").exists()).unwrap();
        let target = profile.parent().unwrap();
        assert!(workspace_outputs(target).iter().any(|folder| program.starts_with(folder)), "{program:?}");
    }
}
