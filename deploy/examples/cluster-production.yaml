# Three members, each on a node of its own, that are not evicted for lack of memory. The directory production adds
# backups, auth and the protection from deletion.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: production
spec:
  # A minor version means the newest patch that the operator knows when the cluster is created.
  version: "3.6"
  access:
    # gRPC is faster when it has port 2379 to itself. Clients of the HTTP gateway use 2383.
    gateway: OwnPort
  storage:
    # Room for the quota, the log, and a second copy of the data.
    size: 20Gi
    # Name a class with fast, local or provisioned disks here: etcd is as fast as its disk syncs.
    # storageClassName: fast
  quotaBackend: 4Gi
  compaction:
    retention: 30m
  placement:
    # A member without a node of its own stays Pending, rather than share one.
    spread: Required
    # In a region with three zones: one member in each, also if an autoscaler must add a node first.
    # zones: Required
    # minZones: 3
  resources:
    requests:
      cpu: 500m
      # etcd keeps the whole database in memory: more than quotaBackend.
      memory: 5Gi
    limits:
      memory: 5Gi
  podTemplate:
    metadata:
      labels:
        team: storage
    # A class of your own. (GKE refuses system-cluster-critical outside of kube-system.)
    # priorityClassName: databases
