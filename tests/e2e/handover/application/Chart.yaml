apiVersion: v2
name: application
description: An application that has etcd as a subchart.
version: 1.0.0
dependencies:
  - name: etcd
    version: "*"
    condition: etcd.enabled
