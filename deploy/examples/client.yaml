# An application of the EtcdCluster main: it gets the address from the ConfigMap, and its certificate from the Secret.
apiVersion: batch/v1
kind: Job
metadata:
  name: hello
spec:
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: app
          image: gcr.io/etcd-development/etcd:v3.6.18
          command: [etcdctl, --cacert=/etc/etcd/ca.crt, --cert=/etc/etcd/tls.crt, --key=/etc/etcd/tls.key, put, /app/hello, world]
          env:
            - name: ETCDCTL_ENDPOINTS
              valueFrom: {configMapKeyRef: {name: main-connection, key: endpoints}}
          volumeMounts:
            - {name: etcd, mountPath: /etc/etcd, readOnly: true}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumes:
        - name: etcd
          secret: {secretName: main-client}
