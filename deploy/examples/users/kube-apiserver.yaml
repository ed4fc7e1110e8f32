# A kube-apiserver with its own prefix of a shared etcd. Only its settings for etcd are shown.
apiVersion: quorate.dev/v1alpha1
kind: EtcdUser
metadata:
  name: tenant-a
spec:
  clusterRef: {name: main}
  permissions:
    - prefix: /tenant-a/
    # It watches this key, in which apiservers note their compactions.
    - {key: compact_rev_key, access: Read}
---
apiVersion: v1
kind: Pod
metadata:
  name: tenant-a
spec:
  containers:
    - name: kube-apiserver
      image: registry.k8s.io/kube-apiserver:v1.34.0
      command: [kube-apiserver]
      args:
        - --etcd-servers=$(ENDPOINTS)
        - --etcd-prefix=/tenant-a
        - --etcd-cafile=/etc/etcd/ca.crt
        - --etcd-certfile=/etc/etcd/tls.crt
        - --etcd-keyfile=/etc/etcd/tls.key
        # Only root may compact. The members do it, as spec.compaction says.
        - --etcd-compaction-interval=0
      env:
        - name: ENDPOINTS
          valueFrom: {secretKeyRef: {name: tenant-a-etcd, key: endpoints}}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts:
        - {name: etcd, mountPath: /etc/etcd, readOnly: true}
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  volumes:
    - name: etcd
      secret: {secretName: tenant-a-etcd}
