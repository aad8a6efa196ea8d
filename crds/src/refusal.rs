//! Error messages for invalid objects, used by the API server and by [`crate::manifest`]. Each message names the correction.

/// `DataStream.spec.streamName`.
pub const STREAM_NAME: &str =
    "streamName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'";
/// `DataStream.metadata.name` that is too long for a stream name.
pub const STREAM_NAME_IS_MISSING: &str = "the object's name is too long for a stream name (more than 128 characters): set spec.streamName";
/// `DataStream.spec.streamName`, changed.
pub const STREAM_NAME_IS_IMMUTABLE: &str =
    "streamName is immutable: create another DataStream and move the producers to it";
/// `DataStream.spec.shards`.
pub const SHARDS: &str = "shards must be between 1 and 10000";
/// `DataStream.spec.retention`.
pub const RETENTION: &str =
    "retention must be between 1h and 8760h in whole hours or days: for example 168h or 7d";
/// `DataStream.spec.retention`, removed.
pub const RETENTION_IS_MISSING: &str = "spec.retention is missing, and the default of 24h would delete older records: write the retention that you want";
/// `DataStream.spec.localRetention`.
pub const LOCAL_RETENTION: &str =
    "localRetention must be between 1m and 99999d: for example 30m or 6h";
/// `DataStream.spec.maxSize`.
pub const MAX_SIZE: &str =
    "maxSize must be a whole number with a unit, and at least 1Mi: for example 50Gi";
/// `DataStream.spec.whenFull`.
pub const WHEN_FULL: &str = "whenFull: DropOldest needs maxSize: write a size, or remove whenFull";
/// `DataStream.spec.maxRecordSize`.
pub const MAX_RECORD_SIZE: &str =
    "maxRecordSize must be between 1Mi and 10Mi in whole KiB: for example 4Mi";
/// A rate of `DataStream.spec.shardLimits`.
pub const RATE: &str =
    "a rate must be Unlimited, a whole number of at least 1, or a quantity such as 1Mi";
/// `DataStream.spec.replication.factor`.
pub const REPLICATION_FACTOR: &str =
    "replication.factor must be 1, 3 or 5: an even number of replicas adds cost but no safety";
/// `DataStream.spec.pool` together with `spec.podTemplate`.
pub const POOL_OR_POD_TEMPLATE: &str = "pool and podTemplate are mutually exclusive: remove podTemplate to use a shared ShardPool, or remove pool to give the stream its own pods";
/// `DataStream.spec.pool`.
pub const POOL: &str =
    "pool must be the name of a ShardPool: lowercase letters, digits, '-' and '.'";
/// `DataStream.spec.autoscaling.minShards` above `maxShards`.
pub const AUTOSCALING_BOUNDS: &str =
    "autoscaling.minShards must not be greater than autoscaling.maxShards";
/// `DataStream.spec.autoscaling` with `spec.shards` outside the limits.
pub const SHARDS_OUTSIDE_AUTOSCALING: &str = "shards must be between autoscaling.minShards and autoscaling.maxShards: change it, or remove it";
/// `DataStream.spec.autoscaling.targetUtilizationPercent`.
pub const TARGET_UTILIZATION: &str =
    "autoscaling.targetUtilizationPercent must be between 10 and 95";
/// `DataStream.spec.warmThroughputMiBps` or `spec.recordDistribution` of a provisioned stream.
pub const ON_DEMAND_ONLY: &str = "warmThroughputMiBps and recordDistribution Auto require mode OnDemand: set the mode, or remove them";
/// Tags of a stream, consumer or queue.
pub const TAGS: &str = "tags must have at most 50 entries, keys of 1 to 128 characters that do not start with 'aws:', and values of at most 256 characters";
/// `DataStream.spec.resourcePolicy`.
pub const RESOURCE_POLICY: &str =
    "resourcePolicy must be an IAM policy document: an object with Version and Statement";
/// `DataStream.spec.encryption.keyId`.
pub const ENCRYPTION_KEY: &str = "encryption.keyId must be the name of a key in the key file or Secret, with 1 to 2048 characters";
/// `storage.size` of shard pods.
pub const STORAGE_SIZE: &str = "storage.size must be a quantity greater than 0: for example 20Gi";
/// `labels` of pods.
pub const RESERVED_LABEL: &str = "the labels anabranch.dev/* and app.kubernetes.io/name, component and part-of are reserved: remove them";
/// One of the `volumes` of pods.
pub const VOLUME_SOURCE: &str =
    "a volume needs exactly one of secret, configMap, emptyDir and serviceAccountToken";
