//! `UpdateDeadLetterQueueRecordsVisibility`: replaces the visibility timeout of received dead letters.

use crate::schema::kinesis::{
    ERROR_CODE, ERROR_MESSAGE, QUEUE_ARN, RECEIPT_HANDLE, VISIBILITY_TIMEOUT_SECONDS,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;

structure! {
    UpdateDeadLetterQueueRecordsVisibilityInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
        entries: Vec<UpdateDeadLetterQueueRecordsVisibilityRequestEntry> = "Entries": UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY_LIST,
    }
}

structure! {
    UpdateDeadLetterQueueRecordsVisibilityRequestEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
        visibility_timeout_seconds: i32 = "VisibilityTimeoutSeconds": VISIBILITY_TIMEOUT_SECONDS,
    }
}

structure! {
    UpdateDeadLetterQueueRecordsVisibilityOutput {
        successful: Vec<UpdateDeadLetterQueueRecordsVisibilityResultEntry> = "Successful": UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY_LIST,
        failed: Vec<UpdateDeadLetterQueueRecordsVisibilityErrorEntry> = "Failed": UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY_LIST,
    }
}

structure! {
    UpdateDeadLetterQueueRecordsVisibilityResultEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
    }
}

structure! {
    UpdateDeadLetterQueueRecordsVisibilityErrorEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
        error_code: String = "ErrorCode": ERROR_CODE,
        error_message: Option<String> = "ErrorMessage": ERROR_MESSAGE,
    }
}

static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY: Shape =
    Shape::Structure(UpdateDeadLetterQueueRecordsVisibilityErrorEntry::structure);
static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY: Shape =
    Shape::Structure(UpdateDeadLetterQueueRecordsVisibilityRequestEntry::structure);
static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY: Shape =
    Shape::Structure(UpdateDeadLetterQueueRecordsVisibilityResultEntry::structure);
static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY_LIST: Shape = Shape::list(
    Length::ANY,
    &UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_ERROR_ENTRY,
);
static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_REQUEST_ENTRY,
);
static UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY_LIST: Shape = Shape::list(
    Length::ANY,
    &UPDATE_DEAD_LETTER_QUEUE_RECORDS_VISIBILITY_RESULT_ENTRY,
);
