# expect: initial-cluster: the operator sets the identity, directories and addresses of every member, remove it.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: owned-flag-identity
spec:
  extraArgs:
    initial-cluster: main-0=http://main-0:2380
