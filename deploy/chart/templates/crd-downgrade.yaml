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
  {{- include "quorate.labels" $ }}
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
      {{- /* Helm and kubectl go on after a refusal, and would start the older operator. */}}
      - apiGroups: [apps, rbac.authorization.k8s.io]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [deployments, clusterroles, roles]
        resourceNames: [quorate-operator, quorate-operator-clusters{{ if .Values.watchNamespaces }}, quorate-operator-{{ .Release.Namespace }}{{ end }}]
  variables:
    {{- /* The minor releases of the stored and the new object, as numbers. The manifests up to 0.3.0 name none. */}}
    - name: releases
      expression: >-
        [dyn(oldObject), dyn(object)]
        .map(item, request.kind.kind == 'CustomResourceDefinition'
        ? item.spec.versions[0].?schema.?openAPIV3Schema.?externalDocs.?description.orValue('')
        : item.metadata.?labels[?'quorate.dev/release'].orValue(''))
        .map(text, string(text).findAll('[0-9]+'))
        .map(numbers, numbers.size() < 2 ? 0 : int(numbers[0]) * 1000 + int(numbers[1]))
    {{- /* A client-side apply keeps a label that another tool has set, so the manifest that kubectl has recorded counts, too. */}}
    - name: applied
      expression: >-
        [dyn(oldObject), dyn(object)]
        .map(item, string(item.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')))
    - name: isAppliedWithoutRelease
      expression: >-
        request.kind.kind != 'CustomResourceDefinition' && !(variables.applied[1] in ['', variables.applied[0]])
        && !variables.applied[1].contains('quorate.dev/release')
  validations:
    - expression: "(variables.isAppliedWithoutRelease ? 0 : variables.releases[1]) >= variables.releases[0]"
      reason: Forbidden
      message: >-
        This manifest is from an older release, whose CRDs can erase newer fields from your objects. To roll Quorate back, apply the newer
        chart or install.yaml with the older image: see "Roll back" in docs/guides/upgrade.md.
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
  {{- include "quorate.labels" $ }}
spec:
  policyName: crd-downgrade.quorate.dev
  validationActions: [Deny]
{{- end }}
