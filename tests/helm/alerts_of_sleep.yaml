# Tests of the alerts for a cluster with `spec.state: Hibernated`, for `promtool test rules`; tests/helm/alerts.rs runs it.
rule_files: [../../deploy/chart/alerts.yaml]
evaluation_interval: 30s
tests:
  - name: a cluster whose members are stopped on purpose causes no alert, and one that has lost its members does
    interval: 30s
    input_series:
      - {series: 'quorate_cluster_ready{namespace="a", name="asleep"}', values: 0x60}
      - {series: 'quorate_cluster_members{namespace="a", name="asleep", state="known"}', values: 3x60}
      - {series: 'quorate_cluster_members{namespace="a", name="asleep", state="healthy"}', values: 0x60}
      - {series: 'quorate_cluster_quorum_margin{namespace="a", name="asleep"}', values: -1x60}
      - {series: 'quorate_cluster_condition{namespace="a", name="asleep", type="AllMembersHealthy", status="False", reason="Hibernated"}', values: 1x60}
      - {series: 'quorate_cluster_condition{namespace="a", name="asleep", type="Paused", status="True", reason="Hibernated"}', values: 1x60}
      - {series: 'quorate_cluster_ready{namespace="a", name="lost"}', values: 0x60}
      - {series: 'quorate_cluster_members{namespace="a", name="lost", state="known"}', values: 3x60}
      - {series: 'quorate_cluster_members{namespace="a", name="lost", state="healthy"}', values: 0x60}
      - {series: 'quorate_cluster_quorum_margin{namespace="a", name="lost"}', values: -1x60}
      - {series: 'quorate_cluster_condition{namespace="a", name="lost", type="AllMembersHealthy", status="False", reason="MemberDown"}', values: 1x60}
    alert_rule_test:
      - eval_time: 25m
        alertname: EtcdClusterNotReady
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a/lost}
            exp_annotations:
              description: a/lost does not serve with quorum.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdclusternotready
      - eval_time: 25m
        alertname: etcdInsufficientMembers
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a/lost}
            exp_annotations:
              description: a/lost has lost its quorum.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdinsufficientmembers
      - eval_time: 25m
        alertname: etcdMembersDown
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a/lost}
            exp_annotations:
              description: 3 members of a/lost are down.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmembersdown
      - {eval_time: 25m, alertname: EtcdClusterNoFailureMargin, exp_alerts: []}
      - {eval_time: 25m, alertname: EtcdOperationStuck, exp_alerts: []}
