# Pods of the operator. One works, by a lease; the others wait for it to end.
replicaCount: 2

# The operator's image. Its guard is copied from it into every member.
image:
  repository: ghcr.io/quorate/quorate
  # Empty: the chart's appVersion.
  tag: ""
  # In place of the tag, such as sha256:4f2a….
  digest: ""
  # IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent
  # For the operator's Pods, such as [{name: registry-credentials}].
  pullSecrets: []

# Namespaces whose EtcdClusters this operator looks after; empty: all. With names it gets a Role in each of them, and
# beyond them only the right to read storage classes and nodes. The namespaces must exist. A namespace has one operator: do not
# name one that another operator looks after, and do not install beside an operator that looks after all.
watchNamespaces: []

crds:
  # Install the custom resource definitions, and the admission policy behind spec.deletionProtection. One release of a Kubernetes
  # cluster does that, or none.
  enabled: true
  # Leave them when the release is uninstalled. Deleting them deletes every EtcdCluster.
  keep: true

# Let the roles view, edit and admin of Kubernetes see and edit EtcdClusters. One release does that, or none.
aggregateRoles: true

# A FlowSchema that gives the operator's lease the priority of Kubernetes' own leader elections.
flowSchema: true

# Make the namespace of the release, with the Pod Security level restricted. Where Helm makes it (--create-namespace),
# it stays false.
createNamespace: false

# User ID and group ID of the operator, of members and of mirrors' agents; a member's own is spec.podTemplate.runAsUser of the
# EtcdCluster. "none" on OpenShift: each namespace has users of its own there. Choose before the first EtcdCluster: its data belong
# to the user that has written them.
runAsUser: 65532
# Their group, and the group of the files on their volumes, where these differ from the user: an ID, or "none" to leave the field
# out. Members and agents read their certificates by fsGroup, so leave it out only where admission sets it.
runAsGroup: ""
fsGroup: ""

# The images of members, where spec.image of an EtcdCluster names nothing else.
etcd:
  repository: gcr.io/etcd-development/etcd
  # What stands before the release in the tag: "" where the tag is 3.6.16.
  tagPrefix: v
  # Names of Secrets with credentials of registries, such as [registry-credentials], for members and mirrors' agents; they must
  # exist in the namespaces of these.
  pullSecrets: []

resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

# A class of your own: GKE refuses system-cluster-critical outside of kube-system.
# The members' own is spec.podTemplate.priorityClassName of the EtcdCluster.
priorityClassName: ""
nodeSelector: {}
tolerations: []

networkPolicy:
  # Let nothing in to the operator but requests of its metrics and probes, and let out what it sends, also where the
  # namespace denies that: it talks to the apiserver, to the ports 2379 and 2381 of every member, and to the port 8080 of
  # mirrors' agents. For the members: deploy/examples/members-networkpolicy.yaml.
  enabled: false
  # Who may ask, as peers of a NetworkPolicy; empty: everyone.
  from: []

# For the Prometheus Operator. Auto: where the kinds PodMonitor and PrometheusRule exist when the chart is rendered.
monitoring:
  # Auto, Enabled or Disabled: scrape operator and members.
  podMonitor: Auto
  # Auto, Enabled or Disabled: the alerts of alerts.yaml.
  alerts: Auto
  # Auto, Enabled or Disabled: dashboards for Grafana, in a ConfigMap that its sidecar finds.
  dashboards: Auto
  # Labels of all of them, by which many a Prometheus selects, such as {release: kube-prometheus-stack}.
  labels: {}
