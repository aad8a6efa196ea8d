//! `DescribePositions`: up to which time each application, pipe and queue of a stream has processed it.

use std::sync::Arc;
use std::time::Duration;

use anabranch_consumers::SiteConsumers;
use anabranch_domain::catalog::{Queue, Stream};
use anabranch_domain::copy_mark::OriginId;
use anabranch_pipe_api::failover::{
    ConsumerDetail, ConsumerPosition, DescribePositionsInput, PositionKind, PositionReport,
};
use anabranch_queues::BACKLOG_AGE_MAX;
use anabranch_wire::ApiError;
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::own_operations::find_stream;
use crate::request::errors::tables_unavailable;
use crate::services::Services;

/// A queue that does not respond within this time has an unknown position, and does not hold up the other positions.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(3);

pub(in crate::own_operations) async fn describe_positions(
    services: &Services,
    input: &DescribePositionsInput,
) -> Result<PositionReport, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    let site = measured(services).await?;
    Ok(PositionReport {
        origin_id: OriginId::of(stream).to_number(),
        way_back: site.way_back(stream.name.as_str(), input.target_origin_id),
        without_way_back_at: site.without_way_back_at(stream.name.as_str(), input.target_origin_id),
        time: services.now().as_millis().cast_signed(),
        consumers: consumers_of(services, &site, stream).await,
    })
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
    let name = queue.name.to_string();
    ConsumerPosition {
        kind: PositionKind::Queue,
        processed_until: oldest.map(|time| time.as_millis().cast_signed()),
        role: site.role(PositionKind::Queue, stream.name.as_str(), &name),
        name,
        detail: ConsumerDetail::Queue {
            visibility_timeout_seconds: queue.attributes.visibility_timeout_secs,
            max_receive_count: queue.attributes.max_receive_count,
        },
    }
}
