//! `PutRecord`: writes one record.

use crate::blob::Blob;
use crate::schema::kinesis::{
    BOOLEAN_OBJECT, DATA, ENCRYPTION_TYPE, HASH_KEY, PARTITION_KEY, SEQUENCE_NUMBER, SHARD_ID,
    STREAM_ARN, STREAM_ID, STREAM_NAME,
};
use crate::structure::structure;
use crate::text::Text;

structure! {
    PutRecordInput {
        /// The new record gets a greater sequence number than this one.
        sequence_number_for_ordering: Option<Text> = "SequenceNumberForOrdering": SEQUENCE_NUMBER,
        /// Its MD5 hash selects the shard.
        partition_key: Option<Text> = "PartitionKey": PARTITION_KEY,
        /// Selects the shard instead of the partition key's MD5 hash.
        explicit_hash_key: Option<Text> = "ExplicitHashKey": HASH_KEY,
        data: Blob = "Data": DATA,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// Checks the request without executing it.
        dry_run: Option<bool> = "DryRun": BOOLEAN_OBJECT,
        /// Not on AWS: the put fails unless the record would be stored encrypted.
        requires_encryption: Option<bool> = "AnabranchRequiresEncryption": BOOLEAN_OBJECT,
    }
}

structure! {
    PutRecordOutput {
        shard_id: Text = "ShardId": SHARD_ID,
        sequence_number: Text = "SequenceNumber": SEQUENCE_NUMBER,
        /// `NONE` or `KMS`.
        encryption_type: Option<Text> = "EncryptionType": ENCRYPTION_TYPE,
    }
}
