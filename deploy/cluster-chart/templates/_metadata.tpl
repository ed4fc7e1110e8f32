{{- define "quorate-cluster.name" }}
{{- .Values.name | default (printf "%s-etcd" .Release.Name) }}
{{- end }}

{{- /* Takes the chart's context as root, the object's name, and its own annotations, if any. */}}
{{- define "quorate-cluster.metadata" -}}
metadata:
  name: {{ .name | quote }}
  namespace: {{ .root.Release.Namespace | quote }}
  {{- with .root.Values.commonLabels }}
  labels:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- /* Helm cannot delete a protected cluster, and must not delete its users and backups either. */}}
  {{- $kept := ternary (dict "helm.sh/resource-policy" "keep") (dict) (not (not (.root.Values.cluster).deletionProtection)) }}
  {{- with merge $kept (.annotations | default dict) (.root.Values.commonAnnotations | default dict) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
