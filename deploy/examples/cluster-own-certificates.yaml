# Certificates of your own, such as cert-manager's: three Secrets with tls.crt, tls.key and ca.crt each.
#   server    for servers and clients; *.own-peers.default.svc, own.default.svc and localhost
#   peer      for servers and clients; *.own-peers.default.svc and *.own-peers.default.svc.cluster.local;
#             of a CA that signs nothing else
#   operator  for clients; common name root, if auth is on
# Any kind of key will do that cert-manager makes, but for server and operator not the curve P-521.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: own
spec:
  tls:
    mode: Secrets
    secrets:
      server: own-server
      peer: own-peer
      operator: own-operator
      # For kubectl quorate ctl.
      client: own-client
