apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: main
spec:
  version: "3.6"
  deletionProtection: true
  startFrom:
    # The newest state in the store, or an empty cluster on the first day. Name no time, revision or file here.
    orEmpty: true
    store:
      url: s3://backups/etcd
      secretRef:
        name: main-store
  storage:
    size: 20Gi
    # Choose fast disks: every write waits for a sync.
    # storageClassName: fast
    # Reuse the volumes of a deleted EtcdCluster: they are newer than the backups.
    existingVolumes: Adopt
  quotaBackend: 4Gi
  placement:
    spread: Required
    # In a region with three zones: one member in each, also if an autoscaler must add a node first.
    # zones: Required
    # minZones: 3
  resources:
    requests:
      cpu: 500m
      memory: 5Gi
    limits:
      memory: 5Gi
  tls:
    caSecretRef:
      name: main-kept-ca
  auth:
    enabled: true
  access:
    gateway: OwnPort
    namespaces:
      - name: etcd
        prefixes: [/app/]
