# A copy of the cluster from its store, in another namespace. It writes nothing to the store.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: etcd-rehearsal
resources:
  - ../live
patches:
  - patch: |
      {$patch: delete, apiVersion: quorate.dev/v1alpha1, kind: EtcdBackupSchedule, metadata: {name: main}}
  - target: {name: main-kept-ca}
    patch: |
      {$patch: delete, apiVersion: v1, kind: Secret, metadata: {name: main-kept-ca}}
  - target: {kind: EtcdCluster}
    patch: |
      # An empty start would prove nothing.
      - {op: remove, path: /spec/startFrom/orEmpty}
      # With the same CA, the copy's certificates would open the live cluster.
      - {op: remove, path: /spec/tls}
      - {op: remove, path: /spec/deletionProtection}
      - {op: replace, path: /spec/access/namespaces/0/name, value: etcd-rehearsal}
