# Tests of the alerts for auth and EtcdUsers, for `promtool test rules`; tests/helm/alerts.rs runs it.
rule_files: [../../deploy/chart/alerts.yaml]
evaluation_interval: 5m
tests:
  - name: auth that stays off causes an alert, and the start of a new cluster causes none
    interval: 5m
    input_series:
      - {series: 'quorate_cluster_access_enforced{namespace="a", name="open"}', values: 0x6}
      - {series: 'quorate_cluster_access_enforced{namespace="a", name="new"}', values: _ _ _ 0 1x2}
    alert_rule_test:
      - eval_time: 20m
        alertname: EtcdAccessNotEnforced
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a/open}
            exp_annotations:
              description: Clients of a/open can get past auth or a revocation.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdaccessnotenforced
  - name: a user that is not ready and one that is not enforced each cause one alert
    interval: 5m
    input_series:
      - {series: 'quorate_user_ready{namespace="a", name="full"}', values: 0x8}
      - {series: 'quorate_user_enforced{namespace="a", name="full"}', values: 1x8}
      - {series: 'quorate_user_ready{namespace="a", name="open"}', values: 1x8}
      - {series: 'quorate_user_enforced{namespace="a", name="open"}', values: 0x8}
      - {series: 'quorate_user_ready{namespace="a", name="new"}', values: 0 0 1x6}
      - {series: 'quorate_user_enforced{namespace="a", name="new"}', values: 1x8}
    alert_rule_test:
      - {eval_time: 25m, alertname: EtcdUserNotReady, exp_alerts: []}
      - eval_time: 35m
        alertname: EtcdUserNotReady
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, name: full}
            exp_annotations:
              description: The EtcdUser a/full has other permissions than its spec and its budget allow.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdusernotready
          - exp_labels: {severity: warning, namespace: a, name: open}
            exp_annotations:
              description: The EtcdUser a/open has other permissions than its spec and its budget allow.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdusernotready
  - name: the certificates of clusters and of mirrors have one alert
    interval: 5m
    input_series:
      - {series: 'quorate_cluster_condition{namespace="a", name="main", type="CertificatesValid", status="False", reason="CertificateExpiring"}', values: 1x14}
      - {series: 'quorate_cluster_condition{namespace="a", name="open", type="CertificatesValid", status="False", reason="NotEnforced"}', values: 1x14}
      - {series: 'quorate_mirror_condition{namespace="a", name="dc", type="CertificatesValid", status="False", reason="CertificateExpired"}', values: 1x14}
      - {series: 'quorate_mirror_condition{namespace="a", name="fine", type="CertificatesValid", status="True", reason="Healthy"}', values: 1x14}
    alert_rule_test:
      - eval_time: 65m
        alertname: EtcdCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a/main, reason: CertificateExpiring}
            exp_annotations:
              description: 'Certificates of a/main are not renewed: CertificateExpiring.'
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdcertificateexpiring
          - exp_labels: {severity: warning, cluster: a/dc, reason: CertificateExpired}
            exp_annotations:
              description: 'Certificates of a/dc are not renewed: CertificateExpired.'
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdcertificateexpiring
  - name: a cluster with known defects causes one alert, which is critical with EtcdUsers
    interval: 5m
    input_series:
      - {series: 'quorate_cluster_known_defect{namespace="a", name="shared", defect="RangeBypassesAuth", etcd_version="3.6.16", fixed_in="3.6.18", affects_users="true"}', values: 1x14}
      - {series: 'quorate_cluster_known_defect{namespace="a", name="shared", defect="DefragmentationNotDurable", etcd_version="3.6.16", fixed_in="3.6.18", affects_users="true"}', values: 1x14}
      - {series: 'quorate_cluster_known_defect{namespace="a", name="plain", defect="DefragmentationNotDurable", etcd_version="3.6.16", fixed_in="3.6.18", affects_users="false"}', values: 1x14}
      - {series: 'quorate_cluster_known_defect{namespace="a", name="upgraded", defect="RangeBypassesAuth", etcd_version="3.6.16", fixed_in="3.6.18", affects_users="true"}', values: 1x3}
    alert_rule_test:
      - eval_time: 65m
        alertname: EtcdKnownDefect
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a/plain, etcd_version: 3.6.16, fixed_in: 3.6.18}
            exp_annotations:
              description: a/plain runs etcd 3.6.16, which has a known defect. Set spec.version to 3.6.18.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdknowndefect
      - eval_time: 65m
        alertname: EtcdUsersNotIsolated
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a/shared, etcd_version: 3.6.16, fixed_in: 3.6.18}
            exp_annotations:
              description: With etcd 3.6.16, EtcdUsers of a/shared can read the keys of others. Set spec.version to 3.6.18.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdusersnotisolated
  - name: a setting that is no longer accepted causes an alert, although the cluster is not Stalled
    interval: 1m
    input_series:
      - {series: 'quorate_cluster_condition{namespace="a", name="old", type="UpToDate", status="False", reason="InvalidSpec"}', values: 1x9}
      - {series: 'quorate_cluster_condition{namespace="a", name="busy", type="UpToDate", status="False", reason="RollingOut"}', values: 1x9}
    alert_rule_test:
      - eval_time: 8m
        alertname: EtcdOperationStuck
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a/old, reason: InvalidSpec}
            exp_annotations:
              description: 'a/old needs a person: InvalidSpec.'
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdoperationstuck
