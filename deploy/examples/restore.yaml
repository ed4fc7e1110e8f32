# Puts the last state that the schedule in backup.yaml has kept in the place of the data of the EtcdCluster main.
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
    # Or a time such as "2026-12-24T14:03:00Z", or a revision or a file in place of this field.
    time: latest
  # Your word that the present data may go: kubectl get ec main -o jsonpath={.status.clusterID}
  givesUp: "7c3a1f0e"
