//! `AcknowledgeQueueRecords`: removes received records from a queue.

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
