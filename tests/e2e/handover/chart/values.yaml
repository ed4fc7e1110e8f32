minor: "3.6"
replicas: 3
storage: 1Gi
autoTLS: false
# etcd's --auth-token. Keys in it are read from /token.
token: jwt,priv-key=/token/jwt-token.pem,sign-method=ES256,ttl=10m
