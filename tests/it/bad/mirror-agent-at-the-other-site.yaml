# expect: agent.site must name the site of this Kubernetes cluster
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-agent-at-the-other-site
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, external: {endpoints: ["http://etcd.north.example:2379"]}}
  active: south
  agent: {site: north}
