# Tests of the alerts about the members' data, for `promtool test rules`; tests/helm/alerts.rs runs it.
rule_files: [../../deploy/chart/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: different data and failing comparisons alert, and a comparison that takes long does not
    interval: 1m
    input_series:
      - {series: 'quorate_cluster_condition{namespace="a", name="tie", type="DataConsistent", status="False", reason="DataDiffer"}', values: 1x40}
      - {series: 'quorate_cluster_condition{namespace="a", name="blind", type="DataConsistent", status="False", reason="DataNotCompared"}', values: 1x40}
      - {series: 'quorate_cluster_condition{namespace="a", name="large", type="DataConsistent", status="False", reason="ComparingData"}', values: 1x40}
    alert_rule_test:
      - {eval_time: 20m, alertname: EtcdDataNotCompared, exp_alerts: []}
      - eval_time: 4m
        alertname: EtcdDataDiffer
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a/tie}
            exp_annotations:
              description: Members of a/tie have different data.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcddatadiffer
      - eval_time: 35m
        alertname: EtcdDataNotCompared
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a/blind}
            exp_annotations:
              description: The data of the members of a/blind cannot be compared.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcddatanotcompared
