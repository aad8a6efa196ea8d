//! `MergeShards`: merges two adjacent shards.

use crate::schema::kinesis::{SHARD_ID, STREAM_ARN, STREAM_ID, STREAM_NAME};
use crate::structure::structure;

structure! {
    MergeShardsInput {
        shard_to_merge: String = "ShardToMerge": SHARD_ID,
        adjacent_shard_to_merge: String = "AdjacentShardToMerge": SHARD_ID,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
