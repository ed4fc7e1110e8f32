# No encryption and no authentication: everyone who reaches the Pods can read and write everything. Only for a
# network that no other client is on. TLS can be turned on later.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: plain
spec:
  tls:
    mode: Disabled
