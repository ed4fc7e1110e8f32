apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: main
spec:
  auth: {enabled: true}
  access:
    gateway: OwnPort
    # The other site's agent connects through this load balancer.
    service: {type: LoadBalancer}
    namespaces: [{name: default, prefixes: [/app/]}]
