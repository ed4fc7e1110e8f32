//! The reasons not to start etcd.

use std::fmt;

use serde::Serialize;

/// `EX_CONFIG` of sysexits: the guard refused. etcd itself ends with 0, 1, 2 or a signal.
pub const REFUSED: u8 = 78;

/// All causes that the guard reports; the operator matches on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Cause {
    /// Another process holds the volume.
    VolumeInUse,
    /// The volume, or the data on it, belong to another member.
    ForeignVolume,
    /// Required data are missing.
    DataLost,
    /// The data are older than what this member is known to have had.
    RolledBack,
    /// The log is damaged elsewhere than at its torn end.
    WalDamaged,
    /// The member's DNS name does not resolve to its Pod's IP.
    NameUnresolved,
    /// The volume cannot be read or written.
    VolumeUnwritable,
    /// The backup from which the member starts cannot be restored.
    RestoreFailed,
    /// The Pod's environment or command is invalid.
    BadConfiguration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The cause, for the operator.
    pub cause: Cause,
    /// The message, for users.
    pub sentence: String,
}

impl Refusal {
    pub fn new(cause: Cause, sentence: impl Into<String>) -> Self {
        Self { cause, sentence: sentence.into() }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}
