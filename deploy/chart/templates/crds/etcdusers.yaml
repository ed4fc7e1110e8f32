{{- /* generated from crds/ and deploy/chart by `UPDATE_EXPECT=1 cargo test --test it --test helm chart`, do not edit */}}
{{- if .Values.crds.enabled }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    {{- if .Values.crds.keep }}
    helm.sh/resource-policy: keep
    {{- end }}
    kustomize.toolkit.fluxcd.io/substitute: disabled
  name: etcdusers.quorate.dev
  {{- include "quorate.labels" $ }}
spec:
  group: quorate.dev
  names:
    categories:
    - etcd
    kind: EtcdUser
    plural: etcdusers
    shortNames:
    - eu
    singular: etcduser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The EtcdCluster
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Whether the user and its Secret are as the spec says
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: The Secret for the application
      jsonPath: .status.secret
      name: Secret
      type: string
    - description: Healthy, or the reason why not, which kubectl quorate explain describes
      jsonPath: .status.reason
      name: Status
      type: string
    - description: Time since the EtcdUser was created
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: What was seen, and what to do
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A user and a role NAMESPACE/NAME in an etcd cluster, and the Secret NAME-etcd
          with which an application connects as that user.
        externalDocs:
          description: Quorate 0.5
          url: https://github.com/quorate/quorate/blob/main/docs/reference/api.md
        properties:
          spec:
            description: The cluster, and what the application may do there.
            properties:
              clusterRef:
                description: >-
                  The EtcdCluster. Its spec.access must allow this namespace. After an edit the
                  user is removed from the former cluster.
                properties:
                  name:
                    description: Name of the EtcdCluster.
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  namespace:
                    description: "Its namespace. Default: the EtcdUser's namespace."
                    maxLength: 63
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
              password:
                default: false
                description: "Whether the application logs in with a password, as clients of etcd's HTTP gateway must. Its certificate then has no common name. Default: false, and the certificate identifies the user."
                type: boolean
              permissions:
                description: >-
                  The keys that the application may use. Permissions add up, so one may lie
                  within another only if it allows more.
                items:
                  description: A prefix or a single key, and what may be done with it.
                  properties:
                    access:
                      default: ReadWrite
                      description: "Read (get and watch) or ReadWrite (also put and delete). Default: ReadWrite."
                      enum:
                      - Read
                      - ReadWrite
                      type: string
                    key:
                      description: "Exactly this key. Default: none."
                      maxLength: 256
                      nullable: true
                      type: string
                    prefix:
                      description: "All keys that begin with this text. End it with a separator: /shop also covers /shopping. Default: none."
                      maxLength: 256
                      nullable: true
                      type: string
                  type: object
                  x-kubernetes-validations:
                  - message: "a permission needs either a prefix or a key that is not empty. Use one of them, such as prefix: /shop/."
                    rule: "has(self.prefix) ? !has(self.key) && self.prefix != '' : has(self.key) && self.key != ''"
                maxItems: 32
                minItems: 1
                type: array
                x-kubernetes-list-type: atomic
            required:
            - clusterRef
            - permissions
            type: object
          status:
            default:
              observedGeneration: -1
            description: State of the user. Only the operator writes it.
            nullable: true
            properties:
              certificateExpires:
                description: When the certificate in the Secret expires. It is renewed before that.
                nullable: true
                type: string
              clusterID:
                description: >-
                  ID of the etcd cluster in which the user was last seen. Absent while it has no
                  user there.
                nullable: true
                type: string
              conditions:
                description: "Conditions: Ready (the user and its Secret are as the spec says). Present only while true: Reconciling, and Stalled (the user has to act)."
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: The generation that the operator has seen; -1 before the first.
                format: int64
                nullable: true
                type: integer
              reason:
                description: The reason for the current state.
                nullable: true
                type: string
              secret:
                description: Name of the Secret, once it was written.
                nullable: true
                type: string
              sizeBytes:
                description: >-
                  Bytes in the keys and values that its spec lets it write, without older
                  revisions. It is updated when it has changed by a tenth. Absent until such a key was
                  found.
                format: int64
                nullable: true
                type: integer
              summary:
                description: The current state in one sentence.
                nullable: true
                type: string
              user:
                description: "Name of the user and of its role in etcd: NAMESPACE/NAME, and a number such as /2 if certificates of that name were revoked."
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: EtcdUser
        type: object
        x-kubernetes-validations:
        - message: >-
            metadata.name must be at most 63 characters, because it becomes a label. Choose
            a shorter name.
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
{{- end }}
