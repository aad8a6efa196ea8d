//! `UpdateQueueRecordsVisibility`: replaces the visibility timeout of received records.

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
