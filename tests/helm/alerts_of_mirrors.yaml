# Tests of the alerts for mirrors, for `promtool test rules`; tests/helm/alerts.rs runs it.
rule_files: [../../deploy/chart/alerts.yaml]
evaluation_interval: 30s
tests:
  - name: a mirror that copies causes no alert, whatever other mirrors do
    interval: 30s
    input_series:
      - {series: 'quorate_mirror_up{namespace="a", name="dc"}', values: 1x60}
      - {series: 'quorate_mirror_state{namespace="a", name="dc", state="Running"}', values: 1x60}
      - {series: 'quorate_mirror_lag_seconds{namespace="a", name="dc"}', values: 0x60}
      - {series: 'quorate_mirror_lag_objective_seconds{namespace="a", name="dc"}', values: 60x60}
      - {series: 'quorate_mirror_history_margin_ratio{namespace="a", name="dc"}', values: 1x60}
      - {series: 'quorate_mirror_mismatched_keys{namespace="a", name="dc"}', values: 0x60}
    alert_rule_test:
      - {eval_time: 29m, alertname: EtcdReplicationDown, exp_alerts: []}
      - {eval_time: 29m, alertname: EtcdReplicationLag, exp_alerts: []}
      - {eval_time: 29m, alertname: EtcdMirrorHistoryRisk, exp_alerts: []}
      - {eval_time: 29m, alertname: EtcdMirrorMismatch, exp_alerts: []}

  - name: a missing agent causes one alert after two minutes, although operator and agent both have the metric
    interval: 30s
    input_series:
      - {series: 'quorate_mirror_up{namespace="a", name="dc", job="quorate-operator"}', values: 1 0x20}
      - {series: 'quorate_mirror_up{namespace="a", name="dc", job="quorate-mirror"}', values: 1 0x20}
      - {series: 'quorate_mirror_state{namespace="a", name="dc", state="Running", job="quorate-operator"}', values: 1x21}
      - {series: 'quorate_mirror_state{namespace="a", name="dc", state="Running", job="quorate-mirror"}', values: 1x21}
    alert_rule_test:
      - {eval_time: 2m, alertname: EtcdReplicationDown, exp_alerts: []}
      - eval_time: 3m
        alertname: EtcdReplicationDown
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, name: dc}
            exp_annotations:
              description: The mirror a/dc does not copy.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdreplicationdown

  - name: paused, stopped and switching mirrors cause no alert
    interval: 30s
    input_series:
      - {series: 'quorate_mirror_up{namespace="a", name="paused"}', values: 0x60}
      - {series: 'quorate_mirror_state{namespace="a", name="paused", state="Paused"}', values: 1x60}
      - {series: 'quorate_mirror_lag_seconds{namespace="a", name="paused"}', values: 0+30x60}
      - {series: 'quorate_mirror_lag_objective_seconds{namespace="a", name="paused"}', values: 60x60}
      - {series: 'quorate_mirror_history_margin_ratio{namespace="a", name="paused"}', values: 0x60}
      - {series: 'quorate_mirror_up{namespace="a", name="stopped"}', values: 0x60}
      - {series: 'quorate_mirror_state{namespace="a", name="stopped", state="Stopped"}', values: 1x60}
      - {series: 'quorate_mirror_up{namespace="a", name="switching"}', values: 0x60}
      - {series: 'quorate_mirror_state{namespace="a", name="switching", state="Switching"}', values: 1x60}
      - {series: 'quorate_mirror_lag_seconds{namespace="a", name="switching"}', values: 0+30x60}
      - {series: 'quorate_mirror_lag_objective_seconds{namespace="a", name="switching"}', values: 60x60}
    alert_rule_test:
      - {eval_time: 29m, alertname: EtcdReplicationDown, exp_alerts: []}
      - {eval_time: 29m, alertname: EtcdReplicationLag, exp_alerts: []}
      - {eval_time: 29m, alertname: EtcdMirrorHistoryRisk, exp_alerts: []}

  - name: the waiting time begins again after a pause
    interval: 30s
    input_series:
      - {series: 'quorate_mirror_up{namespace="a", name="dc"}', values: 0x30}
      - {series: 'quorate_mirror_state{namespace="a", name="dc", state="Paused"}', values: 1x20 stale}
      - {series: 'quorate_mirror_state{namespace="a", name="dc", state="Running"}', values: _x20 1x10}
    alert_rule_test:
      - {eval_time: 11m, alertname: EtcdReplicationDown, exp_alerts: []}
      - eval_time: 14m
        alertname: EtcdReplicationDown
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, name: dc}
            exp_annotations:
              description: The mirror a/dc does not copy.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdreplicationdown

  - name: a lag above the mirror's own objective causes an alert after fifteen minutes
    interval: 30s
    input_series:
      - {series: 'quorate_mirror_state{namespace="a", name="strict", state="Running"}', values: 1x60}
      - {series: 'quorate_mirror_lag_seconds{namespace="a", name="strict"}', values: 90x60}
      - {series: 'quorate_mirror_lag_objective_seconds{namespace="a", name="strict"}', values: 60x60}
      - {series: 'quorate_mirror_state{namespace="a", name="patient", state="Running"}', values: 1x60}
      - {series: 'quorate_mirror_lag_seconds{namespace="a", name="patient"}', values: 90x60}
      - {series: 'quorate_mirror_lag_objective_seconds{namespace="a", name="patient"}', values: 300x60}
    alert_rule_test:
      - {eval_time: 14m, alertname: EtcdReplicationLag, exp_alerts: []}
      - eval_time: 16m
        alertname: EtcdReplicationLag
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, name: strict}
            exp_annotations:
              description: The target of the mirror a/strict is 1m 30s behind.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdreplicationlag

  - name: a shrinking history and differing keys cause alerts
    interval: 30s
    input_series:
      - {series: 'quorate_mirror_state{namespace="a", name="dc", state="Running"}', values: 1x60}
      - {series: 'quorate_mirror_history_margin_ratio{namespace="a", name="dc"}', values: 0.4x60}
      - {series: 'quorate_mirror_mismatched_keys{namespace="a", name="dc"}', values: 3x60}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdMirrorHistoryRisk, exp_alerts: []}
      - eval_time: 11m
        alertname: EtcdMirrorHistoryRisk
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, name: dc}
            exp_annotations:
              description: The source of the mirror a/dc may compact what the target lacks.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmirrorhistoryrisk
      - eval_time: 0m
        alertname: EtcdMirrorMismatch
        exp_alerts:
          - exp_labels: {severity: critical, namespace: a, name: dc}
            exp_annotations:
              description: 3 keys of the mirror a/dc differ.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmirrormismatch

  - name: only an obstacle to a switchover that needs a user, and has no other alert, causes this one
    interval: 30s
    input_series:
      - {series: 'quorate_mirror_condition{namespace="a", name="gap", type="SwitchoverReady", status="False", reason="SwitchRefused"}', values: 1x60}
      - {series: 'quorate_mirror_ready{namespace="a", name="gap"}', values: 1x60}
      - {series: 'quorate_mirror_condition{namespace="a", name="ready", type="SwitchoverReady", status="True", reason="Healthy"}', values: 1x60}
      - {series: 'quorate_mirror_ready{namespace="a", name="ready"}', values: 1x60}
      - {series: 'quorate_mirror_condition{namespace="a", name="unfenced", type="SwitchoverReady", status="False", reason="FenceMissing"}', values: 1x60}
      - {series: 'quorate_mirror_ready{namespace="a", name="unfenced"}', values: 1x60}
      - {series: 'quorate_mirror_condition{namespace="a", name="paused", type="SwitchoverReady", status="False", reason="PausedByUser"}', values: 1x60}
      - {series: 'quorate_mirror_ready{namespace="a", name="paused"}', values: 0x60}
      - {series: 'quorate_mirror_condition{namespace="a", name="filling", type="SwitchoverReady", status="False", reason="InitialSync"}', values: 1x60}
      - {series: 'quorate_mirror_ready{namespace="a", name="filling"}', values: 0x60}
      - {series: 'quorate_mirror_condition{namespace="a", name="differing", type="SwitchoverReady", status="False", reason="MismatchFound"}', values: 1x60}
      - {series: 'quorate_mirror_ready{namespace="a", name="differing"}', values: 1x60}
    alert_rule_test:
      - {eval_time: 14m, alertname: EtcdMirrorSwitchoverNotReady, exp_alerts: []}
      - eval_time: 16m
        alertname: EtcdMirrorSwitchoverNotReady
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, name: gap}
            exp_annotations:
              description: The mirror a/gap copies, but a switchover would not succeed.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmirrorswitchovernotready

  - name: a refused change of active causes that alert, although the mirror is not Ready
    interval: 30s
    input_series:
      - {series: 'quorate_mirror_condition{namespace="a", name="refused", type="SwitchoverReady", status="False", reason="SwitchRefused"}', values: 1x60}
      - {series: 'quorate_mirror_condition{namespace="a", name="refused", type="Stalled", status="True", reason="SwitchRefused"}', values: 1x60}
      - {series: 'quorate_mirror_ready{namespace="a", name="refused"}', values: 0x60}
      - {series: 'quorate_mirror_up{namespace="a", name="refused"}', values: 1x60}
      - {series: 'quorate_mirror_condition{namespace="a", name="stopped", type="SwitchoverReady", status="False", reason="SourceRewound"}', values: 1x60}
      - {series: 'quorate_mirror_condition{namespace="a", name="stopped", type="Stalled", status="True", reason="SourceRewound"}', values: 1x60}
      - {series: 'quorate_mirror_ready{namespace="a", name="stopped"}', values: 0x60}
      - {series: 'quorate_mirror_up{namespace="a", name="stopped"}', values: 0x60}
    alert_rule_test:
      - eval_time: 16m
        alertname: EtcdMirrorSwitchoverNotReady
        exp_alerts:
          - exp_labels: {severity: warning, namespace: a, name: refused}
            exp_annotations:
              description: The mirror a/refused copies, but a switchover would not succeed.
              runbook_url: https://github.com/quorate/quorate/blob/main/docs/operations.md#etcdmirrorswitchovernotready
