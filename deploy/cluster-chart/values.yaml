# Name of the EtcdCluster and of its Service. Empty: RELEASE-etcd. It cannot be changed later.
name: ""
# Labels of all objects of this chart. The operator's inheritedLabels pass them on to Pods, volumes and the rest.
commonLabels: {}
# The same for annotations.
commonAnnotations: {}

# The spec of the EtcdCluster, such as {replicas: 3, storage: {size: 8Gi}}.
cluster: {}
# The specs of EtcdUsers by name, without clusterRef, such as {shop: {permissions: [{prefix: /shop/}]}}. The Secret of that user is shop-etcd.
# The cluster consents to their prefixes, unless cluster.access.namespaces lists this namespace. Users turn auth on, unless cluster.auth.enabled is set.
users: {}

backups:
  # Create an EtcdBackupSchedule with the cluster's name.
  enabled: false
  # Its spec, without clusterRef. Without a store, the backups go to the volume below.
  spec: {}
  # The claim NAME-backups. It stays when the release is uninstalled.
  volume:
    # Give it room for four databases more than spec.keep.
    size: 16Gi
    # Empty: the default class.
    storageClassName: ""

networkPolicy:
  # Admit to the members only each other, the operator, Quorate's Pods in this namespace, and the clients below. Metrics stay open.
  enabled: false
  # The namespace of the operator.
  operatorNamespace: quorate-system
  # Applications, and the agents of mirrors in other namespaces, as peers of a NetworkPolicy, such as [{podSelector: {matchLabels: {app: shop}}}].
  clients: []
