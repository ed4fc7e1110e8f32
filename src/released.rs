//! The paths under which released versions of the library exported their items. They are kept so that code written against
//! those versions still finds them; nothing new is added here. `tests/it/released.rs` lists every one.

pub mod backup {

    pub use quorate_backup::{bolt, contents, fetched, follow, manifest, rebuild, save, series};

    pub mod ways {
        pub use quorate_backup::recovery_chain::{RecoveryChain as Way, recovery_chain as way, *};
    }

    pub mod inspect {
        pub use quorate_backup::inspect::{InvalidSnapshot as Unusable, *};
    }

    pub mod log {
        pub use quorate_backup::change_log::{LogEntry as Entry, *};
    }

    pub mod restore {
        pub use quorate_backup::restore::{KeyDifferences as Difference, *};
    }

    pub mod seal {
        pub use quorate_backup::encryption::{PrivateKey as Identity, *};
    }

    pub mod store {
        pub use quorate_backup::store::{StoreSettings as Settings, *};
    }

    pub mod write {
        pub use quorate_backup::bolt_writer::{BucketWriter as Bucket, *};
    }
}

pub mod etcd {
    pub use quorate_client::{auth as authorize, handshake as probe, http as read, members as change};
    pub use quorate_etcd::{ClusterId, MemberId, failure, hash, identity, membership, quorum, version};

    pub mod flags {
        pub use quorate_etcd::flags::*;

        /// The flag that makes etcd defragment its database when it starts, unless `extra` has it. Members no longer get it.
        pub fn defragmentation(
            minor: super::version::Minor,
            quota_bytes: u64,
            extra: &std::collections::BTreeMap<String, String>,
        ) -> Option<String> {
            const NAME: &str = "bootstrap-defrag-threshold-megabytes";
            let prefix = if minor == super::version::Minor::V3_5 { "experimental-" } else { "" };
            (!extra.keys().any(|flag| flag.ends_with(NAME)))
                .then(|| format!("--{prefix}{NAME}={}", much_free_space(quota_bytes) >> 20))
        }
    }

    pub mod connect {
        pub use quorate_client::connect::*;
        pub use quorate_etcd::address::{Address, ClientIdentity};
    }

    pub mod survey {
        pub use quorate_client::error::chain;
        pub use quorate_client::survey::{HASH_DEADLINE, PATIENCE, hash, hashes, survey};
        pub use quorate_etcd::survey::*;
    }
}

pub mod mirror {

    pub use quorate_mirror::client::{
        changes as read, compaction as inspect, denial, discover, target as write,
    };
    pub use quorate_mirror::engine::{lag, pace, ranges, windows};
    pub use quorate_mirror::store::{origin, release};
    pub use quorate_mirror::switchover::{permissions as authorize, promote};
    pub use quorate_mirror::{keyspace, metrics, serve, stop, text};

    pub mod agent {

        pub use quorate_mirror::agent::run;
        pub use quorate_mirror::switchover::{lost_writes as lost, returned_site as survey};

        pub mod config {
            pub use quorate_mirror::agent::config::{
                CredentialFiles as Credentials, RateLimits as Limits, *,
            };
        }

        pub mod heed {
            pub use quorate_mirror::agent::next_action::{
                NextAction as Heeded, SiteKeys as Record, next_action as heeded, *,
            };
        }

        pub mod order {
            pub use quorate_mirror::agent::engine_settings::{run_request as order, *};
        }

        pub mod status {
            pub use quorate_mirror::agent::status::{ScanProgress as Scan, *};
        }

        pub mod switch {
            pub use quorate_mirror::switchover::steps::{BothSides as Pair, *};
        }

        pub mod tell {
            pub use quorate_mirror::agent::report::{AgentFacts as Known, *};
        }
    }

    pub mod assembler {
        pub use quorate_mirror::engine::assembler::{WatchEvent as Event, *};
    }

    pub mod batch {
        pub use quorate_mirror::engine::batch::{KeyChange as Change, *};
    }

    pub mod checkpoint {
        pub use quorate_mirror::store::checkpoint::{SiteRecord as Site, SourceIdentity as Identity, *};
    }

    pub mod config {
        pub use quorate_mirror::config::{
            InitialSyncPolicy as Policy, InvalidMirrorId as InvalidId, LeasePolicy as Leases, *,
        };
    }

    pub mod connect {
        pub use quorate_mirror::client::connect::{SideConnectError as ConnectError, *};
    }

    pub mod fence {
        pub use quorate_mirror::switchover::fence::{
            FenceRecord as Record, PermissionKind as Kind, RevokedPermission as Taken, *,
        };
    }

    pub mod machine {
        pub use quorate_mirror::engine::machine::{
            GapCheck as Look, RunSettings as Settings, SourceSample as Sample, *,
        };
    }

    pub mod circle {
        pub use quorate_mirror::store::loop_detection::{find_loop as circle, *};
    }

