# A namespace that kustomize does not know of by itself.
namespace:
  - kind: FlowSchema
    path: spec/rules/subjects/serviceAccount/namespace
