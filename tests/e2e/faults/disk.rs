//! Faults of the loop device under a member's volume, and limits on the member's control group.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::harm::run;
use crate::support::{Story, eventually, processes};

/// The file system of one volume.
pub(crate) struct Device {
    mount: String,
    /// Such as `loop3`.
    name: String,
    /// Major and minor number.
    number: String,
    backing_file: PathBuf,
}

/// A file system that completes no write while this value lives.
pub(crate) struct Stall(Child);

impl Device {
    /// Panics unless the volume is the root of a loop device, since anything else may be the machine's own disk.
    pub(crate) async fn of(story: &Story, member: &str) -> Self {
        let volume = story.volume(member).await;
        let [device, above] =
            [&volume, volume.parent().unwrap()].map(|path| fs::metadata(path).unwrap().dev());
        assert_ne!(device, above, "{} has no file system of its own", volume.display());
        let number = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        let block = fs::canonicalize(format!("/sys/dev/block/{number}")).unwrap();
        let backing_file =
            fs::read_to_string(block.join("loop/backing_file")).expect("it is a loop device").trim().into();
        let name = block.file_name().unwrap().to_string_lossy().into_owned();
        Self { mount: volume.display().to_string(), name, number, backing_file }
    }

    pub(crate) fn stall(&self) -> Stall {
        // The shell thaws when its input closes, so also if this process is killed.
        let mut thaw = Command::new("setsid");
        thaw.args(["sh", "-c", r#"read -r _; fsfreeze --unfreeze "$0""#, &self.mount]);
        let stall = Stall(thaw.stdin(Stdio::piped()).spawn().unwrap());
        run(&["fsfreeze", "--freeze", &self.mount]);
        stall
    }

    /// Makes the device end after its first mebibyte, so that every write fails.
    pub(crate) fn fail(&self) {
        fs::File::options().write(true).open(&self.backing_file).unwrap().set_len(1 << 20).unwrap();
        run(&["losetup", "--set-capacity", &format!("/dev/{}", self.name)]);
    }

    /// Reports an error to ext4, which then takes no more writes.
    pub(crate) fn make_read_only(&self) {
        run(&["mount", "-o", "remount,errors=remount-ro", &self.mount]);
        fs::write(format!("/sys/fs/ext4/{}/trigger_fs_error", self.name), "a test").unwrap();
    }

    /// Limits the writes of a member's running processes to this device; `None` ends the limit.
    pub(crate) async fn throttle(&self, story: &Story, member: &str, per_second: Option<u32>) {
        let old = format!("{} {}", self.number, per_second.unwrap_or(0));
        let new = format!(
            "{} wiops={}",
            self.number,
            per_second.map_or("max".to_owned(), |limit| limit.to_string())
        );
        limit(story, member, ("blkio", &[("blkio.throttle.write_iops_device", &old)]), ("io.max", &new))
            .await;
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        // `wait` closes its input.
        drop(self.0.wait());
    }
}

/// Gives a member's running processes 20 ms of CPU in each second, or any amount again.
pub(crate) async fn starve(story: &Story, member: &str, on: bool) {
    let (old, new) = if on { ("20000", "20000 1000000") } else { ("-1", "max") };
    limit(
        story,
        member,
        ("cpu", &[("cpu.cfs_period_us", "1000000"), ("cpu.cfs_quota_us", old)]),
        ("cpu.max", new),
    )
    .await;
}

/// Writes files of the member's control group, for version 1 or 2 of control groups. Does nothing while no etcd runs.
async fn limit(story: &Story, member: &str, (controller, old): (&str, &[(&str, &str)]), new: (&str, &str)) {
    let uid = story.pod(member).await.and_then(|pod| pod.metadata.uid);
    let process = uid.and_then(|uid| processes(&uid, "--data-dir").pop());
    let read = || fs::read_to_string(process.as_ref()?.join("cgroup")).ok();
    let Some(groups) = read() else { return };
    let group = |wanted: &str| {
        groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            controllers
                .split(',')
                .any(|one| one == wanted)
                .then(|| Path::new("/sys/fs/cgroup").join(wanted).join(path))
        })
    };
    let (directory, files) = group(controller)
        .map_or_else(|| (group("").unwrap(), vec![new]), |directory| (directory, old.to_vec()));
    // Version 1 shows a process that is ending in the root group, which is not the test's.
    if directory == Path::new("/sys/fs/cgroup").join(controller) {
        return eventually("etcd has ended", async || read().is_none().then_some(())).await;
    }
    for (file, value) in files {
        let written = fs::write(directory.join(file), value);
        let has_ended = read().as_ref() != Some(&groups);
        assert!(written.is_ok() || has_ended, "{file} in {}: {value}: {written:?}", directory.display());
    }
}
