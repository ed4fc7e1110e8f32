//! In which version's format the members store their data (`server/etcdserver/version/monitor.go`).

use quorate_etcd::MemberId;

use super::{Etcd, Millis};

/// How often the leader compares the versions of the members.
const INTERVAL: Millis = 4000;

impl Etcd {
    /// If the leader knows the versions of all members, they store their data in the format of the lowest one, or of the version
    /// that a downgrade names. When the format falls, each makes a snapshot. A downgrade ends when all members run its version.
    pub(crate) fn agree_on_format(&mut self) {
        if !self.now.is_multiple_of(INTERVAL) {
            return;
        }
        for leader in 0..self.processes.len() {
            if self.processes[leader].leads.is_none() || self.processes[leader].paused {
                continue;
            }
            let ids: Vec<MemberId> = self.processes[leader].data.store.members.keys().copied().collect();
            let own = self.processes[leader].member();
            let of = |id: MemberId| {
                if id == own {
                    return Some(leader);
                }
                self.peer(leader, id).filter(|peer| self.connects(leader, *peer))
            };
            let Some(members) = ids.into_iter().map(of).collect::<Option<Vec<usize>>>() else { continue };
            let minors = || members.iter().map(|member| self.processes[*member].start.minor);
            let (Some(lowest), Some(highest)) = (minors().min(), minors().max()) else { continue };
            let asked = self.processes[leader].data.store.downgrade;
            let format = asked.map_or(lowest, |to| to.min(lowest));
            let is_over = asked == Some(highest);
            for member in members {
                let data = &mut self.processes[member].data;
                if format < data.format {
                    data.snapshot = data.store.applied;
                }
                data.format = format;
                if is_over {
                    data.store.downgrade = None;
                }
            }
        }
    }
}
