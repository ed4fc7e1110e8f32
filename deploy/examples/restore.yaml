# Puts the newest backup of the schedule in backup.yaml in the place of the data of the EtcdCluster main.
apiVersion: quorate.dev/v1alpha1
kind: EtcdRestore
metadata:
  name: main
spec:
  clusterRef:
    name: main
  from:
    # Or backupRef, or a store as in backup.yaml.
    scheduleRef:
      name: main
    # Another state than the newest, by one of file, revision and time:
    # time: "2026-12-24T14:03:00Z"
  # Your word that the present data may go: kubectl get ec main -o jsonpath={.status.clusterID}
  givesUp: "7c3a1f0e"
