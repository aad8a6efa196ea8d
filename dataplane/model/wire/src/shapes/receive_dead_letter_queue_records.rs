//! `ReceiveDeadLetterQueueRecords`: waits for dead letters and returns up to 10.

use crate::schema::kinesis::{
    QUEUE_ARN, RECEIVE_QUEUE_RECORDS_INPUT_LIMIT, RECEIVE_QUEUE_RECORDS_WAIT_TIME_SECONDS,
    VISIBILITY_TIMEOUT_SECONDS,
};
use crate::shapes::QueueRecord;
use crate::shapes::queue_record::QUEUE_RECORD_LIST;
use crate::structure::structure;

structure! {
    ReceiveDeadLetterQueueRecordsInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
        limit: Option<i32> = "Limit": RECEIVE_QUEUE_RECORDS_INPUT_LIMIT,
        wait_time_seconds: Option<i32> = "WaitTimeSeconds": RECEIVE_QUEUE_RECORDS_WAIT_TIME_SECONDS,
        visibility_timeout_seconds: Option<i32> = "VisibilityTimeoutSeconds": VISIBILITY_TIMEOUT_SECONDS,
    }
}

structure! {
    ReceiveDeadLetterQueueRecordsOutput {
        queue_records: Vec<QueueRecord> = "QueueRecords": QUEUE_RECORD_LIST,
    }
}
