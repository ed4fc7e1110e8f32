# Tests of the alerts for backups that stop in silence, for `promtool test rules`; tests/helm/alerts.rs runs it.
rule_files: [../../deploy/chart/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a schedule that stays ready alerts by the age of its backup and by its follower's lag
    interval: 1m
    input_series:
      - {series: 'quorate_backup_ready{namespace="a", name="main"}', values: 1x90}
      - {series: 'quorate_backup_due_timestamp_seconds{namespace="a", name="main"}', values: 600x90}
      - {series: 'quorate_backup_due_timestamp_seconds{namespace="a", name="nightly"}', values: 80000x90}
      - {series: 'quorate_backup_changes_kept{namespace="a", name="main"}', values: 1x5 0x2 1x10 0x70}
    alert_rule_test:
      - {eval_time: 70m, alertname: EtcdBackupOverdue, exp_alerts: []}
      - eval_time: 80m
        alertname: EtcdBackupOverdue
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, name: main}
            exp_annotations:
              description: The EtcdBackupSchedule main in a lacks a backup that was due 1h 10m 0s ago.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackupoverdue
      - {eval_time: 12m, alertname: EtcdBackupChangesLagging, exp_alerts: []}
      - eval_time: 30m
        alertname: EtcdBackupChangesLagging
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, name: main}
            exp_annotations:
              description: The EtcdBackupSchedule main in a does not keep the last changes.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackupchangeslagging
  - name: a volume that stays too small alerts although its schedule is ready
    interval: 1m
    input_series:
      - {series: 'quorate_backup_ready{namespace="a", name="main"}', values: 1x40}
      - {series: 'quorate_backup_store_too_small{namespace="a", name="main"}', values: 0x5 1x35}
      - {series: 'quorate_backup_store_too_small{namespace="a", name="expanded"}', values: 1x10 0x30}
    alert_rule_test:
      - {eval_time: 15m, alertname: EtcdBackupStoreTooSmall, exp_alerts: []}
      - eval_time: 30m
        alertname: EtcdBackupStoreTooSmall
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, name: main}
            exp_annotations:
              description: The volume of the EtcdBackupSchedule main in a has no space for all the backups that it keeps.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackupstoretoosmall
  - name: a cluster that serves alerts by the age of what can be restored, unless its schedule is on time
    interval: 1m
    input_series:
      - {series: 'quorate_cluster_ready{namespace="a", name="paused"}', values: 1x1560}
      - {series: 'quorate_backup_schedule_info{namespace="a", name="paused", etcd_cluster="paused"}', values: 1x1560}
      - {series: 'quorate_backup_ready{namespace="a", name="paused"}', values: 1x1560}
      - {series: 'quorate_backup_timestamp_seconds{namespace="a", name="paused"}', values: 0x1560}
      - {series: 'quorate_cluster_ready{namespace="a", name="empty"}', values: 1x1560}
      - {series: 'quorate_backup_schedule_info{namespace="a", name="empty", etcd_cluster="empty"}', values: 1x1560}
      - {series: 'quorate_backup_ready{namespace="a", name="empty"}', values: 1x1560}
      - {series: 'quorate_backup_due_timestamp_seconds{namespace="a", name="empty"}', values: 900000x1560}
      - {series: 'quorate_cluster_ready{namespace="a", name="weekly"}', values: 1x1560}
      - {series: 'quorate_backup_schedule_info{namespace="a", name="weekly", etcd_cluster="weekly"}', values: 1x1560}
      - {series: 'quorate_backup_ready{namespace="a", name="weekly"}', values: 1x1560}
      - {series: 'quorate_backup_timestamp_seconds{namespace="a", name="weekly"}', values: 0x1560}
      - {series: 'quorate_backup_due_timestamp_seconds{namespace="a", name="weekly"}', values: 600000x1560}
      - {series: 'quorate_cluster_ready{namespace="a", name="asleep"}', values: 0x1560}
      - {series: 'quorate_backup_schedule_info{namespace="a", name="asleep", etcd_cluster="asleep"}', values: 1x1560}
      - {series: 'quorate_backup_ready{namespace="a", name="asleep"}', values: 1x1560}
      - {series: 'quorate_backup_timestamp_seconds{namespace="a", name="asleep"}', values: 0x1560}
    alert_rule_test:
      - {eval_time: 23h, alertname: EtcdBackupTooOld, exp_alerts: []}
      - eval_time: 26h
        alertname: EtcdBackupTooOld
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, etcd_cluster: paused}
            exp_annotations:
              description: The schedules of paused in a have no backup of the last day.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackuptooold
          - exp_labels: {severity: warning, namespace: a, etcd_cluster: empty}
            exp_annotations:
              description: The schedules of empty in a have no backup of the last day.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdbackuptooold
