# Objects that the API server accepts and refuses, with the error messages. The unit tests check this table with the CEL
# implementation of kube, the chart tests with a real API server.
#
#   kind     kind of the object
#   name     name of the object, if it matters
#   spec     the spec to apply
#   old      the spec before an update
#   status   the status before and after an update
#   refused  part of the error message; without it, the object is accepted
#   by       schema: the message is from Kubernetes' schema validation, not from a rule of the CRD
- {kind: DataStream, spec: {}}
- kind: DataStream
  spec:
    streamName: Orders_2.eu
    mode: OnDemand
    shards: 12
    retention: 168h
    maxRecordSize: 4Mi
    warmThroughputMiBps: 100
    recordDistribution: Auto
    shardLevelMetrics: [IncomingBytes, IteratorAgeMilliseconds]
    shardLimits: {writeBytesPerSecond: 8Mi, writeRecordsPerSecond: 5000, readBytesPerSecond: Unlimited, readCallsPerSecond: 1k}
    replication: {factor: 5}
    durability: Memory
    autoscaling: {minShards: 2, maxShards: 64, behavior: {scaleUp: {stabilizationWindowSeconds: 30}}}
    podTemplate:
      storage: {size: 20Gi, storageClassName: fast}
      resources: {requests: {cpu: 500m, memory: 1Gi}}
      affinity: {nodeAffinity: {}}
    encryption: {keyId: alias/orders}
    tags: {team: shop}
    resourcePolicy: {Version: "2012-10-17", Statement: []}
    deletionPolicy: Delete
- {kind: DataStream, spec: {streamName: a b}, refused: "streamName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"}
- {kind: DataStream, spec: {streamName: ""}, refused: "streamName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"}
- kind: DataStream
  name: a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789
  spec: {}
  refused: "the object's name is too long for a stream name (more than 128 characters): set spec.streamName"
- {kind: DataStream, old: {streamName: a}, spec: {streamName: b}, refused: "streamName is immutable: create another DataStream and move the producers to it"}
- {kind: DataStream, old: {streamName: a}, spec: {}, refused: "streamName is immutable: create another DataStream and move the producers to it"}
- {kind: DataStream, old: {}, spec: {streamName: b}, refused: "streamName is immutable: create another DataStream and move the producers to it"}
- {kind: DataStream, old: {streamName: a, shards: 1}, spec: {streamName: a, shards: 2}}
- {kind: DataStream, spec: {shards: 0}, refused: shards must be between 1 and 10000}
- {kind: DataStream, spec: {shards: 10001}, refused: shards must be between 1 and 10000}
- {kind: DataStream, spec: {shards: 10000}}
- {kind: DataStream, spec: {retention: 1h}}
- {kind: DataStream, old: {retention: 1h}, spec: {}}
- {kind: DataStream, spec: {retention: 59m}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, spec: {retention: 8761h}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, spec: {retention: 0d}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, spec: {retention: 366d}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, old: {retention: 365d}, spec: {}, refused: "spec.retention is missing, and the default of 24h would delete older records: write the retention that you want"}
- {kind: DataStream, old: {retention: 1d1h}, spec: {}, refused: "spec.retention is missing, and the default of 24h would delete older records: write the retention that you want"}
- {kind: DataStream, old: {retention: 365d}, spec: {retention: 24h}}
- {kind: DataStream, old: {retention: 24h}, spec: {}}
- {kind: DataStream, old: {retention: 1440 min}, spec: {}}
- {kind: DataStream, spec: {retention: 07d}}
- {kind: DataStream, spec: {retention: 1w}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, spec: {retention: 1d}}
- {kind: DataStream, spec: {retention: 7d}}
- {kind: DataStream, spec: {retention: 365d}}
- {kind: DataStream, spec: {retention: 24h30m}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, spec: {retention: 8760h}}
- {kind: DataStream, spec: {retention: 1d12h}}
- {kind: DataStream, spec: {retention: 1440 min}}
- {kind: DataStream, spec: {retention: 365d1h}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, spec: {retention: 12h1d}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, spec: {retention: "86400"}, refused: "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d"}
- {kind: DataStream, spec: {localRetention: 60s}}
- {kind: DataStream, spec: {localRetention: 100s}}
- {kind: DataStream, spec: {localRetention: 59s}, refused: "localRetention must be between 1m and 99999d: for example 30m or 6h"}
- {kind: DataStream, spec: {localRetention: 6h}}
- {kind: DataStream, spec: {localRetention: 7d}}
- {kind: DataStream, spec: {localRetention: 0s}, refused: "localRetention must be between 1m and 99999d: for example 30m or 6h"}
- {kind: DataStream, spec: {localRetention: 500ms}, refused: "localRetention must be between 1m and 99999d: for example 30m or 6h"}
- {kind: DataStream, spec: {localRetention: 1h30m}}
- {kind: DataStream, spec: {localRetention: 100000s}}
- {kind: DataStream, spec: {maxSize: 50Gi}}
- {kind: DataStream, spec: {format: {type: Protobuf, schemas: orders, message: shop.Order}}}
- {kind: DataStream, spec: {format: {type: Avro, framing: Container}}}
- {kind: DataStream, spec: {format: {type: Json, framing: Glue}}}
- {kind: DataStream, spec: {format: {type: Avro, framing: Glue, registry: {region: eu-west-1}}}}
- {kind: DataStream, spec: {format: {type: Avro, framing: Confluent, registry: {url: "https://registry", credentials: registry}}}}
- kind: DataStream
  spec: {format: {type: Json}}
  refused: "Json needs the framing Glue or Confluent, and only Avro has SingleObject and Container: plain JSON needs no format"
- kind: DataStream
  spec: {format: {type: Protobuf, framing: SingleObject, schemas: orders}}
  refused: "Json needs the framing Glue or Confluent, and only Avro has SingleObject and Container: plain JSON needs no format"
- kind: DataStream
  spec: {format: {type: Avro}}
  refused: "the format needs schemas: set schemas to the name of a ConfigMap, or set registry"
- kind: DataStream
  spec: {format: {type: Avro, schemas: orders, message: shop.Order}}
  refused: "message requires the type Protobuf: for Avro, set file"
- kind: DataStream
  spec: {format: {type: Avro, registry: {url: "https://registry"}}}
  refused: "registry needs the framing Confluent and a url, or the framing Glue and a region; a url for Glue also needs credentials"
- kind: DataStream
  spec: {format: {type: Avro, framing: Glue, registry: {region: eu-west-1, url: "https://other"}}}
  refused: "registry needs the framing Confluent and a url, or the framing Glue and a region; a url for Glue also needs credentials"
