{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* It only warns, also in a dry run. Only one release has either value. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: auth-warning.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [etcdclusters]
  validations:
    - expression: "!object.spec.auth.enabled || oldObject == null || oldObject.spec.auth.enabled"
      message: >-
        This is only a notice: auth locks out clients of the HTTP gateway (Patroni, APISIX) and clients without TLS, unless they have a password.
        Before you turn it on, see kubectl quorate users
    - expression: "!object.spec.auth.enabled || has(object.spec.handover) || !has(object.spec.tls.plain) || !('Peers' in object.spec.tls.plain)"
      message: >-
        This is only a notice: with Peers in spec.tls.plain, a client that reaches port 2382 can read and change all data in spite of auth.
        Remove Peers
    - expression: "!object.spec.auth.enabled || object.spec.compaction.mode != 'Disabled'"
      message: >-
        This is only a notice: with auth only root may compact, so with spec.compaction.mode Disabled the history fills the database.
        Use another mode
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: auth-warning.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  policyName: auth-warning.quorate.dev
  validationActions: [Warn]
{{- end }}
