{{- if (.Values.podDisruptionBudget).enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate-operator
  namespace: {{ .Release.Namespace }}
  {{- include "quorate.labels" $ }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/component: operator
{{- end }}
