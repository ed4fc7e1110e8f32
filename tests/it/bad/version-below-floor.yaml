# expect: version 3.5.32 has known bugs that lose data or allow unauthorized access. Use 3.5.37 or newer.
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata:
  name: version-below-floor
spec:
  version: 3.5.32
