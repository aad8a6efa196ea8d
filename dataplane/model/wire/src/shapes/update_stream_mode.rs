//! `UpdateStreamMode`: switches a stream between on-demand and provisioned.

use crate::schema::kinesis::{NATURAL_INTEGER_OBJECT, STREAM_ARN, STREAM_ID};
use crate::shapes::StreamModeDetails;
use crate::shapes::stream_mode_details::STREAM_MODE_DETAILS;
use crate::structure::structure;

structure! {
    UpdateStreamModeInput {
        stream_arn: String = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        stream_mode_details: StreamModeDetails = "StreamModeDetails": STREAM_MODE_DETAILS,
        /// In MiB/s.
        warm_throughput_mibps: Option<i32> = "WarmThroughputMiBps": NATURAL_INTEGER_OBJECT,
    }
}
