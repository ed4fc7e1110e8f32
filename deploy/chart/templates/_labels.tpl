{{- /* commonLabels, at the end of the labels of an object. */}}
{{- define "quorate.moreLabels" }}
{{- with .Values.commonLabels }}
{{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}

{{- /* The same for an object that has no other labels. */}}
{{- define "quorate.labels" }}
{{- if .Values.commonLabels }}
  labels:
{{- include "quorate.moreLabels" . }}
{{- end }}
{{- end }}

{{- /* The labels of an object for Prometheus or Grafana. */}}
{{- define "quorate.monitoringLabels" }}
{{- with merge (dict) (.Values.monitoring.labels | default dict) (.Values.commonLabels | default dict) }}
{{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}
