//! `RestoreDeadLetterQueueRecords`: makes received dead letters visible records again.

use crate::schema::kinesis::{ERROR_CODE, ERROR_MESSAGE, QUEUE_ARN, RECEIPT_HANDLE};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;

structure! {
    RestoreDeadLetterQueueRecordsInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
        entries: Vec<RestoreDeadLetterQueueRecordsRequestEntry> = "Entries": RESTORE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY_LIST,
    }
}

structure! {
    RestoreDeadLetterQueueRecordsRequestEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
    }
}

structure! {
    RestoreDeadLetterQueueRecordsOutput {
        successful: Vec<RestoreDeadLetterQueueRecordsResultEntry> = "Successful": RESTORE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY_LIST,
        failed: Vec<RestoreDeadLetterQueueRecordsErrorEntry> = "Failed": RESTORE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY_LIST,
    }
}

structure! {
    RestoreDeadLetterQueueRecordsResultEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
    }
}

structure! {
    RestoreDeadLetterQueueRecordsErrorEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
        error_code: String = "ErrorCode": ERROR_CODE,
        error_message: Option<String> = "ErrorMessage": ERROR_MESSAGE,
    }
}

static RESTORE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY: Shape =
    Shape::Structure(RestoreDeadLetterQueueRecordsErrorEntry::structure);
static RESTORE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY: Shape =
    Shape::Structure(RestoreDeadLetterQueueRecordsRequestEntry::structure);
static RESTORE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY: Shape =
    Shape::Structure(RestoreDeadLetterQueueRecordsResultEntry::structure);
static RESTORE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &RESTORE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY);
static RESTORE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &RESTORE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY,
);
static RESTORE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &RESTORE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY);
