# expect: version v3.6.18 is not known
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: version-with-v
spec:
  version: v3.6.18
