# expect: prefixes overlap
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-prefixes-overlap
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  prefixes: [/a/, /a/b/]
