# Two EtcdClusters that take turns, with every field of an EtcdMirror. What is not needed says so.
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: catalogs
spec:
  # Exactly two. An EtcdCluster of another namespace must consent: see `kubectl explain em.spec.sites.clusterRef`.
  sites:
    - name: south
      clusterRef:
        name: main
    - name: north
      external:
        endpoints: ["https://etcd-0.north.example:2379", "https://etcd-1.north.example:2379"]
        tlsSecretRef:
          name: north-client
        # Where etcd asks for user and password rather than for a certificate.
        authSecretRef:
          name: north-user
        # What applications mount to reach north; it is published in the ConfigMap catalogs-active.
        clientSecret: north-application
  # Writes go here.
  active: south
  # What follows are defaults, or examples of what has none.
  id: default
  # Only after the loss of a site, as status.failover says. It counts in that term only.
  givesUp: {site: north, term: 7, attempt: 2, unfinishedScan: true, clientsRestart: true}
  revisions: Independent
  # Only for one switchover without rising revisions: the term that it ends.
  clientsRestart: {term: 6}
  # Or, if all keys keep their names: `prefixes: [/catalogs/, /inventory/]`.
  mappings:
    - prefixes:
        south: /catalogs/
        north: /catalogs/
    - prefixes:
        south: /inventory/
        north: /cookbooks/
  ignore: ["/inventory/cache(/.*)?"]
  ignoreSite: south
  state: Running
  initialSync: AddOnly
  prune: false
  leases: Strip
  foreignWrites: Report
  verify:
    mode: Scheduled
    interval: 24h
  lagObjective:
    time: 1m
    revisions: 10000
  # Who writes, and how the right to do so is taken at the old site and given at the new one. Or, if you stop the writers
  # yourself before every change of `active`: `mode: Manual` alone.
  fence:
    mode: Roles
    roles: [catalogs-writers]
    root:
      - site: south
        tlsSecretRef:
          name: main-root
      - site: north
        tlsSecretRef:
          name: north-client
        authSecretRef:
          name: north-root
  limits:
    keysPerSecond: 20000
    bytesPerSecond: 50000000
  agent:
    # Only if the mirror is declared at north, too.
    site: south
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      limits:
        memory: 256Mi
    podTemplate:
      metadata:
        labels:
          team: storage
        annotations:
          example.com/contact: storage
      nodeSelector:
        topology.kubernetes.io/zone: a
      tolerations:
        - key: dedicated
          operator: Exists
      # A class of your own: GKE refuses system-cluster-critical outside of kube-system.
      priorityClassName: databases
      imagePullSecrets:
        - name: registry-credentials
