//! Validation and error messages that `PutRecord` and `PutRecords` share.

use std::sync::Arc;

use anabranch_domain::catalog::{RecordDistribution, Stream};
use anabranch_domain::{AccountId, HashKey, Record, ShardId};
use anabranch_store::entry::RecordKey;
use anabranch_wire::constraint::Violations;
use anabranch_wire::shapes::PutRecordsRequestEntry;
use anabranch_wire::{Action, ApiError, Blob, ErrorKind, Text};
use bytestring::ByteString;

use crate::request::checkpoint;
use crate::request::errors::stream_not_found;
use crate::routing;
use crate::routing::misrouted::Producer;
use crate::routing::{DeletedDuringPut, KeyedRecord, Outcome, Sender};
use crate::services::Services;

/// Position of a record in its request, for error messages.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RecordPlace {
    /// The only record of a `PutRecord` call.
    Alone,
    /// Index in a `PutRecords` call, from 0.
    InBatch(usize),
}

/// Validates a record and chooses its hash key. The stream decides whether a partition key is required.
pub(crate) fn parse_record(
    services: &Services,
    stream: &Stream,
    partition_key: Option<Text>,
    explicit_hash_key: Option<Text>,
    data: Blob,
    place: RecordPlace,
) -> Result<KeyedRecord, ApiError> {
    let explicit_hash_key = explicit_hash_key
        .map(|text| text.parse().map_err(|_| invalid_hash_key(&text)))
        .transpose()?;
    let hash_key = match (
        stream.record_distribution,
        explicit_hash_key,
        &partition_key,
    ) {
        (RecordDistribution::Auto, _, _) => HashKey::new(services.entropy.random_u128()),
        (RecordDistribution::UserPartitionKey, Some(chosen), _) => chosen,
        (RecordDistribution::UserPartitionKey, None, Some(key)) => HashKey::of_partition_key(key),
        (RecordDistribution::UserPartitionKey, None, None) => return Err(missing_key(place)),
    };
    Ok(KeyedRecord {
        hash_key,
        record: Record {
            partition_key: partition_key.map(ByteString::from),
            explicit_hash_key,
            data: data.0,
        },
    })
}

/// Refuses records whose data exceeds the maximum record size of the stream. The partition key does not count. The AWS
/// documentation says that it does, but a recording of 2026 shows an accepted record whose data alone has the maximum
/// size.
pub(crate) fn check_sizes<'a>(
    stream: &Stream,
    records: impl Iterator<Item = (RecordPlace, &'a Blob)>,
) -> Result<(), ApiError> {
    let limit = usize::try_from(stream.max_record_size_bytes()).unwrap_or(usize::MAX);
    let mut violations = Violations::new();
    for (place, data) in records {
        if data.0.len() > limit {
            violations.too_long_blob(&member_path(place, "data"), limit);
        }
    }
    violations.into_result()
}

/// Names all records of a batch that lack a key which the stream requires.
pub(crate) fn check_keys(
    stream: &Stream,
    records: &[PutRecordsRequestEntry],
) -> Result<(), ApiError> {
    let mut violations = Violations::new();
    if stream.record_distribution == RecordDistribution::UserPartitionKey {
        for (index, record) in records.iter().enumerate() {
            if record.partition_key.is_none() && record.explicit_hash_key.is_none() {
                violations.missing(&member_path(RecordPlace::InBatch(index), "partitionKey"));
            }
        }
    }
    violations.into_result()
}

fn invalid_hash_key(given: &str) -> ApiError {
    ApiError::new(
        ErrorKind::InvalidArgumentException,
        format!(
            "Invalid ExplicitHashKey. ExplicitHashKey must be in the range: [0, 2^128-1]. Specified value was {given}"
        ),
    )
}

/// The AWS error for a missing partition key, which only streams with `AUTO` distribution allow.
fn missing_key(place: RecordPlace) -> ApiError {
    let mut violations = Violations::new();
    violations.missing(&member_path(place, "partitionKey"));
    violations
        .into_result()
        .expect_err("a violation was just added")
}

fn member_path(place: RecordPlace, member: &str) -> String {
    match place {
        RecordPlace::Alone => member.to_owned(),
        RecordPlace::InBatch(index) => format!("records.{}.member.{member}", index + 1),
    }
}

