# expect: givesUp.site must name the lost site
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-gives-up-the-active-site
spec:
  sites:
    - {name: south, clusterRef: {name: main}}
    - {name: north, external: {endpoints: ["http://etcd.north.example:2379"]}}
  active: south
  givesUp: {site: south, term: 1}
