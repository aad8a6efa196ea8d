# Generated from the types in crds/src by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: shardpools.anabranch.dev
spec:
  group: anabranch.dev
  names:
    categories:
    - anabranch
    kind: ShardPool
    plural: shardpools
    shortNames:
    - dpool
    singular: shardpool
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - description: desired number of pods
      jsonPath: .status.pods
      name: Desired
      type: integer
    - description: number of ready pods
      jsonPath: .status.readyPods
      name: Available
      type: integer
    - description: number of shards in the pool
      jsonPath: .status.shards
      name: Shards
      type: integer
    - jsonPath: .spec.storage.size
      name: Size
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A set of shard pods with persistent volumes: their number, size and placement. Streams refer to it in spec.pool.'
        properties:
          spec:
            description: The desired state of a set of shard pods.
            properties:
              affinity:
                description: The `affinity` of the pods, as in a pod spec.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              maxReplicas:
                description: Maximum number of pods. Defaults to 100. If shards do not fit, the condition `ScalingLimited` reports it.
                format: int64
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: minReplicas and maxReplicas must be between 1 and 1000, and replicas between 0 and 1000
                  rule: self >= 1 && self <= 1000
              minReplicas:
                description: |-
                  Minimum number of pods. Defaults to 1. A stream with three replicas requires
                  three pods, even if the minimum is lower.
                format: int64
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: minReplicas and maxReplicas must be between 1 and 1000, and replicas between 0 and 1000
                  rule: self >= 1 && self <= 1000
              nodeSelector:
                additionalProperties:
                  type: string
                description: Labels that a node must have to run the pods.
                maxProperties: 64
                type: object
              priorityClassName:
                description: Priority class of the pods.
                maxLength: 253
                type: string
              replicas:
                description: |-
                  Fixed number of pods. Without it, the number of pods follows the number of shards, between `minReplicas` and
                  `maxReplicas`. Before the pool shrinks, replicas move to the remaining pods.
                format: int64
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: minReplicas and maxReplicas must be between 1 and 1000, and replicas between 0 and 1000
                  rule: self >= 0 && self <= 1000
              resources:
                default: {}
                description: CPU and memory of each pod.
                properties:
                  limits:
                    additionalProperties:
                      maxLength: 32
                      type: string
                    description: Maximum `cpu` and `memory`.
                    maxProperties: 16
                    type: object
                    x-kubernetes-validations:
                    - message: 'resources must be quantities: for example cpu 500m and memory 1Gi'
                      rule: self.all(name, isQuantity(self[name]))
                  requests:
                    additionalProperties:
                      maxLength: 32
                      type: string
                    description: Reserved `cpu` and `memory`.
                    maxProperties: 16
                    type: object
                    x-kubernetes-validations:
                    - message: 'resources must be quantities: for example cpu 500m and memory 1Gi'
                      rule: self.all(name, isQuantity(self[name]))
                type: object
              shardsPerPod:
                default: 100
                description: |-
                  Replicas of open shards for each pod. More open shards require more pods. Closed shards count only by their bytes.
                  A pod can have more until replicas have moved, and during a reshard.
                format: int64
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: shardsPerPod must be between 1 and 1000
                  rule: self >= 1 && self <= 1000
              storage:
                default:
                  size: 10Gi
                description: Persistent volume of each pod.
                properties:
                  size:
                    default: 10Gi
                    description: |-
                      Size of the volume, such as `20Gi`. Use at least `1Gi`: a smaller volume has no room for the disk reserve. It can be
                      increased if the storage class allows volume expansion, but not decreased.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'storage.size must be a quantity greater than 0: for example 20Gi'
                      rule: isQuantity(self) && quantity(self).compareTo(quantity('0')) > 0
                    - message: 'storage.size cannot shrink: for smaller volumes, create another ShardPool or DataStream'
                      rule: '!isQuantity(self) || !isQuantity(oldSelf) || quantity(self).compareTo(quantity(oldSelf)) >= 0'
                  storageClassName:
                    description: Storage class of the volume. Defaults to the cluster's default class. Immutable.
                    maxLength: 253
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'storage.storageClassName is immutable: for another class, create another ShardPool or DataStream'
                  rule: has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)
              tolerations:
                description: Taints that the pods tolerate.
                items:
                  description: A taint that the pods tolerate, as in the `tolerations` of a pod.
                  properties:
                    effect:
                      description: |-
                        What a taint does to pods that do not tolerate it. `NoSchedule` keeps new pods off the node, `PreferNoSchedule` does so
                        only if another node is available, and `NoExecute` evicts running pods. Defaults to all effects.
                      enum:
                      - NoSchedule
                      - PreferNoSchedule
                      - NoExecute
                      type: string
                    key:
                      description: Key of the taint. Defaults to all keys.
                      type: string
                    operator:
                      default: Equal
                      description: 'How the toleration matches a taint. `Equal`: key and value are equal. `Exists`: the taint has the key, with any value.'
                      enum:
                      - Equal
                      - Exists
                      type: string
                    tolerationSeconds:
                      description: How long a pod stays on the node after a taint with the effect `NoExecute`, in seconds.
                      format: int64
                      type: integer
                    value:
                      description: Value of the taint, for the operator `Equal`.
                      type: string
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              topologySpread:
                default: Preferred
                description: |-
                  How pods are spread over zones and nodes, so that the loss of one does not take a majority of replicas. `Preferred`: as
                  evenly as possible. `Required`: one pod per node; a pod stays pending if no node is free. `Disabled`: no constraint.
                enum:
                - Preferred
                - Required
                - Disabled
                type: string
            type: object
            x-kubernetes-validations:
            - message: 'replicas cannot be combined with minReplicas or maxReplicas: remove replicas to let the number of pods follow the shards'
              rule: '!has(self.replicas) || (!has(self.minReplicas) && !has(self.maxReplicas))'
            - message: minReplicas must not be greater than maxReplicas
              rule: '!has(self.minReplicas) || !has(self.maxReplicas) || self.minReplicas <= self.maxReplicas'
          status:
            description: Observed state of the pool.
            properties:
              conditions:
                description: Conditions of the pool.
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
                        `StorageLow`, `Blocked`, `DataLost` or `ScheduleValid`.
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
              observedGeneration:
                description: The generation of the spec that this status is based on.
                format: int64
                type: integer
              pods:
                default: 0
                description: Desired number of pods.
                format: int64
                minimum: 0.0
                type: integer
              readyPods:
                default: 0
                description: Number of ready pods.
                format: int64
                minimum: 0.0
                type: integer
              selector:
                description: Label selector of the pods, for the `scale` subresource.
                type: string
              shards:
                default: 0
                description: Number of shards in the pool.
                format: int64
                minimum: 0.0
                type: integer
              streams:
                default: 0
                description: Number of streams that use the pool.
                format: int64
                minimum: 0.0
                type: integer
            type: object
        required:
        - spec
        title: ShardPool
        type: object
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.pods
      status: {}