/// `volumeMounts` of pods.
pub const MOUNT_WITHOUT_VOLUME: &str =
    "each of volumeMounts must name one of volumes: add the volume, or correct the name";
/// A `serviceAccountToken` among the `volumes` of pods.
pub const TOKEN_WITHOUT_ACCOUNT: &str =
    "a volume with serviceAccountToken requires serviceAccountName: set it";
/// `volumeMounts` of shard pods.
pub const SHARD_MOUNT_PATH: &str =
    "mountPath must be below /mnt/ in shard pods: for example /mnt/ca";
/// One of `envFrom` of a function.
pub const ENV_SOURCE: &str = "each of envFrom needs exactly one of secretRef and configMapRef";
/// `shardsPerPod`.
pub const SHARDS_PER_POD: &str = "shardsPerPod must be between 1 and 1000";
/// `ShardPool.spec.replicas` together with `minReplicas` or `maxReplicas`.
pub const POOL_REPLICAS_OR_BOUNDS: &str = "replicas cannot be combined with minReplicas or maxReplicas: remove replicas to let the number of pods follow the shards";
/// `ShardPool.spec.replicas`, `minReplicas` and `maxReplicas`.
pub const POOL_REPLICAS: &str =
    "minReplicas and maxReplicas must be between 1 and 1000, and replicas between 0 and 1000";
/// `ShardPool.spec.minReplicas` above `maxReplicas`.
pub const POOL_BOUNDS: &str = "minReplicas must not be greater than maxReplicas";
/// An immutable field of a `Shard`, changed.
pub const SHARD_IS_IMMUTABLE: &str =
    "this field of a Shard is immutable: to split or merge shards, create a Reshard";
/// `Shard.spec.created` of a closed shard.
pub const SHARD_CREATED_IS_FINAL: &str =
    "created is immutable once the shard is closed, because its sequence numbers contain it";
/// `Shard.spec.epoch`, decreased.
pub const EPOCH_GROWS: &str =
    "epoch can only increase, so that an older operation cannot undo a newer one";
/// `Shard.spec.hashKeyRange`.
pub const HASH_KEY_RANGE: &str = "hashKeyRange.start must not be greater than hashKeyRange.end";
/// A hash key.
pub const HASH_KEY: &str =
    "a hash key must be a decimal number between 0 and 340282366920938463463374607431768211455";
/// A shard ID.
pub const SHARD_ID: &str =
    "a shard ID must look like shardId-000000000003: kubectl get shards lists them";
/// The UID of a stream or shard.
pub const UID: &str = "a UID must be 32 lowercase hexadecimal digits";
/// `Shard.spec.parents`.
pub const PARENTS: &str =
    "parents must be empty, the shard that was split, or the two shards that were merged";
/// `Shard.spec.replicas`.
pub const REPLICAS: &str = "replicas must list at most 7 pods, each pod once";
/// `autoscaling.behavior.*.stabilizationWindowSeconds`.
pub const STABILIZATION_WINDOW: &str =
    "stabilizationWindowSeconds must be between 0 and 14400 (four hours)";
/// A policy of `autoscaling.behavior`.
pub const SCALING_POLICY: &str =
    "a scaling policy needs a value of at least 1, and periodSeconds between 1 and 1800";
/// `autoscaling.schedule`.
pub const WINDOWS: &str = "a schedule has at most 32 windows, each with a name of its own";
/// The name of a window of `autoscaling.schedule`.
pub const WINDOW_NAME: &str = "the name of a window must have 1 to 63 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'";
/// `minShards` of a window above `autoscaling.maxShards`.
pub const WINDOW_ABOVE_MAXIMUM: &str =
    "minShards of a window must not be greater than autoscaling.maxShards";
/// `start` or `end` of a window.
pub const WINDOW_TIME: &str = "start and end must be a time such as '08:00', or a date and time such as '2027-11-26T08:00', in quotes and without an offset";
/// `start` and `end` of a window together.
pub const WINDOW_BOUNDS: &str = "end must be another time than start, or both must have a date and end must be later. A whole day is '00:00' to '24:00'";
/// `days` of a one-off window.
pub const WINDOW_DAYS: &str = "a window with dates happens once: remove days, or remove the dates";
/// `leadTimeSeconds` of a window.
pub const WINDOW_LEAD_TIME: &str = "leadTimeSeconds must be between 0 and 86400 (a day)";
/// `timeZone` of a window. An API server cannot check it.
pub const WINDOW_TIME_ZONE: &str =
    "timeZone must be a name of the IANA time zone database: for example Europe/Berlin or UTC";
