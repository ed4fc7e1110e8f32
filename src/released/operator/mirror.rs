//! `quorate::operator::mirror`.

pub mod apply { pub use quorate_operator::mirror::apply::apply; }
pub mod desired { pub use quorate_operator::mirror::desired::{Desired, InvalidSpec}; }
pub mod manifests { pub use quorate_operator::mirror::manifests::{AGENT_PORT, CONFIG_FILE, Mount, config_map, deployment, is_of_namesake,
    is_ours, secret_copy, without_pod}; }
pub mod metrics { pub use quorate_operator::mirror::metrics::MirrorSample; }
pub mod observe { pub use quorate_operator::mirror::observe::{mirrors, observe}; }
pub mod observed { pub use quorate_operator::mirror::observed::{AgentPod, Cluster, ClusterSeen, Fields, MirrorOutline,
    MirrorOutline as Pair, Observed, SiteEtcd, SiteEtcd as Place, consents, is_agent, using}; }
pub mod overlap { pub use quorate_operator::mirror::overlap::{Conflict, conflict}; }
pub mod plan { pub use quorate_operator::mirror::plan::{MirrorFinding, MirrorFinding as Finding, MirrorWrite, MirrorWrite as Ensure, Plan,
    active, plan}; }
pub mod probe { pub use quorate_operator::mirror::probe::probe; }
pub mod reconcile {}
pub mod status { pub use quorate_operator::mirror::status::{SAFE_HISTORY, differs, invalid, status, thousands}; }
pub mod watch {}
pub mod writers { pub use quorate_operator::mirror::writers::{COMMAND, WRITERS_STOPPED, is_left_over, said, stopped}; }
