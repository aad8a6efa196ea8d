//! A record as a queue delivers it.

use crate::blob::Blob;
use crate::schema::kinesis::{
    DATA, PARTITION_KEY, RECEIPT_HANDLE, RECEIVE_COUNT, RECORD_ID, TIMESTAMP,
};
use crate::schema::{Length, Shape, Structured as _};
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
        /// Not on AWS, and only in dead letters: when the record became one, if that is known.
        dead_since: Option<Timestamp> = "AnabranchDeadSince": TIMESTAMP,
        /// Not on AWS, and only in dead letters: when the receive began. A caller compares `dead_since` with this
        /// time, because its own clock may be wrong.
        requested_at: Option<Timestamp> = "AnabranchRequestedAt": TIMESTAMP,
    }
}

static QUEUE_RECORD: Shape = Shape::Structure(QueueRecord::structure);
pub(super) static QUEUE_RECORD_LIST: Shape = Shape::list(Length::ANY, &QUEUE_RECORD);
