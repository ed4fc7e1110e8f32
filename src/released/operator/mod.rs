//! `quorate::operator`.

pub mod backup;
pub mod cluster;
mod manifests;
pub mod mirror;

pub use manifests::{manifest, snapshots};
pub mod clock { pub use quorate_operator::clock::{ApiserverClock, Clock}; }
pub mod context {
    pub use quorate_operator::{cache::Reads, context::{Context, View}, requests::REQUEST_DEADLINE};
    pub use quorate_operator::memory::Question;
    pub use quorate_operator::permit::{NotLeader as NoAuthority, WritePermit as Authority};
    pub use quorate_plan::rules::Planner;
}
pub mod cure { pub use quorate_operator::remedy::cure; }
pub mod failure { pub use quorate_operator::failure::{ReconcileError, pause_after}; }
pub mod installation { pub use quorate_plan::installation::{ETCD_REPOSITORY, Installation}; }
pub mod lead { pub use quorate_operator::lease::Candidate; }
pub mod listen { pub use quorate_operator::listen::{ListenError, PORT, listen}; }
pub mod metrics { pub use quorate_operator::metrics::{Amount, ConditionLabels, Labels, Metrics, ObjectGauge, ReconcileLabels, Sample,
    TimeSeries, TimeSeries as Series, conditions, labels, one, truth}; }
pub mod names { pub use quorate_plan::names::{ADOPT, ALLOW_MIRRORS_FROM, APART, BACKUP, BACKUP_SCHEDULE, BACKUP_UID, CERTIFICATES, CLUSTER,
    CLUSTER_ID, CLUSTER_UID, CONFIG, COUNTED, CREATED_BY, DEFRAGMENT, DELETE_AFTER, HANDOVER, INCARNATION, INTENT, IN_BUDGET, MANAGED_BY,
    MANAGER, MEMBER, MEMBER_ID, METADATA, MIRROR, MIRROR_UID, NODE_SELECTOR, NONE, OWN, REPAIR, REPLACES, RESIZE_AFTER, RESOURCES, RESTART,
    RESTORE, RESTORE_ORDER, RESYNC, ROLE, ROTATE_AUTHORITY, SERVICE_NAME, SETTINGS, SIZE, SOURCE_RANGES, STARTED, START_FROM, STATE,
    STORAGE, STORE, TEMPLATE, USER, USER_UID, VERIFY, VOTER, WHY, active, address, agent, authority, client_certificate, connection,
    is_name, member, member_certificate, operator_certificate, peers, serial, site_secret, slice, canary_pod as trial}; }
pub mod ownership { pub use quorate_plan::ownership::{Holder, holder}; }
pub mod read { pub use quorate_operator::failure::ObserveError; }
pub mod reconcile { pub use quorate_operator::reconcile::{Action, Kind, Pass, gone, reconcile}; }
pub mod refusals { pub use quorate_operator::refusals::Refusals; }
pub mod run { pub use quorate_operator::run::{OperatorConfig, OperatorConfig as Config, RunError, run}; }
pub mod scope { pub use quorate_operator::scope::{Scope, Seen}; }
pub mod serve { pub use quorate_operator::serve::serve; }
pub mod watch { pub use quorate_operator::{change::Watches, watch::{children, objects}}; }
pub mod write { pub use quorate_operator::{failure::ApplyError, write::{Notes, publish_mistake}}; }
