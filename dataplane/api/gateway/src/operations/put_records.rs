//! `PutRecords`: writes up to 500 records. Each record succeeds or fails separately, but once one fails, the later
//! records of its partition key fail too.
//!
//! Source: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_PutRecords.html>

use anabranch_domain::catalog::Stream;
use anabranch_domain::copy_mark::{CopyMark, OriginId};
use anabranch_domain::{AccountId, HashKey, ShardId};
use anabranch_wire::shapes::{
    PutRecordsInput, PutRecordsOutput, PutRecordsRequestEntry, PutRecordsResultEntry,
};
use anabranch_wire::{Action, ApiError, ErrorKind, Text};
use bytes::BytesMut;

use crate::operations::injection::Injection;
use crate::request::put::RecordPlace;
use crate::request::records::NumberTexts;
use crate::request::{addressing, put};
use crate::routing::misrouted::{Producer, UNKNOWN_SHARD};
use crate::routing::{KeyedRecord, Outcome, Sender};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    sender: Option<Sender<'_>>,
    producer: Producer,
    injection: Option<&Injection>,
    mut input: PutRecordsInput,
) -> Result<PutRecordsOutput, ApiError> {
    let snapshot = services.snapshot();
    let name = input.stream_name.as_deref();
    let arn = input.stream_arn.as_deref();
    let stream = addressing::serving_stream(&snapshot, name, arn)?;
    let dry_run = input.dry_run;
    let wants_leadership = input.wants_leadership == Some(true);
    put::check_encryption(&stream, input.requires_encryption)?;
    let returned = remove_returned_copies(services, &stream, &mut input);
    let mut records = validate(services, &stream, input)?;
    let encryption_key = put::key_for_records(services, &stream, records.len(), dry_run)?;
    put::refuse_dry_run(Action::PutRecords, dry_run)?;
    let injected = injection.map_or_else(Vec::new, |it| it.throttle(&stream, &mut records));
    let mut outcomes =
        put::store(services, sender, producer, &stream, encryption_key, records).await?;
    for (place, outcome) in injected {
        outcomes.insert(place, outcome);
    }
    let mut output = create_output(snapshot.account.id, &stream, &outcomes);
    if wants_leadership {
        for (result, outcome) in output.records.iter_mut().zip(&outcomes) {
            if let Outcome::Stored { leadership, .. } = outcome {
                result.leadership = leadership.map(u64::cast_signed);
            }
        }
    }
    for place in returned {
        let result = failed(
            PutRecordsResultEntry::RETURNED_COPY,
            "The stream has this record already.",
        );
        output.records.insert(place, result);
        *output.failed_record_count.get_or_insert(0) += 1;
    }
    Ok(output)
}

/// Removes the copies that have passed `stream`, and returns their indexes. A copy stays if it is so old that the stream no longer
/// has its record, so an archive can be brought back.
fn remove_returned_copies(
    services: &Services,
    stream: &Stream,
    input: &mut PutRecordsInput,
) -> Vec<usize> {
    let Some(source) = input.copied_from.map(OriginId::from_number) else {
        return Vec::new();
    };
    let own = OriginId::of(stream);
    let kept_since = stream
        .complete_since(services.now())
        .as_millis()
        .cast_signed();
    let mut places = Vec::new();
    for (place, entry) in std::mem::take(&mut input.records).into_iter().enumerate() {
        let is_kept = entry.copied_at.is_none_or(|time| time.0 >= kept_since);
        if source == own || (is_kept && own.is_origin_of(earlier_mark(&entry))) {
            places.push(place);
        } else {
            input.records.push(entry);
        }
    }
    places
}

fn earlier_mark(entry: &PutRecordsRequestEntry) -> Option<HashKey> {
    entry.copy_mark.as_ref()?.parse().ok()
}

fn validate(
    services: &Services,
    stream: &Stream,
    input: PutRecordsInput,
) -> Result<Vec<KeyedRecord>, ApiError> {
    let places = (0..).map(RecordPlace::InBatch);
    let sizes = input.records.iter().map(|entry| &entry.data);
    put::check_sizes(stream, places.zip(sizes))?;
    put::check_keys(stream, &input.records)?;
    let origin = input.copied_from.map(OriginId::from_number);
    let mut request_bytes = 0;
    let mut records = Vec::with_capacity(input.records.len());
    for (place, entry) in input.records.into_iter().enumerate() {
        let earlier = CopyMark::of(earlier_mark(&entry));
        let mut record = put::parse_record(
            services,
            stream,
            entry.partition_key,
            entry.explicit_hash_key,
            entry.data,
            RecordPlace::InBatch(place),
        )?;
        if let Some(origin) = origin {
            record.record.explicit_hash_key = Some(origin.mark(record.hash_key, earlier));
        }
        request_bytes += record.record.data.len() as u64;
        records.push(record);
    }
    let limit = services.snapshot().limits.request.put_records_bytes;
    if let Some(limit) = limit.filter(|limit| request_bytes > *limit) {
        let limit = match (limit >> 20, limit % (1 << 20)) {
            (mib, 0) => format!("{mib} MB"),
            _ => format!("{limit} byte"),
        };
        return Err(ApiError::new(
            ErrorKind::InvalidArgumentException,
            format!("Records size exceeds {limit} limit"),
        ));
    }
    Ok(records)
}

fn create_output(account: AccountId, stream: &Stream, outcomes: &[Outcome]) -> PutRecordsOutput {
    let refused = outcomes
        .iter()
        .filter(|outcome| !matches!(outcome, Outcome::Stored { .. }))
        .count();
    let mut ids = BytesMut::with_capacity(outcomes.len() * ShardId::TEXT_LEN);
    let mut id_of = |shard: ShardId| {
        ids.extend_from_slice(&shard.text());
        Text::from_utf8(ids.split().freeze()).expect("an ID is ASCII")
    };
    let mut numbers = NumberTexts::with_capacity(outcomes.len());
    PutRecordsOutput {
        failed_record_count: i32::try_from(refused).ok(),
        records: outcomes
            .iter()
            .map(|outcome| match *outcome {
                Outcome::Stored {
                    shard,
                    number,
                    is_marked,
                    ..
                } => PutRecordsResultEntry {
                    sequence_number: Some(numbers.text(number)),
                    shard_id: Some(if is_marked {
                        Text::from_static(UNKNOWN_SHARD)
                    } else {
                        id_of(shard)
                    }),
                    ..PutRecordsResultEntry::default()
                },
                Outcome::Throttled { shard } => {
                    throttled(&put::throttled_text(account, stream, shard))
                }
                Outcome::StorageLow => throttled(&put::storage_low_text(stream)),
                Outcome::StreamFull => throttled(&put::stream_full_text(stream)),
                Outcome::Failed => failed("InternalFailure", "Internal service failure."),
            })
            .collect(),
        encryption_type: put::encryption_type(stream),
    }
}

fn throttled(message: &str) -> PutRecordsResultEntry {
    failed(
        ErrorKind::ProvisionedThroughputExceededException.name(),
        message,
    )
}

fn failed(code: &'static str, message: &str) -> PutRecordsResultEntry {
    PutRecordsResultEntry {
        error_code: Some(Text::from_static(code)),
        error_message: Some(Text::from(message)),
        ..PutRecordsResultEntry::default()
    }
}
