# A second cluster, and a mirror that keeps everything in it that is written to the EtcdCluster main.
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
