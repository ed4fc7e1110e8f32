//! Every public path of the released library. This file no longer compiles if one of them is gone.

#![expect(deprecated, reason = "these paths are kept for programs that use them")]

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
    backup::contents: COMPACTED Contents KEYS KeyValue Keys META Revision revision value_of;
    backup::fetched: FetchReport Fetched REPORT_VARIABLE line;
    backup::follow: FollowError Follower NOTE_INTERVAL Start follow;
    backup::inspect: InvalidSnapshot Snapshot Sum Unusable examine inspect inspect_member_file;
    backup::log: Damaged Entry LogEntry Piece parse text;
    backup::manifest: END Manifest Parent beside;
    backup::rebuild: Edits Moment PieceFile Rebuild RebuildError Rebuilt has_all_leases rebuild;
    backup::restore: Comparison Difference KeyDifferences KeyState RestoreError Wanted compare restore;
    backup::save: SaveError save while_syncing;
    backup::seal: Identity InvalidKey MAGIC OpenError PrivateKey Recipient open seal;
    backup::series: COMPRESSED END Name Series moment parse stamp successors;
    backup::store: AT_ONCE Kept Local Settings Store StoreError StoreSettings WORKLOAD_IDENTITY;
    backup::ways: Base Missing RecoveryChain Way Window had_begun recovery_chain way windows;
    backup::write: Bucket BucketWriter Writer;
    cli: main;
    etcd: ClusterId MemberId;
    etcd::authorize: AuthError has_role is_enabled is_on turn_off turn_on;
    etcd::change: Dialled;
    etcd::connect: Address ClientIdentity ConnectError connect connect_to_watch log_in_as;
    etcd::failure: Exit Failure Remedy telling;
    etcd::flags: CLIENT_PORT DATA_DIR Flags InitialState METRICS_PORT PEER_PORT PLAIN_PEER_PORT PeerPorts
        SMALL_DATABASE TLS_DIR alone heartbeat is_checked is_defragmented most_entries_of_a_snapshot
        much_free_space quota snapshot_count url defragmentation;
    etcd::hash: Comparison Hashes KeyHash compare;
    etcd::identity: ClusterId InvalidId MemberId bootstrap_cluster_id bootstrap_member_id;
    etcd::membership: Asked Call ChangeError Members Roll;
    etcd::probe: Handshake probe;
    etcd::quorum: Needed can_do_without margin may_be_replaced others_have_quorum quorum;
    etcd::read: read read_from;
    etcd::survey: Alarm Answer GuestMetrics HASH_DEADLINE Inspection ListedMember PATIENCE Peers QuorumAnswer
        Silence Survey Tokens chain hash hashes survey;
    etcd::version: InvalidVersion Minor Version;
    mirror:;
    mirror::agent:;
    mirror::agent::config: AgentConfig CredentialFiles Credentials Fence ForeignWrites LeasePolicy Limits
        RateLimits Requests RunState Site Verify;
    mirror::agent::heed: Heeded NextAction Record SiteKeys agreed_term heeded next_action unknown;
    mirror::agent::lost: Lost Put Search;
    mirror::agent::order: order run_request sites writers;
    mirror::agent::run: Agent InvalidFile read;
    mirror::agent::status: AgentPhase AgentStatus Counters Problem ProblemReason Resync Scan ScanProgress
        SiteSeen Switch SwitchResult SwitchStep Verification WaitingPlan;
    mirror::agent::survey: keep survey;
    mirror::agent::switch: Attempt BothSides KEPT_OUT Pair SwitchError attempt expire is_unsent note_unsent
        promote put_since reverse sends take_back;
    mirror::agent::tell: AgentFacts Known reason status;
    mirror::assembler: Assembler Canceled Event Response STREAM WatchEvent;
    mirror::authorize: FenceError Writers fence give_back holds permits;
    mirror::batch: Batch Change KeyChange Revision fitting gather;
    mirror::checkpoint: Area Checkpoint Claim Claims FIRST_TERM Identity Owner Position Role Scan Site
        SiteRecord SiteRole SourceIdentity Unreadable claims_text parse_claims;
    mirror::circle: circle find_loop kept origins;
    mirror::config: Config FREE_DELETES InitialSyncPolicy InvalidId InvalidMirrorId LeasePolicy Leases Limits
        MirrorId Policy QUIET_REVISIONS allowed_deletes claims_key;
    mirror::connect: Access ConnectError Connection SideConnectError UserName check_certificates reach;
    mirror::denial: Denial;
    mirror::discover: is_encrypted;
    mirror::fence: Book FenceRecord Fenced Grant Kind PermissionKind Range Record RevokedPermission Taken;
    mirror::inspect: InspectError discarded;
    mirror::keyspace: Fate InvalidKeyspace Keyspace Mapping OWN_KEYS Side Span next_key;
    mirror::lag: Lag;
    mirror::machine: Command Event GapCheck KEYS LeaseAnswer LeaseRequest Look Machine Mode Own Phase Refusal
        Resynced RunSettings Sample SeenSite Settings SourceSample Standing Stats View Watchers;
    mirror::metrics: METRICS text;
    mirror::origin: Hop Origin;
    mirror::pace: Pace;
    mirror::parking: Parking;
    mirror::promote: PromoteError Promoted promote;
    mirror::ranges: Ranges;
    mirror::read: Changes changes;
    mirror::release: ReleaseError release;
    mirror::resync: Compared Counts Difference Differing Entry Nameless Owned Page PageEntry behind compare
        owned_after remedy;
    mirror::run: Board Ended Order Report RunRequest SharedReport Trouble run;
    mirror::saved: InvalidCredentialFile Unusable certificates key text;
    mirror::serve: serve;
    mirror::stop: SiteConflict Stop;
    mirror::text: read shown;
    mirror::transaction: Answer Guard LEAST_LEVEL Lease Node Op Outcome OwnKey Stored Transaction TxnAnswer
        capacity nest;
    mirror::verify: Stand Verdict VerifyError VerifyResult stand verify verify_changed;
    mirror::windows: Sizes Taken Windows;
    mirror::write: read_own;
    operator:;
    operator::backup:;
    operator::backup::drill: DrillStep Step name next result;
    operator::backup::manifests: CHANGES CONTAINER LONGEST_LAG LONGEST_SECONDS changes cron_job deployment
        endpoints first job pod_for_command;
    operator::backup::metrics: BackupSample Measured RestoreSample ScheduleSample;
    operator::backup::observe: observe;
    operator::backup::observed: DrillPod End Observed Run keeps_changes makes_backup refused stuck;
    operator::backup::reconcile:;
    operator::backup::status: BackupFinding Finding invalid status;
    operator::backup::task: Asks Rhythm Task;
    operator::backup::watch:;
    operator::clock: ApiserverClock Clock;
    operator::cluster:;
    operator::cluster::apply: Applied apply;
    operator::cluster::apply::issue: IssueError change_authority issue_authority issue_leaf issue_old_client;
    operator::cluster::brought: Brought Use UserCertificates brought hints is_complete problems required
        trust;
    operator::cluster::choice: Choice Release VersionChoice;
    operator::cluster::comparison: Comparisons HashParameters Place Starts Verification Voters;
    operator::cluster::credentials: Auth Authority CLOCK_SKEW CertificateAuthority Credentials KeyPairPem Leaf
        LeafKind LeafState MemberSecret Owners Presented Problem RotationStage SecretProblem SecretState
        Signer Stage Stored authority brought_version end_of is_of lacking_name leaf operator_identity stored
        wanted;
    operator::cluster::desired: Desired InvalidSpec CertificateLifetimes mebibytes volume_for;
    operator::cluster::desired::quota: fitting in_force largest_database of_members smallest_volume;
    operator::cluster::desired::restore_order: RestoreOrder RestoreStage;
    operator::cluster::desired::settings: hash;
    operator::cluster::desired::window: is_open opens_next;
    operator::cluster::difference: Difference Drift mark marks_of_resources;
    operator::cluster::fleet: Fleet;
    operator::cluster::follow: has_orphan put_order;
    operator::cluster::inspect:;
    operator::cluster::issue: IssueError change_authority issue_authority issue_leaf issue_old_client;
    operator::cluster::judge: allowed check checked_plan judged violation;
    operator::cluster::manifests: labels metadata owner says_all;
    operator::cluster::manifests::affinity: admits chooses_nodes;
    operator::cluster::manifests::guard: PROGRAM mounted;
    operator::cluster::manifests::network: Budget all;
    operator::cluster::manifests::pod: Member PodIdentity pod role_labels template_hash;
    operator::cluster::manifests::restore: CONTAINER SURVIVOR read_only;
    operator::cluster::manifests::trial: trial with_resources_of_member;
    operator::cluster::manifests::volume: Known Special VolumeRecord is_owned record volume;
    operator::cluster::marks: Mark raise reported;
    operator::cluster::member_pod: GuardReport MemberPod READY STARTING Stamp spread_restart_requests;
    operator::cluster::member_volume: Intent Volume VolumeState access_mode asked_of holders;
    operator::cluster::metrics: ClusterSample;
    operator::cluster::observe: observe;
    operator::cluster::observe::certificates:;
    operator::cluster::observe::guests: ask;
    operator::cluster::observe::hashes: HashRounds;
    operator::cluster::observed: Inputs Look NodeState Nodes Observed Request ZONE;
    operator::cluster::observed::alias: AliasState OtherEndpoint;
    operator::cluster::observed::comparison: Comparisons HashParameters Starts Voters;
    operator::cluster::observed::drift: Drift mark marks_of_resources;
    operator::cluster::observed::fleet: Fleet;
    operator::cluster::observed::guests: Access AskedGuest GuestPod Guests KeyHashes PodName Route client_url
        host;
    operator::cluster::observed::high_water: Mark raise reported;
    operator::cluster::observed::member_pod: GuardReport MemberPod READY STARTING Stamp
        spread_restart_requests;
    operator::cluster::observed::member_volume: Intent Volume VolumeState access_mode asked_of holders;
    operator::cluster::observed::nat: Translated translated;
    operator::cluster::observed::record: INCARNATIONS Record;
    operator::cluster::observed::replacement: Replacement ReplacementCause;
    operator::cluster::observed::topology: Places Shared full shared shared_by_all;
    operator::cluster::order: Order Stage;
    operator::cluster::places: Places Shared full shared shared_by_all;
    operator::cluster::plan: Change Ensure Finding MemberChange Plan Planner Precondition Premise StatusUpdate
        Step Told Unlisted plan;
    operator::cluster::plan::aliases:;
    operator::cluster::plan::defragmentation:;
    operator::cluster::plan::handover: has_not_begun;
    operator::cluster::plan::handover::refusal: Refusal before_first_member;
    operator::cluster::plan::last_good:;
    operator::cluster::plan::membership:;
    operator::cluster::plan::rebalance: is_wanted;
    operator::cluster::plan::repair: has_been_down_too_long;
    operator::cluster::plan::replacement:;
    operator::cluster::plan::replacement_status: without_cluster;
    operator::cluster::plan::restart_cause:;
    operator::cluster::plan::restore: failed wanted;
    operator::cluster::plan::roster:;
    operator::cluster::plan::safety: Stays same_answers same_pods silent;
    operator::cluster::plan::scaling:;
    operator::cluster::plan::trial: failure;
    operator::cluster::plan::upgrade_backup: is_pending;
    operator::cluster::quota: fitting in_force largest_database of_members smallest_volume;
    operator::cluster::reconcile:;
    operator::cluster::record: INCARNATIONS Record;
    operator::cluster::replacement: Cause Replacement ReplacementCause;
    operator::cluster::rotation: Change RotationStep due;
    operator::cluster::settings: hash;
    operator::cluster::status: before_record differs invalid only_reports recorded status;
    operator::cluster::translation: Translated translated;
    operator::cluster::verify: HashRounds;
    operator::cluster::version: can_go_down can_open going_down of_joiner;
    operator::cluster::version::choice: Release VersionChoice;
    operator::cluster::watch:;
    operator::context: Authority Context NoAuthority Planner Question REQUEST_DEADLINE Reads View;
    operator::cure: cure;
    operator::failure: ReconcileError pause_after;
    operator::installation: ETCD_REPOSITORY Installation;
    operator::lead: Candidate;
    operator::listen: ListenError PORT listen;
    operator::manifest: NO_LINKERD NO_MESH USER controller digest fingerprint is_as_sealed is_controlled_by
        judged labels name_of owner run_as says_all sealed secrets;
    operator::metrics: Amount ConditionLabels Labels Metrics ObjectGauge ReconcileLabels Sample Series
        TimeSeries conditions labels one truth;
    operator::mirror:;
    operator::mirror::apply: apply;
    operator::mirror::desired: Desired InvalidSpec;
    operator::mirror::manifests: AGENT_PORT CONFIG_FILE Mount config_map deployment is_of_namesake is_ours
        secret_copy without_pod;
    operator::mirror::metrics: MirrorSample;
    operator::mirror::observe: mirrors observe;
    operator::mirror::observed: AgentPod Cluster ClusterSeen Fields MirrorOutline Observed Pair Place SiteEtcd
        consents is_agent using;
    operator::mirror::overlap: Conflict conflict;
    operator::mirror::plan: Ensure Finding MirrorFinding MirrorWrite Plan active plan;
    operator::mirror::probe: probe;
    operator::mirror::reconcile:;
    operator::mirror::status: SAFE_HISTORY differs invalid status thousands;
    operator::mirror::watch:;
    operator::mirror::writers: COMMAND WRITERS_STOPPED is_left_over said stopped;
    operator::names: ADOPT ALLOW_MIRRORS_FROM APART BACKUP BACKUP_SCHEDULE BACKUP_UID CERTIFICATES CLUSTER
        CLUSTER_ID CLUSTER_UID CONFIG COUNTED CREATED_BY DEFRAGMENT DELETE_AFTER HANDOVER INCARNATION INTENT
        IN_BUDGET MANAGED_BY MANAGER MEMBER MEMBER_ID METADATA MIRROR MIRROR_UID NODE_SELECTOR NONE OWN REPAIR
        REPLACES RESIZE_AFTER RESOURCES RESTART RESTORE RESTORE_ORDER RESYNC ROLE ROTATE_AUTHORITY
        SERVICE_NAME SETTINGS SIZE SOURCE_RANGES STARTED START_FROM STATE STORAGE STORE TEMPLATE USER USER_UID
        VERIFY VOTER WHY active address agent authority client_certificate connection is_name member
        member_certificate operator_certificate peers serial site_secret slice trial;
    operator::ownership: Holder holder;
    operator::read: ObserveError;
    operator::reconcile: Action Kind Pass gone reconcile;
    operator::refusals: Refusals;
    operator::run: Config OperatorConfig RunError run;
    operator::scope: Scope Seen;
    operator::serve: serve;
    operator::snapshots: Access StoreAccess access gather identify literal mark variable words;
    operator::watch: Watches children objects;
    operator::write: ApplyError Notes publish_mistake;
}

#[test]
fn a_released_name_is_the_type_that_the_program_uses() {
    use quorate::operator::cluster::plan::Change;
    assert_eq!(TypeId::of::<Change>(), TypeId::of::<quorate_plan::actions::MemberChange>());
}
