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
    # For an earlier state, add a time such as "2026-12-24T14:03:00Z", a revision or a file.
  # The current cluster ID confirms that its data will be replaced: kubectl get ec main -o jsonpath={.status.clusterID}
  givesUp: "7c3a1f0e"
