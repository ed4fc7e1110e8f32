# expect: replicas must be at least 3 for a handover
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: handover-of-one-member
spec:
  replicas: 1
  handover: {goal: Try, clusterID: "7c", endpoints: ["http://a:2379"], peers: ["http://*.a:2380"], voters: 1}
