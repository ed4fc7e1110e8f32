{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* They only warn, also in a dry run. Only one release has either value. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mirror-edits.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [UPDATE]
        resources: [etcdmirrors]
  matchConditions:
    - name: has-run
      expression: oldObject.?status.?term.hasValue()
  variables:
    - name: new
      expression: object.spec
    - name: old
      expression: oldObject.spec
    - name: source
      expression: oldObject.status.?source.orValue(variables.old.active)
    - name: givesUp
      expression: has(variables.new.givesUp) && variables.new.?givesUp != variables.old.?givesUp
    {{- /* The old and the new keys, each as [prefix at one site, prefix at the other]. Neither order nor spelling causes a scan. */}}
    - name: selections
      expression: >-
        [variables.old, variables.new].map(spec, spec.?prefixes.orValue([]).map(prefix, [prefix, prefix]) +
        spec.?mappings.orValue([]).map(mapping, variables.old.sites.map(site, mapping.prefixes[site.name])))
    - name: scans
      expression: >-
        !sets.equivalent(variables.selections[0], variables.selections[1]) ||
        !sets.equivalent(variables.old.?ignore.orValue([]), variables.new.?ignore.orValue([])) ||
        variables.old.?ignoreSite.orValue(variables.source) != variables.new.?ignoreSite.orValue(variables.source) ||
        variables.old.?leases.orValue('Strip') != variables.new.?leases.orValue('Strip')
    - name: resyncs
      expression: >-
        object.metadata.?annotations[?'quorate.dev/resync'].hasValue() &&
        object.metadata.?annotations[?'quorate.dev/resync'] != oldObject.metadata.?annotations[?'quorate.dev/resync']
  validations:
    - expression: variables.givesUp || variables.new.active == variables.old.active || variables.new.active == variables.source
      messageExpression: >-
        object.metadata.name + ': this requests a switchover, ' + variables.source + ' -> ' + variables.new.active +
        '. Clients must then write to ' + variables.new.active
    - expression: "!variables.givesUp"
      messageExpression: >-
        object.metadata.name + ': this requests a failover. ' + variables.new.active + ' goes on without ' +
        variables.new.givesUp.site + ', and without the writes that only that site has'
    - expression: "!variables.scans && !variables.resyncs"
      messageExpression: "object.metadata.name + ': both sites are scanned, and the differences are written to the target'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mirror-edits.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  policyName: mirror-edits.quorate.dev
  validationActions: [Warn]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mirror-sites.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  failurePolicy: Ignore
  {{- /* The expression is evaluated for each EtcdMirror in the namespace. */}}
  paramKind:
    apiVersion: quorate.dev/v1alpha1
    kind: EtcdMirror
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [DELETE]
        resources: [etcdclusters]
  variables:
    {{- /* Without dyn, the type checker of Kubernetes before 1.32 does not know the field namespace. */}}
    - name: sites
      expression: >-
        params.spec.sites.filter(site, has(site.clusterRef) && site.clusterRef.name == oldObject.metadata.name &&
        dyn(site.clusterRef).?namespace.orValue(request.namespace) == request.namespace).map(site, site.name)
  validations:
    - expression: size(variables.sites) == 0 || has(params.metadata.deletionTimestamp)
      messageExpression: >-
        oldObject.metadata.name + ': it is the ' +
        (params.?status.?source.orValue(params.spec.active) in variables.sites ? 'active site' : 'target') +
        ' of the EtcdMirror ' + params.metadata.name + ', which copies nothing without it'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mirror-sites.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  policyName: mirror-sites.quorate.dev
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Warn]
{{- end }}
