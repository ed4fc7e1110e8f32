{{- $domain := ternary "etcd-headless" (printf "etcd-headless.%s.svc.cluster.local" .Release.Namespace) .Values.shortNames }}
{{- $scheme := ternary "https" "http" (or .Values.autoTLS .Values.tls) }}
{{- $clients := ternary "https" "http" .Values.tls }}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
{{- $peers = append $peers (printf "etcd-%d=%s://etcd-%d.%s:2380" . $scheme . $domain) }}
{{- end }}
{{- $known := (lookup "v1" "Secret" .Release.Namespace "etcd").data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: etcd
data:
  etcd-root-password: {{ b64enc "open sesame" }}
  jwt-token.pem: {{ get $known "jwt-token.pem" | default (genPrivateKey "ecdsa" | b64enc) }}
{{- if .Values.tls }}
{{- $ca := genCA "old" 100 }}
{{- $member := genSignedCert "etcd" (list "127.0.0.1") (list (printf "*.%s" $domain) (printf "etcd.%s.svc.cluster.local" .Release.Namespace)) 100 $ca }}
{{- $root := genSignedCert "root" nil nil 100 $ca }}
  ca.crt: {{ b64enc $ca.Cert }}
  ca.key: {{ b64enc $ca.Key }}
  member.pem: {{ b64enc $member.Cert }}
  member-key.pem: {{ b64enc $member.Key }}
---
apiVersion: v1
kind: Secret
metadata:
  name: root
data:
  tls.crt: {{ b64enc $root.Cert }}
  tls.key: {{ b64enc $root.Key }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: etcd
  {{- if .Values.keep }}
  annotations: {helm.sh/resource-policy: keep}
  {{- end }}
spec:
  selector: {app: old-etcd}
  ports: [{name: client, port: 2379, targetPort: client}]
---
apiVersion: v1
kind: Service
metadata:
  name: etcd-headless
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: old-etcd}
  ports: [{name: client, port: 2379}, {name: peer, port: 2380}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  replicas: {{ .Values.replicas }}
  serviceName: etcd-headless
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: old-etcd}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: {{ .Values.storage }}}}
  template:
    metadata:
      labels: {app: old-etcd}
      # So the first upgrade restarts the Pods, whatever it changes.
      annotations: {checksum: {{ quote .Release.IsUpgrade }}}
    spec:
      nodeSelector: {kubernetes.io/os: linux}
      terminationGracePeriodSeconds: 10
      securityContext: {runAsNonRoot: true, runAsUser: 1001, fsGroup: 1001, seccompProfile: {type: RuntimeDefault}}
      volumes:
      - {name: token, secret: {secretName: etcd}}
      containers:
      - name: etcd
        image: local/guest:{{ .Values.minor }}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        resources: {requests: {cpu: 20m, memory: 100Mi}}
        ports: [{name: client, containerPort: 2379}]
        readinessProbe: { {{- ternary "tcpSocket: {" "httpGet: {path: /version, " .Values.tls }}port: 2379}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}, {name: token, mountPath: /token}]
        env:
        - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        {{- if .Values.tls }}
        {{- range list "ETCD" "ETCD_PEER" }}
        - {name: {{ . }}_CLIENT_CERT_AUTH, value: "true"}
        - {name: {{ . }}_TRUSTED_CA_FILE, value: /token/ca.crt}
        - {name: {{ . }}_CERT_FILE, value: /token/member.pem}
        - {name: {{ . }}_KEY_FILE, value: /token/member-key.pem}
        {{- end }}
        {{- else }}
        - {name: ETCD_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: etcd, key: etcd-root-password}}}
        {{- end }}
        - {name: ETCD_DATA_DIR, value: /data/etcd}
        - {name: ETCD_AUTH_TOKEN, value: {{ quote .Values.token }}}
        - {name: ETCD_BCRYPT_COST, value: "4"}
        - {name: ETCD_PEER_AUTO_TLS, value: {{ quote .Values.autoTLS }}}
        - {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $clients }}://0.0.0.0:2379"}
        - {name: ETCD_LISTEN_PEER_URLS, value: "{{ $scheme }}://0.0.0.0:2380"}
        - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "{{ $clients }}://$(ETCD_NAME).{{ $domain }}:2379,{{ $clients }}://etcd.{{ .Release.Namespace }}.svc.cluster.local:2379"}
        - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "{{ $scheme }}://$(ETCD_NAME).{{ $domain }}:2380"}
        - {name: ETCD_INITIAL_CLUSTER, value: {{ join "," $peers | quote }}}
        - {name: ETCD_MAX_TXN_OPS, valueFrom: {configMapKeyRef: {name: etcd, key: operations}}}
        command:
        - sh
        - -ec
        - |
          ask() { etcdctl --endpoints=http://etcd:2379 --dial-timeout=3s --user="root:$ETCD_ROOT_PASSWORD" "$@"; }
          {{- if .Values.rejoins }}
          # A member that was removed wipes its data, and adds itself as a voter.
          if [ -d /data/etcd/member ] && members=$(ask member list) && ! echo "$members" | grep -q "//$ETCD_NAME\."; then
          {{- else }}
          if [ ! -d /data/etcd/member ] && [ "$ETCD_INITIAL_CLUSTER_STATE" = existing ]; then
          {{- end }}
            until added=$(ask member add "$ETCD_NAME" --peer-urls="$ETCD_INITIAL_ADVERTISE_PEER_URLS"); do sleep 1; done
            rm -rf /data/etcd
            eval "export $(echo "$added" | grep ^ETCD_INITIAL_CLUSTER=) ETCD_INITIAL_CLUSTER_STATE=existing"
            until etcd {{ .Values.arguments }}; do sleep 1; done
          fi
          exec etcd {{ .Values.arguments }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd
data:
  operations: "256"
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: etcd
spec:
  podSelector:
    matchLabels: {app: old-etcd}
  ingress:
  - ports: [{port: 2379}, {port: 2380}]
---
# Removes each member that the chart does not have.
apiVersion: batch/v1
kind: Job
metadata:
  name: etcd-pre-upgrade
  annotations: {helm.sh/hook: pre-upgrade}
spec:
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 1001, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: prune
        image: local/guest:{{ .Values.minor }}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        env:
        - {name: ETCD_INITIAL_CLUSTER, value: {{ join "," $peers | quote }}}
        - {name: ETCDCTL_ENDPOINTS, value: "http://etcd:2379"}
        - {name: ETCDCTL_USER, value: root}
        - {name: ETCDCTL_PASSWORD, valueFrom: {secretKeyRef: {name: etcd, key: etcd-root-password}}}
        command: [sh, -ec, 'for id in $(etcdctl member list | grep -v ", etcd-" | cut -d, -f1); do etcdctl member remove $id; done']
