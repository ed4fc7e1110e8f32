{{- if or .Values.crds.enabled .Values.aggregateRoles }}
{{- /* It only warns, also in a dry run, of the patterns that likely_mistake in src/report/mirror/config.rs finds. */}}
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
    {{- /* The group at the beginning of the longer expressions passes over escapes and classes. */}}
    - name: globs
      expression: >-
        object.spec.ignore.filter(p, p.startsWith('*') || p.contains('/*') ||
        p.matches(r'^(\\.|\[[^\]]*\]|[^\\\[])*[a-zA-Z0-9_:-]\*'))
    - name: prefixes
      expression: object.spec.ignore.filter(p, p.endsWith('/'))
    - name: bytewise
      expression: >-
        object.spec.ignore.filter(p, !p.matches(r'\(\?[a-z-]*u') &&
        p.matches(r'^(\\.|\[[^\]]*\]|[^\\\[])*(\\w|\[[^\]]*(\\w|[^[:ascii:]])|\.($|[^*+]))'))
  validations:
    - expression: size(variables.globs) == 0
      messageExpression: >-
        'spec.ignore has regular expressions, but this looks like a glob: ' + variables.globs.join(', ') +
        r'. Write .* for any text, as in /locks/.* or .*\.lock'
    - expression: size(variables.prefixes) == 0
      messageExpression: >-
        'A pattern in spec.ignore must match a whole key: ' + variables.prefixes.join(', ') + '. Append .* for the keys below it'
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
