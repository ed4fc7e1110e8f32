//! File systems of a given size, each in a sparse file, so that a volume has exactly the size that its claim requests.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::process::run;

/// The kubelet's options for mkfs, but without a journal, which no test needs, and with few inodes, because the kernel
/// would write the many usual ones for minutes.
const MAKE: [&str; 9] =
    ["mkfs.ext4", "-q", "-F", "-m0", "-O", "^has_journal", "-N", "4096", "-Enodiscard,lazy_itable_init=1"];

/// Creates an empty file system of this size in a file and mounts it on a directory. An existing mount stays.
pub(crate) fn mount(file: &Path, bytes: u64, folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    if is_mounted(folder)? {
        return Ok(());
    }
    File::create(file)?.set_len(bytes)?;
    let (file, folder) = (file.display().to_string(), folder.display().to_string());
    run(&[&MAKE, [file.as_str()].as_slice()].concat())?;
    let device = run(&["losetup", "--find", "--show", &file])?;
    let device = device.trim();
    // Direct I/O avoids a second cache, if the file system below supports it: a sync is then as fast as on the disk
    // itself.
    drop(run(&["losetup", "--direct-io=on", device]));
    let mounted = run(&["mount", device, &folder]);
    // A device in use is detached only when it is unmounted.
    run(&["losetup", "--detach", device])?;
    mounted.map(drop)
}

/// Unmounts the file system and deletes its file. Processes that still use it keep it until they end.
pub(crate) fn unmount(file: &Path, folder: &Path) -> Result<()> {
    if is_mounted(folder)? {
        run(&["umount", "--lazy", &folder.display().to_string()])?;
    }
    if file.exists() {
        fs::remove_file(file)?;
    }
    Ok(())
}

/// Whether this machine has loop devices, which some containers lack.
pub(crate) fn works(folder: &Path) -> bool {
    let (file, place) = (folder.join("probe.img"), folder.join("probe"));
    let worked = mount(&file, 16 << 20, &place).is_ok();
    let gone = unmount(&file, &place).is_ok() && fs::remove_dir(&place).is_ok();
    worked && gone
}

/// All files that are mounted through loop devices.
pub(crate) fn files() -> Vec<PathBuf> {
    let devices = fs::read_dir("/sys/block").into_iter().flatten().flatten();
    let file = |device: fs::DirEntry| fs::read_to_string(device.path().join("loop/backing_file")).ok();
    devices.filter_map(file).map(|file| PathBuf::from(file.trim())).collect()
}

pub(crate) fn is_mounted(folder: &Path) -> Result<bool> {
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    Ok(mounts.lines().any(|line| line.split(' ').nth(1).is_some_and(|point| Path::new(point) == folder)))
}

/// The number of bytes in an amount as the apiserver writes it: `8Gi`, `500M`, `1073741824`.
pub(crate) fn bytes(amount: &str) -> Result<u64> {
    const UNITS: [(&str, u64); 9] = [
        ("Ki", 1 << 10),
        ("Mi", 1 << 20),
        ("Gi", 1 << 30),
        ("Ti", 1 << 40),
        ("k", 1_000),
        ("M", 1_000_000),
        ("G", 1_000_000_000),
        ("T", 1_000_000_000_000),
        ("", 1),
    ];
    let digits = amount.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let unit = amount.strip_prefix(digits).unwrap_or_default();
    let unit = UNITS.iter().find(|(name, _)| *name == unit).map(|(_, unit)| unit);
    let (Some(unit), Ok(number)) = (unit, digits.parse::<u64>()) else {
        bail!("{amount} is no size of a volume")
    };
    number.checked_mul(*unit).with_context(|| format!("{amount} is too much for a volume"))
}

#[cfg(test)]
mod tests {
    use super::bytes;

    #[test]
    fn amounts_are_converted_to_bytes() {
        assert_eq!(bytes("8Gi").unwrap(), 8_589_934_592);
        assert_eq!(bytes("500M").unwrap(), 500_000_000);
        assert_eq!(bytes("1073741824").unwrap(), 1_073_741_824);
        assert!(bytes("500m").is_err() && bytes("").is_err() && bytes("99999999999Ti").is_err());
    }
}
