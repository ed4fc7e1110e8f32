//! `quorate::operator::cluster`.

pub use super::manifests::manifests;
pub mod apply {
    pub use quorate_operator::cluster::apply::{Applied, apply};
    pub mod issue { pub use quorate_operator::cluster::apply::issue::{IssueError, change_authority, issue_authority, issue_leaf,
        issue_old_client}; }
}
pub mod brought { pub use quorate_plan::tls::user_certificates::{Use, UserCertificates, UserCertificates as Brought, hints, is_complete,
    problems, required, required as brought}; pub use quorate_plan::tls::pem::trust; }
pub mod choice { pub use quorate_plan::versions::choice::{Release, VersionChoice, VersionChoice as Choice}; }
pub mod comparison {
    pub use quorate_operator::cluster::observe::hashes::HashRounds as Verification;
    pub use quorate_plan::observed::comparison::{Comparisons, HashParameters, HashParameters as Place, Starts, Voters};
}
pub mod credentials { pub use quorate_plan::tls::credentials::{Auth, CLOCK_SKEW, CertificateAuthority, CertificateAuthority as Authority,
    Credentials, KeyPairPem, Leaf, LeafKind, LeafState, MemberSecret, MemberSecret as Stored, Owners, Presented, RotationStage,
    RotationStage as Stage, SecretProblem, SecretProblem as Problem, SecretState, Signer, authority, brought_version, end_of, is_of,
    lacking_name, leaf, operator_identity, stored, wanted}; }
pub mod desired {
    pub use quorate_plan::desired::{Desired, InvalidSpec, CertificateLifetimes, mebibytes, volume_for};
    pub mod quota { pub use quorate_plan::desired::quota::{fitting, in_force, largest_database, of_members, smallest_volume}; }
    pub mod restore_order { pub use quorate_plan::desired::restore_order::{RestoreOrder, RestoreStage}; }
    pub mod settings { pub use quorate_plan::desired::settings::hash; }
    pub mod window { pub use quorate_plan::desired::window::{is_open, opens_next}; }
}
pub mod difference { pub use quorate_plan::observed::drift::{Drift, Drift as Difference, mark, marks_of_resources}; }
pub mod fleet { pub use quorate_plan::observed::fleet::Fleet; }
pub mod follow { pub use quorate_operator::cluster::restore_order::{has_orphan, put_order}; }
pub mod inspect {}
pub mod issue { pub use quorate_operator::cluster::apply::issue::{IssueError, change_authority, issue_authority, issue_leaf,
    issue_old_client}; }
pub mod judge { pub use quorate_plan::invariants::{Violation, allowed, check, checked_plan, checked_plan as judged, violation}; }
pub mod marks { pub use quorate_plan::observed::high_water::{Mark, raise, reported}; }
pub mod member_pod { pub use quorate_plan::observed::{guard_report::{GuardReport, Stamp},
        member_pod::{MemberPod, READY, STARTING, spread_restart_requests}}; }
