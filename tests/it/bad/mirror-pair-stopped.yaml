# expect: state Stopped cannot be used with agent.site
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-pair-stopped
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, external: {endpoints: ["http://etcd.north.example:2379"]}}
  active: south
  agent: {site: south}
  state: Stopped
