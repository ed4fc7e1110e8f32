# Two applications for an app of apps: first the operator with its CRDs, then clusters. Waves between applications
# need a health check of Applications in argocd-cm; see docs/guides/gitops.md.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: quorate
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  project: default
  source:
    repoURL: https://github.com/quorate/quorate
    targetRevision: main
    path: deploy/chart
    helm:
      releaseName: quorate
      valuesObject:
        createNamespace: true
        # Where you have pushed Quorate's image.
        image:
          repository: registry.example/quorate
  destination:
    server: https://kubernetes.default.svc
    namespace: quorate-system
  syncPolicy:
    automated:
      selfHeal: true
    syncOptions:
      - ServerSideApply=true
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: etcd-clusters
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-wave: "0"
spec:
  project: default
  source:
    # Your own repository, with a directory of EtcdClusters.
    repoURL: https://git.example/platform/etcd
    targetRevision: main
    path: ./clusters
  destination:
    server: https://kubernetes.default.svc
    namespace: etcd
  syncPolicy:
    automated:
      selfHeal: true
      # Only the operator prunes members; delete a removed EtcdCluster by hand.
      prune: false
    syncOptions:
      - CreateNamespace=true
      - ServerSideApply=true
