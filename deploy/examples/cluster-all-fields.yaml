# Every field there is. What is not commented out is the default, so this file asks for the same as `spec: {}`.
# `kubectl explain ec.spec.<field>` says what an edit does to a running cluster.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: all-fields
spec:
  # The backup with which a new cluster begins, from a bucket or a volume (cluster-from-backup.yaml).
  # startFrom:
  #   store:
  #     url: s3://backups/etcd
  #     secretRef:
  #       name: s3-credentials
  #     # Take credentials from the service account's workload identity.
  #     workloadIdentity: true
  #     # For the Pods that read the store.
  #     podTemplate:
  #       serviceAccountName: backups
  #       metadata:
  #         labels: {team: platform}
  #         annotations: {example.com/owner: platform}
  #       nodeSelector: {kubernetes.io/os: linux}
  #       priorityClassName: high
  #       tolerations: [{key: dedicated, operator: Exists}]
  #   # Whose backups are meant, where the store has several.
  #   cluster: main
  #   clusterID: 7c3a1f0e
  #   # Leave out leases and their keys.
  #   dropLeases: true
  #   # Also take a copy of member/snap/db, which has no checksum.
  #   memberFile: true
  #   # The newest one where absent.
  #   file: main-7c3a1f0e-20261224T021700Z.db
  #   # The ID of a hibernated cluster; confirms that the backup replaces its data.
  #   givesUp: 7c3a1f0e
  # 1, 3, 5 or 7.
  replicas: 3
  # A minor (the newest patch that the operator knows) or a patch such as 3.6.18.
  version: "3.6"
  # image:
  #   # Without tag: that is tagPrefix and the release.
  #   repository: registry.example/etcd-development/etcd
  #   tagPrefix: v
  #   # Pins the image; it must be of the release above.
  #   digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  #   # IfNotPresent, Always or Never.
  #   pullPolicy: IfNotPresent
  #   pullSecrets:
  #   - name: registry-credentials
  storage:
    # Of new volumes. Those that exist can only grow.
    size: 8Gi
    # The default class of the Kubernetes cluster where absent.
    # storageClassName: fast
    # Retain keeps the volumes when the EtcdCluster is deleted, Delete deletes them with it.
    onDelete: Retain
    # ReadWriteOnce, or ReadWriteOncePod where a CSI driver has it.
    accessMode: ReadWriteOnce
    # Beside the volumes of an earlier EtcdCluster of this name: Ask, Adopt or Ignore.
    # existingVolumes: Adopt
    # metadata:
    #   labels: {team: storage}
    #   annotations: {example.com/owner: storage}
  # Beyond this size etcd refuses writes. Smaller than storage.size.
  quotaBackend: 2Gi
  compaction:
    # Periodic (a duration such as 1h), Revision (a number such as "10000") or Disabled.
    mode: Periodic
    retention: 1h
  # Debug, Info, Warn or Error.
  logLevel: Info
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    # limits:
    #   memory: 4Gi
  placement:
    # Preferred, Required or None.
    spread: Preferred
    # Preferred or Required.
    zones: Preferred
    # nodeSelector:
    #   disk: ssd
    # tolerations:
    # - key: dedicated
    #   operator: Equal
    #   value: etcd
    #   effect: NoSchedule
    # affinity:
    #   nodeAffinity:
    #     requiredDuringSchedulingIgnoredDuringExecution:
    #       nodeSelectorTerms:
    #       - matchExpressions:
    #         - key: disk
    #           operator: NotIn
    #           values: [hdd]
    # topologySpreadConstraints:
    # - topologyKey: rack
    #   maxSkew: 1
    #   whenUnsatisfiable: ScheduleAnyway
    #   labelSelector:
    #     matchLabels:
    #       quorate.dev/cluster: main
  # podTemplate:
  #   metadata:
  #     labels:
  #       team: storage
  #     annotations:
  #       example.com/owner: storage
  #   priorityClassName: databases
  #   terminationGracePeriodSeconds: 60
  #   runAsUser: 65532
  #   seLinuxLevel: s0:c100,c200
  #   serviceAccountName: etcd
  #   env: [{name: GOGC, value: "50"}]
  #   sidecars: [{name: logs, image: registry.example/logs:1}]
  #   volumes: [{name: scratch, emptyDir: {}}]
  #   volumeMounts: [{name: scratch, mountPath: /scratch}]
  # After this time without progress the cluster is reported as stalled.
  progressDeadline: 15m
  # extraArgs:
  #   heartbeat-interval: "200"
  #   election-timeout: "2000"
  # When the operator replaces a member by itself.
  repair:
    mode: Auto
    unhealthyAfter: 10m
    maxPerHour: 3
    # How long what a replaced member left is kept.
    keepOldData: 24h
    # How often all data of all members are compared. Default: 1h for each started Gi.
    # compareInterval: 24h
    # How long the guard checks a member that does not serve before it stops etcd, or Never.
    # disconnectAfter: 2s
    # Report, Avoid or Replace a member that is much slower than the others.
    # slowMembers: Avoid
  disruption:
    # true: members leave cordoned nodes by themselves, the new one first; none is evicted.
    surge: false
    # How long all members must have been ready before the next one stops.
    # minReadySeconds: 60
  # Running, or Hibernated: all members stop, and their data are kept.
  state: Running
  maintenance:
    # Auto or Disabled: members are defragmented when much of their database is free space.
    defragment: Auto
    # When work may begin that can wait.
    # window:
    #   days: [Saturday, Sunday]
    #   start: "02:00"
    #   duration: 4h
    #   timeZone: Europe/Berlin
    #   # Restarts for an edit wait, too.
    #   rollOuts: true
    # The quota may grow so far with the data, and the volumes with it.
    # growQuotaTo: 8Gi
  tls:
    # OperatorManaged, Secrets (see cluster-own-certificates.yaml) or Disabled; only Disabled can be changed.
    mode: OperatorManaged
    # Who may also connect without TLS.
    # plain: [Clients, Peers]
    # A CA that you keep, so that clients trust a cluster that is created again.
    # caSecretRef: {name: main-kept-ca}
    # How long the operator's certificates live.
    rotation:
      renewBefore: 720h
      leafLife: 8760h
      authorityLife: 87600h
  # auth:
  #   # Users and roles of etcd decide who may read and write what; a user is a certificate's common name.
  #   # Without this field, a new cluster has auth if access lists namespaces, and any other keeps what it has.
  #   enabled: true
  #   # Signed tokens, so that logins survive a restart.
  #   jwt:
  #     secretRef: {name: main-jwt}
  #     signMethod: RS256
  #     ttl: 10m
  # For clients outside the Kubernetes cluster.
  # access:
  #   # Beside those of the Services, in the certificates that members serve.
  #   names:
  #   - etcd.example.org
  #   # For clients outside Kubernetes that read the member list.
  #   advertise: https://etcd.example.org:2379
  #   # SharedPort, BothPorts or OwnPort.
  #   gateway: OwnPort
  #   namespaces:
  #   - name: shop
  #     prefixes: [/shop/]
  #     readOnlyPrefixes: [/config/]
  #     budget: 500Mi
  #     maxUsers: 10
  #   namespaceSelectors:
  #   - matchLabels: {etcd: shared}
  #     prefixes: ['/tenants/{namespace}/']
  #     readOnlyPrefixes: [/config/]
  #     budget: 100Mi
  #     maxUsers: 10
  #   aliases:
  #   - service: etcd-headless
  #     hostnames: [etcd-0, etcd-1, etcd-2]
  #   service:
  #     # ClusterIP, NodePort or LoadBalancer.
  #     type: LoadBalancer
  #     class: example.com/internal
  #     nodePort: 32379
  #     trafficDistribution: PreferClose
  #     sourceRanges: [192.0.2.0/24]
  #     annotations:
  #       external-dns.alpha.kubernetes.io/hostname: etcd.example.org
  # true: Kubernetes refuses to delete this EtcdCluster.
  # deletionProtection: true
  # true: the operator changes nothing.
  paused: false
