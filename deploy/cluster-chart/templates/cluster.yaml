{{- $name := include "quorate-cluster.name" . }}
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
{{ include "quorate-cluster.metadata" (dict "root" . "name" $name) }}
spec:
  {{- toYaml (.Values.cluster | default dict) | nindent 2 }}
{{- range $user, $spec := .Values.users }}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
{{ include "quorate-cluster.metadata" (dict "root" $ "name" $user) }}
spec:
  {{- toYaml (merge (dict "clusterRef" (dict "name" $name)) $spec) | nindent 2 }}
{{- end }}
