//! `AcknowledgeDeadLetterQueueRecords`: removes received dead letters from a queue.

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
