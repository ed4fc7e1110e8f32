apiVersion: quorate.dev/v1alpha1
kind: EtcdBackupSchedule
metadata:
  name: main
spec:
  clusterRef:
    name: main
  # The same as in the cluster's startFrom.
  store:
    url: s3://backups/etcd
    secretRef:
      name: main-store
  continuous: true
  compress: true
  keepDaily: 14
  drillEveryDays: 7
