//! `UpdateStreamWarmThroughput`: changes the throughput that a stream can serve at once.

use crate::schema::kinesis::{NATURAL_INTEGER_OBJECT, STREAM_ARN, STREAM_ID, STREAM_NAME};
use crate::shapes::WarmThroughputObject;
use crate::shapes::warm_throughput_object::WARM_THROUGHPUT_OBJECT;
use crate::structure::structure;

structure! {
    UpdateStreamWarmThroughputInput {
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// In MiB/s.
        warm_throughput_mibps: i32 = "WarmThroughputMiBps": NATURAL_INTEGER_OBJECT,
    }
}

structure! {
    UpdateStreamWarmThroughputOutput {
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        warm_throughput: Option<WarmThroughputObject> = "WarmThroughput": WARM_THROUGHPUT_OBJECT,
    }
}
