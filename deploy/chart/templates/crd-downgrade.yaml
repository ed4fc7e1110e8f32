{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* Older releases lack this policy, so no tool may prune it when it applies one. Only one release has either value. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: crd-downgrade.quorate.dev
  annotations:
    argocd.argoproj.io/sync-options: Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
    {{- if .Values.crds.keep }}
    helm.sh/resource-policy: keep
    {{- end }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [customresourcedefinitions]
        resourceNames:
          - etcdbackups.quorate.dev
          - etcdbackupschedules.quorate.dev
          - etcdclusters.quorate.dev
          - etcdmemberreplacements.quorate.dev
          - etcdmirrors.quorate.dev
          - etcdrestores.quorate.dev
          - etcdusers.quorate.dev
  variables:
    {{- /* The minor releases of the stored and the new CRD, as numbers. CRDs up to 0.3.0 name none. */}}
    - name: releases
      expression: >-
        [oldObject, object]
        .map(crd, string(crd.spec.versions[0].?schema.?openAPIV3Schema.?externalDocs.?description.orValue('')).findAll('[0-9]+'))
        .map(numbers, numbers.size() < 2 ? 0 : int(numbers[0]) * 1000 + int(numbers[1]))
  validations:
    - expression: variables.releases[1] >= variables.releases[0]
      reason: Forbidden
      message: >-
        This CRD is older than the installed one, and would erase newer fields from your objects. To roll Quorate back, apply the newer
        chart or install.yaml with the older image: see "Roll back" in docs/upgrade.md.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: crd-downgrade.quorate.dev
  annotations:
    argocd.argoproj.io/sync-options: Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
    {{- if .Values.crds.keep }}
    helm.sh/resource-policy: keep
    {{- end }}
spec:
  policyName: crd-downgrade.quorate.dev
  validationActions: [Deny]
{{- end }}
