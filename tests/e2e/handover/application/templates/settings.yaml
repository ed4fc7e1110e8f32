apiVersion: v1
kind: ConfigMap
metadata:
  name: application
data:
  endpoint: http://etcd:2379
