# A second cluster, and a mirror that copies all keys of the EtcdCluster main to it, except for a cache.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: standby
spec: {}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: dc
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  ignore: ["/app/cache/.*"]
