//! Makes a database from the volume of a member whose cluster has lost its quorum for good.
//!
//! A member's database lacks the end of its log, and `--force-new-cluster` drops the entries that the member did not know to be
//! committed. The leader may have acknowledged them. So a copy of the log gets a record that commits all, and etcd applies it.
//!
//! | the survivor's log | the database that is made |
//! |---|---|
//! | whole, or torn at its end | has every entry, as etcd confirms at another start; else there is none |
//! | damaged | is the survivor's, with the entries before the damage if etcd can apply them |
//! | missing | is the survivor's |
//!
//! **Invariants:**
//! - The survivor's volume is only read, under its lock, and only if it has the data of the cluster that the user has discarded.
//! - The etcd on the copy has the old IDs, so it talks to no peer and no client.
//! - All is written below one scratch directory, which [`crate::restore`] deletes after a crash.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::config::{Config, Survivor};
use crate::inspect::{DATABASE, LOG, inspect};
use crate::lines::Lines;
use crate::tail::Tail;
use crate::{lock, log};

/// Directory with the database, the snapshots that the log refers to, and a database that the leader has sent.
const SNAPSHOTS: &str = "data/member/snap";
/// Flags of the etcd on the copy, which listens on sockets in the scratch directory. Without a quota it raises no alarm of its
/// own. [`APPLIED_INDEX_LABEL`] needs the log level.
const ISOLATION_FLAGS: [&str; 8] = [
    "--data-dir=data",
    "--force-new-cluster",
    "--listen-client-urls=unix://client:0",
    "--advertise-client-urls=unix://client:0",
    "--listen-peer-urls=unix://peer:0",
    "--initial-advertise-peer-urls=unix://peer:0",
    "--quota-backend-bytes=-1",
    "--log-level=debug",
];
/// Flags of the member that decide how entries are applied: the number of learners, and the shortest life of a lease.
const INHERITED_FLAGS: [&str; 3] = ["max-learners", "election-timeout", "heartbeat-interval"];
/// etcd dials its former peers until it has applied their removal. This proxy stops those calls: nothing can listen on port 0.
const DEAD_PROXY: [(&str, &str); 2] =
    [("HTTP_PROXY", "http://127.0.0.1:0"), ("HTTPS_PROXY", "http://127.0.0.1:0")];
/// The text in etcd's log before the last index that its database has.
const APPLIED_INDEX_LABEL: &str = r#""msg":"restore consistentIndex","index":"#;
/// The text in etcd's log before the database's last index, when etcd refuses a database that is ahead of its log. 3.5 refuses
/// before it logs [`APPLIED_INDEX_LABEL`], and may then panic before it prints its final error.
const AHEAD_INDEX_LABEL: &str = r#""adjusted-commit-index":"#;
/// The text that etcd logs when it has applied all entries, and would stop cleanly on a signal.
const SERVING_MESSAGE: &str = "notifying init daemon";
/// How long one run of etcd may take.
const RUN_TIMEOUT: Duration = Duration::from_mins(30);

/// Makes the database below `scratch`, which does not exist yet. Returns its path, or why there is none.
pub(crate) fn salvage_database(
    config: &Config,
    survivor: &Survivor,
    scratch: &Path,
) -> Result<PathBuf, String> {
    let Survivor { volume, cluster_id } = survivor;
    let volume_lock = lock::take_lock(volume).map_err(|refusal| refusal.sentence)?;
    let (evidence, tail) =
        inspect(volume).map_err(|error| format!("the survivor's volume cannot be read: {error}"))?;
    let is_ours = |uid: &String| *uid == config.cluster_uid || Some(uid) == config.adopt_uid.as_ref();
    if evidence.cluster_id != Some(*cluster_id) || !evidence.cluster_uid.as_ref().is_some_and(is_ours) {
        return Err(format!(
            "the survivor's volume has no data of this EtcdCluster with the cluster ID {cluster_id}"
        ));
    }
    if !evidence.database {
        return Err("the survivor's volume has no database".to_owned());
    }
    copy_data(volume, &tail, scratch)
        .map_err(|error| format!("the survivor's data cannot be copied to {}: {error}", scratch.display()))?;
    drop(volume_lock);
    let run = || run_etcd(config, scratch, evidence.index);
    // The first run applies the entries, and the second one confirms it. How the first has ended proves nothing: etcd panics
    // after the last entry if one of them removes the survivor itself.
    let applied = if evidence.index == 0 { Ok(()) } else { run().or_else(|_| run()) };
    match (applied, evidence.damage) {
        (_, Some(damage)) => log::warn(&format!("the survivor's last writes may be missing: {damage}")),
        (Ok(()), None) => log::info(&format!("the survivor's log is applied up to entry {}", evidence.index)),
        (Err(why), None) => return Err(format!("the survivor's log could not be applied: {why}")),
    }
    // Deleting the log frees space for the second copy of the database.
    fs::remove_dir_all(scratch.join(LOG))
        .map_err(|error| format!("the copy of the survivor's log cannot be deleted: {error}"))?;
    Ok(scratch.join(DATABASE))
}

