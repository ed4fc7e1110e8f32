# A backup of the EtcdCluster main at once and then every hour, on a volume. The last 48 are kept, and one for each of 14 days: give it room for 64 databases.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: main-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 16Gi
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdBackupSchedule
metadata:
  name: main
spec:
  clusterRef:
    name: main
  store:
    claimName: main-backups
  # true also keeps every change in between.
  continuous: false
