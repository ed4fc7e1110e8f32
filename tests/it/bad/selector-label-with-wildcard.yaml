# expect: that no label can have
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: selector-label-with-wildcard
spec:
  access:
    namespaceSelectors:
      - {matchLabels: {team: "*"}, prefixes: ["/t/{namespace}/"]}
