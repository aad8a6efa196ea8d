//! `UpdateShardCount`: scales a stream to a number of shards.

use crate::schema::kinesis::{
    POSITIVE_INTEGER_OBJECT, SCALING_TYPE, STREAM_ARN, STREAM_ID, STREAM_NAME,
};
use crate::structure::structure;

structure! {
    UpdateShardCountInput {
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        target_shard_count: i32 = "TargetShardCount": POSITIVE_INTEGER_OBJECT,
        /// Always `UNIFORM_SCALING`.
        scaling_type: String = "ScalingType": SCALING_TYPE,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}

structure! {
    UpdateShardCountOutput {
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        /// Before the change.
        current_shard_count: Option<i32> = "CurrentShardCount": POSITIVE_INTEGER_OBJECT,
        target_shard_count: Option<i32> = "TargetShardCount": POSITIVE_INTEGER_OBJECT,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
    }
}
