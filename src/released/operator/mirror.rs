//! `quorate::operator::mirror`.

pub mod apply { pub use quorate_operator::mirror::apply::apply; }
pub mod desired { pub use quorate_plan::{desired::InvalidSpec, mirror::desired::Desired}; }
pub mod manifests { pub use quorate_plan::mirror::manifests::{AGENT_PORT, CONFIG_FILE, Mount, config_map, deployment, is_of_namesake,
    is_ours, secret_copy, without_pod}; }
pub mod metrics { pub use quorate_operator::mirror::metrics::MirrorSample; }
pub mod observe { pub use quorate_operator::mirror::observe::{mirrors, observe}; }
pub mod observed { pub use quorate_plan::mirror::observed::{AgentPod, Cluster, ClusterSeen, Fields, MirrorOutline,
    MirrorOutline as Pair, Observed, SiteEtcd, SiteEtcd as Place, consents, is_agent, using}; }
pub mod overlap { pub use quorate_plan::mirror::overlap::{Conflict, conflict}; }
pub mod plan { pub use quorate_plan::mirror::plan::{MirrorFinding, MirrorFinding as Finding, MirrorWrite, MirrorWrite as Ensure, Plan,
    active, plan}; }
pub mod probe { pub use quorate_operator::mirror::probe::probe; }
pub mod reconcile {}
pub mod status {
    pub use quorate_plan::mirror::status::{SAFE_HISTORY, differs, invalid, status};
    pub fn thousands(number: u64) -> String { quorate_report::grouped(number.try_into().unwrap_or(i64::MAX)) }
}
pub mod watch {}
pub mod writers { pub use quorate_plan::mirror::writers::{COMMAND, WRITERS_STOPPED, is_left_over, said, stopped}; }
