# Replaces the data of the EtcdCluster main with the last state that the schedule in backup.yaml has stored.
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
    # Or a time such as "2026-12-24T14:03:00Z", or a revision or a file instead of this field.
    time: latest
  # The current cluster ID confirms that its data will be replaced: kubectl get ec main -o jsonpath={.status.clusterID}
  givesUp: "7c3a1f0e"
