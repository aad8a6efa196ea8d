//! `AcknowledgeQueueRecords`: removes received records from a queue.

use crate::schema::kinesis::{ERROR_CODE, ERROR_MESSAGE, QUEUE_ARN, RECEIPT_HANDLE};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;

structure! {
    AcknowledgeQueueRecordsInput {
        queue_arn: String = "QueueARN": QUEUE_ARN,
        entries: Vec<AcknowledgeQueueRecordsRequestEntry> = "Entries": ACKNOWLEDGE_QUEUE_RECORDS_REQUEST_ENTRY_LIST,
    }
}

structure! {
    AcknowledgeQueueRecordsRequestEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
    }
}

structure! {
    AcknowledgeQueueRecordsOutput {
        successful: Vec<AcknowledgeQueueRecordsResultEntry> = "Successful": ACKNOWLEDGE_QUEUE_RECORDS_RESULT_ENTRY_LIST,
        failed: Vec<AcknowledgeQueueRecordsErrorEntry> = "Failed": ACKNOWLEDGE_QUEUE_RECORDS_ERROR_ENTRY_LIST,
    }
}

structure! {
    AcknowledgeQueueRecordsResultEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
    }
}

structure! {
    AcknowledgeQueueRecordsErrorEntry {
        receipt_handle: String = "ReceiptHandle": RECEIPT_HANDLE,
        error_code: String = "ErrorCode": ERROR_CODE,
        error_message: Option<String> = "ErrorMessage": ERROR_MESSAGE,
    }
}

static ACKNOWLEDGE_QUEUE_RECORDS_ERROR_ENTRY: Shape =
    Shape::Structure(AcknowledgeQueueRecordsErrorEntry::structure);
static ACKNOWLEDGE_QUEUE_RECORDS_REQUEST_ENTRY: Shape =
    Shape::Structure(AcknowledgeQueueRecordsRequestEntry::structure);
static ACKNOWLEDGE_QUEUE_RECORDS_RESULT_ENTRY: Shape =
    Shape::Structure(AcknowledgeQueueRecordsResultEntry::structure);
static ACKNOWLEDGE_QUEUE_RECORDS_ERROR_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &ACKNOWLEDGE_QUEUE_RECORDS_ERROR_ENTRY);
static ACKNOWLEDGE_QUEUE_RECORDS_REQUEST_ENTRY_LIST: Shape = Shape::list(
    Length::between(1, 10),
    &ACKNOWLEDGE_QUEUE_RECORDS_REQUEST_ENTRY,
);
static ACKNOWLEDGE_QUEUE_RECORDS_RESULT_ENTRY_LIST: Shape =
    Shape::list(Length::ANY, &ACKNOWLEDGE_QUEUE_RECORDS_RESULT_ENTRY);