/// `Reshard.spec`, changed.
pub const RESHARD_IS_IMMUTABLE: &str = "a Reshard is immutable: create another one";
/// The operation of a `Reshard`.
pub const RESHARD_KIND: &str = "set exactly one of split, merge, uniform and boundaries";
/// Empty `Reshard.spec.boundaries`.
pub const NO_BOUNDARIES: &str = "boundaries must list hash keys in add, in remove, or in both";
/// `Reshard.spec.merge` of a shard with itself.
pub const MERGE_WITH_ITSELF: &str =
    "merge.adjacentShardId must be the shard directly after merge.shardId, not the same shard";
/// `Reshard.spec.uniform.targetShardCount`.
pub const TARGET_SHARD_COUNT: &str = "uniform.targetShardCount must be between 1 and 10000";
/// The stream of an object, changed.
pub const STREAM_IS_IMMUTABLE: &str =
    "stream is immutable: create another object for the other stream";
/// `StreamConsumer.spec.consumerName`.
pub const CONSUMER_NAME: &str =
    "consumerName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'";
/// `StreamConsumer.metadata.name` that is too long for a consumer name.
pub const CONSUMER_NAME_IS_MISSING: &str = "the object's name is too long for a consumer name (more than 128 characters): set spec.consumerName";
/// `StreamConsumer.spec.consumerName`, changed.
pub const CONSUMER_NAME_IS_IMMUTABLE: &str =
    "consumerName is immutable: create another StreamConsumer";
/// `Queue.spec.stream`.
pub const QUEUE_STREAM: &str = "stream must be the name of a DataStream";
/// `Queue.spec.queueName`.
pub const QUEUE_NAME: &str =
    "queueName must have 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'";
/// `Queue.metadata.name` that is too long for a queue name.
pub const QUEUE_NAME_IS_MISSING: &str =
    "the object's name is too long for a queue name (more than 128 characters): set spec.queueName";
/// `Queue.spec.queueName`, changed.
pub const QUEUE_NAME_IS_IMMUTABLE: &str = "queueName is immutable: create another Queue";
/// `Queue.spec.queueId`.
pub const QUEUE_ID: &str =
    "queueId must be 32 lowercase hexadecimal digits: correct it, or remove it";
/// `Queue.spec.queueId`, changed.
pub const QUEUE_ID_IS_IMMUTABLE: &str = "queueId is immutable: create another Queue";
/// `type` and `timestamp` of `Queue.spec.startingPosition` together.
pub const POSITION_TIMESTAMP: &str =
    "startingPosition needs a timestamp with the type AtTimestamp, and none with another type";
/// `Queue.spec.startingPosition.timestamp`.
pub const POSITION_TIME: &str = "timestamp must be a time since 1970 with Z or an offset, such as 2026-01-31T12:00:00Z, or a date";
/// `Queue.spec.startingPosition`, changed.
pub const POSITION_IS_IMMUTABLE: &str = "startingPosition is immutable: create another Queue";
/// `Queue.spec.visibilityTimeout`.
pub const VISIBILITY_TIMEOUT: &str =
    "visibilityTimeout must be between 0s and 12h in whole seconds: for example 30s";
/// `Queue.spec.deadLetters.maxReceiveCount`.
pub const MAX_RECEIVE_COUNT: &str = "deadLetters.maxReceiveCount must be between 1 and 1000";
/// `Pipe.metadata.name`.
pub const PIPE_NAME: &str = "the name of a Pipe must have at most 52 characters, in a cluster each one of a-z, 0-9 and '-', and first a letter";
/// A stream name in `Pipe.spec`.
pub const PIPE_STREAM: &str =
    "a stream name has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'";
/// `Pipe.spec.onFailure`.
pub const FAILURE_DESTINATION: &str = "onFailure needs exactly one of stream and s3";
/// `Pipe.spec.onFailure.payload`.
pub const PAYLOAD_NEEDS_BUCKET: &str = "onFailure.payload requires onFailure.s3: remove it";
/// `Pipe.spec.to.s3.keyTemplate`.
pub const KEY_TEMPLATE_ALONE: &str =
    "keyTemplate replaces prefix, partitionBy and partitionByTime: remove them";
/// `Pipe.spec.to.s3.storageClass`.
pub const STORAGE_CLASS: &str = "storageClass needs a name such as STANDARD or INTELLIGENT_TIERING";
/// `Pipe.spec.onFailure.stream`.
pub const FAILURES_INTO_SOURCE: &str =
    "onFailure.stream must not be the stream that the pipe reads: name another stream";
