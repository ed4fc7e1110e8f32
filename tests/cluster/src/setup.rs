//! What the machine needs. It is installed if possible; otherwise the error names it.

use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::process::finish;
use crate::root::{Root, User};
use crate::{preflight, progress};

/// The Debian packages that a cluster needs, each with the files that show that it is installed.
const CLUSTER: &[(&str, &[&str])] = &[
    // These three build runc, where it is not downloaded.
    ("gcc", &["/usr/bin/gcc"]),
    ("libc6-dev", &["/usr/include/stdio.h"]),
    ("libseccomp-dev", &["/usr/include/seccomp.h"]),
    ("iptables", &["/usr/sbin/iptables", "/sbin/iptables"]),
    ("conntrack", &["/usr/sbin/conntrack"]),
    ("iproute2", &["/usr/sbin/ip", "/sbin/ip", "/usr/bin/ip", "/bin/ip"]),
    ("procps", &["/usr/sbin/sysctl", "/sbin/sysctl"]),
    ("util-linux", &["/usr/bin/nsenter"]),
    ("mount", &["/usr/sbin/losetup", "/sbin/losetup"]),
    ("e2fsprogs", &["/usr/sbin/mkfs.ext4", "/sbin/mkfs.ext4"]),
    ("busybox-static", &["/bin/busybox", "/usr/bin/busybox"]),
];

/// What the downloads need. Most machines have it, since rustup's installer does too.
const CURL: &[(&str, &[&str])] = &[("ca-certificates", &[]), ("curl", &[])];

/// Checks what builds and downloads need. It never asks for root.
pub(crate) fn for_building() -> Result<()> {
    if is_on_path("curl") {
        return Ok(());
    }
    if !User::current()?.is_root() {
        bail!("there is no `curl` on the PATH, and it downloads Kubernetes and other programs: install it");
    }
    install(&Root::obtain()?, CURL)
}

/// Checks that too, obtains root, checks its privileges, and installs what a cluster lacks.
pub(crate) fn for_a_cluster() -> Result<Root> {
    Root::check_system()?;
    for_building()?;
    let root = Root::obtain()?;
    preflight::check_privileges(&root)?;
    install(&root, CLUSTER)?;
    Ok(root)
}

/// Installs what Patroni and the other clients need.
pub(crate) fn for_clients(root: &Root) -> Result<()> {
    install(root, &[("postgresql", &["/usr/lib/postgresql"]), ("python3-pip", &["/usr/bin/pip3"])])?;
    for_npm(root)
}

pub(crate) fn for_npm(root: &Root) -> Result<()> {
    install(root, &[("npm", &["/usr/bin/npm"])])
}

pub(crate) fn is_on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

/// Installs the missing ones of these Debian packages, or fails with their names. The files show whether a package is
/// installed.
pub(crate) fn install(root: &Root, packages: &[(&str, &[&str])]) -> Result<()> {
    let missing: Vec<&str> = packages
        .iter()
        .filter(|(_, files)| !files.iter().any(|file| Path::new(file).exists()))
        .map(|(package, _)| *package)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let list = missing.join(" ");
    if !Path::new("/usr/bin/apt-get").exists() {
        bail!("this machine lacks what Debian calls {list}: install it with your system's package manager");
    }
    eprintln!("installing {list} with apt-get …");
    let apt = |words: &[&str]| {
        let mut command = root.command("env");
        finish(
            command
                .args(["DEBIAN_FRONTEND=noninteractive", "apt-get", "-o", "DPkg::Lock::Timeout=300"])
                .args(words),
        )
    };
    let install = || {
        apt(&["update"])?;
        apt(&[&["install", "--yes", "--no-install-recommends"], missing.as_slice()].concat())
    };
    progress::step("waiting for apt-get", install).with_context(|| {
        format!("cannot install {list}: run `apt-get update && apt-get install {list}` as root")
    })?;
    Ok(())
}
