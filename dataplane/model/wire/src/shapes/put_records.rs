//! `PutRecords`: writes up to 500 records.

use crate::blob::Blob;
use crate::schema::kinesis::{
    BOOLEAN_OBJECT, DATA, ENCRYPTION_TYPE, ERROR_CODE, ERROR_MESSAGE, HASH_KEY, PARTITION_KEY,
    POSITIVE_INTEGER_OBJECT, SEQUENCE_NUMBER, SHARD_ID, STREAM_ARN, STREAM_ID, STREAM_NAME,
    TIMESTAMP,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::shapes::describe_stream_summary::ORIGIN_ID;
use crate::structure::structure;
use crate::text::Text;
use crate::timestamp::Timestamp;

structure! {
    PutRecordsInput {
        /// 1 to 500 records.
        records: Vec<PutRecordsRequestEntry> = "Records": PUT_RECORDS_REQUEST_ENTRY_LIST,
        stream_name: Option<String> = "StreamName": STREAM_NAME,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// Checks the request without executing it.
        dry_run: Option<bool> = "DryRun": BOOLEAN_OBJECT,
        /// Not on AWS: a mirror asks for [`PutRecordsResultEntry::leadership`].
        wants_leadership: Option<bool> = "AnabranchWantsLeadership": BOOLEAN_OBJECT,
        /// Not on AWS: the origin ID of the stream from which a mirror copies the records.
        copied_from: Option<i64> = "AnabranchCopiedFrom": ORIGIN_ID,
        /// Not on AWS: the put fails unless the records would be stored encrypted.
        requires_encryption: Option<bool> = "AnabranchRequiresEncryption": BOOLEAN_OBJECT,
    }
}

structure! {
    PutRecordsOutput {
        failed_record_count: Option<i32> = "FailedRecordCount": POSITIVE_INTEGER_OBJECT,
        /// One result per record, in the order of the request.
        records: Vec<PutRecordsResultEntry> = "Records": PUT_RECORDS_RESULT_ENTRY_LIST,
        /// `NONE` or `KMS`.
        encryption_type: Option<Text> = "EncryptionType": ENCRYPTION_TYPE,
    }
}

structure! {
    PutRecordsRequestEntry {
        /// Its MD5 hash selects the shard.
        partition_key: Option<Text> = "PartitionKey": PARTITION_KEY,
        /// Selects the shard instead of the partition key's MD5 hash.
        explicit_hash_key: Option<Text> = "ExplicitHashKey": HASH_KEY,
        data: Blob = "Data": DATA,
        /// Not on AWS: the mark that the record has in the stream from which a pipe copies it.
        copy_mark: Option<Text> = "AnabranchCopyMark": HASH_KEY,
        /// Not on AWS: when a record with a mark arrived in that stream.
        copied_at: Option<Timestamp> = "AnabranchCopiedAt": TIMESTAMP,
    }
}

impl PutRecordsResultEntry {
    /// Not on AWS: the error code of a copy that is not stored, because the stream has its record already.
    pub const RETURNED_COPY: &str = "AnabranchReturnedCopy";
}

structure! {
    /// Holds either the shard and sequence number, or an error.
    PutRecordsResultEntry {
        sequence_number: Option<Text> = "SequenceNumber": SEQUENCE_NUMBER,
        shard_id: Option<Text> = "ShardId": SHARD_ID,
        error_code: Option<Text> = "ErrorCode": ERROR_CODE,
        error_message: Option<Text> = "ErrorMessage": ERROR_MESSAGE,
        /// Not on AWS. A shard has lost no record between two results with the same value.
        leadership: Option<i64> = "AnabranchLeadership": LEADERSHIP,
    }
}

static LEADERSHIP: Shape = Shape::long_from(i64::MIN);
static PUT_RECORDS_REQUEST_ENTRY: Shape = Shape::Structure(PutRecordsRequestEntry::structure);
static PUT_RECORDS_RESULT_ENTRY: Shape = Shape::Structure(PutRecordsResultEntry::structure);
pub(crate) static PUT_RECORDS_REQUEST_ENTRY_LIST: Shape =
    Shape::list(Length::between(1, 500), &PUT_RECORDS_REQUEST_ENTRY);
static PUT_RECORDS_RESULT_ENTRY_LIST: Shape =
    Shape::list(Length::between(1, 500), &PUT_RECORDS_RESULT_ENTRY);

impl PutRecordsOutput {
    /// A response header that AWS does not send. With it, the server promises that a record fails if an earlier record of its
    /// partition key has failed in the same call.
    pub const KEY_ORDER_HEADER: &'static str = "x-anabranch-key-order";
}
