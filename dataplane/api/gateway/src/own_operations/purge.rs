//! `PurgeStream`: removes all or the older records of a stream, and keeps its shards and its consumers (ADR 49). An operation of Anabranch.
//!
//! Notes the end of each open shard in the catalog, and waits until the shards begin there. `DescribePurge` tells pipes of it.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{
    Purge, PurgeEnd, PurgeStream, Shard, ShardStatus, Stream, StreamStatus,
};
use anabranch_domain::{ShardId, ShardPhase, Timestamp};
use anabranch_pipe_api::purge::{DescribePurgeInput, DescribePurgeOutput, PURGE_NOTICE};
use anabranch_shard_api::ReadFrom;
use anabranch_wire::{ApiError, ErrorKind};
use futures_util::future::{BoxFuture, join, join_all};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::find_stream;
use crate::request::change;
use crate::request::errors::in_use;
use crate::services::Services;

/// The time limit of each of the two steps. Together they end before a client gives up, so no purge begins after that.
const STEP_TIMEOUT: Duration = Duration::from_secs(12);
/// A queue that takes longer forgets the purged records at its next cleaning.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Shards that are asked at the same time.
const CONCURRENCY: usize = 64;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct PurgeInput {
    pub stream_name: String,
    /// Only records that arrived before this time are removed. In milliseconds since 1970.
    before: Option<u64>,
}

pub(super) async fn purge(services: &Services, input: &PurgeInput) -> Result<Value, ApiError> {
    let name = &input.stream_name;
    let before = input.before.map(Timestamp::from_millis);
    if before.is_some_and(|time| time > services.now()) {
        let text = "Nothing was purged, because the time is in the future. Leave it out to purge all records.";
        return Err(ApiError::new(ErrorKind::InvalidArgumentException, text));
    }
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, name)?;
    let purge = timeout(STEP_TIMEOUT, plan(services, stream, before))
        .await
        .map_err(|_| not_begun("the shards did not respond in time"))??;
    let change = PurgeStream {
        stream: stream.name.clone(),
        purge,
        replaces: stream.purge.clone(),
    };
    let snapshot = change::commit(services, change.into(), name).await?;

    let stream = find_stream(&snapshot, name)?;
    // An archived shard has no log to trim.
    let with_logs = stream.shards.values().filter(|it| it.archive.is_none());
    let waits: Vec<_> = with_logs
        .map(|shard| wait_for_trim(services, stream, shard).boxed())
        .collect();
    let all = stream::iter(waits).buffer_unordered(CONCURRENCY).count();
    timeout(STEP_TIMEOUT, all).await.map_err(|_| {
        let text = "The purge has begun, and some shards have not finished it yet. They continue by themselves, unless their last record is damaged. In that case, put one more record into the shard, and purge again.";
        ApiError::new(ErrorKind::ServiceUnavailable, text)
    })?;
    services.size_limits.note_purge(stream);
    // Otherwise the queues would go on counting the dead letters that are gone.
    let queues = stream.queues.values();
    let trims = join_all(queues.map(|queue| services.queues.trim(stream, queue)));
    let _ = join(timeout(QUEUE_TIMEOUT, trims), sleep(PURGE_NOTICE)).await;
    Ok(json!({}))
}

pub(super) fn describe(
    services: &Services,
    input: &DescribePurgeInput,
) -> Result<DescribePurgeOutput, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    Ok(DescribePurgeOutput {
        purged_before: stream.purged_before().as_millis().cast_signed(),
        removed_before: stream
            .removed_before(services.now())
            .as_millis()
            .cast_signed(),
    })
}

/// The purge of what `stream` has acknowledged so far, or of its part that arrived `before` a time.
async fn plan(
    services: &Services,
    stream: &Stream,
    before: Option<Timestamp>,
) -> Result<Purge, ApiError> {
    // During a reshard, a child takes records before the catalog shows it as open. The shards can show a reshard before the stream does.
    let is_changing = |status| matches!(status, ShardStatus::Creating | ShardStatus::Sealing);
    let is_resharding = stream.shards.values().any(|it| is_changing(it.status));
    if stream.status != StreamStatus::Active || is_resharding {
        return Err(not_active(stream));
    }

    let Some(time) = before else {
        let open = stream.shards.values().filter(|it| !it.status.is_closed());
        let ends = each(open.map(|shard| end_of(services, stream, shard).boxed())).await?;
        return Ok(stream.purge_until(ends, services.now()));
    };
    // Which closed shards a purge covers as a whole follows from its last arrival, which an earlier purge may have set.
    let has_later_records = |shard: &&Arc<Shard>| {
        shard.reaches(time) && stream.purge_end(shard) != Some(PurgeEnd::WHOLE_SHARD)
    };
    let shards = stream.shards.values().filter(has_later_records);
    let ends = each(shards.map(|shard| end_at(services, stream, shard, time).boxed())).await?;
    Ok(stream.purge_before(ends, time))
}

async fn each<'a, T>(
    lookups: impl Iterator<Item = BoxFuture<'a, Result<T, ApiError>>>,
) -> Result<Vec<T>, ApiError> {
    let lookups: Vec<_> = lookups.collect();
    let results = stream::iter(lookups).buffer_unordered(CONCURRENCY);
    results.try_collect().await
}

/// The log index and the ordinal of the first record that arrived at `time` or later.
async fn end_at(
    services: &Services,
    stream: &Stream,
    shard: &Shard,
    time: Timestamp,
) -> Result<(ShardId, (u64, u64)), ApiError> {
    // A replica that lags, or that may lose its end in a power loss, would give another position.
    if !shard.status.is_closed() {
        end_of(services, stream, shard).await?;
    }
    let located = services
        .shards
        .locate(stream, shard, ReadFrom::Timestamp(time));
    let end = located
        .await
        .map_err(|error| not_begun(&format!("the position in {} is unknown: {error}", shard.id)))?;
    Ok((shard.id, (end.log_index, end.ordinal)))
}

async fn end_of(
    services: &Services,
    stream: &Stream,
    shard: &Shard,
) -> Result<(ShardId, PurgeEnd), ApiError> {
    let confirmed = services.shards.confirmed_high_watermark(stream, shard);
    let end = confirmed
        .await
        .map_err(|error| not_begun(&format!("the end of {} is unknown: {error}", shard.id)))?;
    // The children of this shard may have records, and this gateway does not know them yet.
    if end.phase == ShardPhase::Closed {
        return Err(not_active(stream));
    }
    Ok((shard.id, end.into()))
}

/// Returns once the replica that serves `shard` has trimmed its purged records.
async fn wait_for_trim(services: &Services, stream: &Stream, shard: &Shard) {
    let Some(end) = stream.purge_end(shard) else {
        return;
    };
    let shards = &services.shards;
    loop {
        let is_trimmed = if end == PurgeEnd::WHOLE_SHARD {
            let unread = shards.unread(stream, shard, 0).await;
            unread.is_ok_and(|it| it.records == 0)
        } else {
            let start = shards.locate(stream, shard, ReadFrom::TrimHorizon).await;
            start.is_ok_and(|it| it.log_index >= end.log_index)
        };
        if is_trimmed {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn not_begun(reason: &str) -> ApiError {
    let text = format!("Nothing was purged, because {reason}.");
    ApiError::new(ErrorKind::ServiceUnavailable, text)
}

fn not_active(stream: &Stream) -> ApiError {
    let name = &stream.name;
    in_use(format!(
        "Nothing was purged, because the stream {name} is not ACTIVE."
    ))
}
