//! A record as a queue delivers it.

use crate::blob::Blob;
use crate::structure::structure;
use crate::timestamp::Timestamp;

structure! {
    QueueRecord {
        /// New in every delivery.
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
        /// The same in every delivery, and in every queue of the stream.
        record_id: String = "RecordId": RECORD_ID,
        partition_key: Option<String> = "PartitionKey": PARTITION_KEY,
        data: Blob = "Data": DATA,
        approximate_arrival_timestamp: Timestamp = "ApproximateArrivalTimestamp": TIMESTAMP,
        first_receive_timestamp: Timestamp = "FirstReceiveTimestamp": TIMESTAMP,
        receive_count: i32 = "ReceiveCount": RECEIVE_COUNT,
    }
}
