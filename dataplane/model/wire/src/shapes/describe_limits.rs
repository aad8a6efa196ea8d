//! `DescribeLimits`: returns the limits of the account.

use crate::schema::kinesis::{
    CHANNEL_COUNT_OBJECT, ON_DEMAND_STREAM_COUNT_LIMIT_OBJECT, ON_DEMAND_STREAM_COUNT_OBJECT,
    SHARD_COUNT_OBJECT,
};
use crate::structure::structure;

structure! {
    DescribeLimitsInput {}
}

structure! {
    DescribeLimitsOutput {
        /// Maximum number of open shards of the account.
        shard_limit: i32 = "ShardLimit": SHARD_COUNT_OBJECT,
        open_shard_count: i32 = "OpenShardCount": SHARD_COUNT_OBJECT,
        on_demand_stream_count: i32 = "OnDemandStreamCount": ON_DEMAND_STREAM_COUNT_OBJECT,
        on_demand_stream_count_limit: i32 = "OnDemandStreamCountLimit": ON_DEMAND_STREAM_COUNT_LIMIT_OBJECT,
        channel_count: Option<i32> = "ChannelCount": CHANNEL_COUNT_OBJECT,
        channel_count_limit: Option<i32> = "ChannelCountLimit": CHANNEL_COUNT_OBJECT,
    }
}
