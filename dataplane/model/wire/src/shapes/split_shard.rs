//! `SplitShard`: splits a shard in two.

use crate::schema::kinesis::{HASH_KEY, SHARD_ID, STREAM_ARN, STREAM_ID, STREAM_NAME};
use crate::structure::structure;

structure! {
    SplitShardInput {
        /// The first hash key of the second child shard.
        new_starting_hash_key: String = "NewStartingHashKey": HASH_KEY,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        shard_to_split: String = "ShardToSplit": SHARD_ID,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