pub mod member_volume { pub use quorate_plan::observed::member_volume::{Intent, Volume, VolumeState, access_mode, asked_of, holders}; }
pub mod metrics { pub use quorate_operator::cluster::metrics::ClusterSample; }
pub mod observe {
    pub use quorate_operator::cluster::observe::observe;
    pub mod certificates {}
    pub mod guests { pub use quorate_operator::cluster::observe::guests::ask; }
    pub mod hashes { pub use quorate_operator::cluster::observe::hashes::HashRounds; }
}
pub mod observed {
    pub use quorate_plan::observed::{Inputs, Inputs as Look, NodeState, Nodes, Observed, Request, ZONE};
    pub mod alias { pub use quorate_plan::observed::alias::{AliasState, OtherEndpoint}; }
    pub mod comparison { pub use quorate_plan::observed::comparison::{Comparisons, HashParameters, Starts, Voters}; }
    pub mod drift { pub use quorate_plan::observed::drift::{Drift, mark, marks_of_resources}; }
    pub mod fleet { pub use quorate_plan::observed::fleet::Fleet; }
    pub mod guests { pub use quorate_plan::observed::guests::{Access, AskedGuest, GuestPod, Guests, KeyHashes, PodName, Route, client_url,
        host}; }
    pub mod high_water { pub use quorate_plan::observed::high_water::{Mark, raise, reported}; }
    pub mod member_pod { pub use quorate_plan::observed::{guard_report::{GuardReport, Stamp},
        member_pod::{MemberPod, READY, STARTING, spread_restart_requests}}; }
    pub mod member_volume { pub use quorate_plan::observed::member_volume::{Intent, Volume, VolumeState, access_mode, asked_of, holders}; }
    pub mod nat { pub use quorate_plan::observed::nat::{Translated, translated}; }
    pub mod record { pub use quorate_plan::observed::record::{INCARNATIONS, Record}; }
    pub mod replacement { pub use quorate_plan::observed::replacement::{Replacement, ReplacementCause}; }
    pub mod topology { pub use quorate_plan::observed::topology::{Places, Shared, full, shared, shared_by_all}; }
}
pub mod order { pub use quorate_plan::desired::restore_order::{RestoreOrder as Order, RestoreStage as Stage}; }
pub mod places { pub use quorate_plan::observed::topology::{Places, Shared, full, shared, shared_by_all}; }
pub mod plan {
    pub use quorate_plan::actions::{Ensure, MemberChange, MemberChange as Change, Plan, Precondition, Precondition as Premise,
        StatusUpdate, StatusUpdate as Told, Step, Unlisted, finding::Finding};
    pub use quorate_plan::rules::{Planner, plan};
    pub mod aliases {}
    pub mod defragmentation {}
    pub mod handover {
        pub use quorate_plan::facts::handover::has_not_begun;
        pub mod refusal { pub use quorate_plan::facts::refusal::{Refusal, before_first_member}; }
    }
    pub mod last_good {}
    pub mod membership {}
    pub mod rebalance { pub use quorate_plan::facts::rebalance::is_wanted; }
    pub mod repair { pub use quorate_plan::facts::diagnosis::has_been_down_too_long; }
    pub mod replacement {}
    pub mod replacement_status { pub use quorate_plan::rules::members::replacement_status::without_cluster; }
    pub mod restart_cause {}
    pub mod restore { pub use quorate_plan::{facts::restore::wanted, rules::lifecycle::restore::failed}; }
    pub mod roster {}
    pub mod safety { pub use quorate_plan::facts::safety::{DisruptionBlocker as Stays, same_answers, same_pods, silent}; }
    pub mod scaling {}
    pub mod trial { pub use quorate_plan::facts::canary::failure; }
    pub mod upgrade_backup { pub use quorate_plan::facts::upgrade_backup::is_pending; }
}
pub mod quota { pub use quorate_plan::desired::quota::{fitting, in_force, largest_database, of_members, smallest_volume}; }
pub mod reconcile {}
pub mod record { pub use quorate_plan::observed::record::{INCARNATIONS, Record}; }
pub mod replacement { pub use quorate_plan::observed::replacement::{Replacement, ReplacementCause, ReplacementCause as Cause}; }
pub mod rotation { pub use quorate_plan::tls::rotation::{RotationStep, RotationStep as Change, due}; }
pub mod settings { pub use quorate_plan::desired::settings::hash; }
pub mod status { pub use quorate_plan::status::{before_record, differs, invalid, only_reports, recorded, status}; }
pub mod translation { pub use quorate_plan::observed::nat::{Translated, translated}; }
pub mod verify { pub use quorate_operator::cluster::observe::hashes::HashRounds; }
pub mod version {
    pub use quorate_plan::versions::{can_go_down, can_open, going_down, of_joiner};
    pub mod choice { pub use quorate_plan::versions::choice::{Release, VersionChoice}; }
}
pub mod watch {}
