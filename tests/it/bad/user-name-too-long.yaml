# expect: metadata.name must be at most 63 characters
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata:
  name: user-name-too-long-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
spec:
  clusterRef: {name: main}
  permissions: [{prefix: /a/}]
