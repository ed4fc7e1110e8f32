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
  variables:
    - name: hadAuth
      expression: oldObject != null && oldObject.spec.auth.?enabled.orValue(oldObject.?status.?authRequired.orValue(false))
    - name: startsWithAuth
      expression: >-
        oldObject == null && object.spec.tls.mode != 'Disabled' && !has(object.spec.handover) &&
        (object.spec.?access.?namespaces.orValue([]).size() > 0 || object.spec.?access.?namespaceSelectors.orValue([]).size() > 0)
    - name: hasAuth
      expression: object.spec.auth.?enabled.orValue(variables.hadAuth || variables.startsWithAuth)
  validations:
    - expression: "!variables.hasAuth || oldObject == null || variables.hadAuth"
      message: >-
        This is only a notice: auth locks out clients of the HTTP gateway (Patroni, APISIX) and clients without TLS, unless they have a password.
        Before you turn it on, see kubectl quorate users
    - expression: "!variables.hasAuth || has(object.spec.handover) || !has(object.spec.tls.plain) || !('Peers' in object.spec.tls.plain)"
      message: >-
        This is only a notice: with Peers in spec.tls.plain, a client that reaches port 2382 can read and change all data in spite of auth.
        Remove Peers
    - expression: "!variables.hasAuth || object.spec.compaction.mode != 'Disabled'"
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
