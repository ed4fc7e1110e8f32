{{- $name := include "quorate-cluster.name" . }}
{{- $cluster := deepCopy (.Values.cluster | default dict) }}
{{- /* The users of this release need the cluster's consent, unless the values state one for this namespace. */}}
{{- $consents := ($cluster.access).namespaces | default list }}
{{- $prefixes := list }}
{{- range .Values.users }}
{{- range .permissions }}{{ $prefixes = append $prefixes (.prefix | default .key | default "") }}{{ end }}
{{- end }}
{{- range $consents }}{{ if eq .name $.Release.Namespace }}{{ $prefixes = list }}{{ end }}{{ end }}
{{- with $prefixes }}
{{- $consents = append $consents (dict "name" $.Release.Namespace "prefixes" (uniq .)) }}
{{- $cluster = set $cluster "access" (set ($cluster.access | default dict) "namespaces" $consents) }}
{{- end }}
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
{{ include "quorate-cluster.metadata" (dict "root" . "name" $name) }}
spec:
  {{- toYaml $cluster | nindent 2 }}
{{- range $user, $spec := .Values.users }}
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
{{ include "quorate-cluster.metadata" (dict "root" $ "name" $user) }}
spec:
  {{- toYaml (merge (dict "clusterRef" (dict "name" $name)) $spec) | nindent 2 }}
{{- end }}
