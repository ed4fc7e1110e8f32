//! Reports what a member's volume holds, for `kubectl quorate recover`. It only reads, and takes no lock: etcd may run there.

use std::path::Path;
use std::{fs, io};

use serde::Serialize;

use crate::durable::{self, Found};
use crate::identity::HexId;
use crate::log;
use crate::stamp::{STAMP, Stamp};
use crate::tail::{Tail, TailError};

/// Path of etcd's log on a volume.
pub(crate) const LOG: &str = "data/member/wal";
/// Path of etcd's database on a volume.
pub(crate) const DATABASE: &str = "data/member/snap/db";

/// What a volume holds. Positions are those of the log as far as it can be read, and 0 without a log.
#[derive(Debug, Serialize)]
pub struct Evidence {
    /// UID of the EtcdCluster, by the stamp.
    #[serde(rename = "clusterUID")]
    pub cluster_uid: Option<String>,
    /// The stamp's cluster ID, unless the log has another one.
    #[serde(rename = "clusterID")]
    pub cluster_id: Option<HexId>,
    /// Term of the last entry.
    pub term: u64,
    /// Index of the last entry.
    pub index: u64,
    /// The last index that the member knew to be committed.
    pub commit: u64,
    /// Whether there is a database. The database's pages are not checked.
    pub database: bool,
    /// What is wrong with the log.
    pub damage: Option<String>,
}

/// Reads a volume. The returned tail is behind the last good record.
pub fn inspect(volume: &Path) -> io::Result<(Evidence, Tail)> {
    // A volume that is not there must not look like an empty one.
    fs::metadata(volume)?;
    let stamp = match durable::read::<Stamp>(&volume.join(STAMP))? {
        Found::Value(stamp) => Some(stamp),
        Found::Nothing | Found::Unreadable(_) => None,
    };
    let mut tail = Tail::without_syncs(volume.join(LOG));
    // A record that etcd was just writing is whole at the second try.
    let damage = match tail.read_all().or_else(|_| tail.read_all()) {
        Ok(()) => None,
        Err(TailError::List { source, .. }) => return Err(source),
        Err(TailError::Absent(_) | TailError::Empty(_)) => Some("there is no log".to_owned()),
        Err(damage @ TailError::Damaged { .. }) => Some(log::chain(&damage)),
    };
    let database = match fs::metadata(volume.join(DATABASE)) {
        Ok(file) => file.len() > 0,
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        Err(error) => return Err(error),
    };
    let log = tail.log().summary();
    let stamped = stamp.as_ref().and_then(|stamp| stamp.cluster_id);
    let evidence = Evidence {
        cluster_uid: stamp.map(|stamp| stamp.cluster_uid),
        cluster_id: stamped.filter(|id| log.is_none_or(|log| log.identity.cluster == *id)),
        term: log.map_or(0, |log| log.last.term),
        index: log.map_or(0, |log| log.last.index),
        commit: log.map_or(0, |log| log.hard.commit),
        database,
        damage,
    };
    Ok((evidence, tail))
}
