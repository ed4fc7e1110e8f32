{{- if .Values.backups.enabled }}
{{- $name := include "quorate-cluster.name" . }}
{{- $spec := set (deepCopy (.Values.backups.spec | default dict)) "clusterRef" (dict "name" $name) }}
{{- if not (or ($spec.store).url ($spec.store).claimName) }}
{{- $claim := printf "%s-backups" $name }}
{{- $spec = set $spec "store" (set ($spec.store | default dict) "claimName" $claim) }}
{{- $kept := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" "kustomize.toolkit.fluxcd.io/prune" "disabled" }}
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "quorate-cluster.metadata" (dict "root" . "name" $claim "annotations" $kept) }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backups.volume.storageClassName }}
  storageClassName: {{ . | quote }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backups.volume.size | quote }}
---
{{- end }}
apiVersion: quorate.dev/v1alpha1
kind: EtcdBackupSchedule
{{ include "quorate-cluster.metadata" (dict "root" . "name" $name) }}
spec:
  {{- toYaml $spec | nindent 2 }}
{{- end }}
