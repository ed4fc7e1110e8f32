# What both Kubernetes clusters get. See docs/two-sites.md.
resources: [cluster.yaml, mirror.yaml, user.yaml]
