{{- /* generated from crds/ and deploy/chart by `UPDATE_EXPECT=1 cargo test --test it chart -- --include-ignored`, do not edit */}}
{{- if .Values.crds.enabled }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    {{- if .Values.crds.keep }}
    helm.sh/resource-policy: keep
    {{- end }}
    kustomize.toolkit.fluxcd.io/substitute: disabled
  name: etcdrestores.quorate.dev
spec:
  group: quorate.dev
  names:
    categories:
    - etcd
    kind: EtcdRestore
    plural: etcdrestores
    shortNames:
    - er
    singular: etcdrestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The EtcdCluster
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Progress of the restore
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: What the backup holds
      jsonPath: .status.backup.contents
      name: Backup
      type: string
    - description: RestoreDone, or the reason why not, which kubectl quorate explain describes
      jsonPath: .status.reason
      name: Status
      type: string
    - description: Time since the EtcdRestore was created
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: What was seen, and what to do
      jsonPath: .status.summary
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Puts a backup in the place of an etcd cluster's data, once. All members stop
          for it, after the backup was checked.
        properties:
          spec:
            description: "Which backup takes the place of which data. It cannot be changed: create another EtcdRestore."
            properties:
              clusterRef:
                description: The EtcdCluster, in this namespace.
                properties:
                  name:
                    description: Name of the EtcdCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              from:
                description: The backup.
                properties:
                  backupRef:
                    description: "An EtcdBackup, whose store and file are taken. Default: none."
                    nullable: true
                    properties:
                      name:
                        description: Name of the object, in this namespace.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9][-.a-z0-9]*$
                        type: string
                    required:
                    - name
                    type: object
                  file:
                    description: "File name of the backup, as kubectl quorate backups shows it. Default: that of backupRef, or else the newest one."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[^/]+$
                    type: string
                  revision:
                    description: "Revision of etcd whose state is restored, where every change was kept (continuous: true). Default: that of the backup."
                    format: int64
                    minimum: 1.0
                    nullable: true
                    type: integer
                  scheduleRef:
                    description: "An EtcdBackupSchedule, whose store is taken. Default: none."
                    nullable: true
                    properties:
                      name:
                        description: Name of the object, in this namespace.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9][-.a-z0-9]*$
                        type: string
                    required:
                    - name
                    type: object
                  store:
                    description: "A bucket or a volume with backups. Default: none."
                    nullable: true
                    properties:
                      claimName:
                        description: "Name of a PersistentVolumeClaim in this namespace, in place of a bucket. Default: none."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      secretRef:
                        description: "Secret in this namespace with the credentials for the bucket. Its keys are the environment variables of the cloud's own tools, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL; a key ca.crt has the authorities of the bucket's own certificate. With AGE_RECIPIENTS (age1…) backups are encrypted, also on a volume; to restore them takes AGE_IDENTITY. Default: none."
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      url:
                        description: "URL of a bucket, and of a folder in it: s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER. Default: none."
                        maxLength: 1024
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            url must name a bucket, and may name a folder in it. Use one such as
                            s3://backups/etcd, gs://… or az://….
                          rule: self.matches('^(s3|gs|az)://[^/]+(/.*)?$')
                    type: object
                    x-kubernetes-validations:
                    - message: backups are kept in a bucket or on a volume. Set either url or claimName.
                      rule: has(self.url) != has(self.claimName)
                    - message: a bucket needs credentials. Set secretRef together with url.
                      rule: "!has(self.url) || has(self.secretRef)"
                  time:
                    description: "The same by its time, such as 2026-12-24T14:03:00Z. Default: that of the backup."
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: time must name the day and the zone. Use one such as 2026-12-24T14:03:00Z.
                      rule: self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9:.]+(Z|[+-][0-9:]+)$')
                type: object
                x-kubernetes-validations:
                - message: from names one source. Use exactly one of backupRef, scheduleRef and store.
                  rule: "[has(self.backupRef), has(self.scheduleRef), has(self.store)].filter(set, set).size() == 1"
                - message: from names one state. Use one of file, revision and time.
                  rule: "[has(self.file), has(self.revision), has(self.time)].filter(set, set).size() <= 1"
              givesUp:
                description: >-
                  The cluster's present ID, from its status.clusterID, as your word that its data
                  may go. Their volumes are kept. The restored cluster has another ID, so the same
                  EtcdRestore, created again, is rejected.
                maxLength: 16
                minLength: 1
                type: string
            required:
            - clusterRef
            - from
            - givesUp
            type: object
          status:
            default:
              observedGeneration: -1
            description: State of the restore. Only the operator writes it.
            nullable: true
            properties:
              backup:
                description: The backup that has passed the check. Exactly this one is restored.
                nullable: true
                properties:
                  checked:
                    description: When it passed the check.
                    type: string
                  contents:
                    description: Revision, number of keys and size.
                    type: string
                  file:
                    description: Its file, unless a revision or a time was asked for.
                    nullable: true
                    type: string
                  revision:
                    description: Its revision, if a revision or a time was asked for.
                    format: int64
                    nullable: true
                    type: integer
                  store:
                    description: Where it is kept.
                    properties:
                      claimName:
                        description: "Name of a PersistentVolumeClaim in this namespace, in place of a bucket. Default: none."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      secretRef:
                        description: "Secret in this namespace with the credentials for the bucket. Its keys are the environment variables of the cloud's own tools, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL; a key ca.crt has the authorities of the bucket's own certificate. With AGE_RECIPIENTS (age1…) backups are encrypted, also on a volume; to restore them takes AGE_IDENTITY. Default: none."
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      url:
                        description: "URL of a bucket, and of a folder in it: s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER. Default: none."
                        maxLength: 1024
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            url must name a bucket, and may name a folder in it. Use one such as
                            s3://backups/etcd, gs://… or az://….
                          rule: self.matches('^(s3|gs|az)://[^/]+(/.*)?$')
                    type: object
                    x-kubernetes-validations:
                    - message: backups are kept in a bucket or on a volume. Set either url or claimName.
                      rule: has(self.url) != has(self.claimName)
                    - message: a bucket needs credentials. Set secretRef together with url.
                      rule: "!has(self.url) || has(self.secretRef)"
                required:
                - checked
                - contents
                - store
                type: object
              conditions:
                description: "Conditions: Ready (the backup is restored). Present only while true: Reconciling, and Stalled (the user has to act)."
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
              phase:
                description: "Progress of the restore: Checking (the cluster still runs), Stopping, Restoring, and in the end Complete, Rejected (nothing was changed) or Failed."
                enum:
                - Checking
                - Stopping
                - Restoring
                - Complete
                - Rejected
                - Failed
                nullable: true
                type: string
              reason:
                description: The reason for the current state.
                nullable: true
                type: string
              summary:
                description: The current state in one sentence.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: EtcdRestore
        type: object
        x-kubernetes-validations:
        - message: >-
            spec of an EtcdRestore cannot change, because it happens once. Create another
            EtcdRestore.
          rule: "!has(oldSelf.spec) || self.spec == oldSelf.spec"
        - message: >-
            metadata.name must be at most 63 characters, because it becomes a label. Choose
            a shorter name.
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
{{- end }}
