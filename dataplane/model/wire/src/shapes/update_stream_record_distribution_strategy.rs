//! `UpdateStreamRecordDistributionStrategy`: changes how records are distributed over shards.

use crate::schema::kinesis::{RECORD_DISTRIBUTION_STRATEGY, STREAM_ARN, STREAM_ID};
use crate::structure::structure;

structure! {
    UpdateStreamRecordDistributionStrategyInput {
        stream_arn: String = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// `USER_PARTITION_KEY`, or `AUTO`: the service selects the shard.
        record_distribution_strategy: String = "RecordDistributionStrategy": RECORD_DISTRIBUTION_STRATEGY,
    }
}
