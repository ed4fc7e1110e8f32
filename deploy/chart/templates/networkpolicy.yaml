{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate-operator
  namespace: {{ .Release.Namespace }}
  {{- include "quorate.labels" $ }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/component: operator
  policyTypes: [Ingress, Egress]
  # The apiserver has no address that a policy could name everywhere.
  egress:
    - {}
  ingress:
    - ports:
        - port: http
          protocol: TCP
      {{- with .Values.networkPolicy.from }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
