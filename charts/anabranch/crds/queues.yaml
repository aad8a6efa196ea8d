# Generated from the types in crds/src by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    anabranch.dev/version: 0.7.0
  name: queues.anabranch.dev
spec:
  group: anabranch.dev
  names:
    categories:
    - anabranch
    kind: Queue
    plural: queues
    shortNames:
    - dqueue
    singular: queue
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .spec.stream
      name: Stream
      type: string
    - description: records that wait for a worker
      jsonPath: .status.visible
      name: Visible
      type: integer
    - description: records that were received and not yet acknowledged
      jsonPath: .status.inFlight
      name: In-Flight
      type: integer
    - description: dead letters
      jsonPath: .status.dead
      name: Dead
      type: integer
    - description: age of the oldest record that is visible or in flight
      jsonPath: .status.oldest
      name: Oldest
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .status.queueARN
      name: ARN
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A queue on a data stream. It delivers the records to any number of workers, which acknowledge each record.
        properties:
          spec:
            description: The desired state of a queue.
            properties:
              deadLetters:
                default:
                  enabled: true
                  maxReceiveCount: 6
                description: What happens to a record that is received often and never acknowledged.
                properties:
                  enabled:
                    default: true
                    description: Whether such a record becomes a dead letter. Otherwise it is delivered until it expires.
                    type: boolean
                  maxReceiveCount:
                    default: 6
                    description: 'How often a record is delivered before it becomes a dead letter: 1 to 1000.'
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: deadLetters.maxReceiveCount must be between 1 and 1000
                      rule: self >= 1 && self <= 1000
                type: object
              queueId:
                description: |-
                  The last part of the queue's ARN: 32 lowercase hexadecimal digits. Defaults to the MD5 digest of the queue's name, so
                  the same manifest always gives the same ARN. Immutable.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: 'queueId must be 32 lowercase hexadecimal digits: correct it, or remove it'
                  rule: self.matches('^[0-9a-f]{32}$')
              queueName:
                description: Name of the queue in the Kinesis API, unique in the namespace. Defaults to the object's name. Immutable.
                maxLength: 128
                type: string
                x-kubernetes-validations:
                - message: queueName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                  rule: self.matches('^[a-zA-Z0-9_.-]{1,128}$')
              resourcePolicy:
                description: 'IAM resource policy of the queue, written as an object: which other principals may use it.'
                properties:
                  Statement:
                    description: 'One statement or a list of statements: which principals may perform which actions.'
                    x-kubernetes-preserve-unknown-fields: true
                required:
                - Statement
                type: object
                x-kubernetes-preserve-unknown-fields: true
              startingPosition:
                default:
                  type: Latest
                description: The first records that the queue delivers. Immutable.
                properties:
                  timestamp:
                    description: A time such as `2026-01-31T12:00:00Z`, or a date in UTC. Only with the type `AtTimestamp`.
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: timestamp must be a time since 1970 with Z or an offset, such as 2026-01-31T12:00:00Z, or a date
                      rule: self.matches('^(19[7-9][0-9]|[2-9][0-9]{3})-[0-9]{2}-[0-9]{2}([Tt ][0-9:.,]+([Zz]|[+-][0-9:]+))?$')
                  type:
                    default: Latest
                    description: |-
                      `Latest`: the records that arrive after the queue is ready. `TrimHorizon`: all records of the stream. `AtTimestamp`: the
                      records from `timestamp` on.
                    maxLength: 16
                    pattern: ^((?i:latest|now|end)|(?i:trim[-_ ]?horizon|earliest|start|beginning)|(?i:at[-_ ]?timestamp))$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: startingPosition needs a timestamp with the type AtTimestamp, and none with another type
                  rule: has(self.timestamp) == (has(self.type) && self.type.matches('^(?i:at[-_ ]?timestamp)$'))
                - message: 'startingPosition is immutable: create another Queue'
                  rule: '(has(self.timestamp) ? self.timestamp : '''') == (has(oldSelf.timestamp) ? oldSelf.timestamp : '''') && (has(self.type) && self.type.matches(''^(?i:trim[-_ ]?horizon|earliest|start|beginning)$'')) == (has(oldSelf.type) && oldSelf.type.matches(''^(?i:trim[-_ ]?horizon|earliest|start|beginning)$''))'
              stream:
                description: Name of the `DataStream` object whose records the queue delivers. The stream may have any mode. Immutable.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'stream is immutable: create another object for the other stream'
                  rule: self == oldSelf
              tags:
                additionalProperties:
                  type: string
                description: Tags of the queue in the Kinesis API.
                maxProperties: 50
                type: object
                x-kubernetes-validations:
                - message: tags must have at most 50 entries, keys of 1 to 128 characters that do not start with 'aws:', and values of at most 256 characters
                  rule: self.size() <= 50 && self.all(key, key.size() >= 1 && key.size() <= 128 && !key.startsWith('aws:') && self[key].size() <= 256)
              visibilityTimeout:
                default: 30s
                description: 'How long a received record stays in flight before it is delivered again: `0s` to `12h`, in whole seconds.'
                maxLength: 16
                type: string
                x-kubernetes-validations:
                - message: 'visibilityTimeout must be between 0s and 12h in whole seconds: for example 30s'
                  rule: self != '' && self.matches('^([0-9]{1,9} ?d ?)?([0-9]{1,9} ?h ?)?([0-9]{1,9} ?m(in)? ?)?([0-9]{1,9} ?s ?)?([0-9]{1,9} ?ms ?)?$') && [int('0' + self.find('[0-9]+ ?d').find('[0-9]+')) * 86400000 + int('0' + self.find('[0-9]+ ?h').find('[0-9]+')) * 3600000 + int('0' + self.find('[0-9]+ ?m($|[^s])').find('[0-9]+')) * 60000 + int('0' + self.find('[0-9]+ ?s').find('[0-9]+')) * 1000 + int('0' + self.find('[0-9]+ ?ms').find('[0-9]+')) * 1].all(millis, millis <= 12 * 3600000 && millis % 1000 == 0)
            required:
            - stream
            type: object
            x-kubernetes-validations:
            - message: 'queueName is immutable: create another Queue'
              rule: has(self.queueName) == has(oldSelf.queueName) && (!has(self.queueName) || self.queueName == oldSelf.queueName)
            - message: 'queueId is immutable: create another Queue'
              rule: has(self.queueId) == has(oldSelf.queueId) && (!has(self.queueId) || self.queueId == oldSelf.queueId)
          status:
            default:
              observedGeneration: -1
            description: Observed state of the queue. The figures are measured every 15 seconds, and absent while they are unknown.
            properties:
              conditions:
                description: Conditions of the queue.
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
              dead:
                description: Dead letters, visible or in flight.
                format: int64
                minimum: 0.0
                type: integer
              expired:
                description: Records that expired before their acknowledgement, since the queue began.
                format: int64
                minimum: 0.0
                type: integer
              inFlight:
                description: Records that were received and not yet acknowledged, without dead letters.
                format: int64
                minimum: 0.0
                type: integer
              limits:
                description: The limits of the queue. If one is reached, the condition `Ready` has the reason `LimitReached`.
                properties:
                  inFlight:
                    description: Maximum number of records in flight.
                    format: int64
                    minimum: 0.0
                    type: integer
                  stateBytes:
                    description: Maximum size of the delivery state in bytes.
                    format: int64
                    minimum: 0.0
                    type: integer
                required:
                - inFlight
                - stateBytes
                type: object
              observedGeneration:
                description: The generation of the spec that this status is based on.
                format: int64
                type: integer
              oldest:
                description: Age of the oldest record that is visible or in flight, rounded down, such as `<1m` or `3h`. Absent if there is none.
                type: string
              phase:
                description: 'Lifecycle phase, as in the Kinesis API. `Creating`: the queue delivers nothing yet. `Active`: workers can receive records.'
                enum:
                - Creating
                - Active
                type: string
              queueARN:
                description: The queue's ARN in the Kinesis API.
                type: string
              startingTimestamp:
                description: The position in the stream at which the queue began.
                format: date-time
                maxLength: 64
                type: string
              stateBytes:
                description: Size of the queue's delivery state in bytes. It grows with the records in flight and the dead letters.
                format: int64
                minimum: 0.0
                type: integer
              visible:
                description: Records that wait for a worker.
                format: int64
                minimum: 0.0
                type: integer
            type: object
        required:
        - spec
        title: Queue
        type: object
        x-kubernetes-validations:
        - message: 'the object''s name is too long for a queue name (more than 128 characters): set spec.queueName'
          rule: has(self.spec.queueName) || self.metadata.name.size() <= 128
    selectableFields:
    - jsonPath: .spec.stream
    served: true
    storage: true
    subresources:
      status: {}
