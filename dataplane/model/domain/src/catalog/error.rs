//! Defines the errors of catalog changes. They carry the values for AWS's error messages, which the gateway formats.

use thiserror::Error;

use super::{IllegalTag, ReshardId, StreamStatus};
use crate::lineage::InvalidShardRanges;
use crate::{ConsumerName, HashKey, QueueId, QueueName, ShardId, StreamName};

/// Why a change was refused. The snapshot has not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeError {
    #[error("stream {stream} already exists")]
    StreamExists { stream: StreamName },
    #[error("stream {stream} does not exist")]
    StreamNotFound { stream: StreamName },
    #[error("stream {stream} is {status}, not ACTIVE")]
    StreamNotActive {
        stream: StreamName,
        status: StreamStatus,
    },
    #[error("stream {stream} is {status}, not DELETING")]
    StreamNotDeleting {
        stream: StreamName,
        status: StreamStatus,
    },
    #[error("stream {stream} has {consumer_count} consumers")]
    StreamHasConsumers {
        stream: StreamName,
        consumer_count: u32,
    },
    #[error("stream {stream} is in on-demand mode")]
    StreamIsOnDemand { stream: StreamName },
    #[error("stream {stream} is in provisioned mode")]
    StreamIsProvisioned { stream: StreamName },
    #[error("a provisioned stream needs a shard count")]
    ShardCountRequired,
    #[error("{creating} streams are being created; the limit is {limit}")]
    TooManyCreatingStreams { creating: u32, limit: u32 },
    #[error("{count} on-demand streams; the limit is {limit}")]
    TooManyOnDemandStreams { count: u32, limit: u32 },
    #[error("{open} shards are open and {additional} more were requested; the limit is {limit}")]
    ShardLimit {
        open: u64,
        limit: u32,
        additional: u32,
    },

    #[error("a retention of {requested} h is shorter than {min} h")]
    RetentionTooShort { requested: u32, min: u32 },
    #[error("a retention of {requested} h is longer than {max} h")]
    RetentionTooLong { requested: u32, max: u32 },
    #[error("a retention of {requested} h is shorter than the {existing} h of stream {stream}")]
    RetentionBelowExisting {
        stream: StreamName,
        requested: u32,
        existing: u32,
    },
    #[error("a retention of {requested} h is longer than the {existing} h of stream {stream}")]
    RetentionAboveExisting {
        stream: StreamName,
        requested: u32,
        existing: u32,
    },

    #[error(transparent)]
    IllegalTag(#[from] IllegalTag),
    #[error("more than {limit} tags")]
    TooManyTags { limit: usize },
    #[error("the resource has no policy")]
    PolicyNotFound,

    #[error("{uses} key changes in 24 h; the limit is {limit}")]
    TooManyEncryptionChanges { uses: u32, limit: u32 },
    #[error("{uses} mode switches in 24 h; the limit is {limit}")]
    TooManyModeSwitches { uses: u32, limit: u32 },
    #[error("warm throughput needs the account's minimum throughput billing commitment")]
    WarmThroughputNeedsCommitment,
    #[error("a warm throughput of {requested} MiB/s is above {limit} MiB/s")]
    WarmThroughputTooHigh { requested: u32, limit: u32 },
    #[error(
        "a maximum record size of {requested} KiB is outside of the range of {min} to {max} KiB"
    )]
    RecordSizeOutOfRange { requested: u32, min: u32, max: u32 },

    #[error("consumer {consumer} of stream {stream} already exists")]
    ConsumerExists {
        stream: StreamName,
        consumer: ConsumerName,
    },
    #[error("consumer {consumer} of stream {stream} does not exist")]
    ConsumerNotFound {
        stream: StreamName,
        consumer: ConsumerName,
    },
    #[error("consumer {consumer} of stream {stream} is being deleted")]
    ConsumerDeleting {
        stream: StreamName,
        consumer: ConsumerName,
    },
    #[error("{count} consumers; the limit is {limit}")]
    TooManyConsumers { count: u32, limit: u32 },
    #[error("{creating} consumers are being registered; the limit is {limit}")]
    TooManyCreatingConsumers { creating: u32, limit: u32 },

    #[error("queue {queue} already exists")]
    QueueExists { queue: QueueName },
    #[error("queue {id} does not exist")]
    QueueNotFound { id: QueueId },
    #[error("stream {stream} has queues")]
    StreamHasQueues { stream: StreamName },

    #[error("stream {stream} stores the state of Anabranch, so it cannot be resharded")]
    InternalStream { stream: StreamName },
    #[error("stream {stream} has no shard {shard}")]
    ShardNotFound { stream: StreamName, shard: ShardId },
    #[error("shard {shard} of stream {stream} is not open")]
    ShardNotOpen { stream: StreamName, shard: ShardId },
    #[error(
        "hash key {key} does not split shard {shard} of stream {stream} ({start} to {end}) in two parts"
    )]
    SplitOutOfRange {
        stream: StreamName,
        shard: ShardId,
        key: HashKey,
        start: HashKey,
        end: HashKey,
    },
    #[error("shards {first} and {second} of stream {stream} are not adjacent")]
    NotAdjacent {
        stream: StreamName,
        first: ShardId,
        second: ShardId,
    },
    #[error("{target} shards exceed {limit}, the maximum for a stream with {current} shards")]
    TargetTooHigh {
        current: u32,
        target: u32,
        limit: u32,
    },
    #[error("{target} shards are below {limit}, the minimum for a stream with {current} shards")]
    TargetTooLow {
        current: u32,
        target: u32,
        limit: u32,
    },
    #[error("{target} shards exceed the limit of {limit} per stream")]
    TargetAboveStreamLimit { target: u32, limit: u32 },
    #[error("{uses} updates of the shard count in 24 h; the limit is {limit}")]
    TooManyShardCountUpdates { uses: u32, limit: u32 },
    #[error("stream {stream} has no unused shard IDs left")]
    ShardIdsExhausted { stream: StreamName },

    #[error("hash key {key} cannot be added or removed as a shard boundary of stream {stream}")]
    WrongBoundary { stream: StreamName, key: HashKey },
    #[error("{count} changed boundaries; the limit is {limit}")]
    TooManyBoundaries { count: usize, limit: usize },
    #[error("stream {stream} was resharded since: planned at epoch {planned}, now at {current}")]
    PlanOutdated {
        stream: StreamName,
        planned: u64,
        current: u64,
    },
    #[error("stream {stream} has no running reshard {reshard}")]
    ReshardNotRunning {
        stream: StreamName,
        reshard: ReshardId,
    },
    #[error("no operation of epoch {epoch} is running in reshard {reshard} of stream {stream}")]
    StaleOperation {
        stream: StreamName,
        reshard: ReshardId,
        epoch: u64,
    },
    #[error("shard {shard} of stream {stream} is still open")]
    ShardStillOpen { stream: StreamName, shard: ShardId },
    #[error("{given} shard IDs were passed for {needed} shards")]
    WrongUidCount { given: usize, needed: usize },
    #[error("stream {stream} was deleted and created again")]
    StreamReplaced { stream: StreamName },
    #[error(transparent)]
    InvalidShardRanges(#[from] InvalidShardRanges),
}
