# expect: handover.peers must be URLs
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: handover-peer-with-path
spec:
  handover: {goal: Give, clusterID: "7c", peers: ["http://a:2380/raft"], voters: 1}
