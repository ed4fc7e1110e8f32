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
    # The Pods that check a backup, too, so that a missing rule shows before the members stop for a restore.
    matchExpressions:
    - {key: app.kubernetes.io/component, operator: In, values: [member, trial, drill]}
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
  - from:
    # The operator. Add the namespaces of EtcdMirrors that may use these clusters: any Pod there can give itself this label.
    - namespaceSelector:
        matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: [quorate-system]}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: quorate
    # Backups and mirrors' agents in this namespace.
    - podSelector:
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
  # Tokens for store.workloadIdentity: EKS Pod Identity, and GKE's metadata server. Remove what you do not use.
  - to:
    - ipBlock: {cidr: 169.254.170.23/32}
    - ipBlock: {cidr: 169.254.169.252/32}
    ports:
    - port: 80
    - port: 988
  # GKE with Dataplane V2 only. On other platforms this address gives out the node's own credentials.
  # - to:
  #   - ipBlock: {cidr: 169.254.169.254/32}
  #   ports:
  #   - port: 80
  # Their names.
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
