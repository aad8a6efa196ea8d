//! `SubscribeToShard`: pushes the records of a shard to a consumer.

use crate::schema::kinesis::{
    BOOLEAN_OBJECT, CONSUMER_ARN, MILLIS_BEHIND_LATEST, SEQUENCE_NUMBER, SHARD_ID,
    SHARD_ITERATOR_TYPE, STREAM_ID, TIMESTAMP,
};
use crate::schema::{Shape, Structured as _};
use crate::shapes::child_shard::CHILD_SHARD_LIST;
use crate::shapes::describe_stream_summary::ORIGIN_ID;
use crate::shapes::get_records::RECORD_LIST;
use crate::shapes::{ChildShard, Record};
use crate::structure::structure;
use crate::text::Text;
use crate::timestamp::Timestamp;

structure! {
    SubscribeToShardInput {
        consumer_arn: String = "ConsumerARN": CONSUMER_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        shard_id: String = "ShardId": SHARD_ID,
        starting_position: StartingPosition = "StartingPosition": STARTING_POSITION,
        /// Checks the request without executing it.
        dry_run: Option<bool> = "DryRun": BOOLEAN_OBJECT,
        /// Not on AWS: the origin ID of a mirror's target. The response leaves out the copies from that stream.
        mirror_target: Option<i64> = "AnabranchMirrorTarget": ORIGIN_ID,
    }
}

structure! {
    SubscribeToShardEvent {
        records: Vec<Record> = "Records": RECORD_LIST,
        /// Where the next subscription continues. AWS's model marks it as required, but AWS omits it at the end of a
        /// shard and sends `ChildShards` instead. The KCL refuses an event with both.
        continuation_sequence_number: Option<Text> = "ContinuationSequenceNumber": SEQUENCE_NUMBER,
        /// How far the reader is behind the newest record, in milliseconds.
        millis_behind_latest: i64 = "MillisBehindLatest": MILLIS_BEHIND_LATEST,
        /// Set at the end of a closed shard.
        child_shards: Option<Vec<ChildShard>> = "ChildShards": CHILD_SHARD_LIST,
    }
}

structure! {
    StartingPosition {
        kind: String = "Type": SHARD_ITERATOR_TYPE,
        /// The sequence number to start at or after.
        sequence_number: Option<String> = "SequenceNumber": SEQUENCE_NUMBER,
        /// Start time, for `AT_TIMESTAMP`.
        timestamp: Option<Timestamp> = "Timestamp": TIMESTAMP,
    }
}

static STARTING_POSITION: Shape = Shape::Structure(StartingPosition::structure);
