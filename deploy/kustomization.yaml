# The base for an overlay that sets `images` or `namespace`.
resources: [install.yaml]
configurations: [kustomize-fields.yaml]
