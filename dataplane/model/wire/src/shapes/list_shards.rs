//! `ListShards`: lists the shards of a stream.

use crate::schema::kinesis::{
    LIST_SHARDS_INPUT_LIMIT, NEXT_TOKEN, SHARD_FILTER_TYPE, SHARD_ID, STREAM_ARN, STREAM_ID,
    STREAM_NAME, TIMESTAMP,
};
use crate::schema::{Shape, Structured as _};
use crate::shapes::Shard;
use crate::shapes::shard::SHARD_LIST;
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    ListShardsInput {
        /// Results start after this shard.
        exclusive_start_shard_id: Option<String> = "ExclusiveStartShardId": SHARD_ID,
        /// Maximum number of results.
        max_results: Option<i32> = "MaxResults": LIST_SHARDS_INPUT_LIMIT,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
        stream_creation_timestamp: Option<Timestamp> = "StreamCreationTimestamp": TIMESTAMP,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        shard_filter: Option<ShardFilter> = "ShardFilter": SHARD_FILTER,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}

structure! {
    ListShardsOutput {
        shards: Option<Vec<Shard>> = "Shards": SHARD_LIST,
        next_token: Option<String> = "NextToken": NEXT_TOKEN,
    }
}

structure! {
    ShardFilter {
        kind: String = "Type": SHARD_FILTER_TYPE,
        /// For `AFTER_SHARD_ID`.
        shard_id: Option<String> = "ShardId": SHARD_ID,
        /// For `AT_TIMESTAMP` and `FROM_TIMESTAMP`.
        timestamp: Option<Timestamp> = "Timestamp": TIMESTAMP,
    }
}

static SHARD_FILTER: Shape = Shape::Structure(ShardFilter::structure);
