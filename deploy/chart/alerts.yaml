# Rules for Prometheus. The names are those of etcd's own mixin where it has the alert, so that routes and silences go on.
# `cluster` is <namespace>/<name> of the EtcdCluster; the jobs are those of templates/monitoring.yaml. A cluster whose members
# sleep, because its spec says so, is no trouble: `unless … reason="Hibernated"`.
groups:
  - name: quorate
    rules:
      - alert: EtcdClusterNotReady
        expr: >-
          max by (cluster) (label_join(quorate_cluster_ready unless on (namespace, name)
          quorate_cluster_condition{type="AllMembersHealthy", reason="Hibernated"}, "cluster", "/", "namespace",
          "name")) == 0
        for: 3m
        labels:
          severity: critical
        annotations:
          description: '{{ $labels.cluster }} does not serve with quorum.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdclusternotready
      - alert: EtcdDataDiffer
        expr: >-
          max by (cluster) (label_join(quorate_cluster_condition{type="DataConsistent", reason="DataDiffer"}, "cluster",
          "/", "namespace", "name")) == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          description: 'Members of {{ $labels.cluster }} have different data.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcddatadiffer
      - alert: EtcdDataNotCompared
        expr: >-
          max by (cluster) (label_join(quorate_cluster_condition{type="DataConsistent", reason="DataNotCompared"}, "cluster",
          "/", "namespace", "name")) == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          description: 'The data of the members of {{ $labels.cluster }} cannot be compared.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcddatanotcompared
      - alert: EtcdClusterNoFailureMargin
        expr: >-
          max by (cluster) (label_join(quorate_cluster_quorum_margin == 0 and on (namespace, name)
          quorate_cluster_members{state="known"} > 1, "cluster", "/", "namespace", "name"))
        for: 15m
        labels:
          severity: warning
        annotations:
          description: 'One more failed member of {{ $labels.cluster }} stops writes.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdclusternofailuremargin
      - alert: EtcdOperationStuck
        expr: >-
          max by (cluster, reason) (label_join(quorate_cluster_condition{type="Stalled", status="True"} or
          quorate_cluster_condition{type="UpToDate", status="False", reason="InvalidSpec"}, "cluster",
          "/", "namespace", "name")) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          description: '{{ $labels.cluster }} needs a person: {{ $labels.reason }}.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdoperationstuck
      # Not increase(): it extrapolates, and misses a repair between the series of two operator Pods.
      - alert: EtcdRepeatedRepairs
        expr: >-
          sum by (cluster) (label_join(max by (namespace, name, cause) (quorate_cluster_repairs_total) -
          min by (namespace, name, cause) (min_over_time(quorate_cluster_repairs_total[1d])), "cluster", "/",
          "namespace", "name")) > 1
        for: 1m
        labels:
          severity: warning
        annotations:
          description: '{{ $labels.cluster }} has needed {{ $value }} repairs within a day.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdrepeatedrepairs
      - alert: EtcdMemberIll
        expr: >-
          max by (cluster, member, member_node, cause) (label_join(quorate_cluster_member_ill, "cluster", "/",
          "namespace", "name")) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'Member {{ $labels.member }} of {{ $labels.cluster }} on node {{ $labels.member_node }} is ill: {{ $labels.cause }}.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmemberill
      - alert: EtcdCertificateExpiring
        expr: >-
          max by (cluster, reason) (label_join(quorate_cluster_condition{type="CertificatesValid", status="False", reason!="NotEnforced"}
          or quorate_mirror_condition{type="CertificatesValid", status="False"}, "cluster", "/", "namespace", "name")) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          description: 'Certificates of {{ $labels.cluster }} are not renewed: {{ $labels.reason }}.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdcertificateexpiring
      - alert: EtcdAccessNotEnforced
        expr: >-
          min by (cluster) (label_join(quorate_cluster_access_enforced, "cluster", "/", "namespace", "name")) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          description: 'Clients of {{ $labels.cluster }} can get past auth or a revocation.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdaccessnotenforced
      - alert: EtcdKnownDefect
        expr: >-
          max by (cluster, etcd_version, fixed_in) (label_join(quorate_cluster_known_defect{affects_users="false"},
          "cluster", "/", "namespace", "name")) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          description: '{{ $labels.cluster }} runs etcd {{ $labels.etcd_version }}, which has a known defect. Set spec.version to {{ $labels.fixed_in }}.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdknowndefect
      - alert: EtcdUsersNotIsolated
        expr: >-
          max by (cluster, etcd_version, fixed_in) (label_join(quorate_cluster_known_defect{affects_users="true"},
          "cluster", "/", "namespace", "name")) == 1
        for: 1h
        labels:
          severity: critical
        annotations:
          description: 'With etcd {{ $labels.etcd_version }}, EtcdUsers of {{ $labels.cluster }} can read the keys of others. Set spec.version to {{ $labels.fixed_in }}.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdusersnotisolated
      - alert: EtcdUserNotReady
        expr: >-
          min by (namespace, name) (quorate_user_ready) == 0 or min by (namespace, name) (quorate_user_enforced) == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          description: 'The EtcdUser {{ $labels.namespace }}/{{ $labels.name }} has other permissions than its spec and its budget allow.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdusernotready
      - alert: EtcdBackupFailing
        expr: >-
          min by (namespace, name) (quorate_backup_ready) == 0
        for: 2h
        labels:
          severity: warning
        annotations:
          description: 'The EtcdBackupSchedule {{ $labels.name }} in {{ $labels.namespace }} makes no proven backups.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackupfailing
      - alert: EtcdBackupOverdue
        expr: >-
          time() - max by (namespace, name) (quorate_backup_due_timestamp_seconds) > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The EtcdBackupSchedule {{ $labels.name }} in {{ $labels.namespace }} lacks a backup that was due {{ $value | humanizeDuration }} ago.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackupoverdue
      # Of the newest backup of all schedules, also paused ones. A schedule that is on time may have a longer interval.
      - alert: EtcdBackupTooOld
        expr: >-
          time() - max by (namespace, etcd_cluster) (quorate_backup_schedule_info * on (namespace, name) group_left ()
          max by (namespace, name) (quorate_backup_timestamp_seconds or 0 * quorate_backup_ready)) > 86400
          unless on (namespace, etcd_cluster) (quorate_backup_schedule_info
          and on (namespace, name) quorate_backup_timestamp_seconds
          and on (namespace, name) (quorate_backup_due_timestamp_seconds > time() or quorate_backup_changes_kept == 1))
          and on (namespace, etcd_cluster) label_replace(quorate_cluster_ready == 1, "etcd_cluster", "$1", "name", "(.+)")
        for: 1h
        labels:
          severity: warning
        annotations:
          description: 'The schedules of {{ $labels.etcd_cluster }} in {{ $labels.namespace }} have no backup of the last day.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackuptooold
      - alert: EtcdBackupChangesLagging
        expr: >-
          min by (namespace, name) (quorate_backup_changes_kept) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The EtcdBackupSchedule {{ $labels.name }} in {{ $labels.namespace }} does not keep the last changes.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackupchangeslagging
      - alert: EtcdBackupRetentionFailing
        expr: >-
          max by (namespace, name) (quorate_backup_retention_failed) == 1
        for: 1d
        labels:
          severity: warning
        annotations:
          description: 'The EtcdBackupSchedule {{ $labels.name }} in {{ $labels.namespace }} cannot delete outdated files.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackupretentionfailing
      - alert: EtcdBackupStoreTooSmall
        expr: >-
          max by (namespace, name) (quorate_backup_store_too_small) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          description: 'The volume of the EtcdBackupSchedule {{ $labels.name }} in {{ $labels.namespace }} has no space for all the backups that it keeps.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackupstoretoosmall
      # Kubelets know a volume by its claim only, which has the name of its cluster.
      - alert: EtcdVolumeLowSpace
        expr: >-
          min by (namespace, persistentvolumeclaim) (label_replace(kubelet_volume_stats_available_bytes /
          kubelet_volume_stats_capacity_bytes, "name", "$1", "persistentvolumeclaim", "(.+)-[0-9]+") and on (namespace,
          name) quorate_cluster_ready) < 0.1
        for: 5m
        labels:
          severity: critical
        annotations:
          description: 'The volume {{ $labels.persistentvolumeclaim }} in {{ $labels.namespace }} has {{ $value | humanizePercentage }} left; etcd ends when it is full.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdvolumelowspace
      # Operator and agent may both tell of a mirror, under the same labels: the worse one counts.
      - alert: EtcdReplicationDown
        expr: >-
          (min by (namespace, name) (quorate_mirror_up) == 0) and on (namespace, name)
          (max by (namespace, name) (quorate_mirror_state{state="Running"}) == 1)
        for: 2m
        labels:
          severity: critical
        annotations:
          description: 'The mirror {{ $labels.namespace }}/{{ $labels.name }} does not copy.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdreplicationdown
      - alert: EtcdReplicationLag
        expr: >-
          (max by (namespace, name) (quorate_mirror_lag_seconds) > on (namespace, name)
          max by (namespace, name) (quorate_mirror_lag_objective_seconds)) and on (namespace, name)
          (max by (namespace, name) (quorate_mirror_state{state="Running"}) == 1)
        for: 15m
        labels:
          severity: critical
        annotations:
          description: 'The target of the mirror {{ $labels.namespace }}/{{ $labels.name }} is {{ $value | humanizeDuration }} behind.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdreplicationlag
      - alert: EtcdMirrorHistoryRisk
        expr: >-
          (min by (namespace, name) (quorate_mirror_history_margin_ratio) < 0.5) and on (namespace, name)
          (max by (namespace, name) (quorate_mirror_state{state="Running"}) == 1)
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'The source of the mirror {{ $labels.namespace }}/{{ $labels.name }} may compact what the target lacks.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmirrorhistoryrisk
      - alert: EtcdMirrorMismatch
        expr: >-
          max by (namespace, name) (quorate_mirror_mismatched_keys) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          description: '{{ $value }} keys of the mirror {{ $labels.namespace }}/{{ $labels.name }} differ.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmirrormismatch
      # A mirror that is not Ready is paused, starts, has one of the alerts above, or copies and refuses a change of active.
      # Having no fence is a choice.
      - alert: EtcdMirrorSwitchoverNotReady
        expr: >-
          (max by (namespace, name) (quorate_mirror_condition{type="SwitchoverReady", status="False",
          reason!~"FenceMissing|AgentStarting|MismatchFound"}) == 1) and on (namespace, name)
          (max by (namespace, name) (quorate_mirror_ready) == 1
          or max by (namespace, name) (quorate_mirror_condition{type="Stalled"}) * min by (namespace, name) (quorate_mirror_up) == 1)
        for: 15m
        labels:
          severity: warning
        annotations:
          description: 'The mirror {{ $labels.namespace }}/{{ $labels.name }} copies, but a switchover would not succeed.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmirrorswitchovernotready
      - alert: EtcdOperatorDown
        expr: >-
          absent(up{job="quorate-operator"} == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'No operator answers Prometheus. Members serve on; nothing is repaired.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdoperatordown
      - alert: EtcdOperatorNoLeader
        expr: >-
          sum by (namespace) (quorate_leader) != 1
        for: 5m
        labels:
          severity: warning
        annotations:
          description: '{{ $value }} operators in {{ $labels.namespace }} hold the lease; it should be one.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdoperatornoleader
      - alert: EtcdOperatorReconcileErrors
        expr: >-
          sum by (kind) (rate(quorate_reconcile_total{result!~"success|conflict"}[15m])) / sum by (kind)
          (rate(quorate_reconcile_total[15m])) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          description: '{{ $value | humanizePercentage }} of the looks at {{ $labels.kind }}s end with an error.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdoperatorreconcileerrors
      - alert: EtcdOperatorBehind
        expr: quorate_queue_oldest_seconds > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'An object has waited {{ $value | humanizeDuration }} for its reconcile.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdoperatorbehind
  - name: etcd
    rules:
      - alert: etcdMembersDown
        expr: >-
          sum by (cluster) (up{job="quorate-etcd"} == bool 0) > 0 or max by (cluster)
          (label_join(quorate_cluster_members{state="known"} - ignoring (state)
          quorate_cluster_members{state="healthy"} unless on (namespace, name)
          quorate_cluster_condition{type="AllMembersHealthy", reason="Hibernated"}, "cluster", "/", "namespace",
          "name")) > 0
        for: 20m
        labels:
          severity: warning
        annotations:
          description: '{{ $value }} members of {{ $labels.cluster }} are down.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmembersdown
      - alert: etcdInsufficientMembers
        expr: >-
          sum by (cluster) (up{job="quorate-etcd"}) < (count by (cluster) (up{job="quorate-etcd"}) + 1) / 2 or max by
          (cluster) (label_join(quorate_cluster_quorum_margin unless on (namespace, name)
          quorate_cluster_condition{type="AllMembersHealthy", reason="Hibernated"}, "cluster", "/", "namespace",
          "name")) < 0
        for: 3m
        labels:
          severity: critical
        annotations:
          description: '{{ $labels.cluster }} has lost its quorum.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdinsufficientmembers
      - alert: etcdNoLeader
        expr: >-
          max by (cluster, pod) (etcd_server_has_leader{job="quorate-etcd"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          description: '{{ $labels.pod }} of {{ $labels.cluster }} sees no leader.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdnoleader
      - alert: etcdHighNumberOfLeaderChanges
        expr: >-
          max by (cluster) (increase(etcd_server_leader_changes_seen_total{job="quorate-etcd"}[15m])) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          description: '{{ $value }} changes of leader in {{ $labels.cluster }} within 15 minutes.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdhighnumberofleaderchanges
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: >-
          100 * sum by (cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="quorate-etcd",
          grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])) / sum by
          (cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="quorate-etcd"}[5m])) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          description: '{{ $value }} % of {{ $labels.grpc_method }} fail in {{ $labels.cluster }}.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdhighnumberoffailedgrpcrequests
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: >-
          100 * sum by (cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="quorate-etcd",
          grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])) / sum by
          (cluster, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="quorate-etcd"}[5m])) > 5
        for: 5m
        labels:
          severity: critical
        annotations:
          description: '{{ $value }} % of {{ $labels.grpc_method }} fail in {{ $labels.cluster }}.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdhighnumberoffailedgrpcrequests
      - alert: etcdMemberCommunicationSlow
        expr: >-
          histogram_quantile(0.99, sum by (cluster, pod, To, le)
          (rate(etcd_network_peer_round_trip_time_seconds_bucket{job="quorate-etcd"}[5m]))) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          description: '{{ $labels.pod }} of {{ $labels.cluster }} reaches {{ $labels.To }} in {{ $value }} s.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmembercommunicationslow
      - alert: etcdHighNumberOfFailedProposals
        expr: >-
          sum by (cluster, pod) (rate(etcd_server_proposals_failed_total{job="quorate-etcd"}[15m])) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          description: '{{ $value }} proposals a second fail at {{ $labels.pod }} of {{ $labels.cluster }}.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdhighnumberoffailedproposals
      - alert: etcdHighFsyncDurations
        expr: >-
          histogram_quantile(0.99, sum by (cluster, pod, le)
          (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-etcd"}[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'The log of {{ $labels.pod }} of {{ $labels.cluster }} is synced in {{ $value }} s.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdhighfsyncdurations
      - alert: etcdHighFsyncDurations
        expr: >-
          histogram_quantile(0.99, sum by (cluster, pod, le)
          (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate-etcd"}[5m]))) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          description: 'The log of {{ $labels.pod }} of {{ $labels.cluster }} is synced in {{ $value }} s.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdhighfsyncdurations
      - alert: etcdHighCommitDurations
        expr: >-
          histogram_quantile(0.99, sum by (cluster, pod, le)
          (rate(etcd_disk_backend_commit_duration_seconds_bucket{job="quorate-etcd"}[5m]))) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'The database of {{ $labels.pod }} of {{ $labels.cluster }} is committed in {{ $value }} s.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdhighcommitdurations
      - alert: etcdDatabaseQuotaLowSpace
        expr: >-
          max by (cluster, pod) (last_over_time(etcd_mvcc_db_total_size_in_bytes{job="quorate-etcd"}[5m]) /
          last_over_time(etcd_server_quota_backend_bytes{job="quorate-etcd"}[5m])) * 100 > 95
        for: 10m
        labels:
          severity: critical
        annotations:
          description: 'The database of {{ $labels.pod }} of {{ $labels.cluster }} fills {{ $value }} % of its quota; at 100 % writes are refused. `kubectl quorate du` shows what fills it.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcddatabasequotalowspace
      - alert: etcdExcessiveDatabaseGrowth
        expr: >-
          max by (cluster, pod) (predict_linear(etcd_mvcc_db_total_size_in_bytes{job="quorate-etcd"}[4h], 4 * 3600)) >
          max by (cluster, pod) (etcd_server_quota_backend_bytes{job="quorate-etcd"})
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'At this pace the database of {{ $labels.pod }} of {{ $labels.cluster }} reaches its quota within 4 hours. `kubectl quorate top` shows who writes.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdexcessivedatabasegrowth
      - alert: etcdDatabaseHighFragmentationRatio
        expr: >-
          max by (cluster, pod) (last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-etcd"}[5m]) /
          last_over_time(etcd_mvcc_db_total_size_in_bytes{job="quorate-etcd"}[5m])) < 0.5 and max by (cluster, pod)
          (etcd_mvcc_db_total_size_in_use_in_bytes{job="quorate-etcd"}) > 104857600
        for: 10m
        labels:
          severity: warning
        annotations:
          description: 'More than half of the database file of {{ $labels.pod }} of {{ $labels.cluster }} is free space; defragment it.'
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcddatabasehighfragmentationratio
