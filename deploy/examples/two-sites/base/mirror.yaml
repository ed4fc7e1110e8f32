# Switchovers and failovers are commits to this file. Each site adds how it reaches both etcds.
apiVersion: quorate.dev/v1alpha1
kind: EtcdMirror
metadata:
  name: dc
spec:
  active: north
  fence: {mode: Roles}
