//! The input of the checks.

use std::time::Duration;

use jiff::Timestamp;
use quorate_api::{EtcdBackupSchedule, EtcdCluster};
use quorate_etcd::metrics::Metrics;
use quorate_etcd::survey::{Answer, NoAnswer, Survey};

use super::agreement::Data;

/// All that was observed.
pub struct Facts {
    pub now: Timestamp,
    /// Time between the two samples of metrics.
    pub interval: Duration,
    pub members: Vec<Member>,
    pub data: Data,
    /// There are at least this many leases.
    pub leases: Result<u64, NoAnswer>,
    /// Those that no operator watches.
    pub certificates: Vec<Certificate>,
    /// Whether an etcd that Quorate does not run has answered HTTP at a client URL with TLS.
    pub shares_port: bool,
    /// `None` for an etcd that Quorate does not run.
    pub cluster: Option<EtcdCluster>,
    /// `None` if they cannot be listed.
    pub schedules: Option<Vec<EtcdBackupSchedule>>,
}

impl Facts {
    pub fn survey(&self) -> Survey {
        self.members.iter().map(|member| (member.name.clone(), member.answer.clone())).collect()
    }
}

pub struct Member {
    pub name: String,
    /// At the end of the interval.
    pub answer: Result<Answer, NoAnswer>,
    /// At the beginning and at the end of the interval.
    pub metrics: Result<(Metrics, Metrics), NoAnswer>,
    /// Limit of its container.
    pub memory: Option<u64>,
    /// When its container was last killed for lack of memory.
    pub killed: Option<Timestamp>,
    /// The quota in its status, from etcd 3.6 on.
    pub quota: Option<u64>,
}

pub struct Certificate {
    /// Whose it is, as the subject of a sentence.
    pub what: String,
    /// `None` if that is not soon.
    pub expires: Result<Option<Timestamp>, NoAnswer>,
    /// The members that cannot be asked without it.
    pub needed_for: Vec<String>,
}
