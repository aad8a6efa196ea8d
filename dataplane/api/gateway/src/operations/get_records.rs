//! `GetRecords`: reads the records of a shard from an iterator on.
//!
//! Source: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_GetRecords.html>

use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::iterator::{Position, ShardIterator};
use anabranch_domain::{AccountId, ShardId, Timestamp};
use anabranch_process::Holder;
use anabranch_shard_api::{ReadBatch, ReadError, ReadLimits, Reader};
use anabranch_wire::shapes::{GetRecordsInput, GetRecordsOutput};
use anabranch_wire::{Action, ApiError, Codec, ErrorKind, RecordsEncoder};
use tracing::error;

use crate::operations::OperationOutput;
use crate::request::position::FoundShard;
use crate::request::records::Recipient;
use crate::request::{addressing, checkpoint, position, put, records, shard_iterators};
use crate::services::Services;

/// The maximum data in a response, even if a higher limit is configured, because responses are held in memory.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The maximum number of records in a response. Records may be empty, so the byte limit does not bound their number.
const RESPONSE_RECORDS_MAX: usize = 100_000;

/// Returns the encoded output. Its size is known here, so one buffer of the right size is enough.
pub(crate) async fn execute(
    services: &Services,
    codec: Codec,
    input: GetRecordsInput,
) -> Result<OperationOutput, ApiError> {
    let iterator = shard_iterators::open(services, &input.shard_iterator)?;
    if let Some(stream) = services.snapshot().streams.get(&iterator.stream) {
        position::wait_for_shard(services, Arc::clone(stream), iterator.shard).await?;
    }
    let FoundShard { stream, shard } = find(services, &iterator)?;
    let now = services.now();
    put::refuse_dry_run(Action::GetRecords, input.dry_run)?;
    let request_limits = services.snapshot().limits.request;
    let wanted = ReadLimits::new(
        records_max(input.limit, request_limits.get_records_count),
        bytes_max(request_limits.get_records_bytes),
    );
    let from = checkpoint::start_of(services, &stream, &shard, &iterator).await?;
    let holder = Holder::group(&stream.name);
    let overloaded = || {
        services.overloaded(
            ErrorKind::ProvisionedThroughputExceededException,
            "responses",
        )
    };
    let mut memory = services.responses.begin_read(holder, wanted);
    let batch = loop {
        let read = (services.shards).read(&stream, &shard, from, memory.limits(), Reader::Polling);
        let batch = read
            .await
            .map_err(|refused| refuse(services, &stream, &shard, &refused))?;
        if memory
            .accepts_in_time(&batch)
            .await
            .ok_or_else(overloaded)?
        {
            break batch;
        }
    };
    if batch.is_at_end_of_closed() {
        position::wait_for_end(services, &stream, shard.id).await;
    }
    // Read the catalog again: a reshard may have set the creation time of a child shard, or closed the shard and added
    // its children. The catalog contains these changes before the log contains records that depend on them.
    let FoundShard { stream, shard } = find(services, &iterator)?;
    let mut output = output_without_records(services, &stream, &shard, &batch, now);
    output.next_ordinal = input
        .mirror_target
        .map(|_| batch.next.ordinal.cast_signed());
    let record_bytes = usize::try_from(batch.counted_bytes()).expect("the records are in memory");
    let bytes = RecordsEncoder::estimate(codec, batch.len(), record_bytes);
    let room = services.responses.admit(holder, bytes).await;
    let room = room.ok_or_else(overloaded)?;
    services
        .shards
        .charge_read(&stream, &shard, record_bytes as u64, batch.len() as u64);
    let mut body = Vec::new();
    let encoded = records::encode(
        &mut body,
        codec,
        &output,
        &shard,
        &batch,
        Recipient::asking_with(input.mirror_target),
    );
    let counted_bytes = encoded.await.map_err(|damaged| {
        error!(stream = %stream.name, shard = %shard.id, %damaged, "stored records are corrupt");
        ApiError::bare(ErrorKind::InternalFailure)
    })?;
    update_metrics(services, &stream, &batch, counted_bytes, now);
    Ok(OperationOutput::Records(holder, room.hold(body.into())))
}

