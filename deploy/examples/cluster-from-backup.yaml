# A new cluster with all keys, users and leases of the last state that backup.yaml has kept.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: restored
spec:
  startFrom:
    store:
      claimName: main-backups
    cluster: main
    # For an earlier state, a backup as `kubectl quorate backups` shows it, or a state in between where the schedule has continuous: true:
    # file: main-7c3a1f0e-20261224T021700Z.by-main.db
    # revision: 48211
    # time: "2026-12-24T14:03:00Z"
    # For a manifest that stays in Git, see the directory production.
