# Moves one member of the EtcdCluster main to a new volume: a new member joins, then the old one leaves. It can stay in Git: once
# no member has this ID, it is complete and does nothing, also if it or the cluster is created again.
apiVersion: quorate.dev/v1alpha1
kind: EtcdMemberReplacement
metadata:
  name: main-2-disk
spec:
  clusterRef:
    name: main
  # kubectl get ec main -o jsonpath='{.status.members[?(@.name=="main-2")].memberID}'
  memberID: "91bc3c398fb3c146"
