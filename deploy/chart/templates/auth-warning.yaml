{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* It only warns, also in a dry run. Only one release has either value. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: auth-warning.quorate.dev
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [UPDATE]
        resources: [etcdclusters]
  validations:
    - expression: "!object.spec.auth.enabled || oldObject.spec.auth.enabled"
      message: >-
        This is only a notice: auth locks out clients of the HTTP gateway (Patroni, APISIX) and clients without TLS, unless they have a password.
        Before you turn it on, see kubectl quorate users
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: auth-warning.quorate.dev
spec:
  policyName: auth-warning.quorate.dev
  validationActions: [Warn]
{{- end }}
