{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* They keep an adopted etcd's chart from harming the cluster. Each is evaluated for each EtcdCluster in the namespace. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: old-pods.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: quorate.dev/v1alpha1
    kind: EtcdCluster
  matchConstraints:
    objectSelector:
      matchExpressions:
        - key: statefulset.kubernetes.io/pod-name
          operator: Exists
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  validations:
    {{- /* The status follows a handover that is called off only a moment later. */}}
    - expression: >-
        !((object.spec.?hostname.orValue('') + '.' + object.spec.?subdomain.orValue('')) in params.?status.?reservedNames.orValue([])) ||
        params.spec.?handover.?goal.orValue('') == 'Give' || has(params.metadata.deletionTimestamp)
      reason: Forbidden
      messageExpression: >-
        'The name of this Pod leads to the EtcdCluster ' + params.metadata.name +
        ', which has replaced that member. This prints the next step: kubectl quorate adopt ' + params.metadata.name + ' --follow'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: old-hooks.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: quorate.dev/v1alpha1
    kind: EtcdCluster
  matchConstraints:
    resourceRules:
      - apiGroups: [batch]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [jobs]
  matchConditions:
    - name: upgrade-hook
      expression: "object.metadata.?annotations[?'helm.sh/hook'].orValue('').contains('-upgrade')"
  variables:
    - name: names
      expression: >-
        has(params.spec.handover) && size(params.?status.?members.orValue([])) > 0
        ? params.spec.?access.?aliases.orValue([]).filter(alias, size(alias.?hostnames.orValue([])) > 0).map(alias, alias.hostnames[0] + '.' + alias.service)
        : params.?status.?reservedNames.orValue([])
  validations:
    - expression: >-
        !object.spec.template.spec.containers.exists(container, container.?env.orValue([]).exists(variable,
        variable.name == 'ETCD_INITIAL_CLUSTER' && variables.names.exists(name, variable.?value.orValue('').contains('//' + name))))
      reason: Forbidden
      messageExpression: >-
        'This hook would remove the members of the EtcdCluster ' + params.metadata.name +
        ' from etcd. Finish the adoption first: kubectl quorate adopt ' + params.metadata.name + ' --follow'
{{- range list "old-pods" "old-hooks" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ . }}.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  policyName: {{ . }}.quorate.dev
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
{{- end }}
