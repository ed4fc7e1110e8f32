//! The programs that `cargo cluster programs` builds and downloads.

use std::env::var_os;
use std::path::{Path, PathBuf};

/// Their directory: `QUORATE_BIN`, or `bin` in the cache.
pub fn directory() -> PathBuf {
    let home = || Path::new(&var_os("HOME").unwrap_or_default()).join(".cache/quorate");
    let cache = || var_os("QUORATE_CACHE").map_or_else(home, PathBuf::from);
    var_os("QUORATE_BIN").map_or_else(|| cache().join("bin"), PathBuf::from)
}

/// The path of a program, such as `helm`.
pub fn tool(name: &str) -> PathBuf {
    let path = directory().join(name);
    assert!(path.exists(), "there is no {}: run `cargo cluster programs`", path.display());
    path
}

/// The path of a program of one minor version of etcd.
pub fn program(minor: &str, name: &str) -> PathBuf {
    tool(&format!("etcd-{minor}/{name}"))
}
