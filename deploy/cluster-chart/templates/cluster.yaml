{{- $name := include "quorate-cluster.name" . }}
{{- /* With another name Helm would delete the cluster, and create an empty one. A release may have this chart several times. */}}
{{- if .Release.IsUpgrade }}
{{- range (lookup "quorate.dev/v1alpha1" "EtcdCluster" .Release.Namespace "").items }}
{{- $found := .metadata.annotations | default dict }}
{{- $isOwn := and (eq (get $found "meta.helm.sh/release-name") $.Release.Name) (eq (get $found "quorate.dev/chart") $.Template.BasePath) }}
{{- if and $isOwn (ne .metadata.name $name) }}
{{- fail (printf "This release has the EtcdCluster %s, and %s would start empty. Set name to %s. To start empty, delete that cluster first." .metadata.name $name .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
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
{{- /* Without auth, users get no credentials. */}}
{{- if and .Values.users (not (hasKey ($cluster.auth | default dict) "enabled")) }}
{{- $cluster = set $cluster "auth" (set ($cluster.auth | default dict) "enabled" true) }}
{{- end }}
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
{{ include "quorate-cluster.metadata" (dict "root" . "name" $name "annotations" (dict "quorate.dev/chart" .Template.BasePath)) }}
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
