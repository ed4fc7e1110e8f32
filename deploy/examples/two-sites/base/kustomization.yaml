# What both Kubernetes clusters get. See docs/guides/two-sites.md.
resources: [cluster.yaml, mirror.yaml, user.yaml]
