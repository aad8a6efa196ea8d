//! `StopStreamEncryption`: stops encrypting new records of a stream.

use crate::schema::kinesis::{ENCRYPTION_TYPE, KEY_ID, STREAM_ARN, STREAM_ID, STREAM_NAME};
use crate::structure::structure;

structure! {
    StopStreamEncryptionInput {
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        /// `NONE` or `KMS`.
        encryption_type: String = "EncryptionType": ENCRYPTION_TYPE,
        /// The KMS key that encrypts the records.
        key_id: String = "KeyId": KEY_ID,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}