/// `Pipe.spec.stream` and `Pipe.spec.source`.
pub const STREAM_OR_SOURCE: &str = "a pipe needs exactly one of stream, for a stream of this server, and source, for a stream elsewhere";
/// `Pipe.spec.to` of a mirror.
pub const MIRROR_TARGET: &str = "a pipe with source requires to.stream without an endpoint: for another target, add a second pipe that reads the copy";
/// `Pipe.spec.source.arn`.
pub const SOURCE_ARN: &str =
    "arn must look like arn:aws:kinesis:eu-central-1:123456789012:stream/orders";
/// `Pipe.spec.source.consumerArn`.
pub const SOURCE_CONSUMER: &str = "consumerArn must be the ARN of a consumer of the stream in arn, as RegisterStreamConsumer returns it";
/// `Pipe.spec.source.roleArn`.
pub const SOURCE_ROLE: &str = "roleArn must look like arn:aws:iam::123456789012:role/mirror";
/// `Pipe.spec.source.externalId`.
pub const EXTERNAL_ID: &str =
    "externalId must have 2 to 1224 characters, each one of a-z, A-Z, 0-9 and _+=,.@:/-";
/// `Pipe.spec.source.externalId` without a role.
pub const EXTERNAL_ID_NEEDS_ROLE: &str =
    "externalId requires roleArn: set it, or remove externalId";
/// `Pipe.spec.to.stream.create`.
pub const CREATE_NEEDS_SOURCE: &str =
    "only a pipe with source creates its stream: remove to.stream.create";
/// A reset of a pipe or of an application.
pub const RESET_TO_FUTURE: &str = "the time is in the future, so the reset would pass records that have yet to arrive: choose an earlier time, or Latest";
/// `Pipe.spec.from`.
pub const PIPE_FROM: &str = "from must be TrimHorizon, Latest, a time with Z or an offset such as 2026-01-31T12:00:00Z, a date, or a sequence number. For a time ago, use `anabranch pipe move`";
/// `Pipe.spec.parallelism`.
pub const PIPE_PARALLELISM: &str = "parallelism must be between 1 and 10";
/// `Pipe.spec.parallelism` with a target that writes in order.
pub const PARALLELISM_NEEDS_FUNCTION: &str =
    "parallelism above 1 requires to.function, to.http or to.webhook: remove it";
/// `Pipe.spec.transform` with a function as the target.
pub const TRANSFORM_AND_FUNCTION: &str =
    "transform and to.function are mutually exclusive: let the function change the records itself";
/// `Pipe.spec.batch.records`.
pub const BATCH_RECORDS: &str = "batch.records must be between 1 and 10000";
/// `Pipe.spec.batch.size`.
pub const BATCH_SIZE: &str = "batch.size must be between 1 and 512Mi: for example 5Mi";
/// `Pipe.spec.batch.window`.
pub const BATCH_WINDOW: &str = "batch.window must be a time of at most 15m: for example 5s";
/// `Pipe.spec.retry.attempts`.
pub const RETRY_ATTEMPTS: &str =
    "retry.attempts must be between 0 and 10000: remove it to retry without a limit";
/// `Pipe.spec.retry.maxAge`.
pub const RETRY_MAX_AGE: &str = "retry.maxAge must be between 60s and 8760h: for example 12h. Remove it to retry without a limit";
/// `Pipe.spec.to`.
pub const PIPE_TARGET: &str = "set exactly one target: function, http, webhook, sns, alertmanager, stream, s3, postgresql, opensearch, iceberg or redshift";
/// `headers` of a target.
pub const HEADERS: &str = "a target has at most 16 headers";
/// The name of one of the `headers` of a target.
pub const HEADER_NAME: &str =
    "the name of a header has 1 to 128 characters, each one of a-z, A-Z, 0-9, '_', '.' and '-'";
/// One of the `headers` of a target.
pub const HEADER_VALUE: &str = "a header needs exactly one of value and valueFrom";
/// `Pipe.spec.to.webhook`.
pub const WEBHOOK_URL: &str = "a webhook needs exactly one of url and urlFrom";
/// `Pipe.spec.to.sns.topicArn`.
pub const TOPIC_ARN: &str = "topicArn must look like arn:aws:sns:eu-central-1:123456789012:alerts";
/// `Pipe.spec.to.alertmanager.resolveAfter`.
pub const RESOLVE_AFTER: &str =
    "resolveAfter must be 1 to 9999 seconds, minutes, hours or days: for example 4h";
