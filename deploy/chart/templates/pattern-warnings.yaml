{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* It only warns, also in a dry run, of the patterns that likely_mistake in src/report/mirror/config.rs finds, and that the CRD accepts. */}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: patterns.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [quorate.dev]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [etcdmirrors]
  matchConditions:
    - name: has-patterns
      expression: has(object.spec.ignore)
  variables:
    - name: lists
      expression: object.spec.ignore.filter(p, p.matches(', ?/'))
    - name: spaced
      expression: object.spec.ignore.filter(p, p.matches(r'^\s|\s$'))
    - name: anchored
      expression: object.spec.ignore.filter(p, p.startsWith('^') && p.matches('[a-zA-Z0-9]$'))
    {{- /* The group at the beginning passes over escapes and classes. */}}
    - name: bytewise
      expression: >-
        object.spec.ignore.filter(p, !p.matches(r'\(\?[a-z-]*u') &&
        p.matches(r'^(\\.|\[[^\]]*\]|[^\\\[])*(\\w|\[[^\]]*(\\w|[^[:ascii:]])|\.($|[^*+]))'))
  validations:
    - expression: size(variables.lists) == 0
      messageExpression: >-
        'A pattern in spec.ignore looks like a list, but a comma matches only a comma: ' + variables.lists.join(', ') +
        '. Write one pattern for each part'
    {{- /* The apiserver drops a message with a line break, so this one does not quote the patterns. */}}
    - expression: size(variables.spaced) == 0
      message: A pattern in spec.ignore has white space at an end, which a key must have too. Remove it
    - expression: size(variables.anchored) == 0
      messageExpression: >-
        'A pattern in spec.ignore must match a whole key, also with ^: ' + variables.anchored.join(', ') +
        '. Append .* for the keys that begin so'
    - expression: size(variables.bytewise) == 0
      messageExpression: >-
        r'Patterns in spec.ignore match bytes, so \w, a class and a single dot match no character such as ü: ' +
        variables.bytewise.join(', ') + r'. Write (?u:\w), (?u:[üu]) or (?u:.) for that, and \. for a dot'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: patterns.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  policyName: patterns.quorate.dev
  validationActions: [Warn]
{{- end }}
