# expect: A cluster with a handover cannot hibernate
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: handover-while-hibernated
spec:
  state: Hibernated
  handover: {goal: Give, clusterID: "7c", peers: ["http://a:2380"], voters: 1}
