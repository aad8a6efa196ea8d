//! `PurgeStream`: removes the records of a stream, and keeps its shards and its consumers (ADR 49). An operation of Anabranch.
//!
//! Notes the end of each open shard in the catalog, and waits until the shards begin there.

use std::time::Duration;

use anabranch_domain::catalog::{
    Purge, PurgeEnd, PurgeStream, Shard, ShardStatus, Stream, StreamStatus,
};
use anabranch_domain::{ShardId, ShardPhase};
use anabranch_shard_api::ReadFrom;
use anabranch_wire::{ApiError, ErrorKind};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::find_stream;
use crate::request::change;
use crate::request::errors::in_use;
use crate::services::Services;

/// The time limit of each of the two steps. Together they end before a client gives up, so no purge begins after that.
const STEP_TIMEOUT: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Shards that are asked at the same time.
const CONCURRENCY: usize = 64;

pub(super) async fn purge(services: &Services, name: &str) -> Result<Value, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, name)?;
    let purge = timeout(STEP_TIMEOUT, plan(services, stream))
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
    Ok(json!({}))
}

/// The purge of everything that `stream` has acknowledged so far.
async fn plan(services: &Services, stream: &Stream) -> Result<Purge, ApiError> {
    // During a reshard, a child takes records before the catalog shows it as open. The shards can show a reshard before the stream does.
    let is_changing = |status| matches!(status, ShardStatus::Creating | ShardStatus::Sealing);
    let is_resharding = stream.shards.values().any(|it| is_changing(it.status));
    if stream.status != StreamStatus::Active || is_resharding {
        return Err(not_active(stream));
    }

    let open = stream.shards.values().filter(|it| !it.status.is_closed());
    let lookups: Vec<_> = open
        .map(|shard| end_of(services, stream, shard).boxed())
        .collect();
    let ends: Vec<_> = stream::iter(lookups)
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await?;
    Ok(stream.purge_until(ends, services.now()))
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
