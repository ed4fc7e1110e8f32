{{- $domain := printf "etcd-headless.%s.svc.cluster.local" .Release.Namespace }}
{{- $scheme := ternary "https" "http" .Values.autoTLS }}
{{- $known := (lookup "v1" "Secret" .Release.Namespace "etcd").data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: etcd
data:
  etcd-root-password: {{ b64enc "open sesame" }}
  jwt-token.pem: {{ get $known "jwt-token.pem" | default (genPrivateKey "ecdsa" | b64enc) }}
---
apiVersion: v1
kind: Service
metadata:
  name: etcd
  annotations: {helm.sh/resource-policy: keep}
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
    spec:
      terminationGracePeriodSeconds: 10
      securityContext: {runAsNonRoot: true, runAsUser: 1001, fsGroup: 1001, seccompProfile: {type: RuntimeDefault}}
      volumes:
      - {name: token, secret: {secretName: etcd}}
      containers:
      - name: etcd
        image: local/guest:{{ .Values.minor }}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        ports: [{name: client, containerPort: 2379}]
        readinessProbe: {httpGet: {path: /version, port: 2379}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}, {name: token, mountPath: /token}]
        env:
        - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: ETCD_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: etcd, key: etcd-root-password}}}
        - {name: ETCD_DATA_DIR, value: /data/etcd}
        - {name: ETCD_AUTH_TOKEN, value: {{ quote .Values.token }}}
        - {name: ETCD_BCRYPT_COST, value: "4"}
        - {name: ETCD_PEER_AUTO_TLS, value: {{ quote .Values.autoTLS }}}
        - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
        - {name: ETCD_LISTEN_PEER_URLS, value: "{{ $scheme }}://0.0.0.0:2380"}
        - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(ETCD_NAME).{{ $domain }}:2379,http://etcd.{{ .Release.Namespace }}.svc.cluster.local:2379"}
        - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "{{ $scheme }}://$(ETCD_NAME).{{ $domain }}:2380"}
        - {name: ETCD_INITIAL_CLUSTER, value: "{{ range until 3 }}{{ if . }},{{ end }}etcd-{{ . }}={{ $scheme }}://etcd-{{ . }}.{{ $domain }}:2380{{ end }}"}
        command:
        - sh
        - -ec
        - |
          ask() { etcdctl --endpoints=http://etcd:2379 --dial-timeout=3s --user="root:$ETCD_ROOT_PASSWORD" "$@"; }
          # A member that was removed wipes its data, and adds itself as a voter.
          if [ -d /data/etcd/member ] && members=$(ask member list) && ! echo "$members" | grep -q "//$ETCD_NAME\."; then
            until added=$(ask member add "$ETCD_NAME" --peer-urls="$ETCD_INITIAL_ADVERTISE_PEER_URLS"); do sleep 1; done
            rm -r /data/etcd
            eval "export $(echo "$added" | grep ^ETCD_INITIAL_CLUSTER=) ETCD_INITIAL_CLUSTER_STATE=existing"
            until etcd; do sleep 1; done
          fi
          exec etcd
