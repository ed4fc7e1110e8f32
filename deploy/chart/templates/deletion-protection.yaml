{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* It gives a field of the CRD its effect, so it is kept with that. Only one release has either value. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: deletion-protection.quorate.dev
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
  {{- include "quorate.labels" $ }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [DELETE]
        resources: [etcdclusters, etcdbackupschedules]
  variables:
    {{- /* Each of the two kinds lacks the other one's fields. */}}
    - name: deleted
      expression: dyn(oldObject)
  validations:
    {{- /* A namespace that is being deleted loses its volumes anyway, and must be gone before Git can create it again. */}}
    - expression: "!variables.deleted.?spec.?deletionProtection.orValue(false) || namespaceObject.?status.?phase.orValue('') == 'Terminating'"
      reason: Forbidden
      message: spec.deletionProtection is true. To delete this EtcdCluster, set it to false first.
    {{- /* The protection of a claim would end with its schedule, which a prune deletes at the same time. */}}
    - expression: "!variables.deleted.?status.?protectedClaim.hasValue() || namespaceObject.?status.?phase.orValue('') == 'Terminating'"
      reason: Forbidden
      messageExpression: >-
        'spec.deletionProtection of the EtcdCluster ' + variables.deleted.spec.clusterRef.name + ' is true. To delete the schedule that protects the claim ' +
        variables.deleted.status.protectedClaim + ', set it to false first. To stop backups, set spec.paused in the schedule.'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: deletion-protection.quorate.dev
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
  {{- include "quorate.labels" $ }}
spec:
  policyName: deletion-protection.quorate.dev
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: namespace-protection.quorate.dev
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
  {{- include "quorate.labels" $ }}
spec:
  {{- /* Otherwise no namespace could be deleted while the CRD is missing. */}}
  failurePolicy: Ignore
  {{- /* The expression is evaluated for each EtcdCluster in the namespace. */}}
  paramKind:
    apiVersion: quorate.dev/v1alpha1
    kind: EtcdCluster
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [namespaces]
  validations:
    - expression: "!params.?spec.?deletionProtection.orValue(false) || has(oldObject.metadata.deletionTimestamp)"
      reason: Forbidden
      messageExpression: >-
        'spec.deletionProtection of the EtcdCluster ' + params.metadata.name +
        ' is true. To delete this namespace with its volumes, set it to false first.'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: namespace-protection.quorate.dev
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
  {{- include "quorate.labels" $ }}
spec:
  policyName: namespace-protection.quorate.dev
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- /*
The operator deletes only claims that are unbound, or of a failed bootstrap, or of a member that has left. A learner's claim is not protected,
because its deletion is the remedy for one that keeps crashing.
*/}}
{{- $ofMember := "params.?spec.?deletionProtection.orValue(false) && params.?status.?clusterID.hasValue() && params.status.?members.orValue([]).exists(member, member.name == oldObject.metadata.name && !member.?joining.orValue(false))" }}
{{- $ofSchedule := "params.?status.?protectedClaim.orValue('') == oldObject.metadata.name" }}
{{- range list
  (dict "name" "member-claim" "kind" "EtcdCluster" "isProtected" $ofMember "cluster" "params.metadata.name" "what" "the volume of a member")
  (dict "name" "backup-claim" "kind" "EtcdBackupSchedule" "isProtected" $ofSchedule "cluster" "params.spec.clusterRef.name" "what" "its backups") }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ .name }}-protection.quorate.dev
  {{- if $.Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
  {{- include "quorate.labels" $ }}
spec:
  {{- /* Otherwise no claim could be deleted while the CRD is missing. */}}
  failurePolicy: Ignore
  paramKind:
    apiVersion: quorate.dev/v1alpha1
    kind: {{ .kind }}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [persistentvolumeclaims]
  validations:
    - expression: >-
        oldObject.?status.?phase.orValue('') != 'Bound' || namespaceObject.?status.?phase.orValue('') == 'Terminating' ||
        !({{ .isProtected }})
      reason: Forbidden
      messageExpression: >-
        'spec.deletionProtection of the EtcdCluster ' + {{ .cluster }} + ' is true. To delete {{ .what }}, set it to false first.'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ .name }}-protection.quorate.dev
  {{- if $.Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
  {{- include "quorate.labels" $ }}
spec:
  policyName: {{ .name }}-protection.quorate.dev
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
{{- end }}