/// `EncryptionType` of new records. `None` if the stream is not encrypted, as on AWS.
pub(crate) fn encryption_type(stream: &Stream) -> Option<Text> {
    stream.encryption.as_ref().map(|_| kms())
}

/// `EncryptionType` of encrypted records.
pub(crate) fn kms() -> Text {
    Text::from_static("KMS")
}

/// The key that encrypts new records of `stream`. `None` if the stream is not encrypted. A missing key is an error, so
/// that no record of an encrypted stream is stored as plain text.
fn encryption_key(
    services: &Services,
    stream: &Stream,
) -> Result<Option<Arc<RecordKey>>, ApiError> {
    let Some(id) = &stream.encryption else {
        return Ok(None);
    };
    match services.keys.encryption_key(id) {
        Some(key) => Ok(Some(key)),
        None => Err(ApiError::new(
            ErrorKind::KMSNotFoundException,
            format!(
                "Encryption key {id} of stream {} is not configured on this server.",
                stream.name
            ),
        )),
    }
}

/// A pipe that copies encrypted records asks for this check, because its gateway may not know of the encryption yet.
pub(crate) fn check_encryption(stream: &Stream, is_required: Option<bool>) -> Result<(), ApiError> {
    if is_required == Some(true) && stream.encryption.is_none() {
        let message = format!("Stream {} is not encrypted yet.", stream.name);
        return Err(ApiError::new(ErrorKind::KMSInvalidStateException, message));
    }
    Ok(())
}

/// Like [`encryption_key`]. Without the key, the `records` count as failed, unless the put is a dry run.
pub(crate) fn key_for_records(
    services: &Services,
    stream: &Stream,
    records: usize,
    dry_run: Option<bool>,
) -> Result<Option<Arc<RecordKey>>, ApiError> {
    let key = encryption_key(services, stream);
    if key.is_err() && dry_run != Some(true) {
        services.metrics.streams.count_failed(&stream.name, records);
    }
    key
}

/// The AWS message for records and reads that exceed a limit of a shard.
pub(crate) fn throttled_text(account: AccountId, stream: &Stream, shard: ShardId) -> String {
    format!(
        "Rate exceeded for shard {shard} in stream {} under account {account}.",
        stream.name
    )
}

pub(crate) fn storage_low_text(stream: &Stream) -> String {
    format!(
        "There is too little free disk space for stream {}. `anabranch status` shows what uses it.",
        stream.name
    )
}

pub(crate) fn stream_full_text(stream: &Stream) -> String {
    format!(
        "Stream {} has reached its maxSize. It accepts records again when older ones expire or are purged.",
        stream.name
    )
}

/// The AWS error for calls that exceed a limit of a shard.
pub(crate) fn throttled(account: AccountId, stream: &Stream, shard: ShardId) -> ApiError {
    ApiError::new(
        ErrorKind::ProvisionedThroughputExceededException,
        throttled_text(account, stream, shard),
    )
}

/// Writes `records` to `stream`. Returns the AWS error if the stream is deleted in the meantime.
pub(crate) async fn store(
    services: &Services,
    sender: Option<Sender<'_>>,
    producer: Producer,
    stream: &Arc<Stream>,
    encryption_key: Option<Arc<RecordKey>>,
    records: Vec<KeyedRecord>,
) -> Result<Vec<Outcome>, ApiError> {
    if services.status.is_superseded() {
        services
            .metrics
            .streams
            .count_failed(&stream.name, records.len());
        let text =
            "The backup of this installation was restored elsewhere. Send the records there.";
        return Err(ApiError::new(ErrorKind::InternalFailure, text));
    }
    checkpoint::outlast_earlier_numbers(services, stream).await;
    let outcomes = routing::put(services, sender, producer, stream, encryption_key, records).await;
    outcomes.map_err(|DeletedDuringPut| {
        let account = services.snapshot().account.id;
        stream_not_found(stream.name.as_str(), account.as_str())
    })
}

/// Ends a valid request with the AWS error for dry runs, if `DryRun` is set.
pub(crate) fn refuse_dry_run(action: Action, dry_run: Option<bool>) -> Result<(), ApiError> {
    if dry_run == Some(true) {
        return Err(ApiError::new(
            ErrorKind::DryRunOperationException,
            format!(
                "DryRunOperation validation succeeded while calling {action} operation.: Request would have succeeded, but \
                 DryRun flag is set."
            ),
        ));
    }
    Ok(())
}
