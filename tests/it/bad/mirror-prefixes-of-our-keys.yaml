# expect: prefixes may not begin with /__quorate/mirror/
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-prefixes-of-our-keys
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, clusterRef: {name: standby}}
  active: south
  prefixes: [/__quorate/mirror/default/]
