# Generated from the types in crds/src by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    anabranch.dev/version: 0.7.0
  name: streamconsumers.anabranch.dev
spec:
  group: anabranch.dev
  names:
    categories:
    - anabranch
    kind: StreamConsumer
    plural: streamconsumers
    shortNames:
    - dconsumer
    singular: streamconsumer
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.stream
      name: Stream
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .spec.consumerName
      name: Consumer
      priority: 1
      type: string
    - jsonPath: .status.consumerARN
      name: ARN
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A registered consumer of a data stream. It reads by enhanced fan-out, with dedicated throughput.
        properties:
          spec:
            description: The desired state of an enhanced fan-out consumer.
            properties:
              consumerName:
                description: Name of the consumer in the Kinesis API. Defaults to the object's name. Immutable.
                maxLength: 128
                type: string
                x-kubernetes-validations:
                - message: consumerName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                  rule: self.matches('^[a-zA-Z0-9_.-]{1,128}$')
              resourcePolicy:
                description: 'IAM resource policy of the consumer, written as an object: which other principals may subscribe as this consumer.'
                properties:
                  Statement:
                    description: 'One statement or a list of statements: which principals may perform which actions.'
                    x-kubernetes-preserve-unknown-fields: true
                required:
                - Statement
                type: object
                x-kubernetes-preserve-unknown-fields: true
              stream:
                description: Name of the `DataStream` object that the consumer reads. Immutable.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'stream is immutable: create another object for the other stream'
                  rule: self == oldSelf
              tags:
                additionalProperties:
                  type: string
                description: Tags of the consumer in the Kinesis API.
                maxProperties: 50
                type: object
                x-kubernetes-validations:
                - message: tags must have at most 50 entries, keys of 1 to 128 characters that do not start with 'aws:', and values of at most 256 characters
                  rule: self.size() <= 50 && self.all(key, key.size() >= 1 && key.size() <= 128 && !key.startsWith('aws:') && self[key].size() <= 256)
            required:
            - stream
            type: object
            x-kubernetes-validations:
            - message: 'consumerName is immutable: create another StreamConsumer'
              rule: has(self.consumerName) == has(oldSelf.consumerName) && (!has(self.consumerName) || self.consumerName == oldSelf.consumerName)
          status:
            description: Observed state of the consumer.
            properties:
              conditions:
                description: Conditions of the consumer.
                items:
                  description: One observed condition.
                  properties:
                    lastTransitionTime:
                      description: Time of the last change of `status`.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: 'Human-readable explanation: what happened and what to do.'
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The `metadata.generation` that the condition is based on.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it cannot be determined.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: |-
                        Type of the condition: `Ready`, `Progressing`, `Degraded`, `Valid`, `ScalingLimited`, `MetricsAvailable`, `HotKey`,
                        `StorageLow`, `Blocked`, `DataLost`, `ScheduleValid`, `Reconciled`, `RecoveryNeeded`, `SharedZone`, `BackupCurrent`,
                        `Reconciling` or `Stalled`.
                      maxLength: 316
                      minLength: 1
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              consumerARN:
                description: The consumer's ARN in the Kinesis API.
                type: string
              creationTimestamp:
                description: Time of the registration. It is part of the ARN, in seconds.
                format: date-time
                maxLength: 64
                type: string
              observedGeneration:
                description: The generation of the spec that this status is based on.
                format: int64
                type: integer
              phase:
                default: Creating
                description: |-
                  Lifecycle phase, as in the Kinesis API. `Creating`: the consumer is being registered. `Active`: the consumer can
                  subscribe. `Deleting`: the consumer is being deregistered.
                enum:
                - Creating
                - Active
                - Deleting
                type: string
            type: object
        required:
        - spec
        title: StreamConsumer
        type: object
        x-kubernetes-validations:
        - message: 'the object''s name is too long for a consumer name (more than 128 characters): set spec.consumerName'
          rule: has(self.spec.consumerName) || self.metadata.name.size() <= 128
    selectableFields:
    - jsonPath: .spec.stream
    served: true
    storage: true
    subresources:
      status: {}
