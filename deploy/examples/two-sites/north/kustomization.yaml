resources: [../base]
patches:
  - patch: |
      apiVersion: quorate.dev/v1alpha1
      kind: EtcdCluster
      metadata: {name: main}
      spec:
        access:
          names: [etcd.north.example]
  - patch: |
      apiVersion: quorate.dev/v1alpha1
      kind: EtcdMirror
      metadata: {name: dc}
      spec:
        agent: {site: north}
        sites:
          - {name: north, clusterRef: {name: main}}
          - name: south
            external:
              endpoints: ["https://etcd.south.example:2379"]
              tlsSecretRef: {name: south-root}
