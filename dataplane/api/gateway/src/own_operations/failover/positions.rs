//! `DescribePositions`: up to which time each application, pipe and queue of a stream has processed it.

use std::sync::Arc;
use std::time::Duration;

use anabranch_consumers::SiteConsumers;
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Queue, Stream};
use anabranch_domain::copy_mark::OriginId;
use anabranch_pipe_api::failover::{
    ConsumerDetail, ConsumerPosition, DescribePositionsInput, LocalTime, PositionKind,
    PositionReport, Work,
};
use anabranch_queues::BACKLOG_AGE_MAX;
use anabranch_wire::ApiError;
use futures_util::future::join_all;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use tokio::time::timeout;

use crate::own_operations::find_stream;
use crate::request::errors::tables_unavailable;
use crate::services::Services;

/// A queue that does not respond within this time has an unknown position, and does not hold up the other positions.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(3);
/// The same for the shards that are asked for their last records.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(1);
/// A shard with so new a record shows that the stream is in use, so the other shards are not asked.
const RECENT: Duration = Duration::from_secs(5);
const CONCURRENT_SHARDS: usize = 8;

pub(in crate::own_operations) async fn describe_positions(
    services: &Services,
    input: &DescribePositionsInput,
) -> Result<PositionReport<LocalTime>, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    let site = measured(services).await?;
    let time = local(services.now());
    let (consumers, last_arrival) = tokio::join!(
        consumers_of(services, &site, stream),
        timeout(ARRIVAL_TIMEOUT, last_arrival(services, stream))
    );
    let report = PositionReport {
        origin_id: OriginId::of(stream).to_number(),
        way_back: site.way_back(stream.name.as_str(), input.target_origin_id),
        without_way_back_at: site.without_way_back_at(stream.name.as_str(), input.target_origin_id),
        time,
        last_arrival: last_arrival.ok().flatten().map(local),
        consumers,
    };
    Ok(report.with_pending_way_back(input.target_origin_id))
}

pub(super) const fn local(time: Timestamp) -> LocalTime {
    LocalTime::from_millis(time.as_millis())
}

pub(super) fn timestamp(time: LocalTime) -> Timestamp {
    Timestamp::from_millis(u64::try_from(time.0).unwrap_or(0))
}

/// A time after which no record of `stream` has arrived. `None` if a shard does not respond.
async fn last_arrival(services: &Services, stream: &Stream) -> Option<Timestamp> {
    let closed = stream.shards.values().filter_map(|shard| shard.closed_at());
    let mut last = closed.max().unwrap_or(Timestamp::EPOCH);
    let open = stream.open_shards.iter();
    let open = open.filter_map(|(_, id)| stream.shards.get(&id));
    let questions: Vec<_> = open
        .map(|shard| services.shards.high_watermark(stream, shard).boxed())
        .collect();
    let mut ends = stream::iter(questions).buffer_unordered(CONCURRENT_SHARDS);
    while let Some(end) = ends.next().await {
        let end = end.ok()?;
        if end.next_ordinal > 0 {
            last = last.max(end.last_arrival);
        }
        if services.now().saturating_since(last) < RECENT {
            return Some(services.now());
        }
    }
    Some(last)
}

pub(super) async fn measured(services: &Services) -> Result<Arc<SiteConsumers>, ApiError> {
    let snapshot = services.snapshot();
    let cache = &services.positions;
    let measuring = cache.get(
        &snapshot,
        &*services.shards,
        &*services.states,
        &*services.clock,
    );
    measuring.await.map_err(|error| tables_unavailable(&error))
}

pub(super) async fn consumers_of(
    services: &Services,
    site: &SiteConsumers,
    stream: &Stream,
) -> Vec<ConsumerPosition> {
    let mut consumers = site.applications(stream.name.as_str());
    consumers.extend(site.pipes(stream.name.as_str()));
    let queues = stream.queues.values();
    consumers.extend(join_all(queues.map(|it| of_queue(services, site, stream, it))).await);
    consumers
}

/// Dead letters do not hold a position back. They stay at their site.
async fn of_queue(
    services: &Services,
    site: &SiteConsumers,
    stream: &Stream,
    queue: &Queue,
) -> ConsumerPosition {
    let measured_after = services.now().minus(BACKLOG_AGE_MAX);
    let backlog = timeout(QUEUE_TIMEOUT, services.queues.backlog(stream, queue)).await;
    let backlog = backlog.ok().and_then(Result::ok).flatten();
    let oldest = backlog.map(|backlog| measured_after.minus(backlog.oldest_age));
    let name = queue.name.as_str();
    ConsumerPosition {
        processed_until: oldest.map(local),
        began: backlog.map(|backlog| local(backlog.began)),
        work: backlog.map_or(Work::Unknown, |it| it.last_receive.map(local).into()),
        role: site.role(PositionKind::Queue, stream.name.as_str(), name),
        detail: ConsumerDetail::Queue {
            visibility_timeout_seconds: queue.attributes.visibility_timeout_secs,
            max_receive_count: queue.attributes.max_receive_count,
        },
        ..ConsumerPosition::new(PositionKind::Queue, name)
    }
}
