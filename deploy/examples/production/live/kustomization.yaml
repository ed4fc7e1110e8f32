# The same files create the cluster on its first day, and recover it when the namespace is lost. See docs/start/production.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: etcd
resources:
  - namespace.yaml
  - cluster.yaml
  - backup.yaml
  - user.yaml
  # The Secrets main-store and main-kept-ca, encrypted by SOPS or as SealedSecrets, or ExternalSecrets for them.
  # - secrets.yaml