- kind: DataStream
  spec: {format: {type: Avro, framing: Confluent, registry: {url: "https://me:secret@registry"}}}
  refused: "url must begin with http:// or https://, and have no password: put that into the Secret of credentials"
- kind: DataStream
  spec: {format: {type: Avro, framing: Glue, registry: {region: a.b/c}}}
  refused: "region must be an AWS region, such as eu-west-1"
- {kind: DataStream, spec: {maxSize: 2TB, whenFull: DropOldest}}
- {kind: DataStream, spec: {maxSize: 1048576, whenFull: Reject}}
- {kind: DataStream, spec: {maxSize: 50}, refused: "maxSize must be a whole number with a unit, and at least 1Mi: for example 50Gi"}
- {kind: DataStream, spec: {maxSize: 1.5Gi}, refused: "maxSize must be a whole number with a unit, and at least 1Mi: for example 50Gi"}
- {kind: DataStream, spec: {whenFull: DropOldest}, refused: "whenFull: DropOldest needs maxSize: write a size, or remove whenFull"}
- {kind: DataStream, spec: {maxRecordSize: 512Ki}, refused: "maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi"}
- {kind: DataStream, spec: {maxRecordSize: 11Mi}, refused: "maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi"}
- {kind: DataStream, spec: {maxRecordSize: 1.5Mi}, refused: "maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi"}
- {kind: DataStream, spec: {maxRecordSize: 2M}, refused: "maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi"}
- {kind: DataStream, spec: {maxRecordSize: 1536Ki}}
- {kind: DataStream, spec: {maxRecordSize: 10MiB}}
- {kind: DataStream, spec: {maxRecordSize: 2048 kb}}
- {kind: DataStream, spec: {shardLimits: {writeBytesPerSecond: 8MiB, readBytesPerSecond: 10 MB}}}
- {kind: DataStream, spec: {maxRecordSize: 11MiB}, refused: "maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi"}
- {kind: DataStream, spec: {maxRecordSize: 2048K}, refused: "maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi"}
- {kind: DataStream, spec: {maxRecordSize: 2097152}}
- {kind: DataStream, spec: {maxRecordSize: 1024}, refused: "maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi"}
- {kind: DataStream, spec: {shardLimits: {writeBytesPerSecond: fast}}, refused: "a rate must be Unlimited, a whole number of at least 1, or a quantity such as 1Mi"}
- {kind: DataStream, spec: {shardLimits: {readCallsPerSecond: 0}}, refused: "a rate must be Unlimited, a whole number of at least 1, or a quantity such as 1Mi"}
- {kind: DataStream, spec: {shardLimits: {readCallsPerSecond: "00"}}, refused: "a rate must be Unlimited, a whole number of at least 1, or a quantity such as 1Mi"}
- {kind: DataStream, spec: {replication: {factor: 2}}, refused: "replication.factor must be 1, 3 or 5: an even number of replicas adds cost but no safety"}
- {kind: DataStream, spec: {pool: shared}}
- {kind: DataStream, spec: {pool: shared, podTemplate: {}}, refused: "pool and podTemplate are mutually exclusive: remove podTemplate to use a shared ShardPool, or remove pool to give the stream its own pods"}
- {kind: DataStream, spec: {pool: Shared}, refused: "pool must be the name of a ShardPool: lowercase letters, digits, '-' and '.'"}
- {kind: DataStream, old: {pool: a}, spec: {pool: b}}
- {kind: DataStream, old: {pool: a}, spec: {}}
- {kind: DataStream, old: {}, spec: {pool: b}}
- {kind: DataStream, spec: {autoscaling: {minShards: 3, maxShards: 2}}, refused: autoscaling.minShards must not be greater than autoscaling.maxShards}
- {kind: DataStream, spec: {autoscaling: {minShards: 0, maxShards: 2}}, refused: shards must be between 1 and 10000}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 10001}}, refused: shards must be between 1 and 10000}
- {kind: DataStream, spec: {shards: 9, autoscaling: {minShards: 2, maxShards: 8}}, refused: "shards must be between autoscaling.minShards and autoscaling.maxShards: change it, or remove it"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 2, targetUtilizationPercent: 99}}, refused: autoscaling.targetUtilizationPercent must be between 10 and 95}
- {kind: DataStream, spec: {warmThroughputMiBps: 10}, refused: "warmThroughputMiBps and recordDistribution Auto require mode OnDemand: set the mode, or remove them"}
- {kind: DataStream, spec: {recordDistribution: Auto}, refused: "warmThroughputMiBps and recordDistribution Auto require mode OnDemand: set the mode, or remove them"}
- {kind: DataStream, spec: {encryption: {keyId: ""}}, refused: "encryption.keyId must be the name of a key in the key file or Secret, with 1 to 2048 characters"}
- {kind: DataStream, spec: {tags: {"aws:x": ""}}, refused: "tags must have at most 50 entries, keys of 1 to 128 characters that do not start with 'aws:', and values of at most 256 characters"}
- {kind: DataStream, spec: {tags: {"": x}}, refused: "tags must have at most 50 entries, keys of 1 to 128 characters that do not start with 'aws:', and values of at most 256 characters"}
- {kind: DataStream, spec: {podTemplate: {storage: {size: big}}}, refused: "storage.size must be a quantity greater than 0: for example 20Gi"}
- {kind: DataStream, spec: {podTemplate: {storage: {size: "0"}}}, refused: "storage.size must be a quantity greater than 0: for example 20Gi"}
- {kind: DataStream, spec: {podTemplate: {storage: {size: 1Mi}}}}
- {kind: DataStream, spec: {podTemplate: {storage: {size: 1Gi}}}}
- {kind: DataStream, spec: {podTemplate: {resources: {limits: {memory: lots}}}}, refused: resources.limits.memory in body should match, by: schema}
- {kind: DataStream, spec: {podTemplate: {resources: {requests: {cpu: some}}}}, refused: resources.requests.cpu in body should match, by: schema}
- {kind: DataStream, spec: {podTemplate: {resources: {requests: {cpu: 0.5, memory: 1.5Gi}, limits: {cpu: 2, memory: "2e9"}}}}}
- {kind: DataStream, spec: {podTemplate: {resources: {limits: {cpu: ""}}}}, refused: must not validate the schema, by: schema}
- {kind: DataStream, spec: {podTemplate: {resources: {limits: {cpu: true}}}}, refused: must not validate the schema, by: schema}
- {kind: DataStream, spec: {podTemplate: {resources: {limits: {cpu: []}}}}, refused: must not validate the schema, by: schema}
- {kind: DataStream, spec: {podTemplate: {resources: {limits: {cpu: {}}}}}, refused: must not validate the schema, by: schema}
- {kind: DataStream, spec: {podTemplate: {resources: {limits: {cpu: [1]}}}}, refused: must have at most 0 items, by: schema}
- {kind: DataStream, spec: {podTemplate: {resources: {limits: {cpu: {a: 1}}}}}, refused: must have at most 0 items, by: schema}
- {kind: DataStream, spec: {podTemplate: {storage: {size: 10737418240}, volumes: [{name: a, emptyDir: {sizeLimit: 1000000}}]}}}
- {kind: DataStream, spec: {podTemplate: {storage: {size: 0}}}, refused: "storage.size must be a quantity greater than 0: for example 20Gi"}
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, resources: {requests: {cpu: 0.25}}}}}}
- {kind: DataStream, spec: {podTemplate: {shardsPerPod: 0}}, refused: shardsPerPod must be between 1 and 1000}
- {kind: DataStream, spec: {mode: Ondemand}, refused: 'supported values: "Provisioned", "OnDemand"', by: schema}
- {kind: DataStream, spec: {shards: four}, refused: must be of type integer, by: schema}
- {kind: DataStream, spec: {shardLevelMetrics: [IncomingBytes, IncomingBytes]}, refused: Duplicate value, by: schema}
- {kind: DataStream, spec: {resourcePolicy: {Version: "1"}}, refused: "spec.resourcePolicy.Statement: Required value", by: schema}
- {kind: DataStream, spec: {autoscaling: {minShards: 1}}, refused: "spec.autoscaling.maxShards: Required value", by: schema}