/// Finds the stream and shard of an iterator. A new stream with the same name does not match.
fn find(services: &Services, iterator: &ShardIterator) -> Result<FoundShard, ApiError> {
    let snapshot = services.snapshot();
    let account = snapshot.account.id;
    let stream = addressing::find_stream(&snapshot, iterator.stream.as_str());
    let Some(stream) = stream.filter(|stream| stream.uid == iterator.stream_uid) else {
        return Err(position::shard_does_not_exist(
            iterator.shard,
            iterator.stream.as_str(),
            account.as_str(),
        ));
    };
    position::check_not_lost(services, stream, iterator.shard, account.as_str())?;
    let shard = stream
        .shards
        .get(&iterator.shard)
        .ok_or_else(|| position::missing_shard(stream, iterator.shard, account.as_str()))?;
    if iterator.issuer.is_some_and(|it| it.shard != shard.uid) {
        return Err(position::lost_shard(stream, shard.id, account.as_str()));
    }
    Ok(FoundShard {
        stream: Arc::clone(stream),
        shard: Arc::clone(shard),
    })
}

fn refuse(services: &Services, stream: &Stream, shard: &Shard, refused: &ReadError) -> ApiError {
    match refused {
        ReadError::Throttled => {
            let of_stream = services.metrics.streams.of(&stream.name);
            of_stream.read_throttled.inc();
            throttled(services.snapshot().account.id, stream, shard.id)
        }
        failed => position::read_error(services, stream, shard, failed, "cannot read records"),
    }
}

/// The AWS message differs from that of `GetShardIterator` and of puts.
fn throttled(account: AccountId, stream: &Stream, shard: ShardId) -> ApiError {
    ApiError::new(
        ErrorKind::ProvisionedThroughputExceededException,
        format!(
            "Rate exceeded for Shard - {account}/{}/{shard}",
            stream.name
        ),
    )
}

fn records_max(limit: Option<i32>, configured: Option<u32>) -> usize {
    let most = configured
        .map_or(RESPONSE_RECORDS_MAX, |most| most as usize)
        .min(RESPONSE_RECORDS_MAX);
    limit
        .and_then(|limit| usize::try_from(limit).ok())
        .unwrap_or(most)
        .min(most)
}

fn bytes_max(configured: Option<u64>) -> usize {
    let most = configured.and_then(|most| usize::try_from(most).ok());
    most.map_or(RESPONSE_BYTES_MAX, |most| most.min(RESPONSE_BYTES_MAX))
}

fn update_metrics(
    services: &Services,
    stream: &Stream,
    batch: &ReadBatch,
    bytes: u64,
    now: Timestamp,
) {
    let records = batch.len() as u64;
    let of_stream = services.metrics.streams.of(&stream.name);
    of_stream.outgoing_bytes.inc_by(bytes);
    of_stream.outgoing_records.inc_by(records);
    if let Some(last) = batch.last_arrival() {
        let age = now.saturating_since(last);
        of_stream.iterator_age.observe(age.as_secs_f64());
    }
}

fn output_without_records(
    services: &Services,
    stream: &Stream,
    shard: &Shard,
    batch: &ReadBatch,
    now: Timestamp,
) -> GetRecordsOutput {
    let next = Position::Resume {
        log_index: batch.next.log_index,
        ordinal: batch.next.ordinal,
    };
    let is_last = batch.is_at_end_of_closed() && shard.status.is_closed();
    let (next_shard_iterator, child_shards) = if is_last {
        (None, Some(records::child_shards(stream, shard.id)))
    } else {
        let next = shard_iterators::seal(services, stream, shard, next);
        (Some(next), None)
    };
    GetRecordsOutput {
        next_ordinal: None,
        records: Vec::new(),
        next_shard_iterator,
        millis_behind_latest: Some(records::millis_behind_latest(batch, now)),
        child_shards,
    }
}
