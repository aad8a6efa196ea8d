//! `UpdateMaxRecordSize`: changes the maximum record size of a stream.

use crate::schema::kinesis::{MAX_RECORD_SIZE_IN_KIB, STREAM_ARN, STREAM_ID};
use crate::structure::structure;

structure! {
    UpdateMaxRecordSizeInput {
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// Maximum size of a record's data, in KiB.
        max_record_size_in_kib: i32 = "MaxRecordSizeInKiB": MAX_RECORD_SIZE_IN_KIB,
    }
}
