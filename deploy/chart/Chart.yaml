apiVersion: v2
name: quorate
description: Runs etcd clusters on Kubernetes, without ever costing a quorum or an acknowledged write
type: application
version: 0.1.0
appVersion: v0.1.0
kubeVersion: ">=1.34.0-0"
home: https://github.com/quorate/quorate
sources:
  - https://github.com/quorate/quorate
