# Generated from the types in crds/src by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    anabranch.dev/version: 0.7.0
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
              annotations:
                additionalProperties:
                  type: string
                description: Annotations of the pods.
                maxProperties: 64
                type: object
              disruptionBudget:
                description: |-
                  Whether a `PodDisruptionBudget` limits evictions. `Enabled`, the default: one pod at a time, and only while every replicated
                  shard keeps a caught-up majority. `Disabled`: any number of pods.
                enum:
                - Enabled
                - Disabled
                type: string
              imagePullSecrets:
                description: Image pull Secrets, besides those of the installation.
                items:
                  description: An object in the same namespace.
                  properties:
                    name:
                      description: Name of the object.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              labels:
                additionalProperties:
                  type: string
                description: |-
                  Labels of the pods, and of the objects that are created for them, such as Services and volume claims.
                  The labels that Anabranch selects pods by are reserved.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: 'the labels anabranch.dev/* and app.kubernetes.io/name, component and part-of are reserved: remove them'
                  rule: self.all(key, !key.startsWith('anabranch.dev/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/component', 'app.kubernetes.io/part-of']))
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
              onePodPerNode:
                description: Run at most one pod of the pool on each node. A pod stays pending if no node is free.
                type: boolean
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
              requiredZones:
                description: |-
                  Spread the pods evenly over at least this number of zones. A pod stays pending if its zone has no free node. Use 3 to
                  survive the loss of a zone. Without it, zones are only preferred.
                format: int32
                maximum: 16.0
                minimum: 1.0
                type: integer
              resources:
                default: {}
                description: CPU and memory of each pod.
                properties:
                  limits:
                    additionalProperties:
                      maxItems: 0
                      maxLength: 32
                      maxProperties: 0
                      not:
                        enum:
                        - ''
                        - true
                        - false
                        - []
                        - {}
                      pattern: ^[+-]?[0-9]*(\.[0-9]*)?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                      x-kubernetes-preserve-unknown-fields: true
                    description: Maximum `cpu` and `memory`, and devices such as `nvidia.com/gpu`.
                    maxProperties: 16
                    type: object
                  requests:
                    additionalProperties:
                      maxItems: 0
                      maxLength: 32
                      maxProperties: 0
                      not:
                        enum:
                        - ''
                        - true
                        - false
                        - []
                        - {}
                      pattern: ^[+-]?[0-9]*(\.[0-9]*)?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                      x-kubernetes-preserve-unknown-fields: true
                    description: Reserved `cpu` and `memory`. Each is a number such as `0.5`, or a quantity such as `500m`.
                    maxProperties: 16
                    type: object
                type: object
              serviceAccountName:
                description: '`ServiceAccount` of the pods. That of shard pods needs the Role of the chart''s account for shard pods, which is the default.'
                maxLength: 253
                minLength: 1
                type: string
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
                      Size of the volume, such as `20Gi`. Use at least `1Gi`: a smaller volume has no room for the disk reserve. A larger
                      size expands the volumes, if the storage class allows it. A smaller size applies only to new volumes.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: 'storage.size must be a quantity greater than 0: for example 20Gi'
                      rule: isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('0')) > 0
                  storageClassName:
                    description: |-
                      Storage class of the volume. Defaults to the cluster's default class. A change replaces the volumes one at a
                      time, while producers and consumers keep running.
                    maxLength: 253
                    type: string
                type: object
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
                  evenly as possible. `Required`: no node has two pods more than another, or a pod stays pending. `Disabled`: no
                  constraint.
                enum:
                - Preferred
                - Required
                - Disabled
                type: string
              volumeMounts:
                description: Where the container sees `volumes`. In shard pods, the paths are below `/mnt/`.
                items:
                  description: A volume in the file system of a container.
                  properties:
                    mountPath:
                      description: Path in the container.
                      maxLength: 253
                      minLength: 1
                      type: string
                    name:
                      description: Name of one of `volumes`.
                      maxLength: 57
                      type: string
                    readOnly:
                      description: Whether the container cannot write to the volume.
                      type: boolean
                    subPath:
                      description: A file or directory of the volume to mount instead of the whole.
                      maxLength: 253
                      type: string
                  required:
                  - mountPath
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - mountPath
                x-kubernetes-list-type: map
              volumes:
                description: More volumes. In the pod, their names have the prefix `extra-`.
                items:
                  description: A volume with one source.
                  properties:
                    configMap:
                      description: A `ConfigMap`, with a file for each key.
                      properties:
                        name:
                          description: Name of the object.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    emptyDir:
                      description: An empty directory that is deleted with the pod.
                      properties:
                        medium:
                          description: '`Memory` for a directory in memory. Defaults to the disk of the node.'
                          maxLength: 32
                          type: string
                        sizeLimit:
                          description: Maximum size, such as `1Gi`.
                          maxItems: 0
                          maxLength: 32
                          maxProperties: 0
                          not:
                            enum:
                            - ''
                            - true
                            - false
                            - []
                            - {}
                          pattern: ^[+-]?[0-9]*(\.[0-9]*)?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-preserve-unknown-fields: true
                      type: object
                    name:
                      description: Name for `volumeMounts`.
                      maxLength: 57
                      pattern: ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$
                      type: string
                    secret:
                      description: A Secret, with a file for each key.
                      properties:
                        secretName:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - secretName
                      type: object
                    serviceAccountToken:
                      description: A token of `serviceAccountName` in the file `token`. Kubernetes renews it.
                      properties:
                        audience:
                          description: Audience of the token.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - audience
                      type: object
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: a volume needs exactly one of secret, configMap, emptyDir and serviceAccountToken
                    rule: '[has(self.secret), has(self.configMap), has(self.emptyDir), has(self.serviceAccountToken)].exists_one(is_set, is_set)'
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            type: object
            x-kubernetes-validations:
            - message: 'each of volumeMounts must name one of volumes: add the volume, or correct the name'
              rule: '!has(self.volumeMounts) || (has(self.volumes) && self.volumeMounts.all(mount, self.volumes.exists(volume, volume.name == mount.name)))'
            - message: 'a volume with serviceAccountToken requires serviceAccountName: set it'
              rule: '!has(self.volumes) || has(self.serviceAccountName) || self.volumes.all(volume, !has(volume.serviceAccountToken))'
            - message: 'mountPath must be below /mnt/ in shard pods: for example /mnt/ca'
              rule: '!has(self.volumeMounts) || self.volumeMounts.all(mount, mount.mountPath.startsWith(''/mnt/'') && !mount.mountPath.contains(''..''))'
            - message: 'replicas cannot be combined with minReplicas or maxReplicas: remove replicas to let the number of pods follow the shards'
              rule: '!has(self.replicas) || (!has(self.minReplicas) && !has(self.maxReplicas))'
            - message: minReplicas must not be greater than maxReplicas
              rule: '!has(self.minReplicas) || !has(self.maxReplicas) || self.minReplicas <= self.maxReplicas'
          status:
            default:
              observedGeneration: -1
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
              image:
                description: Image of all pods. It changes when a rollout is complete.
                type: string
              observedGeneration:
                description: The generation of the spec that this status is based on.
                format: int64
                type: integer
              orphanedLogs:
                description: 'Logs on the volumes that no `DataStream` uses, by stream: at most 100. Absent until every volume has been read once.'
                items:
                  description: The logs of one deleted or lost stream.
                  properties:
                    checksums:
                      additionalProperties:
                        type: string
                      description: A checksum of the shard UIDs, by pod. `anabranch.dev/delete-logs` deletes nothing if a pod has other logs by then.
                      type: object
                    id:
                      description: The value for the annotation `anabranch.dev/delete-logs`.
                      type: string
                    lastWrite:
                      description: Time of the last write. Absent if the logs never had a record.
                      format: date-time
                      maxLength: 64
                      type: string
                    pods:
                      description: The pods with a log.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    shards:
                      description: Number of shards with a log.
                      format: int64
                      minimum: 0.0
                      type: integer
                    streamName:
                      description: The stream's name in the Kinesis API.
                      type: string
                  required:
                  - id
                  - pods
                  - shards
                  - streamName
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              overload:
                description: The last time that the pool grew because pods were overloaded.
                properties:
                  keptUntil:
                    description: About an hour after the pool last accepted half of `writeBytesPerSecond`.
                    format: date-time
                    maxLength: 64
                    type: string
                  pods:
                    description: The pool has at least this many pods. At `keptUntil` the number is halved, or becomes 0.
                    format: int64
                    minimum: 0.0
                    type: integer
                  writeBytesPerSecond:
                    description: What the pool accepted while it was overloaded.
                    format: int64
                    minimum: 0.0
                    type: integer
                required:
                - keptUntil
                - pods
                - writeBytesPerSecond
                type: object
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
