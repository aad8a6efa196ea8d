//! `ResetConsumer`: moves an application of the Kinesis Client Library to another position. An operation of Anabranch,
//! for its command line.
//!
//! Replaces the leases of the application by one for each shard that was open at the new position. The library creates
//! the leases of their child shards itself when it has finished the parents.

use anabranch_consumers::{Application, Kind, applications, leases, select_stream};
use anabranch_domain::access::Caller;
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::lineage::ShardFilter;
use anabranch_domain::{SequenceNumber, Timestamp};
use anabranch_shard_api::{ReadFrom, StateRequest};
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::{ApiError, ErrorKind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::consumers::unavailable;
use super::parse;
use crate::aws_services::{check_table, send_to_tables};
use crate::request::checkpoint::number_before;
use crate::request::errors::invalid_argument;
use crate::request::position::read_error;
use crate::services::Services;

/// The size limit of `BatchWriteItem`.
const BATCH_MAX: usize = 25;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Input {
    consumer_name: String,
    /// Required if the consumer reads several streams.
    stream_name: Option<String>,
    position: Position,
}

#[derive(Clone, Copy, Deserialize)]
enum Position {
    TrimHorizon,
    Latest,
    /// Milliseconds since 1970.
    Timestamp(u64),
}

pub(super) async fn reset(
    services: &Services,
    caller: &Caller,
    body: &[u8],
) -> Result<Value, ApiError> {
    let input: Input = parse(body)?;
    let name = &input.consumer_name;
    let snapshot = services.snapshot();
    let operation = TableOperation::BatchWriteItem;
    check_table(&snapshot.account, caller, operation, name)?;
    let leases = leases(&snapshot, &*services.states).await;
    let leases = leases.map_err(|error| unavailable(&error))?;
    let mut candidates = applications(&snapshot, &leases);
    candidates.retain(|it| it.name == name && it.kind == Kind::LeaseTable);
    if candidates.is_empty() {
        let message = format!("Consumer {name} has no leases.");
        return Err(ApiError::new(ErrorKind::ResourceNotFoundException, message));
    }
    if let Some(stream) = &input.stream_name {
        for application in &mut candidates {
            application.streams.retain(|it| it.name.as_str() == stream);
        }
        candidates.retain(|it| !it.streams.is_empty());
    }
    let ambiguous = || {
        invalid_argument(format!(
            "Consumer {name} reads several streams, or none that is known: set StreamName to one that it reads."
        ))
    };
    let [application] = &candidates[..] else {
        return Err(ambiguous());
    };
    let stream = select_stream(application, &*services.shards).await;
    let stream = stream.ok_or_else(ambiguous)?;
    let items = new_leases(services, application, stream, input.position).await?;
    let count = items.len();
    write(services, application, items).await?;
    Ok(json!({ "StreamName": stream.name, "ShardCount": count }))
}

/// The items of the new leases.
async fn new_leases(
    services: &Services,
    application: &Application<'_>,
    stream: &Stream,
    position: Position,
) -> Result<Vec<Value>, ApiError> {
    let now = services.now();
    let filter = match position {
        Position::TrimHorizon => ShardFilter::AtTrimHorizon,
        Position::Latest => ShardFilter::AtLatest,
        Position::Timestamp(time) => ShardFilter::AtTimestamp(Timestamp::from_millis(time)),
    };
    let mut items = Vec::new();
    for shard in filter.shards(stream) {
        let from = match position {
            Position::TrimHorizon => ReadFrom::TrimHorizon,
            Position::Latest => ReadFrom::Latest,
            Position::Timestamp(time) => ReadFrom::Timestamp(Timestamp::from_millis(time)),
        };
        let located = services.shards.locate(stream, shard, from).await;
        let position = located.map_err(|failed| {
            let what = "cannot find the new position of a consumer";
            read_error(services, (stream, shard), &failed, what)
        })?;
        let checkpoint = number_before(services, (stream, shard), position.ordinal).await?;
        items.push(item(application, shard, &checkpoint, now));
    }
    Ok(items)
}

/// A lease without an owner, as the library stores it.
fn item(
    application: &Application<'_>,
    shard: &Shard,
    checkpoint: &SequenceNumber,
    now: Timestamp,
) -> Value {
    let mut item = json!({
        "leaseKey": { "S": application.lease_key(shard.id) },
        // A worker that still runs loses its lease, because the counter differs.
        "leaseCounter": { "N": now.as_millis().to_string() },
        "checkpoint": { "S": checkpoint.to_string() },
        "checkpointSubSequenceNumber": { "N": "0" },
        "ownerSwitchesSinceCheckpoint": { "N": "0" },
        "startingHashKey": { "S": shard.range.start().to_string() },
        "endingHashKey": { "S": shard.range.end().to_string() },
    });
    let parents: Vec<_> = shard.parents().map(|parent| parent.to_string()).collect();
    if !parents.is_empty() {
        item["parentShardId"] = json!({ "SS": parents });
    }
    item
}

/// Writes the new leases, and deletes the others of this stream.
async fn write(
    services: &Services,
    application: &Application<'_>,
    items: Vec<Value>,
) -> Result<(), ApiError> {
    let is_kept = |key: &str| items.iter().any(|item| item["leaseKey"]["S"] == key);
    let outdated = application.leases.values();
    let outdated = outdated.filter(|lease| !is_kept(&lease.key));
    let deletes: Vec<_> = outdated
        .map(|lease| json!({ "DeleteRequest": { "Key": { "leaseKey": { "S": lease.key } } } }))
        .collect();
    let puts = items
        .into_iter()
        .map(|item| json!({ "PutRequest": { "Item": item } }));
    let requests: Vec<_> = puts.chain(deletes).collect();
    for batch in requests.chunks(BATCH_MAX) {
        let body = json!({ "RequestItems": { application.name: batch } });
        let request = StateRequest {
            operation: TableOperation::BatchWriteItem.name().to_owned(),
            body: body.to_string().into(),
        };
        let response = send_to_tables(services, request).await;
        let response = response.map_err(|error| unavailable(&error))?;
        if !response.is_ok {
            return Err(invalid_argument(format!(
                "Consumer {} does not use the Kinesis Client Library, or its table is full: {}",
                application.name,
                String::from_utf8_lossy(&response.body)
            )));
        }
    }
    Ok(())
}