- {kind: ShardPool, spec: {}}
- {kind: ShardPool, spec: {storage: {size: 1023Mi}}}
- {kind: ShardPool, spec: {replicas: 0, shardsPerPod: 10, storage: {size: 5Gi}, topologySpread: Required, tolerations: [{key: disks, operator: Exists, effect: NoSchedule}]}}
- {kind: ShardPool, spec: {replicas: 3, minReplicas: 1}, refused: "replicas cannot be combined with minReplicas or maxReplicas: remove replicas to let the number of pods follow the shards"}
- {kind: ShardPool, spec: {replicas: 1001}, refused: "minReplicas and maxReplicas must be between 1 and 1000, and replicas between 0 and 1000"}
- {kind: ShardPool, spec: {minReplicas: 0}, refused: "minReplicas and maxReplicas must be between 1 and 1000, and replicas between 0 and 1000"}
- {kind: ShardPool, spec: {maxReplicas: 0}, refused: "minReplicas and maxReplicas must be between 1 and 1000, and replicas between 0 and 1000"}
- {kind: ShardPool, spec: {minReplicas: 3, maxReplicas: 2}, refused: minReplicas must not be greater than maxReplicas}
- {kind: ShardPool, spec: {shardsPerPod: 1001}, refused: shardsPerPod must be between 1 and 1000}
- {kind: ShardPool, old: {storage: {size: 10Gi}}, spec: {storage: {size: 20Gi}}}
- {kind: ShardPool, old: {storage: {size: 10Gi}}, spec: {storage: {size: 5Gi}}}
- {kind: ShardPool, old: {storage: {size: 20Gi}}, spec: {}}
- {kind: ShardPool, old: {storage: {storageClassName: a}}, spec: {storage: {storageClassName: b}}}
- {kind: ShardPool, old: {}, spec: {storage: {storageClassName: b}}}
- kind: ShardPool
  spec:
    resources: {requests: {cpu: 1, memory: 1073741824}, limits: {cpu: 2}}
    requiredZones: 3
    labels: {team: shop}
    annotations: {example.com/mesh: "off"}
    serviceAccountName: shards
    imagePullSecrets: [{name: registry}]
    volumes: [{name: ca, configMap: {name: ca}}]
    volumeMounts: [{name: ca, mountPath: /mnt/ca, readOnly: true}]
- {kind: ShardPool, spec: {requiredZones: 0}, refused: should be greater than or equal to 1, by: schema}
- {kind: ShardPool, spec: {labels: {anabranch.dev/pool: other}}, refused: "the labels anabranch.dev/* and app.kubernetes.io/name, component and part-of are reserved: remove them"}
- {kind: ShardPool, spec: {volumes: [{name: a}]}, refused: "a volume needs exactly one of secret, configMap, emptyDir and serviceAccountToken"}
- {kind: ShardPool, spec: {volumeMounts: [{name: data, mountPath: /mnt/data}]}, refused: "each of volumeMounts must name one of volumes: add the volume, or correct the name"}
- {kind: ShardPool, spec: {volumes: [{name: a, emptyDir: {}}], volumeMounts: [{name: a, mountPath: /usr/lib}]}, refused: "mountPath must be below /mnt/ in shard pods: for example /mnt/ca"}
- {kind: DataStream, spec: {podTemplate: {volumes: [{name: a, emptyDir: {}}], volumeMounts: [{name: a, mountPath: /mnt/../usr}]}}, refused: "mountPath must be below /mnt/ in shard pods: for example /mnt/ca"}
- {kind: ShardPool, spec: {topologySpread: false}, refused: must be of type string, by: schema}

- &shard
  kind: Shard
  spec: &spec
    stream: clicks
    streamName: clicks
    streamUid: "0123456789abcdef0123456789abcdef"
    shardId: shardId-000000000002
    uid: "fedcba9876543210fedcba9876543210"
    hashKeyRange: {start: "0", end: "340282366920938463463374607431768211455"}
    parents: [shardId-000000000000, shardId-000000000001]
    created: "2026-01-31T12:00:00.123Z"
    epoch: 3
    pool: clicks
    replicas: [clicks-0, clicks-1, clicks-2]
- {kind: Shard, old: *spec, spec: {<<: *spec, epoch: 4, replicas: [clicks-3], created: "2026-01-31T12:00:01.000Z"}}
- {kind: Shard, old: *spec, spec: {<<: *spec, epoch: 2}, refused: "epoch can only increase, so that an older operation cannot undo a newer one"}
- {kind: Shard, old: *spec, spec: {<<: *spec, stream: other}, refused: "this field of a Shard is immutable: to split or merge shards, create a Reshard"}
- {kind: Shard, old: *spec, spec: {<<: *spec, streamName: other}, refused: "this field of a Shard is immutable: to split or merge shards, create a Reshard"}
- {kind: Shard, old: *spec, spec: {<<: *spec, streamUid: "00000000000000000000000000000000"}, refused: "this field of a Shard is immutable: to split or merge shards, create a Reshard"}
- {kind: Shard, old: *spec, spec: {<<: *spec, shardId: shardId-000000000009}, refused: "this field of a Shard is immutable: to split or merge shards, create a Reshard"}
- {kind: Shard, old: *spec, spec: {<<: *spec, uid: "00000000000000000000000000000000"}, refused: "this field of a Shard is immutable: to split or merge shards, create a Reshard"}
- {kind: Shard, old: *spec, spec: {<<: *spec, hashKeyRange: {start: "0", end: "9"}}, refused: "this field of a Shard is immutable: to split or merge shards, create a Reshard"}
- {kind: Shard, old: *spec, spec: {<<: *spec, parents: [shardId-000000000000]}, refused: "this field of a Shard is immutable: to split or merge shards, create a Reshard"}
- {kind: Shard, old: *spec, spec: {<<: *spec, pool: other}}
- kind: Shard
  old: *spec
  status: {phase: Closed, closedAt: "2026-01-31T13:00:00Z"}
  spec: {<<: *spec, created: "2026-01-31T12:00:01.000Z"}
  refused: "created is immutable once the shard is closed, because its sequence numbers contain it"
- {kind: Shard, old: *spec, spec: {<<: *spec, replicas: []}, status: {phase: Closed, closedAt: "2026-01-31T13:00:00Z"}}
- {kind: Shard, spec: {<<: *spec, streamName: a b}, refused: "streamName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"}
- {kind: Shard, spec: {<<: *spec, shardId: "3"}, refused: "a shard ID must look like shardId-000000000003: kubectl get shards lists them"}
- {kind: Shard, spec: {<<: *spec, uid: "0123456789ABCDEF0123456789ABCDEF"}, refused: a UID must be 32 lowercase hexadecimal digits}
- {kind: Shard, spec: {<<: *spec, streamUid: short}, refused: a UID must be 32 lowercase hexadecimal digits}
- {kind: Shard, spec: {<<: *spec, parents: ["1"]}, refused: "parents must be empty, the shard that was split, or the two shards that were merged"}
- {kind: Shard, spec: {<<: *spec, parents: [shardId-000000000001, shardId-000000000001]}, refused: "parents must be empty, the shard that was split, or the two shards that were merged"}
- {kind: Shard, spec: {<<: *spec, replicas: [a, a]}, refused: "replicas must list at most 7 pods, each pod once"}
- {kind: Shard, spec: {<<: *spec, hashKeyRange: {start: "10", end: "9"}}, refused: hashKeyRange.start must not be greater than hashKeyRange.end}
- {kind: Shard, spec: {<<: *spec, hashKeyRange: {start: "0", end: "340282366920938463463374607431768211456"}}, refused: a hash key must be a decimal number between 0 and 340282366920938463463374607431768211455}
- {kind: Shard, spec: {<<: *spec, hashKeyRange: {start: "00", end: "9"}}, refused: a hash key must be a decimal number between 0 and 340282366920938463463374607431768211455}
- {kind: Shard, spec: {<<: *spec, hashKeyRange: {start: "-1", end: "9"}}, refused: a hash key must be a decimal number between 0 and 340282366920938463463374607431768211455}
- {kind: Shard, spec: {<<: *spec, created: yesterday}, refused: must be of type date-time, by: schema}
- {kind: Shard, spec: {<<: *spec, parents: [shardId-000000000000, shardId-000000000001, shardId-000000000003]}, refused: must have at most 2 items, by: schema}

- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 4, strategy: AwsOnDemand, hotKey: Report, behavior: {scaleUp: {stabilizationWindowSeconds: 0, selectPolicy: Min, policies: [{type: Percent, value: 100, periodSeconds: 60}]}, scaleDown: {selectPolicy: Disabled}}}}}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 4, behavior: {scaleDown: {stabilizationWindowSeconds: 20000}}}}, refused: "stabilizationWindowSeconds must be between 0 and 14400 (four hours)"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 4, behavior: {scaleUp: {policies: [{type: Shards, value: 0, periodSeconds: 60}]}}}}, refused: "a scaling policy needs a value of at least 1, and periodSeconds between 1 and 1800"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 4, behavior: {scaleUp: {policies: [{type: Shards, value: 4, periodSeconds: 6000}]}}}}, refused: "a scaling policy needs a value of at least 1, and periodSeconds between 1 and 1800"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: night, minShards: 8, timeZone: Europe/Berlin, days: [Fri, Sat], start: "22:00", end: "02:00:30", leadTimeSeconds: 0}, {name: sale, minShards: 2, start: "2027-11-26T00:00", end: "2027-11-26T24:00"}]}}}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 9, start: "08:00", end: "18:00"}]}}, refused: "minShards of a window must not be greater than autoscaling.maxShards"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 0, start: "08:00", end: "18:00"}]}}, refused: "shards must be between 1 and 10000"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a b, minShards: 2, start: "08:00", end: "18:00"}]}}, refused: "the name of a window must have 1 to 63 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "8am", end: "18:00"}]}}, refused: "start and end must be a time such as '08:00', or a date and time such as '2027-11-26T08:00', in quotes and without an offset"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "0 8 * * 1-5", end: "0 18 * * 1-5"}]}}, refused: "start and end must be a time such as '08:00', or a date and time such as '2027-11-26T08:00', in quotes and without an offset"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "2027-11-26T00:00", end: "2027-11-27T00:00:00Z"}]}}, refused: "start and end must be a time such as '08:00', or a date and time such as '2027-11-26T08:00', in quotes and without an offset"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "08:00", end: "08:00"}]}}, refused: "end must be another time than start, or both must have a date and end must be later. A whole day is '00:00' to '24:00'"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "2027-11-26T08:00", end: "18:00"}]}}, refused: "end must be another time than start, or both must have a date and end must be later. A whole day is '00:00' to '24:00'"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "2027-11-26T08:00", end: "2027-11-25T08:00"}]}}, refused: "end must be another time than start, or both must have a date and end must be later. A whole day is '00:00' to '24:00'"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, days: [Fri], start: "2027-11-26T08:00", end: "2027-11-27T08:00"}]}}, refused: "a window with dates happens once: remove days, or remove the dates"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "08:00", end: "18:00", leadTimeSeconds: 86401}]}}, refused: "leadTimeSeconds must be between 0 and 86400 (a day)"}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "08:00", end: 1080}]}}, refused: "must be of type string", by: schema}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, days: [Monday], start: "08:00", end: "18:00"}]}}, refused: "Unsupported value", by: schema}
- {kind: DataStream, spec: {autoscaling: {minShards: 1, maxShards: 8, schedule: [{name: a, minShards: 2, start: "08:00", end: "18:00"}, {name: a, minShards: 3, start: "08:00", end: "18:00"}]}}, refused: "Duplicate value", by: schema}
- {kind: Reshard, spec: {stream: clicks, uniform: {targetShardCount: 8}}}
- {kind: Reshard, spec: {stream: clicks, split: {shardId: shardId-000000000003, hashKey: "170141183460469231731687303715884105728"}, reason: because}}
- {kind: Reshard, spec: {stream: clicks, merge: {shardId: shardId-000000000003, adjacentShardId: shardId-000000000004}}}
- {kind: Reshard, spec: {stream: clicks}, refused: "set exactly one of split, merge, uniform and boundaries"}
- {kind: Reshard, spec: {stream: clicks, uniform: {targetShardCount: 8}, split: {shardId: shardId-000000000003, hashKey: "1"}}, refused: "set exactly one of split, merge, uniform and boundaries"}
- {kind: Reshard, spec: {stream: clicks, split: {shardId: "3", hashKey: "1"}}, refused: "a shard ID must look like shardId-000000000003: kubectl get shards lists them"}
- {kind: Reshard, spec: {stream: clicks, split: {shardId: shardId-000000000003, hashKey: half}}, refused: a hash key must be a decimal number between 0 and 340282366920938463463374607431768211455}
- {kind: Reshard, spec: {stream: clicks, merge: {shardId: shardId-3, adjacentShardId: shardId-000000000004}}, refused: "a shard ID must look like shardId-000000000003: kubectl get shards lists them"}
- {kind: Reshard, spec: {stream: clicks, merge: {shardId: shardId-000000000003, adjacentShardId: shardId-4}}, refused: "a shard ID must look like shardId-000000000003: kubectl get shards lists them"}
- {kind: Reshard, spec: {stream: clicks, merge: {shardId: shardId-000000000003, adjacentShardId: shardId-000000000003}}, refused: "merge.adjacentShardId must be the shard directly after merge.shardId, not the same shard"}
- {kind: Reshard, spec: {stream: clicks, uniform: {targetShardCount: 0}}, refused: uniform.targetShardCount must be between 1 and 10000}
- {kind: Reshard, old: {stream: clicks, uniform: {targetShardCount: 8}}, spec: {stream: clicks, uniform: {targetShardCount: 9}}, refused: "a Reshard is immutable: create another one"}
- {kind: Reshard, spec: {stream: clicks, boundaries: {add: ["170141183460469231731687303715884105728"], remove: ["7"]}}}
- {kind: Reshard, spec: {stream: clicks, boundaries: {}}, refused: "boundaries must list hash keys in add, in remove, or in both"}
- {kind: Reshard, spec: {uniform: {targetShardCount: 8}}, refused: "spec.stream: Required value", by: schema}

- {kind: StreamConsumer, spec: {stream: clicks, consumerName: Dashboards, tags: {team: web}}}
- {kind: StreamConsumer, spec: {stream: clicks, consumerName: a b}, refused: "consumerName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"}
- kind: StreamConsumer
  name: a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789
  spec: {stream: clicks}
  refused: "the object's name is too long for a consumer name (more than 128 characters): set spec.consumerName"
- {kind: StreamConsumer, old: {stream: clicks}, spec: {stream: views}, refused: "stream is immutable: create another object for the other stream"}
- {kind: StreamConsumer, old: {stream: clicks, consumerName: a}, spec: {stream: clicks}, refused: "consumerName is immutable: create another StreamConsumer"}
- {kind: StreamConsumer, old: {stream: clicks}, spec: {stream: clicks, tags: {a: b}}}
- {kind: StreamConsumer, spec: {stream: clicks, tags: {"aws:x": ""}}, refused: "tags must have at most 50 entries, keys of 1 to 128 characters that do not start with 'aws:', and values of at most 256 characters"}
- {kind: Queue, spec: {stream: orders}}
- kind: Queue
  spec:
    stream: orders
    queueName: Work_2.eu
    queueId: 0123456789abcdef0123456789abcdef
    startingPosition: {type: AtTimestamp, timestamp: "2026-01-31T12:00:00.250+01:00"}
    visibilityTimeout: 12h
    deadLetters: {enabled: false, maxReceiveCount: 1000}
    tags: {team: shop}
    resourcePolicy: {Version: "2012-10-17", Statement: []}
- {kind: Queue, spec: {stream: orders, visibilityTimeout: 0s, startingPosition: {type: TrimHorizon}}}
- {kind: Queue, spec: {stream: ""}, refused: "spec.stream", by: schema}
- {kind: Queue, spec: {stream: orders, queueName: a b}, refused: "queueName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"}
- kind: Queue
  name: a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789
  spec: {stream: orders}
  refused: "the object's name is too long for a queue name (more than 128 characters): set spec.queueName"
- {kind: Queue, spec: {stream: orders, queueId: 0123456789ABCDEF0123456789ABCDEF}, refused: &queueId "queueId must be 32 lowercase hexadecimal digits: correct it, or remove it"}
- {kind: Queue, spec: {stream: orders, queueId: abc}, refused: *queueId}
- {kind: Queue, spec: {stream: orders, startingPosition: {type: AtTimestamp}}, refused: &position "startingPosition needs a timestamp with the type AtTimestamp, and none with another type"}
- {kind: Queue, spec: {stream: orders, startingPosition: {timestamp: "2026-01-31T12:00:00Z"}}, refused: *position}
- {kind: Queue, spec: {stream: orders, startingPosition: {type: AtTimestamp, timestamp: "1969-12-31T23:59:59Z"}}, refused: &timestamp "timestamp must be a time since 1970 with Z or an offset, such as 2026-01-31T12:00:00Z, or a date"}
- {kind: Queue, spec: {stream: orders, startingPosition: {type: AtTimestamp, timestamp: "2026-01-31 12:00:00"}}, refused: *timestamp}
- {kind: Queue, spec: {stream: orders, startingPosition: {type: AT_TIMESTAMP, timestamp: "2026-01-31 12:00:00Z"}}}
- {kind: Queue, spec: {stream: orders, startingPosition: {type: at-timestamp, timestamp: "2026-01-31"}}}
- {kind: Queue, spec: {stream: orders, startingPosition: {type: TRIM_HORIZON}, visibilityTimeout: 1m30s}}
- {kind: Queue, old: {stream: orders, startingPosition: {type: TrimHorizon}}, spec: {stream: orders, startingPosition: {type: trim-horizon}}}
- {kind: Queue, spec: {stream: orders, visibilityTimeout: 43201s}, refused: &visibility "visibilityTimeout must be between 0s and 12h in whole seconds: for example 30s"}
- {kind: Queue, spec: {stream: orders, visibilityTimeout: 500ms}, refused: *visibility}
- {kind: Queue, spec: {stream: orders, deadLetters: {maxReceiveCount: 0}}, refused: "deadLetters.maxReceiveCount must be between 1 and 1000"}
- {kind: Queue, spec: {stream: orders, tags: {"aws:x": ""}}, refused: "tags must have at most 50 entries, keys of 1 to 128 characters that do not start with 'aws:', and values of at most 256 characters"}
- {kind: Queue, old: {stream: orders}, spec: {stream: orders, visibilityTimeout: 5m, deadLetters: {enabled: false}, tags: {a: b}}}
- {kind: Queue, old: {stream: orders}, spec: {stream: views}, refused: "stream is immutable: create another object for the other stream"}
- {kind: Queue, old: {stream: orders}, spec: {stream: orders, queueName: a}, refused: "queueName is immutable: create another Queue"}
- {kind: Queue, old: {stream: orders, queueId: 0123456789abcdef0123456789abcdef}, spec: {stream: orders}, refused: "queueId is immutable: create another Queue"}
- {kind: Queue, old: {stream: orders, startingPosition: {type: Latest}}, spec: {stream: orders, startingPosition: {type: TrimHorizon}}, refused: "startingPosition is immutable: create another Queue"}
- kind: Pipe
  spec: {stream: orders, to: {function: {image: "registry/score:7", args: [app.handler], env: [{name: MODE, value: fast}], scale: {min: 0, max: 20}}}}
- kind: Pipe
  spec:
    stream: Orders_2.eu
    from: "2026-01-31T12:00:00Z"
    paused: true
    filter: [{data: {type: [card]}}]
    batch: {records: 500, size: 4Mi, window: 5s}
    parallelism: 10
    retry: {attempts: 3, maxAge: 12h, bisect: false}
    onFailure: {stream: failed}
    to: {http: {url: "https://collector", accessKey: {name: collector, key: key}}}
- {kind: Pipe, spec: {stream: orders, to: {postgresql: {url: "postgresql://app@db:5432/app", table: orders}}}}
- {kind: Pipe, spec: {stream: orders, from: "49590338271490256608559692538361571095921575989136588898", to: {alertmanager: {url: "http://alertmanager:9093"}}}}
- kind: Pipe
  name: a123456789a123456789a123456789a123456789a123456789abc
  spec: &alerts {stream: orders, to: {alertmanager: {url: "http://alertmanager:9093"}}}
  refused: &name "the name of a Pipe must have at most 52 characters, in a cluster each one of a-z, 0-9 and '-', and first a letter"
- {kind: Pipe, name: 1a, spec: *alerts, refused: *name}
- {kind: Pipe, name: a.b, spec: *alerts, refused: *name}
- {kind: Pipe, spec: {<<: *alerts, stream: a b}, refused: "a stream name has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"}
- {kind: Pipe, spec: {<<: *alerts, onFailure: {stream: ""}}, refused: "a stream name has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"}
- {kind: Pipe, spec: {<<: *alerts, onFailure: {s3: {bucket: failed, prefix: pipes/}}}}
- {kind: Pipe, spec: {<<: *alerts, onFailure: {stream: failed, s3: {bucket: failed}}}, refused: "onFailure needs exactly one of stream and s3"}
- {kind: Pipe, spec: {<<: *alerts, stream: a, onFailure: {stream: a}}, refused: "onFailure.stream must not be the stream that the pipe reads: name another stream"}
- {kind: Pipe, spec: {<<: *alerts, from: 1h}, refused: &from "from must be TrimHorizon, Latest, a time with Z or an offset such as 2026-01-31T12:00:00Z, a date, or a sequence number. For a time ago, use `anabranch pipe move`"}
- {kind: Pipe, spec: {<<: *alerts, from: "2026-01-31T12:00:00"}, refused: *from}
- {kind: Pipe, spec: {<<: *alerts, from: "2026-01-31"}}
- {kind: Pipe, spec: {<<: *alerts, from: "2026-01-31 13:00+01:00"}}
- {kind: Pipe, spec: {<<: *alerts, from: TRIM_HORIZON, batch: {size: 5MiB, window: 1m30s}, retry: {maxAge: 1h30m}}}
- {kind: Pipe, spec: {<<: *alerts, from: trim-horizon, batch: {size: 5M, window: 14m59s1000ms}}}
- {kind: Pipe, spec: {<<: *alerts, from: LATEST, transform: {image: a, timeout: 1s500ms}}}
- {kind: Pipe, spec: {<<: *alerts, batch: {window: 15m1ms}}, refused: "batch.window must be a time of at most 15m: for example 5s"}
- {kind: Pipe, spec: {<<: *alerts, batch: {window: ""}}, refused: "batch.window must be a time of at most 15m: for example 5s"}
- {kind: Pipe, spec: {<<: *alerts, parallelism: 11}, refused: "parallelism must be between 1 and 10"}
- {kind: Pipe, spec: {<<: *alerts, parallelism: 2}, refused: "parallelism above 1 requires to.function, to.http or to.webhook: remove it"}
- {kind: Pipe, spec: {<<: *alerts, batch: {records: 0}}, refused: "batch.records must be between 1 and 10000"}
- {kind: Pipe, spec: {<<: *alerts, batch: {size: 1Gi}}, refused: "batch.size must be between 1 and 512Mi: for example 5Mi"}
- {kind: Pipe, spec: {<<: *alerts, batch: {size: 1000000}}}
- {kind: Pipe, spec: {<<: *alerts, batch: {size: 0}}, refused: "batch.size must be between 1 and 512Mi: for example 5Mi"}
- {kind: Pipe, spec: {<<: *alerts, batch: {window: 16m}}, refused: "batch.window must be a time of at most 15m: for example 5s"}
- {kind: Pipe, spec: {<<: *alerts, retry: {attempts: 10001}}, refused: "retry.attempts must be between 0 and 10000: remove it to retry without a limit"}
- {kind: Pipe, spec: {<<: *alerts, retry: {maxAge: 7d}}}
- {kind: Pipe, spec: {<<: *alerts, retry: {maxAge: 366d}}, refused: "retry.maxAge must be between 60s and 8760h: for example 12h. Remove it to retry without a limit"}
- {kind: Pipe, spec: {<<: *alerts, retry: {maxAge: 59s}}, refused: "retry.maxAge must be between 60s and 8760h: for example 12h. Remove it to retry without a limit"}
- {kind: Pipe, spec: {stream: orders, to: {}}, refused: "spec.to", by: schema}
- {kind: Pipe, spec: {stream: orders, to: {http: {url: "http://a"}, alertmanager: {url: "http://a"}}}, refused: "spec.to", by: schema}
- {kind: Pipe, spec: {stream: orders, to: {http: {url: a}}}, refused: "a URL must start with http:// or https://"}
- {kind: Pipe, spec: {stream: orders, to: {postgresql: {url: "mysql://a", table: t}}}, refused: "url must look like postgresql://user@host:5432/database"}
- kind: Pipe
  spec:
    stream: orders
    parallelism: 2
    transform: {image: a}
    to:
      webhook:
        urlFrom: {name: chat, key: url}
        headers: [{name: X-Team, value: a}, {name: Authorization, valueFrom: {name: chat, key: token}}]
        tls: {ca: {name: ca, key: ca.crt}, clientCertificate: client}
