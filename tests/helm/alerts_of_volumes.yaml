# Tests of the alert for full volumes, for `promtool test rules`; tests/helm/alerts.rs runs it.
rule_files: [../../deploy/chart/alerts.yaml]
evaluation_interval: 30s
tests:
  - name: a member's full volume causes an alert after five minutes, other volumes cause none
    interval: 30s
    input_series:
      - {series: 'quorate_cluster_ready{namespace="a", name="main", job="quorate-operator"}', values: 1x40}
      - {series: 'quorate_cluster_ready{namespace="a", name="main-1", job="quorate-operator"}', values: 1x40}
      - {series: 'kubelet_volume_stats_capacity_bytes{namespace="a", persistentvolumeclaim="main-0", node="n1"}', values: 1000x40}
      - {series: 'kubelet_volume_stats_available_bytes{namespace="a", persistentvolumeclaim="main-0", node="n1"}', values: 200x10 80x30}
      - {series: 'kubelet_volume_stats_capacity_bytes{namespace="a", persistentvolumeclaim="main-1", node="n2"}', values: 1000x40}
      - {series: 'kubelet_volume_stats_available_bytes{namespace="a", persistentvolumeclaim="main-1", node="n2"}', values: 110x40}
      # The volume of another application, and one with the same name in another namespace.
      - {series: 'kubelet_volume_stats_capacity_bytes{namespace="a", persistentvolumeclaim="data-shop-0", node="n2"}', values: 1000x40}
      - {series: 'kubelet_volume_stats_available_bytes{namespace="a", persistentvolumeclaim="data-shop-0", node="n2"}', values: 10x40}
      - {series: 'kubelet_volume_stats_capacity_bytes{namespace="b", persistentvolumeclaim="main-0", node="n2"}', values: 1000x40}
      - {series: 'kubelet_volume_stats_available_bytes{namespace="b", persistentvolumeclaim="main-0", node="n2"}', values: 10x40}
    alert_rule_test:
      - {eval_time: 8m, alertname: EtcdVolumeLowSpace, exp_alerts: []}
      - eval_time: 12m
        alertname: EtcdVolumeLowSpace
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, persistentvolumeclaim: main-0}
            exp_annotations:
              description: The volume main-0 in a has 8% left; etcd ends when it is full.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdvolumelowspace
