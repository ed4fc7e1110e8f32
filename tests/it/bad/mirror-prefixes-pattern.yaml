# expect: prefixes are not patterns
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-prefixes-pattern
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  prefixes: ["/app/*"]