- kind: Pipe
  spec: &mirror
    source: {arn: &source "arn:aws:kinesis:eu-central-1:123456789012:stream/orders", credentials: aws}
    to: {stream: {name: orders}}
    onFailure: {stream: failed}
- kind: Pipe
  spec: {<<: *mirror, source: {arn: *source, consumerArn: "arn:aws:kinesis:eu-central-1:123456789012:stream/orders/consumer/a:1"}}
- kind: Pipe
  spec: {<<: *mirror, stream: orders}
  refused: &one "a pipe needs exactly one of stream, for a stream of this server, and source, for a stream elsewhere"
- {kind: Pipe, spec: {to: {stream: {name: orders}}}, refused: *one}
- kind: Pipe
  spec: {<<: *mirror, to: {http: {url: "http://a"}}}
  refused: &local "a pipe with source requires to.stream without an endpoint: for another target, add a second pipe that reads the copy"
- {kind: Pipe, spec: {<<: *mirror, to: {stream: {name: a, endpoint: "http://a"}}}, refused: *local}
- {kind: Pipe, spec: {<<: *mirror, source: {arn: orders}}, refused: "arn must look like arn:aws:kinesis:eu-central-1:123456789012:stream/orders"}
- kind: Pipe
  spec: {<<: *mirror, source: {arn: *source, consumerArn: a}}
  refused: "consumerArn must be the ARN of a consumer of the stream in arn, as RegisterStreamConsumer returns it"
- {kind: Pipe, spec: {<<: *mirror, source: {arn: *source, roleArn: &role "arn:aws:iam::123456789012:role/team/mirror", externalId: "a:b"}}}
- kind: Pipe
  spec: {<<: *mirror, source: {arn: *source, roleArn: "arn:aws:iam::123456789012:user/mirror"}}
  refused: "roleArn must look like arn:aws:iam::123456789012:role/mirror"
- kind: Pipe
  spec: {<<: *mirror, source: {arn: *source, roleArn: *role, externalId: a b}}
  refused: "externalId must have 2 to 1224 characters, each one of a-z, A-Z, 0-9 and _+=,.@:/-"
- {kind: Pipe, spec: {<<: *mirror, source: {arn: *source, externalId: ab}}, refused: "externalId requires roleArn: set it, or remove externalId"}
- {kind: Pipe, spec: {<<: *mirror, to: {stream: {name: orders, create: true}}}}
- kind: Pipe
  spec: {stream: orders, to: {stream: {name: copy, create: true}}}
  refused: "only a pipe with source creates its stream: remove to.stream.create"
- {kind: Pipe, spec: {stream: orders, to: {webhook: {}}}, refused: a webhook needs exactly one of url and urlFrom}
- {kind: Pipe, spec: {stream: orders, to: {http: {url: "http://a", headers: [{name: A}]}}}, refused: a header needs exactly one of value and valueFrom}
- kind: Pipe
  spec: {stream: orders, to: {http: {url: "http://a", headers: [{name: "A:", value: b}]}}}
  refused: "the name of a header has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'"
- {kind: Pipe, spec: {stream: orders, to: {sns: {topicArn: "arn:aws:sns:eu-central-1:123456789012:alerts.fifo"}}}}
- {kind: Pipe, spec: {stream: orders, to: {sns: {topicArn: alerts}}}, refused: "topicArn must look like arn:aws:sns:eu-central-1:123456789012:alerts"}
- {kind: Pipe, spec: {stream: orders, to: {alertmanager: {url: "http://a", resolveAfter: 4h}}}}
- {kind: Pipe, spec: {stream: orders, to: {alertmanager: {url: "http://a", resolveAfter: 1h30m}}}}
- kind: Pipe
  spec: {stream: orders, to: {alertmanager: {url: "http://a", resolveAfter: 3h1s}}}
  refused: "resolveAfter must be 1 to 9999 seconds, minutes, hours or days: for example 4h"
- kind: Pipe
  spec: {stream: orders, to: {alertmanager: {url: "http://a", resolveAfter: 0s}}}
  refused: "resolveAfter must be 1 to 9999 seconds, minutes, hours or days: for example 4h"
- {kind: Pipe, spec: {stream: orders, to: {postgresql: {url: "postgresql://a", table: t, upsert: {key: [id], deleteWhen: [{data: {op: [d]}}]}}}}}
- {kind: Pipe, spec: {stream: orders, to: {postgresql: {url: "postgresql://a", table: t, upsert: {key: []}}}}, refused: upsert.key needs 1 to 16 names}
- {kind: Pipe, spec: {stream: orders, to: {opensearch: {url: "http://a", index: a, aws: {region: b, service: aoss}, indexDate: {field: at}}}}}
- kind: Pipe
  spec: {stream: orders, to: {opensearch: {url: "http://a", index: a, username: b, apiKey: {name: c, key: d}}}}
  refused: "set at most one of username, apiKey and aws"
- kind: Pipe
  spec: {stream: orders, to: {opensearch: {url: "http://a", index: a, indexDate: {}, upsert: {key: [id]}}}}
  refused: "upsert and indexDate are mutually exclusive, because a key would be in several indexes: remove one"
- {kind: Pipe, spec: {stream: orders, to: {s3: {bucket: files, format: Parquet, columns: {id: bigint}}}}}
- {kind: Pipe, spec: {stream: orders, to: {s3: {bucket: files, columns: {id: bigint}}}}, refused: "columns requires format Parquet: set the format, or remove it"}
- {kind: Pipe, spec: {stream: orders, to: {s3: {bucket: files, format: Parquet, columns: {a: "list<decimal(10,2)>"}, inferColumns: true}}}}
- {kind: Pipe, spec: {stream: orders, to: {s3: {bucket: files, format: Text, keyTemplate: "a/!{yyyy}", storageClass: GLACIER_IR}}}}
- kind: Pipe
  spec: {stream: orders, to: {s3: {bucket: files, prefix: a/, keyTemplate: "!{yyyy}"}}}
  refused: "keyTemplate replaces prefix, partitionBy and partitionByTime: remove them"
