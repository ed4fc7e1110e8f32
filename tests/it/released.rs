//! Every public path of the released library. This file no longer compiles if one of them is gone.

use std::any::TypeId;

macro_rules! paths {
    ($($($module:ident)::+: $($item:ident)*;)*) => {
        #[expect(unused_imports, reason = "the paths only have to resolve")]
        const _: () = {
            $({
                use quorate::$($module)::+ as module;
                use quorate::$($module)::+::{$($item),*};
            })*
        };
    };
}

paths! {
    api: EtcdBackup EtcdBackupSchedule EtcdCluster EtcdClusterSpec EtcdClusterStatus EtcdMemberReplacement
        EtcdMirror EtcdRestore GROUP;
    api::access: AccessSpec ClientServiceSpec ServiceType;
    api::backup: BackupMade BackupStatus BackupStore BackupWindow Drill EtcdBackup EtcdBackupSchedule
        EtcdBackupScheduleSpec EtcdBackupSpec StartFrom;
    api::cluster: AccessMode AuthSpec AuthorityStatus BootstrapStatus ClusterState CompactionMode
        CompactionSpec Defragment DisruptionSpec EtcdCluster EtcdClusterSpec EtcdClusterStatus ImageSpec
        LogLevel MaintenanceSpec MemberStatus OnDelete PlacementSpec PodTemplateSpec PullPolicy RepairMode
        RepairSpec RollOutStatus RotationSpec Spread StorageSpec TlsMode TlsSecrets TlsSpec VersionStatus
        Zones;
    api::condition: ALL_MEMBERS_HEALTHY BACKUP_PROVEN CERTIFICATES_VALID FOREIGN_VOLUMES HISTORY_RISK
        INITIAL_SYNC_COMPLETE IN_SYNC PAUSED QUORUM_SAFE READY RECONCILING SOURCE_REACHABLE STALLED Statement
        TARGET_REACHABLE UP_TO_DATE VERIFIED headline is_true set;
    api::duration: InvalidDuration parse_duration;
    api::mirror: AgentPodTemplate AgentSpec EtcdMirror EtcdMirrorSpec EtcdMirrorStatus ExternalSite FenceMode
        FenceSpec ForeignWrites InitialSync LagObjective LagStatus LeasePolicy MirrorLimits MirrorMapping
        MirrorSite MirrorState PlanStatus RequestsDone ResyncStatus RootAccess SiteClusterRef SiteStatus
        SwitchStatus SwitchStepStatus VerificationStatus VerifyMode VerifySpec;
    api::pod: PodMetadata;
    api::quantity: InvalidQuantity format_bytes optional_size parse_billionths parse_bytes size;
    api::reason:;
    api::reference: ClusterRef SecretRef;
    api::replacement: EtcdMemberReplacement EtcdMemberReplacementSpec EtcdMemberReplacementStatus Phase
        ReplacementPlacement ReplacementStorage ReplacementStrategy ReplacementVolume StepStatus;
    api::restore: CheckedBackup EtcdRestore EtcdRestoreSpec RestoreFrom RestorePhase RestoreRecord
        RestoreStatus SourceRef;
    api::schema: all_crds;
    backup:;
    backup::bolt: Bucket Damage Database Pages;
    backup::contents: Contents KeyValue Keys value_of;
    backup::fetched: Fetched line;
    backup::follow: FollowError Start follow;
    backup::inspect: Snapshot Sum Unusable examine inspect;
    backup::log: Damaged Entry Piece parse text;
    backup::manifest: END Manifest beside;
    backup::rebuild: Moment RebuildError Rebuilt has_all_leases rebuild;
    backup::restore: Difference RestoreError Wanted compare restore;
    backup::save: SaveError save while_syncing;
    backup::seal: Identity InvalidKey MAGIC OpenError Recipient open seal;
    backup::series: END Name Series moment parse stamp successors;
    backup::store: Kept Local Settings Store StoreError;
    backup::ways: Base Missing Way Window had_begun way windows;
    backup::write: Bucket Writer;
    cli: main;
    etcd: ClusterId MemberId;
    etcd::authorize: AuthError has_role is_enabled is_on turn_off turn_on;
    etcd::change: Dialled;
    etcd::connect: Address ClientIdentity ConnectError connect connect_to_watch;
    etcd::failure: Exit Failure Remedy telling;
    etcd::flags: CLIENT_PORT DATA_DIR Flags InitialState METRICS_PORT PEER_PORT TLS_DIR alone defragmentation
        is_checked is_defragmented most_entries_of_a_snapshot much_free_space quota snapshot_count url;
    etcd::hash: Comparison Hashes KeyHash compare;
    etcd::identity: ClusterId InvalidId MemberId bootstrap_cluster_id bootstrap_member_id;
    etcd::membership: Asked Call ChangeError Members Roll;
    etcd::probe: Handshake probe;
    etcd::quorum: Needed can_do_without margin may_be_replaced others_have_quorum quorum;
    etcd::read: read;
    etcd::survey: Alarm Answer HASH_DEADLINE ListedMember PATIENCE Peers QuorumAnswer Silence Survey chain
        hash hashes survey;
    etcd::version: InvalidVersion Minor Version;
    mirror:;
    mirror::agent:;
    mirror::agent::config: AgentConfig Credentials Fence ForeignWrites LeasePolicy Limits Requests RunState
        Site Verify;
    mirror::agent::heed: Heeded Record agreed_term heeded unknown;
    mirror::agent::lost: Lost Put Search;
    mirror::agent::order: order sites writers;
    mirror::agent::run: Agent InvalidFile read;
    mirror::agent::status: AgentPhase AgentStatus Counters Problem ProblemReason Resync Scan SiteSeen Switch
        SwitchResult SwitchStep Verification WaitingPlan;
    mirror::agent::survey: keep survey;
    mirror::agent::switch: Attempt KEPT_OUT Pair SwitchError attempt expire is_unsent note_unsent promote
        put_since reverse sends take_back;
    mirror::agent::tell: Known reason status;
    mirror::assembler: Assembler Canceled Event Response STREAM;
    mirror::authorize: FenceError Writers fence give_back holds permits;
    mirror::batch: Batch Change Revision fitting gather;
    mirror::checkpoint: Area Checkpoint Claim Claims FIRST_TERM Identity Owner Position Role Scan Site
        SiteRole Unreadable claims_text parse_claims;
    mirror::circle: circle kept origins;
    mirror::config: Config FREE_DELETES InvalidId Leases Limits MirrorId Policy QUIET_REVISIONS
        allowed_deletes claims_key;
    mirror::connect: Access ConnectError Connection UserName check_certificates reach;
    mirror::denial: Denial;
    mirror::discover: is_encrypted;
    mirror::fence: Book Fenced Grant Kind Range Record Taken;
    mirror::inspect: InspectError discarded;
    mirror::keyspace: Fate InvalidKeyspace Keyspace Mapping OWN_KEYS Side Span next_key;
    mirror::lag: Lag;
    mirror::machine: Command Event KEYS LeaseAnswer LeaseRequest Look Machine Mode Own Refusal Resynced Sample
        SeenSite Settings Standing Stats View Watchers;
    mirror::metrics: METRICS text;
    mirror::origin: Hop Origin;
    mirror::pace: Pace;
    mirror::parking: Parking;
    mirror::promote: PromoteError Promoted promote;
    mirror::ranges: Ranges;
    mirror::read: Changes changes;
    mirror::release: ReleaseError release;
    mirror::resync: Compared Counts Difference Differing Entry Nameless Owned Page behind compare owned_after
        remedy;
    mirror::run: Board Ended Order Report Trouble run;
    mirror::saved: Unusable certificates key text;
    mirror::serve: serve;
    mirror::stop: Stop;
    mirror::text: read shown;
    mirror::transaction: Answer Guard LEAST_LEVEL Lease Node Op Outcome Stored Transaction capacity nest;
    mirror::verify: Stand Verdict VerifyError stand verify verify_changed;
    mirror::windows: Sizes Taken Windows;
    mirror::write: read_own;
    operator:;
    operator::backup:;
    operator::backup::drill: Step name next result;
    operator::backup::manifests: CHANGES CONTAINER LONGEST_SECONDS changes cron_job deployment endpoints first
        job pod_for_command;
    operator::backup::metrics: BackupSample Measured RestoreSample ScheduleSample;
    operator::backup::observe: observe;
    operator::backup::observed: DrillPod End Observed Run keeps_changes makes_backup refused stuck;
    operator::backup::reconcile:;
    operator::backup::status: Finding invalid status;
    operator::backup::task: Asks Rhythm Task;
    operator::backup::watch:;
    operator::clock: ApiserverClock Clock;
    operator::cluster:;
    operator::cluster::apply: Applied apply;
    operator::cluster::brought: Brought Use brought hints is_complete problems trust;
    operator::cluster::choice: Choice Release;
    operator::cluster::comparison: Comparisons Place Starts Verification Voters;
    operator::cluster::credentials: Auth Authority CLOCK_SKEW Credentials KeyPairPem Leaf LeafKind LeafState
        Presented Problem SecretState Signer Stage Stored authority brought_version end_of is_of lacking_name
        leaf operator_identity stored wanted;
    operator::cluster::desired: Desired InvalidSpec Lives mebibytes volume_for;
    operator::cluster::difference: Difference mark marks_of_resources;
    operator::cluster::fleet: Fleet;
    operator::cluster::follow: has_orphan put_order;
    operator::cluster::inspect:;
    operator::cluster::issue: IssueError change_authority issue_authority issue_leaf issue_old_client;
    operator::cluster::judge: allowed judged violation;
    operator::cluster::manifests: labels metadata owner says_all;
    operator::cluster::manifests::affinity: admits chooses_nodes;
    operator::cluster::manifests::guard: PROGRAM mounted;
    operator::cluster::manifests::network: Budget all;
    operator::cluster::manifests::pod: Member pod role_labels template_hash;
    operator::cluster::manifests::restore: CONTAINER SURVIVOR read_only;
    operator::cluster::manifests::trial: trial with_resources_of_member;
    operator::cluster::manifests::volume: Known Special is_owned record volume;
    operator::cluster::marks: Mark;
    operator::cluster::member_pod: GuardReport MemberPod;
    operator::cluster::member_volume: Intent Volume VolumeState access_mode asked_of holders;
    operator::cluster::metrics: ClusterSample;
    operator::cluster::observe: observe;
    operator::cluster::observed: Look NodeState Nodes Observed ZONE;
    operator::cluster::order: Order Stage;
    operator::cluster::places: Places Shared full shared shared_by_all;
    operator::cluster::plan: Change Ensure Finding Plan Premise Step Told Unlisted plan;
    operator::cluster::quota: fitting in_force largest_database of_members smallest_volume;
    operator::cluster::reconcile:;
    operator::cluster::record: INCARNATIONS Record;
    operator::cluster::replacement: Cause Replacement;
    operator::cluster::rotation: Change due;
    operator::cluster::settings: hash;
    operator::cluster::status: differs invalid recorded status;
    operator::cluster::translation: Translated translated;
    operator::cluster::verify:;
    operator::cluster::version: can_go_down can_open going_down of_joiner;
    operator::cluster::watch:;
    operator::context: Authority Context NoAuthority Planner Question REQUEST_DEADLINE;
    operator::cure: cure;
    operator::failure: ReconcileError pause_after;
    operator::installation: ETCD_REPOSITORY Installation;
    operator::lead: Candidate;
    operator::listen: ListenError PORT listen;
    operator::manifest: NO_LINKERD NO_MESH USER controller digest fingerprint is_as_sealed is_controlled_by
        judged labels name_of owner run_as says_all sealed secrets;
    operator::metrics: Amount ConditionLabels Labels Metrics ObjectGauge ReconcileLabels Sample Series
        conditions labels one truth;
    operator::mirror:;
    operator::mirror::apply: apply;
    operator::mirror::desired: Desired InvalidSpec;
    operator::mirror::manifests: AGENT_PORT CONFIG_FILE Mount config_map deployment is_of_namesake is_ours
        secret_copy without_pod;
    operator::mirror::metrics: MirrorSample;
    operator::mirror::observe: mirrors observe;
    operator::mirror::observed: AgentPod Cluster ClusterSeen Fields Observed Pair Place consents is_agent
        using;
    operator::mirror::overlap: Conflict conflict;
    operator::mirror::plan: Ensure Finding Plan active plan;
    operator::mirror::probe: probe;
    operator::mirror::reconcile:;
    operator::mirror::status: SAFE_HISTORY differs invalid status thousands;
    operator::mirror::watch:;
    operator::mirror::writers: COMMAND WRITERS_STOPPED is_left_over said stopped;
    operator::names: ADOPT ALLOW_MIRRORS_FROM APART BACKUP BACKUP_SCHEDULE BACKUP_UID CERTIFICATES CLUSTER
        CLUSTER_ID CLUSTER_UID CONFIG COUNTED CREATED_BY DELETE_AFTER INCARNATION INTENT IN_BUDGET MANAGED_BY
        MANAGER MEMBER MEMBER_ID MIRROR MIRROR_UID NODE_SELECTOR NONE OWN REPAIR REPLACES RESIZE_AFTER
        RESOURCES RESTART RESTORE RESTORE_ORDER RESYNC ROLE ROTATE_AUTHORITY SETTINGS SIZE STARTED START_FROM
        STATE STORAGE STORE TEMPLATE VERIFY VOTER WHY active address agent authority client_certificate
        connection member member_certificate operator_certificate peers serial site_secret trial;
    operator::ownership: Holder holder;
    operator::read: ObserveError;
    operator::reconcile: Kind Pass gone reconcile;
    operator::refusals: Refusals;
    operator::run: Config RunError run;
    operator::scope: Scope Seen;
    operator::serve: serve;
    operator::snapshots: Access access gather mark words;
    operator::watch: children objects;
    operator::write: ApplyError Notes publish_mistake;
}

#[test]
fn a_released_name_is_the_type_that_the_program_uses() {
    use quorate::operator::cluster::plan::Change;
    assert_eq!(TypeId::of::<Change>(), TypeId::of::<quorate_plan::rules::MemberChange>());
}
