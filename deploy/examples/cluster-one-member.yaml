# One member: for development, and for data that may be unavailable while its node is down. It tolerates no failure,
# and every restart of its Pod is an outage. Set replicas to 3 when that is too little.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: single
spec:
  replicas: 1
  quotaBackend: 256Mi
  storage:
    size: 1Gi
  # `kubectl drain` evicts the member: there is no etcd until its volume is on another node, or its own node is back. With surge
  # another member takes over before.
  # disruption:
  #   surge: true
