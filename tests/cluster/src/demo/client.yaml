apiVersion: v1
kind: Pod
metadata:
  name: client-of-CLUSTER
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: etcdctl
      image: IMAGE
      # The image has no `sleep`. This waits for a value on its input, and never gets one.
      command: [etcdctl, put, unused]
      stdin: true
      env:
        - name: ETCDCTL_ENDPOINTS
          valueFrom: {configMapKeyRef: {name: CLUSTER-connection, key: endpoints}}
        - {name: ETCDCTL_CACERT, value: /etc/etcd/ca.crt}
        - {name: ETCDCTL_CERT, value: /etc/etcd/tls.crt}
        - {name: ETCDCTL_KEY, value: /etc/etcd/tls.key}
      volumeMounts:
        - {name: etcd, mountPath: /etc/etcd, readOnly: true}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
  volumes:
    - name: etcd
      secret: {secretName: CLUSTER-client}
