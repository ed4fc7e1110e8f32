# `cargo bench --bench throughput` compares Quorate with this plain StatefulSet of the same etcd, with the certificates and the
# requests of an EtcdCluster `main`, and otherwise etcd's defaults.
apiVersion: v1
kind: Service
metadata: {name: main-peers}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: e}, ports: [{port: 2380}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: main}
spec:
  serviceName: main-peers
  podManagementPolicy: Parallel
  replicas: 3
  selector: {matchLabels: {app: e}}
  template:
    metadata: {labels: {app: e}}
    spec:
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: e}}}
      containers:
        - name: etcd
          image: gcr.io/etcd-development/etcd:v3.6.18
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          command:
            - /usr/local/bin/etcd
            - --name=$(POD)
            - --data-dir=/data/etcd
            - --listen-client-urls=https://0.0.0.0:2379
            - --listen-peer-urls=https://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls=https://$(POD).main-peers.$(NAMESPACE).svc:2379
            - --initial-advertise-peer-urls=https://$(POD).main-peers.$(NAMESPACE).svc:2380
            - --initial-cluster=main-0=https://main-0.main-peers.$(NAMESPACE).svc:2380,main-1=https://main-1.main-peers.$(NAMESPACE).svc:2380,main-2=https://main-2.main-peers.$(NAMESPACE).svc:2380
            - --client-cert-auth=true
            - --cert-file=/tls/$(POD)/server.crt
            - --key-file=/tls/$(POD)/server.key
            - --trusted-ca-file=/tls/$(POD)/client-ca.crt
            - --peer-client-cert-auth=true
            - --peer-cert-file=/tls/$(POD)/peer.crt
            - --peer-key-file=/tls/$(POD)/peer.key
            - --peer-trusted-ca-file=/tls/$(POD)/peer-ca.crt
          resources: {requests: {cpu: 100m, memory: 256Mi}}
          readinessProbe: {httpGet: {path: /readyz, port: 2381}, periodSeconds: 1}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tls-0, mountPath: /tls/main-0}
            - {name: tls-1, mountPath: /tls/main-1}
            - {name: tls-2, mountPath: /tls/main-2}
      volumes:
        - {name: tls-0, secret: {secretName: main-0-tls}}
        - {name: tls-1, secret: {secretName: main-1-tls}}
        - {name: tls-2, secret: {secretName: main-2-tls}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