/// `Pipe.spec.to.opensearch`.
pub const ONE_AUTHENTICATION: &str = "set at most one of username, apiKey and aws";
/// `upsert.key` of a target.
pub const UPSERT_KEY: &str = "upsert.key needs 1 to 16 names";
/// `upsert` and `indexDate` of `Pipe.spec.to.opensearch`.
pub const UPSERT_AND_INDEX_DATE: &str = "upsert and indexDate are mutually exclusive, because a key would be in several indexes: remove one";
/// The URL of a target.
pub const TARGET_URL: &str = "a URL must start with http:// or https://";
/// `Pipe.spec.to.postgresql.url`.
pub const POSTGRES_URL: &str = "url must look like postgresql://user@host:5432/database";
/// `Pipe.spec.to.function` without an image, in a cluster.
pub const FUNCTION_IMAGE: &str =
    "function.image is missing: in a cluster, the operator runs the function from its image";
/// `Pipe.spec.to.function.scale`.
pub const FUNCTION_SCALE: &str =
    "scale needs a min of at least 0, and a max of at least 1 and min, and at most 1000";
/// `Pipe.spec.to.s3.columns` of files that have none.
pub const COLUMNS_NEED_PARQUET: &str =
    "columns requires format Parquet: set the format, or remove it";
/// An entry of `Pipe.spec.to.s3.columns`.
pub const COLUMN_TYPE: &str = "a column needs a type such as bigint, double, decimal(10,2), string, timestamp or list<string>";
/// An entry of `Pipe.spec.mapping`.
pub const COLUMN_SOURCE: &str = "metadata excludes field, epochUnit and encoding: remove them";
/// `Pipe.spec.decode` with a target that takes whole records.
pub const DECODE_TARGET: &str = "functions and streams get records unchanged: remove decode";
/// `Pipe.spec.decode: DynamoDB` with a target that cannot order changes by their time.
pub const DYNAMODB_TARGET: &str = "decode DynamoDB cannot upsert into opensearch, where an older change could replace a newer one: use postgresql, or remove upsert";
/// `DataStream.spec.format.framing`.
pub const FORMAT_FRAMING: &str = "Json needs the framing Glue or Confluent, and only Avro has SingleObject and Container: plain JSON needs no format";
/// `DataStream.spec.format` without a source of schemas.
pub const FORMAT_SCHEMAS: &str =
    "the format needs schemas: set schemas to the name of a ConfigMap, or set registry";
/// `DataStream.spec.format.registry`.
pub const FORMAT_REGISTRY: &str = "registry needs the framing Confluent and a url, or the framing Glue and a region; a url for Glue also needs credentials";
/// `DataStream.spec.format.message`.
pub const FORMAT_MESSAGE: &str = "message requires the type Protobuf: for Avro, set file";
/// `DataStream.spec.format.registry.url`.
pub const REGISTRY_URL: &str = "url must begin with http:// or https://, and have no password: put that into the Secret of credentials";
/// `DataStream.spec.format.registry.region`.
pub const REGISTRY_REGION: &str = "region must be an AWS region, such as eu-west-1";
/// `Pipe.spec.decode: Debezium` with a target that cannot update and delete.
pub const DEBEZIUM_NEEDS_UPSERT: &str = "decode Debezium requires postgresql or opensearch with upsert: set upsert.key to the primary key of the source table";
/// `Pipe.spec.list` with another `decode`.
pub const LIST_NEEDS_DECODE: &str = "list requires decode JsonList: set it, or remove list";
/// `Pipe.spec.list`.
pub const LIST_PATH: &str = "list must be names with dots between them: for example order.items";
/// `Pipe.spec.mapping` with a target that has neither columns nor fields.
pub const MAPPING_TARGET: &str = "mapping requires postgresql, opensearch, iceberg, redshift, or s3 with JsonLines or Parquet: remove it";
/// `Pipe.spec.to.iceberg.table`.
pub const ICEBERG_TABLE: &str = "iceberg.table needs a namespace and a name, such as web.clicks";
/// The length of a tumbling window.
pub const TUMBLING_WINDOW: &str = "tumblingWindow must be between 1s and 15m: for example 1m";
/// A tumbling window with `Pipe.spec.parallelism` above 1, or as a transformation.
pub const WINDOW_NEEDS_ORDER: &str = "tumblingWindow requires parallelism 1 and the target function: its state goes from call to call";
/// The timeout of a function.
pub const FUNCTION_TIMEOUT: &str = "timeout must be between 100ms and 15m: for example 30s";
