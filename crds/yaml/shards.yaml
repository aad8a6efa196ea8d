# Generated from the types in crds/src by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    anabranch.dev/version: 0.7.0
  name: shards.anabranch.dev
spec:
  group: anabranch.dev
  names:
    categories:
    - anabranch
    kind: Shard
    plural: shards
    shortNames:
    - dshard
    singular: shard
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.shardId
      name: Shard
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - description: share of all hash keys
      jsonPath: .status.share
      name: Share
      type: string
    - jsonPath: .status.leader
      name: Leader
      type: string
    - jsonPath: .spec.streamName
      name: Stream
      priority: 1
      type: string
    - jsonPath: .spec.parents
      name: Parents
      priority: 1
      type: string
    - jsonPath: .spec.hashKeyRange.start
      name: Start
      priority: 1
      type: string
    - jsonPath: .spec.hashKeyRange.end
      name: End
      priority: 1
      type: string
    - jsonPath: .status.voters
      name: Voters
      priority: 1
      type: string
    - jsonPath: .status.closedAt
      name: Closed
      priority: 1
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'One shard of a data stream: its hash key range, parents and replicas. Written by the operator: to split or merge shards, create a Reshard.'
        properties:
          spec:
            description: A shard, and the desired pods of its replicas.
            properties:
              archive:
                description: Set if the shard is closed and the bucket has all its records. It then has no replicas.
                properties:
                  closedAt:
                    description: Like `status.closedAt`. Only a restore sets it, and writes the status later.
                    format: date-time
                    maxLength: 64
                    type: string
                  endIndex:
                    description: The index after the last log entry.
                    format: int64
                    minimum: 0.0
                    type: integer
                  expiredBefore:
                    description: Records that arrived earlier have expired, also if the retention period was raised since.
                    format: date-time
                    maxLength: 64
                    type: string
                  lastArrival:
                    description: Arrival time of the last log entry.
                    format: date-time
                    maxLength: 64
                    type: string
                  openedAt:
                    description: Like `status.openedAt`. Only a restore sets it.
                    format: date-time
                    maxLength: 64
                    type: string
                  records:
                    description: The number of records that the shard has accepted.
                    format: int64
                    minimum: 0.0
                    type: integer
                  startIndex:
                    description: Earlier log entries have expired. Equal to `endIndex` if no record is left.
                    format: int64
                    minimum: 0.0
                    type: integer
                required:
                - endIndex
                - expiredBefore
                - lastArrival
                - records
                - startIndex
                type: object
              created:
                description: |-
                  Creation time that is part of the shard's sequence numbers. Later than that of its parents. Immutable once the shard
                  is closed.
                format: date-time
                maxLength: 64
                type: string
              epoch:
                default: 0
                description: |-
                  Number of the last split or merge that changed the shard. It only increases, and requests with an older number are
                  rejected.
                format: int64
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: epoch can only increase, so that an older operation cannot undo a newer one
                  rule: self >= oldSelf
              hashKeyRange:
                description: Hash key range of the shard. Immutable.
                properties:
                  end:
                    description: 'Last hash key: a decimal number between 0 and 2^128 - 1.'
                    maxLength: 39
                    type: string
                    x-kubernetes-validations:
                    - message: a hash key must be a decimal number between 0 and 340282366920938463463374607431768211455
                      rule: self.matches('^(0|[1-9][0-9]{0,38})$') && (self.size() < 39 || self <= '340282366920938463463374607431768211455')
                  start:
                    description: 'First hash key: a decimal number between 0 and 2^128 - 1.'
                    maxLength: 39
                    type: string
                    x-kubernetes-validations:
                    - message: a hash key must be a decimal number between 0 and 340282366920938463463374607431768211455
                      rule: self.matches('^(0|[1-9][0-9]{0,38})$') && (self.size() < 39 || self <= '340282366920938463463374607431768211455')
                required:
                - end
                - start
                type: object
                x-kubernetes-validations:
                - message: hashKeyRange.start must not be greater than hashKeyRange.end
                  rule: self.start.size() < self.end.size() || (self.start.size() == self.end.size() && self.start <= self.end)
                - message: 'this field of a Shard is immutable: to split or merge shards, create a Reshard'
                  rule: self == oldSelf
              parents:
                default: []
                description: |-
                  IDs of the parent shards: none, the shard that was split, or the two shards that were merged, in the order of their
                  hash keys. Immutable.
                items:
                  maxLength: 20
                  type: string
                maxItems: 2
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: parents must be empty, the shard that was split, or the two shards that were merged
                  rule: self.all(parent, parent.matches('^shardId-[0-9]{12}$')) && (self.size() < 2 || self[0] != self[1])
                - message: 'this field of a Shard is immutable: to split or merge shards, create a Reshard'
                  rule: self == oldSelf
              pool:
                description: The `ShardPool` that runs the shard. Replicas on the pods of another pool move to this one.
                maxLength: 253
                minLength: 1
                type: string
              replicas:
                default: []
                description: The desired pods, one for each replica. After a change, replicas move one at a time.
                items:
                  maxLength: 253
                  type: string
                maxItems: 7
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: replicas must list at most 7 pods, each pod once
                  rule: self.all(pod, pod.size() > 0 && self.exists_one(other, other == pod))
              shardId:
                description: ID of the shard in the Kinesis API, such as `shardId-000000000003`. A stream never uses an ID twice. Immutable.
                maxLength: 20
                type: string
                x-kubernetes-validations:
                - message: 'a shard ID must look like shardId-000000000003: kubectl get shards lists them'
                  rule: self.matches('^shardId-[0-9]{12}$')
                - message: 'this field of a Shard is immutable: to split or merge shards, create a Reshard'
                  rule: self == oldSelf
              stream:
                description: The `DataStream` object that the shard belongs to. Immutable.
                maxLength: 253
                type: string
                x-kubernetes-validations:
                - message: 'this field of a Shard is immutable: to split or merge shards, create a Reshard'
                  rule: self == oldSelf
              streamName:
                description: The stream's name in the Kinesis API. Immutable.
                maxLength: 128
                type: string
                x-kubernetes-validations:
                - message: streamName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'
                  rule: self.matches('^[a-zA-Z0-9_.-]{1,128}$')
                - message: 'this field of a Shard is immutable: to split or merge shards, create a Reshard'
                  rule: self == oldSelf
              streamUid:
                description: Unique ID of the stream, 32 hexadecimal digits. A later stream with the same name has another one. Immutable.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: a UID must be 32 lowercase hexadecimal digits
                  rule: self.matches('^[0-9a-f]{32}$')
                - message: 'this field of a Shard is immutable: to split or merge shards, create a Reshard'
                  rule: self == oldSelf
              uid:
                description: Unique ID of the shard, 32 hexadecimal digits. It is stored with the records. Immutable.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: a UID must be 32 lowercase hexadecimal digits
                  rule: self.matches('^[0-9a-f]{32}$')
                - message: 'this field of a Shard is immutable: to split or merge shards, create a Reshard'
                  rule: self == oldSelf
            required:
            - created
            - hashKeyRange
            - pool
            - shardId
            - stream
            - streamName
            - streamUid
            - uid
            type: object
          status:
            default:
              phase: Creating
            description: Observed state of the shard.
            properties:
              closedAt:
                description: When the shard was closed. From then on, its children accept the writes.
                format: date-time
                maxLength: 64
                type: string
              conditions:
                description: Conditions of the shard.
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
              endingSequenceNumber:
                description: Sequence number after the last record of a closed shard.
                maxLength: 128
                type: string
              lastArrival:
                description: Arrival time of the last record of a closed shard. The shard expires one retention period later.
                format: date-time
                maxLength: 64
                type: string
              leader:
                description: The pod with the leader replica.
                type: string
              learners:
                description: Pods with a replica that is still copying records and does not vote yet.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              observedGeneration:
                description: The generation of the spec that this status is based on.
                format: int64
                type: integer
              openedAt:
                description: When the shard started to accept writes.
                format: date-time
                maxLength: 64
                type: string
              phase:
                default: Creating
                description: |-
                  Lifecycle phase. `Creating`: the replicas are being created. `Open`: the shard accepts writes. `Sealing`: the shard is being
                  closed and its children created. `Closed`: the shard can be read until its last record expires. `Expired`: all records
                  have expired and the shard is about to be deleted.
                enum:
                - Creating
                - Open
                - Sealing
                - Closed
                - Expired
                type: string
              share:
                description: Share of all hash keys, such as `25%`.
                type: string
              voters:
                description: Pods with a voting replica.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        title: Shard
        type: object
        x-kubernetes-validations:
        - message: created is immutable once the shard is closed, because its sequence numbers contain it
          rule: self.spec.created == oldSelf.spec.created || !has(oldSelf.status) || !has(oldSelf.status.closedAt)
    selectableFields:
    - jsonPath: .spec.stream
    - jsonPath: .spec.pool
    served: true
    storage: true
    subresources:
      status: {}
