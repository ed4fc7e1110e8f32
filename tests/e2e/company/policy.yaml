# Demands two labels on every object in the namespaces with the label policy=labels, except on those that Kubernetes makes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: company-labels
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {policy: labels}
    resourceRules:
      - {apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: ["*"], scope: Namespaced}
    excludeResourceRules:
      - {apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: [events, bindings, endpoints]}
  matchConditions:
    - name: not-of-kubernetes
      expression: "!(request.name in ['default', 'kube-root-ca.crt'])"
  validations:
    - expression: "['team', 'app.kubernetes.io/part-of'].all(key, key in object.metadata.?labels.orValue({}))"
      message: every object needs the labels team and app.kubernetes.io/part-of
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: company-labels
spec:
  policyName: company-labels
  validationActions: [Deny]
