# expect: fence.root has a site that is no name in sites
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: mirror-fence-of-another-site
spec:
  sites:
    - name: south
      clusterRef:
        name: main
    - name: north
      external:
        endpoints: ["http://etcd.north.example:2379"]
        authSecretRef: {name: root-north}
  active: south
  fence:
    roles: [writers]
    root:
      - {site: west, authSecretRef: {name: root-south}}
