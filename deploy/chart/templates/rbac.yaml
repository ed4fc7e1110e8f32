{{- /* What the operator may do in the namespaces that it looks after. */}}
{{- define "quorate.rules" }}
  - apiGroups: [quorate.dev]
    resources: [etcdclusters, etcdmirrors, etcdbackups, etcdbackupschedules, etcdrestores]
    verbs: [get, list, watch]
  # To patch is for their finalizer.
  - apiGroups: [quorate.dev]
    resources: [etcdusers]
    verbs: [list, watch, patch]
  # For one annotation while an EtcdRestore runs, and the finalizer of a handover.
  - apiGroups: [quorate.dev]
    resources: [etcdclusters]
    verbs: [patch]
  # Its own repairs are objects of this kind.
  - apiGroups: [quorate.dev]
    resources: [etcdmemberreplacements]
    verbs: [list, watch, create, delete]
  - apiGroups: [quorate.dev]
    resources:
      - etcdclusters/status
      - etcdmemberreplacements/status
      - etcdmirrors/status
      - etcdbackups/status
      - etcdbackupschedules/status
      - etcdrestores/status
      - etcdusers/status
    verbs: [patch]
  # Where OwnerReferencesPermissionEnforcement is on (OpenShift), owner references that block deletion need this.
  - apiGroups: [quorate.dev]
    resources:
      - etcdclusters/finalizers
      - etcdmirrors/finalizers
      - etcdbackups/finalizers
      - etcdbackupschedules/finalizers
      - etcdrestores/finalizers
      - etcdusers/finalizers
    verbs: [update]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # To change the resources of a running member.
  - apiGroups: [""]
    resources: [pods/resize]
    verbs: [patch]
  # Why members refuse each other: only etcd's log says that. And a learner's hash, and which backup an EtcdRestore has checked.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, configmaps]
    verbs: [get, list, watch, create, patch]
  # Whether the next Pod of a member can run.
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get]
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list]
  # For spec.access.aliases.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, create, patch, delete]
  - apiGroups: [""]
    resources: [services]
    verbs: [delete]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list]
  # Agents of mirrors.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, watch, create, patch]
  # Backups.
  - apiGroups: [batch]
    resources: [jobs, cronjobs]
    verbs: [get, list, watch, create, patch]
  # To replace a Job of a schedule that has an outdated spec.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [delete]
  # Any Secret by its name; none can be listed. Only those of former members are deleted.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch]
  # Events are listed only to tell why a volume is not provisioned.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list, create, patch]
{{- end }}
{{- /* And what it must read that is in no namespace. */}}
{{- define "quorate.clusterRules" }}
  # To tell a missing class from a slow one.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  # Whether one is cordoned, where spec.disruption.surge is true; whether one has the labels that a replacement asks for;
  # whether one is silent, before its member is given up; which one has room for a member that shares its node.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  # Whether the next Pod of a member can run.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [scheduling.k8s.io]
    resources: [priorityclasses]
    verbs: [get]
  # Their labels, for spec.access.namespaceSelectors.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list]
{{- end }}
{{- /* A fixed name where it looks after all: a second such operator is refused by Helm. */}}
{{- $clusterRole := "quorate-operator" }}
{{- if .Values.watchNamespaces }}
{{- $clusterRole = printf "quorate-operator-%s" .Release.Namespace }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate-operator
  namespace: {{ .Release.Namespace }}
  {{- include "quorate.labels" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $clusterRole }}
  labels:
    quorate.dev/release: {{ $.Chart.AppVersion | quote }}
    {{- include "quorate.moreLabels" $ }}
rules:
{{- if not .Values.watchNamespaces }}
{{- include "quorate.rules" . }}
{{- end }}
{{- include "quorate.clusterRules" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $clusterRole }}
  {{- include "quorate.labels" $ }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $clusterRole }}
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: {{ .Release.Namespace }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-operator-clusters
  namespace: {{ . }}
  labels:
    quorate.dev/release: {{ $.Chart.AppVersion | quote }}
    {{- include "quorate.moreLabels" $ }}
rules:
{{- include "quorate.rules" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-operator-clusters
  namespace: {{ . }}
  {{- include "quorate.labels" $ }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-operator-clusters
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: {{ $.Release.Namespace }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-operator
  namespace: {{ .Release.Namespace }}
  labels:
    quorate.dev/release: {{ $.Chart.AppVersion | quote }}
    {{- include "quorate.moreLabels" $ }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
  {{- if .Values.watchNamespaces }}
  # Its own Pod, which names its image.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-operator
  namespace: {{ .Release.Namespace }}
  {{- include "quorate.labels" $ }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-operator
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: {{ .Release.Namespace }}
{{- if .Values.aggregateRoles }}
---
# What people need who look after clusters, in the roles that they have already.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    {{- include "quorate.moreLabels" $ }}
rules:
  - apiGroups: [quorate.dev]
    resources:
      - etcdclusters
      - etcdclusters/status
      - etcdmemberreplacements
      - etcdmemberreplacements/status
      - etcdmirrors
      - etcdmirrors/status
      - etcdbackups
      - etcdbackups/status
      - etcdbackupschedules
      - etcdbackupschedules/status
      - etcdrestores
      - etcdrestores/status
      - etcdusers
      - etcdusers/status
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    {{- include "quorate.moreLabels" $ }}
rules:
  - apiGroups: [quorate.dev]
    resources:
      - etcdclusters
      - etcdclusters/scale
      - etcdmemberreplacements
      - etcdmirrors
      - etcdbackups
      - etcdbackupschedules
      - etcdrestores
      - etcdusers
    verbs: [get, list, watch, create, update, patch, delete]
{{- end }}
