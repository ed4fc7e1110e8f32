# A mirror copies no users, so each site has its own, with the Secret app-etcd. The fence covers it.
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata:
  name: app
spec:
  clusterRef: {name: main}
  permissions: [{prefix: /app/}]
