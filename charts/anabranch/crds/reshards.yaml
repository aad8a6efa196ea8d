# Generated from the types in crds/src by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    anabranch.dev/version: 0.7.0
  name: reshards.anabranch.dev
spec:
  group: anabranch.dev
  names:
    categories:
    - anabranch
    kind: Reshard
    plural: reshards
    shortNames:
    - dreshard
    singular: reshard
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.stream
      name: Stream
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .spec.trigger
      name: Trigger
      type: string
    - description: number of finished splits and merges
      jsonPath: .status.operationsDone
      name: Done
      type: integer
    - jsonPath: .spec.split.shardId
      name: Split
      priority: 1
      type: string
    - jsonPath: .spec.merge.shardId
      name: Merge
      priority: 1
      type: string
    - jsonPath: .spec.uniform.targetShardCount
      name: Target
      priority: 1
      type: integer
    - jsonPath: .spec.reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    - jsonPath: .status.finishedAt
      name: Finished
      priority: 1
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'One change of a data stream''s shards: a split, a merge, a new number of equal shards, or new boundaries between shards.'
        properties:
          spec:
            description: 'A requested change of a stream''s shards. Immutable: create another object for another change.'
            properties:
              boundaries:
                description: |-
                  Adds and removes boundaries between shards: many splits and merges at once. Exclusive with `split`, `merge` and
                  `uniform`.
                properties:
                  add:
                    default: []
                    description: 'Hash keys at which a new shard starts: decimal numbers, each inside the range of a shard that is split there.'
                    items:
                      maxLength: 39
                      pattern: ^(0|[1-9][0-9]{0,38})$
                      type: string
                    maxItems: 512
                    type: array
                    x-kubernetes-list-type: atomic
                  remove:
                    default: []
                    description: First hash keys of shards that are merged with the shard before them.
                    items:
                      maxLength: 39
                      pattern: ^(0|[1-9][0-9]{0,38})$
                      type: string
                    maxItems: 512
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
                x-kubernetes-validations:
                - message: boundaries must list hash keys in add, in remove, or in both
                  rule: self.add.size() + self.remove.size() > 0
              merge:
                description: Merges two adjacent shards into one. Exclusive with `split`, `uniform` and `boundaries`.
                properties:
                  adjacentShardId:
                    description: ID of the shard whose hash keys follow directly.
                    maxLength: 20
                    type: string
                    x-kubernetes-validations:
                    - message: 'a shard ID must look like shardId-000000000003: kubectl get shards lists them'
                      rule: self.matches('^shardId-[0-9]{12}$')
                  shardId:
                    description: ID of the shard with the lower hash keys, such as `shardId-000000000003`.
                    maxLength: 20
                    type: string
                    x-kubernetes-validations:
                    - message: 'a shard ID must look like shardId-000000000003: kubectl get shards lists them'
                      rule: self.matches('^shardId-[0-9]{12}$')
                required:
                - adjacentShardId
                - shardId
                type: object
                x-kubernetes-validations:
                - message: merge.adjacentShardId must be the shard directly after merge.shardId, not the same shard
                  rule: self.shardId != self.adjacentShardId
              reason:
                default: 'Manual: requested by this object'
                description: Details of the trigger, such as the caller or the measured load.
                maxLength: 1024
                type: string
              split:
                description: Splits one shard into two. Exclusive with `merge`, `uniform` and `boundaries`.
                properties:
                  hashKey:
                    description: 'First hash key of the second new shard: a decimal number inside the range of the split shard, except its first key.'
                    maxLength: 39
                    type: string
                    x-kubernetes-validations:
                    - message: a hash key must be a decimal number between 0 and 340282366920938463463374607431768211455
                      rule: self.matches('^(0|[1-9][0-9]{0,38})$') && (self.size() < 39 || self <= '340282366920938463463374607431768211455')
                  shardId:
                    description: ID of the shard, such as `shardId-000000000003`.
                    maxLength: 20
                    type: string
                    x-kubernetes-validations:
                    - message: 'a shard ID must look like shardId-000000000003: kubectl get shards lists them'
                      rule: self.matches('^shardId-[0-9]{12}$')
                required:
                - hashKey
                - shardId
                type: object
              stream:
                description: Name of the `DataStream` object whose shards are changed.
                maxLength: 253
                minLength: 1
                type: string
              trigger:
                default: Manual
                description: |-
                  What started the reshard, in one word. `Manual`: a user created this object. `SpecChanged`: `spec.shards` of the
                  `DataStream` changed. `WriteLoadHigh`, `WriteLoadLow`, `WriteLoadUneven`, `ConsumerLag`, `ShardCountOutOfRange` or
                  `Rebalance`: the autoscaler. `Adopted`: it was in progress when an earlier stream of the same name was deleted. Any other word
                  is an action of the Kinesis API, such as `UpdateShardCount`.
                maxLength: 64
                pattern: ^[A-Z][A-Za-z]*$
                type: string
              uniform:
                description: Changes the number of shards, with hash key ranges of equal size. Exclusive with `split`, `merge` and `boundaries`.
                properties:
                  targetShardCount:
                    description: Number of open shards after the reshard.
                    format: int64
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: uniform.targetShardCount must be between 1 and 10000
                      rule: self >= 1 && self <= 10000
                required:
                - targetShardCount
                type: object
            required:
            - stream
            type: object
            x-kubernetes-validations:
            - message: set exactly one of split, merge, uniform and boundaries
              rule: '[has(self.split), has(self.merge), has(self.uniform), has(self.boundaries)].exists_one(is_set, is_set)'
            - message: 'a Reshard is immutable: create another one'
              rule: self == oldSelf
          status:
            description: Progress of the reshard.
            properties:
              conditions:
                description: Conditions of the reshard.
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
              finishedAt:
                description: Finish time.
                format: date-time
                maxLength: 64
                type: string
              message:
                description: Human-readable explanation, for example why the reshard was rejected.
                type: string
              number:
                description: Number of the reshard in the stream, assigned when it starts.
                format: int64
                minimum: 0.0
                type: integer
              observedGeneration:
                description: The generation of the spec that this status is based on.
                format: int64
                type: integer
              operationsDone:
                default: 0
                description: Number of finished splits and merges.
                format: int64
                minimum: 0.0
                type: integer
              phase:
                default: Pending
                description: |-
                  `Pending`: not started, because another reshard of the stream is running. `Running`: splits and merges are in progress.
                  `Done`: finished. `Failed`: rejected or withdrawn, and `message` says why.
                enum:
                - Pending
                - Running
                - Done
                - Failed
                type: string
              running:
                description: Splits and merges in progress.
                items:
                  description: A split or merge in progress.
                  properties:
                    children:
                      description: IDs of the shards that replace them, in the order of their hash keys.
                      items:
                        type: string
                      type: array
                    epoch:
                      description: Number of the operation in the stream. Commands of an operation with an older number are rejected.
                      format: int64
                      minimum: 0.0
                      type: integer
                    parents:
                      description: IDs of the shards that are being closed, in the order of their hash keys.
                      items:
                        type: string
                      type: array
                  required:
                  - children
                  - epoch
                  - parents
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              shardCountBefore:
                description: Number of open shards at the start.
                format: int64
                minimum: 0.0
                type: integer
              startedAt:
                description: Start time.
                format: date-time
                maxLength: 64
                type: string
            type: object
        required:
        - spec
        title: Reshard
        type: object
    selectableFields:
    - jsonPath: .spec.stream
    served: true
    storage: true
    subresources:
      status: {}
