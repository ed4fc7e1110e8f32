# Patroni with its own prefix. Only its settings for etcd are shown.
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata:
  name: shop-db
spec:
  clusterRef: {name: main}
  # Patroni's keys are below /service/SCOPE/.
  permissions: [{prefix: /service/shop-db/}]
  password: true
---
apiVersion: v1
kind: Pod
metadata:
  name: shop-db
spec:
  containers:
    - name: patroni
      image: registry.example/patroni
      env:
        - {name: PATRONI_SCOPE, value: shop-db}
        # So that Patroni stays with the Service, and does not follow the member list.
        - {name: PATRONI_ETCD3_USE_PROXIES, value: "true"}
        # Not as a URL: with one, Patroni ignores the user and the password below.
        - {name: PATRONI_ETCD3_PROTOCOL, value: https}
        - name: PATRONI_ETCD3_HOST
          valueFrom: {secretKeyRef: {name: shop-db-etcd, key: host}}
        # For a cluster with access.gateway: OwnPort. Without that field the key is port.
        - name: PATRONI_ETCD3_PORT
          valueFrom: {secretKeyRef: {name: shop-db-etcd, key: gatewayPort}}
        - name: PATRONI_ETCD3_USERNAME
          valueFrom: {secretKeyRef: {name: shop-db-etcd, key: username}}
        - name: PATRONI_ETCD3_PASSWORD
          valueFrom: {secretKeyRef: {name: shop-db-etcd, key: password}}
        - {name: PATRONI_ETCD3_CACERT, value: /etc/etcd/ca.crt}
        - {name: PATRONI_ETCD3_CERT, value: /etc/etcd/tls.crt}
        - {name: PATRONI_ETCD3_KEY, value: /etc/etcd/tls.key}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts:
        - {name: etcd, mountPath: /etc/etcd, readOnly: true}
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  volumes:
    - name: etcd
      secret: {secretName: shop-db-etcd}
