//! Names of labels, annotations and finalizers. They are part of the API, like field names, and never change.

/// Label of every object that belongs to a stream: the name of its `DataStream` object.
pub const STREAM: &str = "anabranch.dev/stream";
/// Label of a `Shard`: the shard ID, such as `shardId-000000000003`.
pub const SHARD: &str = "anabranch.dev/shard";
/// Label of shard pods, their volumes and `Shard`s: the name of the `ShardPool`.
pub const POOL: &str = "anabranch.dev/pool";
/// Label of the objects of a function: the name of its `Pipe`.
pub const PIPE: &str = "anabranch.dev/pipe";
/// Label of a `Pipe` that `CreateChannel` has made: the ID of the channel.
pub const CHANNEL: &str = "anabranch.dev/channel";
/// Annotation of such a `Pipe`: the settings of the channel as the API shows them, in JSON.
pub const CHANNEL_SETTINGS: &str = "anabranch.dev/channel-settings";
/// Annotation of such a `Pipe`: a number that `UpdateChannel` raises when it changes the spec.
pub const CHANNEL_REVISION: &str = "anabranch.dev/channel-revision";
/// Label of Secrets with access keys for the gateways, with the value `"true"`.
pub const CREDENTIALS: &str = "anabranch.dev/credentials";
/// Label of the objects of internal streams, which replicate lease tables and the state of queues. The value is `"true"`.
pub const INTERNAL: &str = "anabranch.dev/internal";
/// Label of the gateways' Service while the release has TLS between pods.
pub const INTERNAL_TLS: &str = "anabranch.dev/internal-tls";
/// Annotation of a `DataStream`: the value `"true"` pauses autoscaling.
pub const AUTOSCALING_PAUSED: &str = "anabranch.dev/autoscaling-paused";
/// Annotation of a `ShardPool`: with the value `"true"`, the operator leaves its pods, volumes and placement as they are.
pub const RECONCILIATION_PAUSED: &str = "anabranch.dev/reconciliation-paused";
/// Annotation of a CRD: the release that it comes from.
pub const VERSION: &str = "anabranch.dev/version";
/// Annotation of a `Shard`: the UID of the `DataStream` object that it was created for. A new `DataStream` with the same name has
/// another UID, and adopts the shard only if the shard's log is still on its pods. A user's `Reshard` gets it when it is accepted.
pub const MADE_FOR: &str = "anabranch.dev/made-for";
/// Annotation of a `DataStream`: with the value [`ACCEPT_DATA_LOSS`], new shards replace those that have lost most or all of their
/// volumes. The operator then removes it.
pub const FORCE_RECOVERY: &str = "anabranch.dev/force-recovery";
/// The value of [`FORCE_RECOVERY`].
pub const ACCEPT_DATA_LOSS: &str = "accept-data-loss";
/// Annotation of a `ShardPool`: an `id` of `status.orphanedLogs`. The operator deletes those logs, and then the annotation.
pub const DELETE_LOGS: &str = "anabranch.dev/delete-logs";
/// Annotation of a `DataStream` whose volumes do not have the creation time of its child shards: sequence numbers of those
/// shards, separated by commas. With [`ESTIMATE`] among them, the records of the other shards may get new numbers.
pub const SEQUENCE_NUMBERS: &str = "anabranch.dev/sequence-numbers";
/// A value of [`SEQUENCE_NUMBERS`].
pub const ESTIMATE: &str = "estimate";
/// Annotation of a shard pod's claim: the streams with logs on its volume, separated by commas. `*` if they are too many.
pub const STREAMS: &str = "anabranch.dev/streams";
/// Annotation of a shard pod's claim: the UID of the claim that [`STREAMS`] was written to. A restored claim has another one.
pub const STREAMS_READ_FROM: &str = "anabranch.dev/streams-read-from";
/// Annotation of a shard pod's claim: the zone in which its pod has last run.
pub const ZONE: &str = "anabranch.dev/zone";
/// Annotation on a shard pod: the checksum of its template, without the part that depends on the size of the pool.
pub const TEMPLATE_CHECKSUM: &str = "anabranch.dev/template-checksum";
/// Annotation of a shard pod's claim: the storage class that replaces its volume. Empty for the default class.
pub const REPLACE_VOLUME: &str = "anabranch.dev/replace-volume";
/// Annotation of a `Pipe` that is applied to a single server: the port of its function's Runtime API.
pub const RUNTIME_API_PORT: &str = "anabranch.dev/runtime-api-port";
/// Annotation of a `StreamConsumer` that was restored from a bucket: the time of its registration, in seconds since 1970. It is
/// part of the ARN.
pub const REGISTERED_AT: &str = "anabranch.dev/registered-at";
/// Annotation of a `Queue` that was restored from a bucket: the time of its creation, in milliseconds since 1970. A queue at
/// `Latest` begins there if its state is lost.
pub const CREATED_AT: &str = "anabranch.dev/created-at";
/// Annotation of a `DataStream`: the shards and the retention in the last manifest that a gateway has applied, in JSON.
pub const MANIFEST_VALUES: &str = "anabranch.dev/manifest-values";
/// Annotation of a `DataStream`: the positions before which its records are purged, in JSON.
pub const PURGE: &str = "anabranch.dev/purge";
/// Annotation of a `DataStream`: a client has called `DeleteStream`. The value is `"true"`.
pub const DELETION_REQUESTED: &str = "anabranch.dev/deletion-requested";
/// Annotation of the newest `Shard` of a deleted stream: the settings that its adoption needs to know, in JSON.
pub const RETAINED_SETTINGS: &str = "anabranch.dev/retained-settings";
/// Finalizer of a `DataStream`: keeps the object until `deletionPolicy` has been applied to its records.
pub const FINALIZER: &str = "anabranch.dev/records";
/// Value of `app.kubernetes.io/managed-by` on objects that the operator creates.
pub const MANAGED_BY: &str = "anabranch-operator";
