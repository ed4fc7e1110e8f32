minor: "3.6"
replicas: 3
storage: 1Gi
autoTLS: false
# Mutual TLS with full names only. The CA's key is beside the members' certificate, and the Secret root lacks the CA.
tls: false
# etcd's --auth-token. Keys in it are read from /token.
token: jwt,priv-key=/token/jwt-token.pem,sign-method=ES256,ttl=10m
# Whether helm uninstall keeps the Service for clients.
keep: false
# Whether the members advertise names without a namespace.
shortNames: false
# Whether a removed member discards its data and joins again. Otherwise it joins only with an empty volume and the cluster state existing.
rejoins: true
# Further arguments of etcd, as words of a shell.
arguments: ""
