apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: main
spec:
  replicas: 3
  version: "3.6"
  storage: {size: 8Gi}
  access: {gateway: OwnPort}   # faster gRPC; HTTP clients use port 2383
