# `cargo bench --bench ready` compares Quorate with this plain StatefulSet of the same etcd.
# It has no TLS, guard, Secrets or PodDisruptionBudget, and all members start at once. Its readiness probe has the same
# interval as Quorate's, so that both become ready with the same resolution.
apiVersion: v1
kind: Service
metadata: {name: e}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: e}, ports: [{port: 2380}]}
---
apiVersion: v1
kind: Service
metadata: {name: ec}
spec: {selector: {app: e}, ports: [{port: 2379}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: e}
spec:
  serviceName: e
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
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls=http://$(POD).e.$(NAMESPACE).svc:2379
            - --initial-advertise-peer-urls=http://$(POD).e.$(NAMESPACE).svc:2380
            - --initial-cluster=e-0=http://e-0.e.$(NAMESPACE).svc:2380,e-1=http://e-1.e.$(NAMESPACE).svc:2380,e-2=http://e-2.e.$(NAMESPACE).svc:2380
          readinessProbe: {httpGet: {path: /readyz, port: 2381}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
