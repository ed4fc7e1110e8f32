//! `quorate::mirror`.

pub mod agent {
    pub mod config { pub use quorate_mirror::agent::config::{AgentConfig, CredentialFiles, CredentialFiles as Credentials, Fence,
        ForeignWrites, LeasePolicy, RateLimits, RateLimits as Limits, Requests, RunState, Site, Verify}; }
    pub mod heed { pub use quorate_mirror::agent::next_action::{NextAction, NextAction as Heeded, SiteKeys, SiteKeys as Record, agreed_term,
        next_action, next_action as heeded, unknown}; }
    pub mod lost { pub use quorate_mirror::switchover::lost_writes::{Lost, Put, Search}; }
    pub mod order { pub use quorate_mirror::agent::engine_settings::{run_request, run_request as order, sites, writers}; }
    pub mod run { pub use quorate_mirror::agent::{file::{InvalidFile, read}, run::Agent}; }
    pub mod status { pub use quorate_mirror::agent::status::{AgentPhase, AgentStatus, Counters, Problem, ProblemReason, Resync,
        ScanProgress, ScanProgress as Scan, SiteSeen, Switch, SwitchResult, SwitchStep, Verification, WaitingPlan}; }
    pub mod survey { pub use quorate_mirror::switchover::returned_site::{keep, survey}; }
    pub mod switch { pub use quorate_mirror::switchover::steps::{Attempt, BothSides, BothSides as Pair, KEPT_OUT, SwitchError, attempt,
        expire, is_unsent, note_unsent, promote, put_since, reverse, sends, take_back}; }
    pub mod tell { pub use quorate_mirror::agent::report::{AgentFacts, AgentFacts as Known, reason, status}; }
}
pub mod assembler { pub use quorate_mirror::engine::assembler::{Assembler, Canceled, Response, STREAM, WatchEvent, WatchEvent as Event}; }
pub mod authorize { pub use quorate_mirror::switchover::permissions::{FenceError, Writers, fence, give_back, holds, permits}; }
pub mod batch { pub use quorate_mirror::engine::batch::{Batch, KeyChange, KeyChange as Change, Revision, fitting, gather}; }
pub mod checkpoint { pub use quorate_mirror::store::checkpoint::{Area, Checkpoint, Claim, Claims, FIRST_TERM, Owner, Position, Role, Scan,
    SiteRecord, SiteRecord as Site, SiteRole, SourceIdentity, SourceIdentity as Identity, Unreadable, claims_text, parse_claims}; }
pub mod circle { pub use quorate_mirror::store::loop_detection::{find_loop, find_loop as circle, kept, origins}; }
pub mod config { pub use quorate_mirror::config::{Config, FREE_DELETES, InitialSyncPolicy, InitialSyncPolicy as Policy, InvalidMirrorId,
    InvalidMirrorId as InvalidId, LeasePolicy, LeasePolicy as Leases, Limits, MirrorId, QUIET_REVISIONS, allowed_deletes, claims_key}; }
pub mod connect { pub use quorate_mirror::client::connect::{Access, Connection, SideConnectError, SideConnectError as ConnectError,
    UserName, check_certificates, reach}; }
pub mod denial { pub use quorate_mirror::client::denial::Denial; }
pub mod discover { pub use quorate_mirror::client::discover::is_encrypted; }
pub mod fence { pub use quorate_mirror::switchover::fence::{Book, FenceRecord, FenceRecord as Record, Fenced, Grant, PermissionKind,
    PermissionKind as Kind, Range, RevokedPermission, RevokedPermission as Taken}; }
pub mod inspect { pub use quorate_mirror::client::compaction::{InspectError, discarded}; }
pub mod keyspace { pub use quorate_mirror::keyspace::{Fate, InvalidKeyspace, Keyspace, Mapping, OWN_KEYS, Side, Span, next_key}; }
pub mod lag { pub use quorate_mirror::engine::lag::Lag; }
pub mod machine { pub use quorate_mirror::engine::machine::{Command, Event, GapCheck, GapCheck as Look, KEYS, LeaseAnswer, LeaseRequest,
    Machine, Mode, Own, Phase, Refusal, Resynced, RunSettings, RunSettings as Settings, SeenSite, SourceSample, SourceSample as Sample,
    Standing, Stats, View, Watchers}; }
pub mod metrics { pub use quorate_mirror::metrics::{METRICS, text}; }
pub mod origin { pub use quorate_mirror::store::origin::{Hop, Origin}; }
pub mod pace { pub use quorate_mirror::engine::pace::Pace; }
pub mod parking { pub use quorate_report::mirror::leases::HoldingLeases as Parking; }
pub mod promote { pub use quorate_mirror::switchover::promote::{PromoteError, Promoted, promote}; }
pub mod ranges { pub use quorate_mirror::engine::ranges::Ranges; }
pub mod read { pub use quorate_mirror::client::changes::{Changes, changes}; }
pub mod release { pub use quorate_mirror::release::{ReleaseError, release}; }
pub mod resync { pub use quorate_mirror::engine::resync::{Compared, Counts, Difference, Differing, Nameless, Owned, Page, PageEntry,
    PageEntry as Entry, behind, compare, owned_after, remedy}; }
pub mod run { pub use quorate_mirror::run::{Ended, Report, RunRequest, RunRequest as Order, SharedReport, SharedReport as Board, Trouble,
    run}; }
pub mod saved { pub use quorate_etcd::credential_files::{InvalidCredentialFile, InvalidCredentialFile as Unusable, certificates,
    key, text}; }
pub mod serve { pub use quorate_mirror::serve::serve; }
pub mod stop { pub use quorate_mirror::stop::{SiteConflict, Stop}; }
pub mod text { pub use quorate_mirror::text::{read, shown}; }
pub mod transaction { pub use quorate_mirror::engine::transaction::{Guard, LEAST_LEVEL, Lease, Node, Op, Outcome, OwnKey, OwnKey as Stored,
    Transaction, TxnAnswer, TxnAnswer as Answer, capacity, nest}; }
pub mod verify { pub use quorate_mirror::verify::{Stand, VerifyError, VerifyResult, VerifyResult as Verdict, stand, verify, verify_changed};
    }
pub mod windows { pub use quorate_mirror::engine::windows::{Sizes, Taken, Windows}; }
pub mod write { pub use quorate_mirror::client::target::read_own; }
