//! `CreateStream`: creates a stream.

use std::collections::BTreeMap;

use crate::schema::kinesis::{
    CREATE_STREAM_SHARD_COUNT, MAX_RECORD_SIZE_IN_KIB, NATURAL_INTEGER_OBJECT,
    RECORD_DISTRIBUTION_STRATEGY, STREAM_NAME, TAG_MAP,
};
use crate::shapes::StreamModeDetails;
use crate::shapes::stream_mode_details::STREAM_MODE_DETAILS;
use crate::structure::structure;

structure! {
    CreateStreamInput {
        /// A stream with neither a shard count nor a mode is on-demand.
        shard_count: Option<i32> = "ShardCount": CREATE_STREAM_SHARD_COUNT,
        stream_name: String = "StreamName": STREAM_NAME,
        stream_mode_details: Option<StreamModeDetails> = "StreamModeDetails": STREAM_MODE_DETAILS,
        tags: Option<BTreeMap<String, String>> = "Tags": TAG_MAP,
        /// In MiB/s.
        warm_throughput_mibps: Option<i32> = "WarmThroughputMiBps": NATURAL_INTEGER_OBJECT,
        /// Maximum size of a record's data, in KiB.
        max_record_size_in_kib: Option<i32> = "MaxRecordSizeInKiB": MAX_RECORD_SIZE_IN_KIB,
        /// `USER_PARTITION_KEY`, or `AUTO`: the service selects the shard.
        record_distribution_strategy: Option<String> = "RecordDistributionStrategy": RECORD_DISTRIBUTION_STRATEGY,
    }
}
