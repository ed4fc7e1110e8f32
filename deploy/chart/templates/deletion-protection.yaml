{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* It gives a field of the CRD its effect, so it is kept with that. Only one release has either value. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: deletion-protection.quorate.dev
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [DELETE]
        resources: [etcdclusters]
  validations:
    - expression: "!has(oldObject.spec) || !has(oldObject.spec.deletionProtection) || !oldObject.spec.deletionProtection"
      reason: Forbidden
      message: spec.deletionProtection is true. To delete this EtcdCluster, set it to false first.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: deletion-protection.quorate.dev
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  policyName: deletion-protection.quorate.dev
  validationActions: [Deny]
{{- end }}
