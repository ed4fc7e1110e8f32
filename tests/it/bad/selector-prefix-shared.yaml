# expect: needs {namespace} and a separator
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: selector-prefix-shared
spec:
  access:
    namespaceSelectors:
      - {matchLabels: {etcd: shared}, prefixes: [/tenants/]}
