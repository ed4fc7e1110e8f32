# expect: prefixes and mappings both select the keys
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-prefixes-with-mappings
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  prefixes: [/a/]
  mappings:
    - prefixes: {south: /b/, north: /c/}
