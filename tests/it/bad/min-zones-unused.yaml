# expect: placement.minZones is only used with placement.zones Required
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: min-zones-unused
spec:
  placement:
    minZones: 3
