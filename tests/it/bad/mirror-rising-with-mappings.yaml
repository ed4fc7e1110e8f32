# expect: revisions Rising compacts the history of all keys
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-rising-with-mappings
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, external: {endpoints: ["http://etcd.north.example:2379"]}}
  active: south
  revisions: Rising
  mappings: [{prefixes: {south: /a/, north: /a/}}]
