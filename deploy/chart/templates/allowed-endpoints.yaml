{{- if (.Values.allowedEndpoints).enabled }}
{{- $hosts := list }}
{{- range .Values.allowedEndpoints.hosts }}
{{- /* A peer URL of a handover may itself have * for a label. */}}
{{- $hosts = append $hosts (regexQuoteMeta . | replace `\*` `[a-z0-9*-]+`) }}
{{- end }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: endpoints-{{ .Release.Namespace }}.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- with .Values.watchNamespaces }}
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{ toJson . }}
    {{- end }}
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [etcdclusters, etcdmirrors]
  variables:
    {{- range $name, $object := dict "new" "object" "old" "oldObject" }}
    - name: {{ $name }}
      expression: >-
        {{ $object }} == null ? [] :
        [{{ $object }}.spec.?handover.?endpoints.orValue([]), {{ $object }}.spec.?handover.?peers.orValue([])] +
        {{ $object }}.spec.?sites.orValue([]).map(site, site.?external.?endpoints.orValue([]))
    {{- end }}
    {{- /* An address that the object has already stays valid, so that a shorter list blocks no other edit. */}}
    - name: refused
      expression: >-
        variables.new.map(urls, urls.filter(url,
        {{- if $hosts }}
        !url.matches(r'^https?://({{ join "|" $hosts }})(:[0-9]+)?/?$') &&
        {{- end }}
        !variables.old.exists(known, url in known))).filter(urls, size(urls) > 0)
  validations:
    {{- /* The operator also connects to the addresses in the member list, and the owner of a cluster can write any there. */}}
    - expression: >-
        !object.spec.?handover.hasValue() || oldObject != null && oldObject.spec.?handover.hasValue() ||
        request.namespace in {{ toJson (.Values.allowedEndpoints.handoverNamespaces | default list) }}
      reason: Forbidden
      message: Handovers are not allowed in this namespace. Ask your administrator to add it to allowedEndpoints.handoverNamespaces of the operator
    - expression: size(variables.refused) == 0
      reason: Forbidden
      messageExpression: >-
        'Handovers and mirrors may not connect to ' + string(variables.refused[0][0]) +
        '. Ask your administrator to add its host to allowedEndpoints.hosts of the operator'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: endpoints-{{ .Release.Namespace }}.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  policyName: endpoints-{{ .Release.Namespace }}.quorate.dev
  validationActions: [Deny]
{{- end }}
