# expect: outside the prefixes
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-rising-with-prefixes
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  prefixes: [/a/]
  revisions: Rising
