apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata:
  name: app
spec:
  clusterRef:
    name: main
  permissions:
    - prefix: /app/
      access: ReadWrite
