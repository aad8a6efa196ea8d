//! `UpdateQueueRecordsVisibility`: replaces the visibility timeout of received records.

use crate::schema::kinesis::{
    ERROR_CODE, ERROR_MESSAGE, QUEUE_ARN, RECEIPT_HANDLE, VISIBILITY_TIMEOUT_SECONDS,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;

structure! {
    UpdateQueueRecordsVisibilityInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
        entries: Vec<UpdateQueueRecordsVisibilityRequestEntry> = "Entries": UPDATE_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY_LIST,
    }
}

structure! {
    UpdateQueueRecordsVisibilityRequestEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
        visibility_timeout_seconds: i32 = "VisibilityTimeoutSeconds": VISIBILITY_TIMEOUT_SECONDS,
    }
}

structure! {
    UpdateQueueRecordsVisibilityOutput {
        successful: Vec<UpdateQueueRecordsVisibilityResultEntry> = "Successful": UPDATE_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY_LIST,
        failed: Vec<UpdateQueueRecordsVisibilityErrorEntry> = "Failed": UPDATE_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY_LIST,
    }
}

structure! {
    UpdateQueueRecordsVisibilityResultEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
    }
}

structure! {
    UpdateQueueRecordsVisibilityErrorEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
        error_code: String = "ErrorCode": ERROR_CODE,
        error_message: Option<String> = "ErrorMessage": ERROR_MESSAGE,
    }
}

static UPDATE_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY: Shape =
    Shape::Structure(UpdateQueueRecordsVisibilityErrorEntry::structure);
static UPDATE_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY: Shape =
    Shape::Structure(UpdateQueueRecordsVisibilityRequestEntry::structure);
static UPDATE_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY: Shape =
    Shape::Structure(UpdateQueueRecordsVisibilityResultEntry::structure);
static UPDATE_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &UPDATE_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY);
static UPDATE_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &UPDATE_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY,
);
static UPDATE_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &UPDATE_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY);
