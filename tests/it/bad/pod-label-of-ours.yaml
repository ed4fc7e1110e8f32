# expect: podTemplate.metadata.labels may not begin with quorate.dev/, or be app.kubernetes.io/name
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: pod-label-of-ours
spec:
  podTemplate:
    metadata:
      labels:
        quorate.dev/role: voter
