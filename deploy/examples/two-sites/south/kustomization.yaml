resources: [../base]
patches:
  - patch: |
      apiVersion: quorate.dev/v1alpha1
      kind: EtcdCluster
      metadata: {name: main}
      spec:
        access:
          names: [etcd.south.example]
  - patch: |
      apiVersion: quorate.dev/v1alpha1
      kind: EtcdMirror
      metadata: {name: dc}
      spec:
        agent: {site: south}
        sites:
          - {name: south, clusterRef: {name: main}}
          - name: north
            external:
              endpoints: ["https://etcd.north.example:2379"]
              tlsSecretRef: {name: north-root}
