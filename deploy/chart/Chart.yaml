apiVersion: v2
name: quorate
description: Runs etcd clusters on Kubernetes, without ever costing a quorum or an acknowledged write
type: application
version: 0.5.0
appVersion: v0.5.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/quorate/quorate
sources:
  - https://github.com/quorate/quorate
