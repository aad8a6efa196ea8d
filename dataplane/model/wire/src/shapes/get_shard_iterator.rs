//! `GetShardIterator`: returns an iterator for a position in a shard.

use crate::schema::kinesis::{
    BOOLEAN_OBJECT, SEQUENCE_NUMBER, SHARD_ID, SHARD_ITERATOR, SHARD_ITERATOR_TYPE, STREAM_ARN,
    STREAM_ID, STREAM_NAME, TIMESTAMP,
};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    GetShardIteratorInput {
        shard_id: String = "ShardId": SHARD_ID,
        shard_iterator_type: String = "ShardIteratorType": SHARD_ITERATOR_TYPE,
        starting_sequence_number: Option<String> = "StartingSequenceNumber": SEQUENCE_NUMBER,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        /// Start time, for `AT_TIMESTAMP`.
        timestamp: Option<Timestamp> = "Timestamp": TIMESTAMP,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// Checks the request without executing it.
        dry_run: Option<bool> = "DryRun": BOOLEAN_OBJECT,
    }
}

structure! {
    GetShardIteratorOutput {
        /// The position to read from.
        shard_iterator: Option<String> = "ShardIterator": SHARD_ITERATOR,
    }
}
