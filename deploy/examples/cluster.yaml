apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: main
spec: {access: {gateway: OwnPort}}
