{{- if .Values.networkPolicy.enabled }}
{{- $name := include "quorate-cluster.name" . }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "quorate-cluster.metadata" (dict "root" . "name" $name) }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: member
      quorate.dev/cluster: {{ $name | quote }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: member
              quorate.dev/cluster: {{ $name | quote }}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.networkPolicy.operatorNamespace | quote }}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
              app.kubernetes.io/component: operator
        # Backups, and the agents of mirrors.
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - port: 2379
        - port: 2383
    - ports:
        - port: 2381
{{- end }}
