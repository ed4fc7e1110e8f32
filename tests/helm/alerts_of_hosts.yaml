rule_files: [../../deploy/systemd/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{instance="gone"}', values: 1 1 0+0x60}
      - {series: 'quorate_mirror_stopped{instance="gone"}', values: 0 0 stale}
      - {series: 'up{instance="runs"}', values: '1+0x62'}
      - {series: 'quorate_mirror_stopped{instance="runs"}', values: '0+0x62'}
      - {series: 'up{instance="no mirror"}', values: 1 1 0+0x60}
    alert_rule_test:
      - {alertname: EtcdMirrorGone, eval_time: 3m, exp_alerts: []}
      - alertname: EtcdMirrorGone
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: gone, severity: critical}
            exp_annotations:
              description: The mirror at gone does not answer; look at its unit and its log.
  - interval: 1m
    input_series:
      - {series: 'quorate_mirror_switchover_ready{instance="refused"}', values: '0+0x30'}
      - {series: 'quorate_mirror_switchover_ready{instance="ready"}', values: '1+0x30'}
      - {series: 'quorate_mirror_switchover_ready{instance="paused"}', values: 0 0 stale}
    alert_rule_test:
      - {alertname: EtcdMirrorSwitchoverNotReady, eval_time: 14m, exp_alerts: []}
      - alertname: EtcdMirrorSwitchoverNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: refused, severity: warning}
            exp_annotations:
              description: The mirror at refused copies, but a switchover would not succeed; readiness in its /status says why.
