# For a namespace that denies all traffic: what members of EtcdClusters in it need. Add your applications under port 2379,
# and clients of the HTTP gateway under 2383 if spec.access.gateway opens that port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: etcd-members
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/managed-by: quorate
      app.kubernetes.io/component: member
  policyTypes: [Ingress, Egress]
  ingress:
  # Each other.
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: member
    ports:
    - port: 2379
    - port: 2380
  # The operator, wherever it is installed, mirrors' agents and backups.
  - from:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: quorate
    ports:
    - port: 2379
  # Metrics.
  - ports:
    - port: 2381
  egress:
  - to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: member
    ports:
    - port: 2379
    - port: 2380
  # The bucket with backups, from which the first member fetches in a restore. Narrow this to its addresses, or remove it without one.
  - ports:
    - port: 443
  # Their names.
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
