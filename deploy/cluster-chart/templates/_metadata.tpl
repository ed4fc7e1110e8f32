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
  {{- with merge (dict) (.annotations | default dict) (.root.Values.commonAnnotations | default dict) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
