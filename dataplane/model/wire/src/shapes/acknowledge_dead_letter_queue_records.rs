//! `AcknowledgeDeadLetterQueueRecords`: removes received dead letters from a queue.

use crate::schema::kinesis::{ERROR_CODE, ERROR_MESSAGE, QUEUE_ARN, RECEIPT_HANDLE};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;

structure! {
    AcknowledgeDeadLetterQueueRecordsInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
        entries: Vec<AcknowledgeDeadLetterQueueRecordsRequestEntry> = "Entries": ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY_LIST,
    }
}

structure! {
    AcknowledgeDeadLetterQueueRecordsRequestEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
    }
}

structure! {
    AcknowledgeDeadLetterQueueRecordsOutput {
        successful: Vec<AcknowledgeDeadLetterQueueRecordsResultEntry> = "Successful": ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY_LIST,
        failed: Vec<AcknowledgeDeadLetterQueueRecordsErrorEntry> = "Failed": ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY_LIST,
    }
}

structure! {
    AcknowledgeDeadLetterQueueRecordsResultEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
    }
}

structure! {
    AcknowledgeDeadLetterQueueRecordsErrorEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
        error_code: String = "ErrorCode": ERROR_CODE,
        error_message: Option<String> = "ErrorMessage": ERROR_MESSAGE,
    }
}

static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY: Shape =
    Shape::Structure(AcknowledgeDeadLetterQueueRecordsErrorEntry::structure);
static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY: Shape =
    Shape::Structure(AcknowledgeDeadLetterQueueRecordsRequestEntry::structure);
static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY: Shape =
    Shape::Structure(AcknowledgeDeadLetterQueueRecordsResultEntry::structure);
static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY_LIST: Shape = Shape::list(
    Length::ANY,
    &ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_ERROR_ENTRY,
);
static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_REQUEST_ENTRY,
);
static ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY_LIST: Shape = Shape::list(
    Length::ANY,
    &ACKNOWLEDGE_DEAD_LETTER_QUEUE_RECORDS_RESULT_ENTRY,
);
