//! `UpdateDeadLetterQueueRecordsVisibility`: replaces the visibility timeout of received dead letters.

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