    pub mod parking {
        pub use quorate_mirror::store::holding_leases::HoldingLeases as Parking;
    }

    pub mod resync {
        pub use quorate_mirror::engine::resync::{PageEntry as Entry, *};
    }

    pub mod run {
        pub use quorate_mirror::run::{RunRequest as Order, SharedReport as Board, *};
    }

    pub mod saved {
        pub use quorate_mirror::client::credential_files::{InvalidCredentialFile as Unusable, *};
    }

    pub mod transaction {
        pub use quorate_mirror::engine::transaction::{OwnKey as Stored, TxnAnswer as Answer, *};
    }

    pub mod verify {
        pub use quorate_mirror::verify::{VerifyResult as Verdict, *};
    }
}

pub mod operator {

    pub use quorate_operator::{
        clock, failure, lease as lead, listen, read, reconcile, refusals, remedy as cure, scope, serve,
        watch, write,
    };
    pub use quorate_plan::manifests::common as manifest;
    pub use quorate_plan::{installation, names, ownership};

    pub mod backup {

        pub use quorate_operator::backup::{manifests, metrics, observe, observed, reconcile, task, watch};

        pub mod status {
            pub use quorate_operator::backup::status::{BackupFinding as Finding, *};
        }

        pub mod drill {
            pub use quorate_operator::backup::drill::{DrillStep as Step, *};
        }
    }

    pub mod cluster {

        pub use quorate_operator::cluster::apply::issue;
        pub use quorate_operator::cluster::observe::{certificates as inspect, hashes as verify};
        pub use quorate_operator::cluster::{
            apply, metrics, observe, reconcile, restore_order as follow, watch,
        };
        pub use quorate_plan::desired::{quota, settings};
        pub use quorate_plan::observed::{
            fleet, high_water as marks, member_pod, member_volume, nat as translation, record,
            topology as places,
        };
        pub use quorate_plan::{desired, status, versions as version};

        pub mod brought {
            pub use quorate_plan::tls::user_certificates::{
                UserCertificates as Brought, required as brought, *,
            };
        }

        pub mod choice {
            pub use quorate_plan::versions::choice::{VersionChoice as Choice, *};
        }

        pub mod comparison {
            pub use quorate_operator::cluster::observe::hashes::HashRounds as Verification;
            pub use quorate_plan::observed::comparison::{HashParameters as Place, *};
        }

        pub mod credentials {
            pub use quorate_plan::tls::credentials::{
                CertificateAuthority as Authority, MemberSecret as Stored, RotationStage as Stage,
                SecretProblem as Problem, *,
            };
        }

        pub mod difference {
            pub use quorate_plan::observed::drift::{Drift as Difference, *};
        }

        pub mod judge {
            pub use quorate_plan::invariants::{checked_plan as judged, *};
        }

        pub mod manifests {
            pub use quorate_plan::manifests::{
                affinity, guard, labels, metadata, network, owner, restore, says_all, trial,
            };

            pub mod pod {
                pub use quorate_plan::manifests::pod::{PodIdentity as Member, *};
            }

            pub mod volume {
                pub use quorate_plan::manifests::volume::{VolumeRecord as Known, *};
            }
        }

        pub mod observed {
            pub use quorate_plan::observed::{Inputs as Look, *};
        }

        pub mod order {
            pub use quorate_plan::desired::restore_order::{RestoreOrder as Order, RestoreStage as Stage};
        }

        pub mod plan {
            pub use quorate_plan::rules::{
                MemberChange as Change, Precondition as Premise, StatusUpdate as Told, *,
            };
        }

        pub mod replacement {
            pub use quorate_plan::observed::replacement::{ReplacementCause as Cause, *};
        }

        pub mod rotation {
            pub use quorate_plan::tls::rotation::{RotationStep as Change, *};
        }
    }

    pub mod context {
        pub use quorate_operator::context::*;
        pub use quorate_operator::memory::Question;
        pub use quorate_operator::permit::{NotLeader as NoAuthority, WritePermit as Authority};
        pub use quorate_plan::rules::Planner;
    }

    pub mod metrics {
        pub use quorate_operator::metrics::{TimeSeries as Series, *};
    }

    pub mod mirror {

        pub use quorate_operator::mirror::{
            apply, desired, manifests, metrics, observe, overlap, probe, reconcile, status, watch, writers,
        };

        pub mod observed {
            pub use quorate_operator::mirror::observed::{MirrorOutline as Pair, SiteEtcd as Place, *};
        }

        pub mod plan {
            pub use quorate_operator::mirror::plan::{MirrorFinding as Finding, MirrorWrite as Ensure, *};
        }
    }

    pub mod run {
        pub use quorate_operator::run::{OperatorConfig as Config, *};
    }

    pub mod snapshots {
        pub use quorate_plan::manifests::backup_store::{StoreAccess as Access, *};
    }
}

pub use quorate_cli as cli;
