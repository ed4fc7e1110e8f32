# What other projects change without a commit here: their newest versions, and etcd's published images.
name: upstream
on:
  schedule:
    - cron: "29 5 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  versions:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.27"
          cache: false
      - run: .github/check-upstream

  # All other tests build etcd's images from source.
  published-images:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - run: deploy/examples/kind-pipeline
      - name: Run a member of each minor version
        run: |
          for minor in 5 6 7; do
            kubectl apply -f - << END
          apiVersion: quorate.dev/v1alpha1
          kind: EtcdCluster
          metadata: {name: minor-$minor}
          spec: {replicas: 1, version: "3.$minor"}
          END
            kubectl wait "ec/minor-$minor" --for=condition=Ready --timeout=5m
            kubectl exec "minor-$minor-0" --container etcd -- etcdctl put key value
            kubectl exec "minor-$minor-0" --container etcd -- /usr/local/bin/etcdutl version
          done
      - if: failure()
        run: kubectl get ec,pods,events --output wide
