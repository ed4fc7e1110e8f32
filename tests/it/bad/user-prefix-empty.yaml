# expect: a prefix or a key that is not empty
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata:
  name: user-prefix-empty
spec:
  clusterRef: {name: main}
  permissions: [{prefix: ""}]