- kind: Pipe
  spec: {stream: orders, to: {s3: {bucket: files, storageClass: cold}}}
  refused: "storageClass needs a name such as STANDARD or INTELLIGENT_TIERING"
- {kind: Pipe, spec: {stream: orders, onFailure: {s3: {bucket: failed}, payload: false}, to: {s3: {bucket: files}}}}
- kind: Pipe
  spec: {stream: orders, onFailure: {stream: failed, payload: false}, to: {s3: {bucket: files}}}
  refused: "onFailure.payload requires onFailure.s3: remove it"
- {kind: Pipe, spec: {stream: orders, decode: CloudWatchLogs, to: {s3: {bucket: files, partitionByTime: {field: at, period: Day}}}}}
- {kind: Pipe, spec: {stream: orders, decode: DynamoDB, to: {opensearch: {url: "http://search", index: t}}}}
- kind: Pipe
  spec: {stream: orders, decode: DynamoDB, to: {opensearch: {url: "http://search", index: t, upsert: {key: [id]}}}}
  refused: "decode DynamoDB cannot upsert into opensearch, where an older change could replace a newer one: use postgresql, or remove upsert"
- {kind: Pipe, spec: {stream: orders, decode: Debezium, to: {postgresql: {url: "postgresql://db/app", table: t, upsert: {key: [id]}}}}}
- {kind: Pipe, spec: {stream: orders, decode: Debezium, to: {opensearch: {url: "http://search", index: t, upsert: {key: [id]}}}}}
- kind: Pipe
  spec: {stream: orders, decode: Debezium, to: {postgresql: {url: "postgresql://db/app", table: t}}}
  refused: "decode Debezium requires postgresql or opensearch with upsert: set upsert.key to the primary key of the source table"
- {kind: Pipe, spec: {stream: orders, decode: JsonList, to: {s3: {bucket: files}}}}
- {kind: Pipe, spec: {stream: orders, decode: JsonList, list: order.items, to: {s3: {bucket: files}}}}
- {kind: Pipe, spec: {stream: orders, list: items, to: {s3: {bucket: files}}}, refused: "list requires decode JsonList: set it, or remove list"}
- kind: Pipe
  spec: {stream: orders, decode: JsonList, list: order..items, to: {s3: {bucket: files}}}
  refused: "list must be names with dots between them: for example order.items"
- {kind: Pipe, spec: {stream: orders, decode: Json, to: {stream: {name: copy}}}, refused: "functions and streams get records unchanged: remove decode"}
- {kind: Pipe, spec: {stream: orders, mapping: {a: {field: b.c, epochUnit: Seconds}, k: {metadata: PartitionKey}}, to: {s3: {bucket: files}}}}
- kind: Pipe
  spec: {stream: orders, mapping: {a: {field: b, metadata: Data}}, to: {s3: {bucket: files}}}
  refused: "metadata excludes field, epochUnit and encoding: remove them"
- kind: Pipe
  spec: {stream: orders, mapping: {a: {field: b}}, to: {s3: {bucket: files, format: Raw}}}
  refused: "mapping requires postgresql, opensearch, iceberg, redshift, or s3 with JsonLines or Parquet: remove it"
- kind: Pipe
  spec: {stream: orders, to: {iceberg: {catalog: "http://catalog:8181", table: web.clicks, properties: {warehouse: a}, credentials: b}}}
- {kind: Pipe, spec: {stream: orders, to: {iceberg: {catalog: "http://a", table: clicks}}}, refused: "iceberg.table needs a namespace and a name, such as web.clicks"}
- {kind: Pipe, spec: {stream: orders, to: {iceberg: {catalog: a, table: web.clicks}}}, refused: "a URL must start with http:// or https://"}
- {kind: Pipe, spec: {stream: orders, to: {redshift: {url: "postgresql://a@b:5439/c", table: t, staging: {bucket: files}}}}}
- kind: Pipe
  spec: {stream: orders, to: {redshift: {url: "redshift://a", table: t, staging: {bucket: files}}}}
  refused: "url must look like postgresql://user@host:5432/database"
- kind: Pipe
  spec: {stream: orders, to: {redshift: {url: "postgresql://a@b:5439/c", table: t, staging: {bucket: files, endpoint: a}}}}
  refused: "a URL must start with http:// or https://"
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, tumblingWindow: 1m}}}}
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, tumblingWindow: 1h}}}, refused: "tumblingWindow must be between 1s and 15m: for example 1m"}
- kind: Pipe
  spec: {<<: *alerts, transform: {image: a}, to: {function: {image: b}}}
  refused: "transform and to.function are mutually exclusive: let the function change the records itself"
- {kind: Pipe, spec: {<<: *alerts, transform: {image: a}}}
- {kind: Pipe, spec: {stream: orders, to: {function: {}}}, refused: "function.image is missing: in a cluster, the operator runs the function from its image"}
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, timeout: 1h}}}, refused: "timeout must be between 100ms and 15m: for example 30s"}
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, scale: {min: 2, max: 1}}}}, refused: "scale needs a min of at least 0, and a max of at least 1 and min, and at most 1000"}
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, resources: {limits: {memory: much}}}}}, refused: resources.limits.memory in body should match, by: schema}
- kind: Pipe
  spec:
    stream: orders
    to:
      function:
        image: a
        resources: {limits: {nvidia.com/gpu: 1}}
        envFrom: [{secretRef: {name: database}, prefix: DB_}]
        podTemplate:
          serviceAccountName: score
          nodeSelector: {accelerator: gpu}
          volumes: [{name: token, serviceAccountToken: {audience: sts.amazonaws.com}}, {name: shm, emptyDir: {medium: Memory}}]
          volumeMounts: [{name: token, mountPath: /var/run/token}, {name: shm, mountPath: /dev/shm}]
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, envFrom: [{prefix: A}]}}}, refused: each of envFrom needs exactly one of secretRef and configMapRef}
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, podTemplate: {labels: {app.kubernetes.io/part-of: anabranch}}}}}, refused: "the labels anabranch.dev/* and app.kubernetes.io/name, component and part-of are reserved: remove them"}
- {kind: Pipe, spec: {stream: orders, to: {function: {image: a, podTemplate: {volumes: [{name: a, serviceAccountToken: {audience: a}}]}}}}, refused: "a volume with serviceAccountToken requires serviceAccountName: set it"}
