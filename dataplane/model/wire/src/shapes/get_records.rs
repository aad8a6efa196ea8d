//! `GetRecords`: reads records of a shard.

use crate::blob::Blob;
use crate::schema::kinesis::{
    BOOLEAN_OBJECT, DATA, ENCRYPTION_TYPE, GET_RECORDS_INPUT_LIMIT, HASH_KEY, MILLIS_BEHIND_LATEST,
    PARTITION_KEY, SEQUENCE_NUMBER, SHARD_ITERATOR, STREAM_ARN, STREAM_ID, TIMESTAMP,
};
use crate::schema::{Length, Shape, Structured as _};
use crate::shapes::ChildShard;
use crate::shapes::child_shard::CHILD_SHARD_LIST;
use crate::shapes::describe_stream_summary::ORIGIN_ID;
use crate::structure::structure;
use crate::text::Text;
use crate::timestamp::Timestamp;

structure! {
    GetRecordsInput {
        /// Maximum number of results.
        limit: Option<i32> = "Limit": GET_RECORDS_INPUT_LIMIT,
        /// The position to read from.
        shard_iterator: String = "ShardIterator": SHARD_ITERATOR,
        stream_arn: Option<String> = "StreamARN": STREAM_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
        /// Checks the request without executing it.
        dry_run: Option<bool> = "DryRun": BOOLEAN_OBJECT,
        /// Not on AWS: the origin ID of a mirror's target. The response leaves out the copies from that stream.
        mirror_target: Option<i64> = "AnabranchMirrorTarget": ORIGIN_ID,
    }
}

structure! {
    GetRecordsOutput {
        records: Vec<Record> = "Records": RECORD_LIST,
        /// `None` at the end of a closed shard.
        next_shard_iterator: Option<String> = "NextShardIterator": SHARD_ITERATOR,
        /// How far the reader is behind the newest record, in milliseconds.
        millis_behind_latest: Option<i64> = "MillisBehindLatest": MILLIS_BEHIND_LATEST,
        /// Set at the end of a closed shard.
        child_shards: Option<Vec<ChildShard>> = "ChildShards": CHILD_SHARD_LIST,
        /// Not on AWS, and only for mirrors: how many records the shard has had before the next one, also purged and expired ones.
        next_ordinal: Option<i64> = "AnabranchNextOrdinal": ORDINAL,
    }
}

structure! {
    Record {
        sequence_number: Text = "SequenceNumber": SEQUENCE_NUMBER,
        /// When the server accepted the record.
        approximate_arrival_timestamp: Option<Timestamp> = "ApproximateArrivalTimestamp": TIMESTAMP,
        data: Blob = "Data": DATA,
        /// Its MD5 hash selects the shard.
        partition_key: Option<Text> = "PartitionKey": PARTITION_KEY,
        /// `NONE` or `KMS`.
        encryption_type: Option<Text> = "EncryptionType": ENCRYPTION_TYPE,
        /// Not on AWS, and only for pipes: an aggregate whose members the KPL has sent again.
        is_misrouted: Option<bool> = "AnabranchMisrouted": BOOLEAN_OBJECT,
        /// Not on AWS, and only for mirrors: the explicit hash key of a record that is no aggregate.
        explicit_hash_key: Option<Text> = "AnabranchExplicitHashKey": HASH_KEY,
        /// Not on AWS, and only for mirrors: this record has no content, and stands for so many copies that the response leaves out.
        omitted_copies: Option<i64> = "AnabranchOmittedCopies": OMITTED_COPIES,
        /// Not on AWS, and only for pipes and mirrors: the mark of a copy, which names streams that it has passed.
        copy_mark: Option<Text> = "AnabranchCopyMark": HASH_KEY,
    }
}

static ORDINAL: Shape = Shape::long_from(0);
static OMITTED_COPIES: Shape = Shape::long_from(1);
static RECORD: Shape = Shape::Structure(Record::structure);
pub(super) static RECORD_LIST: Shape = Shape::list(Length::ANY, &RECORD);
