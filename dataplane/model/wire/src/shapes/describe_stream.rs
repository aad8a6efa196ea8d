//! `DescribeStream`: describes a stream with its shards.

use crate::schema::kinesis::{
    BOOLEAN_OBJECT, DESCRIBE_STREAM_INPUT_LIMIT, ENCRYPTION_TYPE, KEY_ID, RETENTION_PERIOD_HOURS,
    SHARD_ID, STREAM_ARN, STREAM_ID, STREAM_NAME, STREAM_STATUS, TIMESTAMP,
};
use crate::schema::{Shape, Structured as _};
use crate::shapes::enhanced_metrics::ENHANCED_MONITORING_LIST;
use crate::shapes::shard::SHARD_LIST;
use crate::shapes::stream_mode_details::STREAM_MODE_DETAILS;
use crate::shapes::{EnhancedMetrics, Shard, StreamModeDetails};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    DescribeStreamInput {
        /// Maximum number of results.
        limit: Option<i32> = "Limit": DESCRIBE_STREAM_INPUT_LIMIT,
        /// Results start after this shard.
        exclusive_start_shard_id: Option<String> = "ExclusiveStartShardId": SHARD_ID,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}

structure! {
    DescribeStreamOutput {
        stream_description: StreamDescription = "StreamDescription": STREAM_DESCRIPTION,
    }
}

structure! {
    StreamDescription {
        stream_name: String = "StreamName": STREAM_NAME,
        stream_arn: String = "StreamARN": STREAM_ARN,
        /// `CREATING`, `ACTIVE`, `UPDATING` or `DELETING`.
        stream_status: String = "StreamStatus": STREAM_STATUS,
        stream_mode_details: Option<StreamModeDetails> = "StreamModeDetails": STREAM_MODE_DETAILS,
        shards: Vec<Shard> = "Shards": SHARD_LIST,
        has_more_shards: bool = "HasMoreShards": BOOLEAN_OBJECT,
        retention_period_hours: i32 = "RetentionPeriodHours": RETENTION_PERIOD_HOURS,
        stream_creation_timestamp: Timestamp = "StreamCreationTimestamp": TIMESTAMP,
        /// The metrics that each shard reports.
        enhanced_monitoring: Vec<EnhancedMetrics> = "EnhancedMonitoring": ENHANCED_MONITORING_LIST,
        /// `NONE` or `KMS`.
        encryption_type: Option<String> = "EncryptionType": ENCRYPTION_TYPE,
        /// The KMS key that encrypts the records.
        key_id: Option<String> = "KeyId": KEY_ID,
    }
}

static STREAM_DESCRIPTION: Shape = Shape::Structure(StreamDescription::structure);
