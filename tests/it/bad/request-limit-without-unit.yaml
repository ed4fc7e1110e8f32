# expect: Use a byte count
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: request-limit-without-unit
spec:
  extraArgs:
    max-request-bytes: "64"
