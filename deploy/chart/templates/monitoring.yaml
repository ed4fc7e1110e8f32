{{- $kinds := .Capabilities.APIVersions }}
{{- $wanted := .Values.monitoring.podMonitor }}
{{- if or (eq $wanted "Enabled") (and (eq $wanted "Auto") ($kinds.Has "monitoring.coreos.com/v1/PodMonitor")) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate-operator
  namespace: {{ .Release.Namespace }}
  {{- with include "quorate.monitoringLabels" . }}
  labels:{{ . }}
  {{- end }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/component: operator
  podMetricsEndpoints:
    - port: http
      # The label namespace of the operator's metrics is the EtcdCluster's, not its own.
      honorLabels: true
      relabelings:
        - targetLabel: job
          replacement: quorate-operator
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate-etcd
  namespace: {{ .Release.Namespace }}
  {{- with include "quorate.monitoringLabels" . }}
  labels:{{ . }}
  {{- end }}
spec:
  namespaceSelector:
    {{- if .Values.watchNamespaces }}
    matchNames:
      {{- toYaml .Values.watchNamespaces | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
      app.kubernetes.io/managed-by: quorate
      app.kubernetes.io/component: member
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # What etcd's own alerts and dashboard tell clusters and jobs by.
        - sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_label_quorate_dev_cluster]
          separator: /
          targetLabel: cluster
        - targetLabel: job
          replacement: quorate-etcd
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate-mirror
  namespace: {{ .Release.Namespace }}
  {{- with include "quorate.monitoringLabels" . }}
  labels:{{ . }}
  {{- end }}
spec:
  namespaceSelector:
    {{- if .Values.watchNamespaces }}
    matchNames:
      {{- toYaml .Values.watchNamespaces | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/managed-by: quorate
      app.kubernetes.io/component: mirror-agent
  podMetricsEndpoints:
    - port: http
      relabelings:
        # As the operator's metrics of the same mirror have it.
        - sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_mirror]
          targetLabel: name
        - targetLabel: job
          replacement: quorate-mirror
{{- end }}
{{- $wanted = .Values.monitoring.alerts }}
{{- if or (eq $wanted "Enabled") (and (eq $wanted "Auto") ($kinds.Has "monitoring.coreos.com/v1/PrometheusRule")) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: quorate
  namespace: {{ .Release.Namespace }}
  {{- with include "quorate.monitoringLabels" . }}
  labels:{{ . }}
  {{- end }}
spec:
{{ .Files.Get "alerts.yaml" | indent 2 }}
{{- end }}
{{- $wanted = .Values.monitoring.dashboards }}
{{- if or (eq $wanted "Enabled") (and (eq $wanted "Auto") ($kinds.Has "monitoring.coreos.com/v1/PodMonitor")) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-dashboards
  namespace: {{ .Release.Namespace }}
  labels:
    # By which the sidecar of Grafana in kube-prometheus-stack finds dashboards.
    grafana_dashboard: "1"
    {{- include "quorate.monitoringLabels" . }}
data:
  {{- range list "cluster" "fleet" "mirrors" }}
  quorate-{{ . }}.json: |-
{{ $.Files.Get (printf "dashboard-%s.json" .) | indent 4 }}
  {{- end }}
{{- end }}
