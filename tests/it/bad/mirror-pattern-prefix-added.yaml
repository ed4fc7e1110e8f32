# expect: looks like a glob or a bare prefix
# from:
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-pattern-prefix-added
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  ignore: ["/cache/.*"]
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-pattern-prefix-added
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  ignore: ["/cache/.*", "/secrets/"]
