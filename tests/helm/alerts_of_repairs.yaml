# Tests of the alerts for repeated repairs and ill members, for `promtool test rules`; tests/helm/alerts.rs runs it.
rule_files: [../../deploy/chart/alerts.yaml]
evaluation_interval: 5m
tests:
  - name: the second repair within a day causes an alert, also with another cause and another operator Pod
    interval: 5m
    input_series:
      - {series: 'quorate_cluster_repairs_total{namespace="a", name="main", cause="DataDiffer", pod="one"}', values: 0x5 1x18}
      - {series: 'quorate_cluster_repairs_total{namespace="a", name="main", cause="MemberDown", pod="one"}', values: 0x24}
      - {series: 'quorate_cluster_repairs_total{namespace="a", name="main", cause="DataDiffer", pod="two"}', values: _x25 1x300}
      - {series: 'quorate_cluster_repairs_total{namespace="a", name="main", cause="MemberDown", pod="two"}', values: _x25 1x300}
      # Many repairs long ago, and one today.
      - {series: 'quorate_cluster_repairs_total{namespace="a", name="old", cause="DataDiffer", pod="one"}', values: 7x5 8x18}
      - {series: 'quorate_cluster_repairs_total{namespace="a", name="old", cause="DataDiffer", pod="two"}', values: _x25 8x300}
    alert_rule_test:
      - {eval_time: 1h, alertname: EtcdRepeatedRepairs, exp_alerts: []}
      - eval_time: 3h
        alertname: EtcdRepeatedRepairs
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a/main}
            exp_annotations:
              description: a/main has needed 2 repairs within a day.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdrepeatedrepairs
      - {eval_time: 25h, alertname: EtcdRepeatedRepairs, exp_alerts: []}
  - name: an illness that lasts causes an alert with its node, and one that passes causes none
    interval: 5m
    input_series:
      - {series: 'quorate_cluster_member_ill{namespace="a", name="main", member="main-1", member_node="n1", cause="Disk"}', values: 1x6}
      - {series: 'quorate_cluster_member_ill{namespace="a", name="main", member="main-2", member_node="n2", cause="CPU"}', values: _ _ 1 stale}
    alert_rule_test:
      - eval_time: 15m
        alertname: EtcdMemberIll
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a/main, member: main-1, member_node: n1, cause: Disk}
            exp_annotations:
              description: 'Member main-1 of a/main on node n1 is ill: Disk.'
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmemberill
