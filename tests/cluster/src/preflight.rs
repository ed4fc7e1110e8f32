//! Checks disk, memory and privileges, so that a machine which cannot run a test cluster is refused before the build.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::process::finish;
use crate::programs::cache;
use crate::root::{ALTERNATIVES, Root};
use crate::{node, state, target};

const MIB: u64 = 1 << 20;

/// What a command needs, in MiB.
pub(crate) struct Needs {
    memory: u64,
    /// The size of cargo's target directory in the end.
    target: u64,
    /// The size of Quorate's cache in the end.
    cache: u64,
    /// Go's caches, which are filled together with it.
    go: u64,
    /// The images and volumes of the nodes.
    pub(crate) cluster: u64,
}

pub(crate) const DEMO: Needs =
    Needs { memory: 5_000, target: 3_000, cache: 1_200, go: 1_000, cluster: 2_500 };
pub(crate) const VERIFY: Needs = Needs { memory: 7_000, target: 5_000, cluster: 5_000, ..DEMO };

/// Fails if the machine has too little memory or free disk space.
pub(crate) fn check_resources(needs: &Needs) -> Result<()> {
    Root::check_system()?;
    if std::env::var_os("QUORATE_SKIP_RESOURCE_CHECK").is_some() {
        return Ok(());
    }
    let outcome = check_memory(needs.memory).and_then(|()| check_disks(needs));
    outcome.map_err(|error| anyhow::anyhow!("{error:#}. To try anyway, set QUORATE_SKIP_RESOURCE_CHECK=1."))
}

fn check_memory(needed: u64) -> Result<()> {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    // A container sees its own limit in one of these files, depending on the version of control groups.
    let limits = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"].map(read);
    if let Some(memory) = usable_memory(&read("/proc/meminfo"), &limits)
        && memory < needed
    {
        bail!(
            "the build and the test cluster need {needed} MiB of memory, but this machine has {memory} MiB: use a larger one"
        );
    }
    Ok(())
}

/// The machine's memory or the lowest limit, in MiB.
fn usable_memory(meminfo: &str, limits: &[String]) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let total = total.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1024;
    let limits = limits.iter().filter_map(|limit| limit.trim().parse().ok());
    Some(limits.fold(total, u64::min) / MIB)
}

fn check_disks(needs: &Needs) -> Result<()> {
    let (target, cache, clusters) = (target::directory()?, cache()?, PathBuf::from(state::ROOT));
    let missing_in_cache = needs.cache.saturating_sub(used_space(&cache));
    let growth = [
        (needs.target.saturating_sub(used_space(&target)), target),
        (missing_in_cache + needs.go * missing_in_cache / needs.cache, cache),
        (needs.cluster, clusters),
    ];
    // Directories on one file system share its free space.
    let mut needed_by_device = BTreeMap::new();
    let mut directories = Vec::new();
    for (size, directory) in &growth {
        let existing = directory.ancestors().find(|path| path.exists()).unwrap_or(directory);
        let device = existing.metadata()?.dev();
        *needed_by_device.entry(device).or_insert(0) += size;
        directories.push((directory, device, free_space(existing)?));
    }
    for (directory, device, free) in directories {
        let needed = needed_by_device.get(&device).copied().unwrap_or_default();
        if free < needed {
            bail!(
                "the file system of {} has {free} MiB free, but {needed} MiB are needed: free some space there",
                directory.display()
            );
        }
    }
    Ok(())
}

/// In MiB; 0 for a directory that does not exist.
fn used_space(directory: &Path) -> u64 {
    let output = finish(Command::new("du").arg("-smD").arg(directory)).unwrap_or_default();
    output.split_whitespace().next().and_then(|size| size.parse().ok()).unwrap_or_default()
}

/// In MiB.
fn free_space(directory: &Path) -> Result<u64> {
    let output = finish(Command::new("df").args(["-m", "--output=avail"]).arg(directory))?;
    let size = output.split_whitespace().last().and_then(|size| size.parse().ok());
    size.with_context(|| format!("df does not report the free space of {}", directory.display()))
}

/// What root must be able to do, each with a script that tries it in namespaces of its own. `$1` is the directory of the
/// clusters, and `$2` a hierarchy of control groups.
const PRIVILEGES: [(&str, &str); 4] = [
    ("create network and mount namespaces", "true"),
    ("change network settings", "echo 1 > /proc/sys/net/ipv4/ip_forward"),
    ("create control groups", r#"group=$(mktemp -d "$2/probe.XXXXXX"); rmdir "$group""#),
    (
        "mount an overlay file system in /var/lib/quorate",
        r#"mkdir -p "$1"; probe=$(mktemp -d "$1/.probe.XXXXXX"); trap 'rm -rf "$probe"' EXIT; cd "$probe"
           mkdir lower upper work merged
           mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay merged; umount merged"#,
    ),
];

/// Fails if root lacks a privilege that a test cluster needs, as in most containers.
pub(crate) fn check_privileges(root: &Root) -> Result<()> {
    let hierarchy = node::hierarchies().into_iter().next().unwrap_or_else(|| "/sys/fs/cgroup".into());
    for (privilege, script) in PRIVILEGES {
        let mut probe = root.command("unshare");
        probe.args(["--net", "--mount", "sh", "-ec", script, "sh", state::ROOT]).arg(&hierarchy);
        let output = probe.output().context("cannot run unshare: install util-linux")?;
        if !output.status.success() {
            bail!(
                "the test cluster cannot work here, because root cannot {privilege} ({}). That is usual in a container. {ALTERNATIVES}",
                String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default()
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_container_counts_as_its_memory() {
        let meminfo = "MemTotal:        8388608 kB\nMemFree: 1 kB\n";
        assert_eq!(usable_memory(meminfo, &["max\n".to_owned(), String::new()]), Some(8192));
        assert_eq!(usable_memory(meminfo, &["2147483648\n".to_owned()]), Some(2048));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_disk_that_is_too_small_is_refused() {
        let error = check_disks(&Needs { cluster: 1 << 50, ..DEMO }).unwrap_err().to_string();
        assert!(error.contains("MiB free, but"), "{error}");
    }
}
