{{- if .Values.flowSchema }}
# The lease is renewed at the priority of Kubernetes' own leader elections, so that an overloaded apiserver does not end the operator.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: quorate-lease-{{ .Release.Namespace }}
  {{- include "quorate.labels" $ }}
spec:
  priorityLevelConfiguration:
    name: leader-election
  matchingPrecedence: 200
  distinguisherMethod:
    type: ByUser
  rules:
    - subjects:
        - kind: ServiceAccount
          serviceAccount:
            name: quorate-operator
            namespace: {{ .Release.Namespace }}
      resourceRules:
        - apiGroups: [coordination.k8s.io]
          resources: [leases]
          # The operator has only one lease, and kustomize cannot change a namespace in a list.
          namespaces: ["*"]
          verbs: [get, create, update]
{{- end }}
