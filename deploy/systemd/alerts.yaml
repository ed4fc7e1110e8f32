# Rules for Prometheus that scrapes `quorate mirror` on hosts. In Kubernetes the operator serves more, with alerts of its own.
groups:
  - name: quorate-mirror
    rules:
      - alert: EtcdMirrorStopped
        expr: max by (instance) (quorate_mirror_stopped) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          description: 'The mirror at {{ $labels.instance }} has stopped or keeps writers out, and its log says what you must do.'
      # The other rules fall silent with the process. A mirror is known by its former metrics, whatever the name of its job.
      - alert: EtcdMirrorGone
        expr: max by (instance) (up) == 0 and on (instance) count_over_time(quorate_mirror_stopped[7d])
        for: 2m
        labels:
          severity: critical
        annotations:
          description: 'The mirror at {{ $labels.instance }} does not answer; look at its unit and its log.'
      - alert: EtcdMirrorDown
        expr: >-
          min by (instance) (quorate_mirror_source_up * quorate_mirror_target_up * quorate_mirror_target_writable) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          description: 'A side of the mirror at {{ $labels.instance }} does not answer, or takes no writes.'
      - alert: EtcdMirrorLag
        expr: max by (instance) (quorate_mirror_lag_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          description: 'The target of the mirror at {{ $labels.instance }} is more than a minute behind.'
      - alert: EtcdMirrorForeignWrites
        expr: sum by (instance) (increase(quorate_mirror_foreign_writes_total[15m])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          description: 'Another client writes to mirrored keys of the target of the mirror at {{ $labels.instance }}.'
      - alert: EtcdMirrorSwitchoverNotReady
        expr: min by (instance) (quorate_mirror_switchover_ready) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          description: 'The mirror at {{ $labels.instance }} copies, but a switchover would not succeed; readiness in its /status says why.'
