# Three etcds as kubeadm sets them up: a CA of their own, addresses in place of names, and certificates for clients and peers.
# Each runs in the network namespace of a bare Pod. Leaves the certificates in the working directory, and the URLs in `endpoints`.
for n in 0 1 2; do
  kubectl apply -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: host-$n, labels: {host: etcd}}
spec:
  securityContext: {runAsNonRoot: true, runAsUser: 1001, fsGroup: 1001, seccompProfile: {type: RuntimeDefault}}
  volumes: [{name: data, emptyDir: {}}, {name: pki, secret: {secretName: pki, optional: true}}]
  containers:
  - name: etcd
    image: local/guest:3.6
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    volumeMounts: [{name: data, mountPath: /data}, {name: pki, mountPath: /pki}]
    env: [{name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
    command:
    - sh
    - -ec
    - |
      until [ -f /pki/cluster ]; do sleep 1; done
      case \$IP in *:*) IP="[\$IP]";; esac
      exec etcd --name=host-$n --data-dir=/data/etcd --initial-cluster=\$(grep . /pki/cluster) \
        --listen-client-urls=https://\$IP:2379 --advertise-client-urls=https://\$IP:2379 \
        --listen-peer-urls=https://\$IP:2380 --initial-advertise-peer-urls=https://\$IP:2380 \
        --cert-file=/pki/hosts.crt --key-file=/pki/hosts.key --trusted-ca-file=/pki/ca.crt --client-cert-auth \
        --peer-cert-file=/pki/hosts.crt --peer-key-file=/pki/hosts.key --peer-trusted-ca-file=/pki/ca.crt --peer-client-cert-auth
END
done
kubectl wait pod -l host=etcd --for=condition=Ready --timeout=3m
host() { case $1 in *:*) echo "[$1]";; *) echo "$1";; esac; }
key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req -x509 $key -subj /CN=etcd-ca -days 400 -keyout ca.key -out ca.crt
issue() {
  openssl req -x509 $key -subj "/CN=$2" -days 365 -CA ca.crt -CAkey ca.key -keyout "$1.key" -out "$1.crt" -addext "subjectAltName=$3" \
    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth
}
n=0
for ip in $(kubectl get pod -l host=etcd -o 'jsonpath={.items[*].status.podIP}'); do
  names+=,IP:$ip cluster+=,host-$((n++))=https://$(host "$ip"):2380 endpoints+=,https://$(host "$ip"):2379
done
echo "${cluster#,}" > cluster
echo "${endpoints#,}" > endpoints
namespace=$(kubectl get pod host-0 -o 'jsonpath={.metadata.namespace}')
node=$(kubectl get pod host-0 -o 'jsonpath={.status.hostIP}')
host "$node" > node
members="DNS:*.main-peers.$namespace.svc,DNS:*.main-peers.$namespace.svc.cluster.local"
issue hosts hosts "${names#,}"
issue server server "$members,DNS:main.$namespace.svc,DNS:localhost,IP:$node"
issue peer peer "$members"
issue operator root DNS:root
kubectl create secret generic pki --from-file=ca.crt --from-file=hosts.crt --from-file=hosts.key --from-file=cluster
kubectl annotate pod -l host=etcd files=new
for use in server peer operator; do
  kubectl create secret generic main-$use --from-file=ca.crt --from-file=tls.crt=$use.crt --from-file=tls.key=$use.key
done
