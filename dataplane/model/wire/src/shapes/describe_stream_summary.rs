//! `DescribeStreamSummary`: describes a stream without its shards.

use crate::schema::kinesis::{
    BOOLEAN_OBJECT, CHANNEL_COUNT_OBJECT, CONSUMER_COUNT_OBJECT, ENCRYPTION_TYPE, KEY_ID,
    MAX_RECORD_SIZE_IN_KIB, QUEUE_COUNT_OBJECT, RECORD_DISTRIBUTION_STRATEGY,
    RETENTION_PERIOD_HOURS, SHARD_COUNT_OBJECT, STREAM_ARN, STREAM_ID, STREAM_NAME, STREAM_STATUS,
    TIMESTAMP,
};
use crate::schema::{Shape, Structured as _};
use crate::shapes::enhanced_metrics::ENHANCED_MONITORING_LIST;
use crate::shapes::stream_mode_details::STREAM_MODE_DETAILS;
use crate::shapes::warm_throughput_object::WARM_THROUGHPUT_OBJECT;
use crate::shapes::{EnhancedMetrics, StreamModeDetails, WarmThroughputObject};
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    DescribeStreamSummaryInput {
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// Not on AWS, which ignores unknown members: a mirror asks for [`StreamDescriptionSummary::origin_id`].
        wants_origin_id: Option<bool> = "AnabranchWantsOriginId": BOOLEAN_OBJECT,
    }
}

structure! {
    DescribeStreamSummaryOutput {
        stream_description_summary: StreamDescriptionSummary = "StreamDescriptionSummary": STREAM_DESCRIPTION_SUMMARY,
    }
}

structure! {
    StreamDescriptionSummary {
        stream_name: String = "StreamName": STREAM_NAME,
        stream_arn: String = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// `CREATING`, `ACTIVE`, `UPDATING` or `DELETING`.
        stream_status: String = "StreamStatus": STREAM_STATUS,
        stream_mode_details: Option<StreamModeDetails> = "StreamModeDetails": STREAM_MODE_DETAILS,
        retention_period_hours: i32 = "RetentionPeriodHours": RETENTION_PERIOD_HOURS,
        stream_creation_timestamp: Timestamp = "StreamCreationTimestamp": TIMESTAMP,
        /// The metrics that each shard reports.
        enhanced_monitoring: Vec<EnhancedMetrics> = "EnhancedMonitoring": ENHANCED_MONITORING_LIST,
        /// `NONE` or `KMS`.
        encryption_type: Option<String> = "EncryptionType": ENCRYPTION_TYPE,
        /// The KMS key that encrypts the records.
        key_id: Option<String> = "KeyId": KEY_ID,
        open_shard_count: i32 = "OpenShardCount": SHARD_COUNT_OBJECT,
        consumer_count: Option<i32> = "ConsumerCount": CONSUMER_COUNT_OBJECT,
        warm_throughput: Option<WarmThroughputObject> = "WarmThroughput": WARM_THROUGHPUT_OBJECT,
        /// Maximum size of a record's data, in KiB.
        max_record_size_in_kib: Option<i32> = "MaxRecordSizeInKiB": MAX_RECORD_SIZE_IN_KIB,
        channel_count: Option<i32> = "ChannelCount": CHANNEL_COUNT_OBJECT,
        /// `USER_PARTITION_KEY`, or `AUTO`: the service selects the shard.
        record_distribution_strategy: Option<String> = "RecordDistributionStrategy": RECORD_DISTRIBUTION_STRATEGY,
        queue_count: Option<i32> = "QueueCount": QUEUE_COUNT_OBJECT,
        /// Not on AWS: identifies the stream among those of all sites.
        origin_id: Option<i64> = "AnabranchOriginId": ORIGIN_ID,
    }
}

pub(super) static ORIGIN_ID: Shape = Shape::long_from(0);
static STREAM_DESCRIPTION_SUMMARY: Shape = Shape::Structure(StreamDescriptionSummary::structure);
