etcd:
  enabled: true
