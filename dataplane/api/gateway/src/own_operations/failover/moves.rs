//! Moves a consumer of any kind to a time in its stream. The caller has checked the permissions.

use std::sync::Arc;

use anabranch_consumers::{Application, Kind, LeaseKey, ListedLease, applications};
use anabranch_domain::catalog::{
    CreateQueue, Queue, QueueAttributes, QueueStart, Snapshot, Stream, Tags,
};
use anabranch_domain::{QueueId, QueueUid, Timestamp};
use anabranch_pipe_api::failover::LocalTime;
use anabranch_pipe_api::pipe_state::{UPDATE_PIPE, UpdatePipeInput};
use anabranch_queues::Direction;
use anabranch_wire::ApiError;
use serde_json::json;

use super::positions::timestamp;
use crate::own_operations::consumer_reset::{Position, replace_leases};
use crate::replicated_state::send_to_state;
use crate::request::errors::invalid_argument;
use crate::request::{change, queues};
use crate::services::Services;

/// A stream, and the time in it from which a consumer continues.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) stream: &'a Arc<Stream>,
    pub(super) time: Timestamp,
}

impl<'a> Destination<'a> {
    pub(super) fn new(stream: &'a Arc<Stream>, start: LocalTime) -> Self {
        let time = timestamp(start);
        Self { stream, time }
    }
}

/// What this site has of an application, for one stream.
pub(super) enum LocalApplication<'a> {
    Missing,
    Found(Application<'a>),
    /// Its leases are for other streams.
    ReadsOthers,
}

pub(super) fn find_application<'a>(
    snapshot: &'a Snapshot,
    leases: &'a [ListedLease],
    stream: &Stream,
    name: &str,
) -> LocalApplication<'a> {
    let mut named = applications(snapshot, leases);
    named.retain(|it| it.kind == Kind::LeaseTable && it.name == name);
    if named.is_empty() {
        return LocalApplication::Missing;
    }
    let fits = |application: &Application<'_>| {
        let mut keys = application
            .leases
            .values()
            .filter_map(|it| LeaseKey::of(it));
        let key_stream = keys.next().and_then(|key| key.stream);
        // Leases that fit no stream are of shards that have expired, or of an earlier stream.
        let is_outdated = application.streams.is_empty()
            && key_stream.is_none_or(|name| name == stream.name.as_str());
        is_outdated || application.streams.iter().any(|it| it.uid == stream.uid)
    };
    let found = named.into_iter().find(fits);
    found.map_or(LocalApplication::ReadsOthers, LocalApplication::Found)
}

pub(super) fn find_queue<'a>(stream: &'a Stream, name: &str) -> Option<&'a Queue> {
    stream.queues.values().find(|it| it.name.as_str() == name)
}

/// Creates the lease table if it is missing.
pub(super) async fn move_application(
    services: &Services,
    application: &Application<'_>,
    to: Destination<'_>,
) -> Result<(), ApiError> {
    let position = Position::Timestamp(to.time.as_millis());
    let replacing = replace_leases(services, application, to.stream, position);
    replacing.await.map(drop)
}

pub(super) async fn move_pipe(
    services: &Services,
    name: &str,
    to: Destination<'_>,
) -> Result<(), ApiError> {
    let time = jiff::Timestamp::from_millisecond(to.time.as_millis().cast_signed());
    let time = time.map_err(|error| invalid_argument(error.to_string()))?;
    let input = UpdatePipeInput {
        pipe_name: name.to_owned(),
        start: Some(match to.time {
            Timestamp::EPOCH => "TrimHorizon".to_owned(),
            _ => time.to_string(),
        }),
        ..UpdatePipeInput::default()
    };
    let body = json!(input).to_string().into();
    send_to_state(services, UPDATE_PIPE, body).await.map(drop)
}

pub(super) async fn move_queue(
    services: &Services,
    queue: &Queue,
    to: Destination<'_>,
    direction: Direction,
) -> Result<(), ApiError> {
    let moving = (services.queues).move_to(to.stream, queue, to.time, direction);
    let failed = |failure| queues::failed(&services.snapshot().account, queue, &failure);
    moving.await.map_err(failed)
}

pub(super) async fn create_queue(
    services: &Services,
    name: &str,
    attributes: QueueAttributes,
    to: Destination<'_>,
) -> Result<(), ApiError> {
    let invalid_name = |_| invalid_argument(format!("Invalid QueueName: {name}"));
    let id = QueueId::from_bits(services.entropy.random_u128());
    let change = CreateQueue {
        stream: to.stream.name.clone(),
        name: name.parse().map_err(invalid_name)?,
        id,
        uid: QueueUid::from_bits(services.entropy.random_u128()),
        start: match to.time {
            Timestamp::EPOCH => QueueStart::TrimHorizon,
            time => QueueStart::AtTimestamp(time),
        },
        attributes,
        tags: Tags::default(),
    };
    let after = change::commit(services, change.into(), to.stream.name.as_str()).await?;
    if let Some((stream, queue)) = after.queue(id) {
        queues::open_new(services, stream, queue).await;
    }
    Ok(())
}
