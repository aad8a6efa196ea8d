//! `UpdateStreamMode`: switches a stream between on-demand and provisioned.

use crate::shapes::StreamModeDetails;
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