/// Copies the data. The log ends with its last good record, and then one that commits all entries.
fn copy_data(volume: &Path, tail: &Tail, scratch: &Path) -> io::Result<()> {
    let copy_files = |directory: &str, wanted: &dyn Fn(&str) -> bool| -> io::Result<()> {
        for entry in fs::read_dir(volume.join(directory))? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(wanted) {
                fs::copy(entry.path(), scratch.join(directory).join(entry.file_name()))?;
            }
        }
        Ok(())
    };
    fs::create_dir_all(scratch.join(SNAPSHOTS))?;
    fs::create_dir_all(scratch.join(LOG))?;
    copy_files(SNAPSHOTS, &|name| name == "db" || name.ends_with(".snap") || name.ends_with(".snap.db"))?;
    let Some((last, bytes)) = tail.end() else { return Ok(()) };
    copy_files(LOG, &|name| name.ends_with(".wal") && name < last.as_str())?;
    let mut end = File::create(scratch.join(LOG).join(&last))?;
    io::copy(&mut File::open(volume.join(LOG).join(&last))?.take(bytes), &mut end)?;
    end.write_all(&tail.log().commit_of_all())
}

/// Runs etcd on the copy. Succeeds if the database had the entry `last` already when etcd started.
fn run_etcd(config: &Config, scratch: &Path, last: u64) -> io::Result<()> {
    let mut etcd = Command::new(config.command.first().map_or_default(OsString::as_os_str))
        .args(ISOLATION_FLAGS)
        .args(config.flags(&INHERITED_FLAGS))
        .current_dir(scratch)
        .env_clear()
        .envs(DEAD_PROXY)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let result = stop_etcd_when_serving(&mut etcd, last);
    etcd.kill()?;
    let status = etcd.wait()?;
    result.map_err(|error| io::Error::other(format!("{error} ({status})")))
}

/// Reads etcd's log, and stops etcd as soon as it serves, before leases expire.
fn stop_etcd_when_serving(etcd: &mut Child, last: u64) -> io::Result<()> {
    let output = etcd.stderr.take().ok_or_else(|| io::Error::other("etcd's output cannot be read"))?;
    let (sender, output_lines) = mpsc::sync_channel(64);
    thread::spawn(move || {
        BufReader::new(output).split(b'\n').map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    let end = Instant::now() + RUN_TIMEOUT;
    let mut lines = Lines::default();
    while let Some(left) = end.checked_duration_since(Instant::now())
        && let Ok(line) = output_lines.recv_timeout(left)
    {
        lines.note(&line);
        let text = String::from_utf8_lossy(&line);
        let index = |label: &str| text.split_once(label)?.1.split(['}', ',']).next()?.parse::<u64>().ok();
        // On a log that ends before its database, etcd may never come to serve. The commit index of the copy is `last`, so only a
        // higher one is the database's.
        if index(APPLIED_INDEX_LABEL) >= Some(last) || index(AHEAD_INDEX_LABEL) > Some(last) {
            return Ok(());
        }
        if text.contains(SERVING_MESSAGE) {
            kill_process(Pid::from_child(etcd), Signal::TERM)?;
        }
    }
    let last_line = lines.kept().pop();
    Err(io::Error::other(last_line.unwrap_or_else(|| format!("etcd has not confirmed entry {last}"))))
}
