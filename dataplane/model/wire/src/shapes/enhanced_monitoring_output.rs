//! The shard-level metrics before and after a change.

use crate::schema::kinesis::{METRICS_NAME_LIST, STREAM_ARN, STREAM_NAME};
use crate::structure::structure;

structure! {
    EnhancedMonitoringOutput {
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        /// Before the change.
        current_shard_level_metrics: Option<Vec<String>> = "CurrentShardLevelMetrics": METRICS_NAME_LIST,
        /// After the change.
        desired_shard_level_metrics: Option<Vec<String>> = "DesiredShardLevelMetrics": METRICS_NAME_LIST,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
    }
}
