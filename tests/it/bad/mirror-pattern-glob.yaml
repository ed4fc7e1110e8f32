# expect: looks like a glob or a bare prefix
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-pattern-glob
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  ignore: ["/secrets/*"]
