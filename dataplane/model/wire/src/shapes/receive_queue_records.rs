//! `ReceiveQueueRecords`: waits for visible records and returns up to 10.

use crate::codec::Codec;
use crate::schema::kinesis::{
    QUEUE_ARN, RECEIVE_QUEUE_RECORDS_INPUT_LIMIT, RECEIVE_QUEUE_RECORDS_WAIT_TIME_SECONDS,
    VISIBILITY_TIMEOUT_SECONDS,
};
use crate::shapes::QueueRecord;
use crate::shapes::queue_record::QUEUE_RECORD_LIST;
use crate::structure::structure;

structure! {
    ReceiveQueueRecordsInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
        limit: Option<i32> = "Limit": RECEIVE_QUEUE_RECORDS_INPUT_LIMIT,
        wait_time_seconds: Option<i32> = "WaitTimeSeconds": RECEIVE_QUEUE_RECORDS_WAIT_TIME_SECONDS,
        visibility_timeout_seconds: Option<i32> = "VisibilityTimeoutSeconds": VISIBILITY_TIMEOUT_SECONDS,
    }
}

structure! {
    ReceiveQueueRecordsOutput {
        queue_records: Vec<QueueRecord> = "QueueRecords": QUEUE_RECORD_LIST,
    }
}

/// Estimated bytes of a record without its data, key and handle: names, punctuation, an ID and up to four times.
const RECORD_BYTES: usize = 384;

impl ReceiveQueueRecordsOutput {
    /// Estimated size on the wire, in bytes.
    pub fn encoded_bytes(&self, codec: Codec) -> usize {
        let of_record = |record: &QueueRecord| {
            let data = match codec {
                Codec::Json => record.data.len().div_ceil(3) * 4,
                Codec::Cbor => record.data.len(),
            };
            let key = record.partition_key.as_ref().map_or(0, String::len);
            data + key + record.receipt_handle.len() + RECORD_BYTES
        };
        self.queue_records.iter().map(of_record).sum::<usize>() + RECORD_BYTES
    }
}
