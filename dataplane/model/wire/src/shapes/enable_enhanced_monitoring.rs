//! `EnableEnhancedMonitoring`: turns on shard-level metrics.

use crate::schema::kinesis::{METRICS_NAME_LIST, STREAM_ARN, STREAM_ID, STREAM_NAME};
use crate::structure::structure;

structure! {
    EnableEnhancedMonitoringInput {
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        /// Metric names, or `ALL`.
        shard_level_metrics: Vec<String> = "ShardLevelMetrics": METRICS_NAME_LIST,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
