//! `quorate-guard install DIRECTORY`: an init container copies this program to a directory that the etcd container
//! mounts.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Name of the copy.
const PROGRAM: &str = "quorate-guard";

/// The running program. This also works if `/proc` has no usable path for it (an image `FROM scratch`).
const SELF: &str = "/proc/self/exe";

/// The program could not be copied.
#[derive(Debug, thiserror::Error)]
#[error("could not install the guard as {path}")]
pub(crate) struct InstallError {
    path: PathBuf,
    #[source]
    source: io::Error,
}

/// Copies this program into `directory`, atomically and executable for all users.
pub(crate) fn install(directory: &Path) -> Result<(), InstallError> {
    let path = directory.join(PROGRAM);
    copy_atomically(&path).map_err(|source| InstallError { path, source })
}

/// Copies through a temporary file, because a running program cannot be overwritten and a half-copied one must not be started.
fn copy_atomically(path: &Path) -> io::Result<()> {
    let draft = path.with_extension("tmp");
    let mut target = File::create(&draft)?;
    io::copy(&mut File::open(SELF)?, &mut target)?;
    target.set_permissions(Permissions::from_mode(0o755))?;
    target.sync_all()?;
    fs::rename(&draft, path)
}
