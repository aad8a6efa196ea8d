//! `DeleteStream`: deletes a stream and its records.

use crate::schema::kinesis::{BOOLEAN_OBJECT, STREAM_ARN, STREAM_ID, STREAM_NAME};
use crate::structure::structure;

structure! {
    DeleteStreamInput {
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        /// Deletes the stream's consumers too.
        enforce_consumer_deletion: Option<bool> = "EnforceConsumerDeletion": BOOLEAN_OBJECT,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
