//! `ResetConsumer`: moves an application of the Kinesis Client Library to another position. An operation of Anabranch,
//! for its command line.
//!
//! Replaces the leases of the application by one for each shard that was open at the new position. The library creates
//! the leases of their child shards itself when it has finished the parents.
//!
//! Its port to Go starts each shard without a lease at the initial position of the application. So it gets a lease for every
//! shard: <https://github.com/vmware/vmware-go-kcl-v2/blob/main/clientlibrary/worker/common-shard-consumer.go>

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_consumers::{
    Application, Kind, Lease, RESET_ATTRIBUTE, STREAM_ATTRIBUTE, applications, leases,
    select_stream,
};
use anabranch_crds::desired_pipe::is_future_time;
use anabranch_crds::refusal::RESET_TO_FUTURE;
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::lineage::ShardFilter;
use anabranch_domain::{SequenceNumber, Timestamp};
use anabranch_pipe_api::failover::PositionKind;
use anabranch_shard_api::{ReadFrom, StateRequest};
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::{Action, ApiError, ErrorKind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{find_stream, parse, refuse_on_standby};
use crate::access::Access;
use crate::replicated_state::send_to_tables;
use crate::request::checkpoint::number_before;
use crate::request::errors::{invalid_argument, tables_unavailable};
use crate::request::position::read_error;
use crate::services::Services;

/// The size limit of `BatchWriteItem`.
const BATCH_MAX: usize = 25;
/// The key of the library's lease tables.
const KCL_KEY: &str = "leaseKey";
/// The key of the item with which a worker of version 3 of the library becomes the leader.
const LEADER_LOCK: &str = "Leader";
/// The key of the lease tables of the port to Go.
const GO_KEY: &str = "ShardID";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct ResetConsumerInput {
    pub consumer_name: String,
    /// Required if the consumer reads several streams, or if its stream was created again.
    stream_name: Option<String>,
    position: Position,
    /// Whether a consumer without leases gets its first ones, and a lease table if it has none.
    #[serde(default)]
    create: bool,
}

#[derive(Clone, Copy, Deserialize)]
pub(super) enum Position {
    TrimHorizon,
    Latest,
    /// Milliseconds since 1970.
    Timestamp(u64),
}

pub(super) async fn reset(
    services: &Services,
    access: &Access<'_>,
    input: ResetConsumerInput,
) -> Result<Value, ApiError> {
    let name = &input.consumer_name;
    if let Position::Timestamp(time) = input.position
        && is_future_time(
            time.try_into().unwrap_or(i64::MAX),
            services.now().as_millis().cast_signed(),
        )
    {
        let message = format!("Consumer {name} stays where it is: {RESET_TO_FUTURE}.");
        return Err(invalid_argument(message));
    }
    let snapshot = services.snapshot();
    let leases = leases(&snapshot, &*services.states)
        .await
        .map_err(|error| tables_unavailable(&error))?;
    let mut candidates = applications(&snapshot, &leases);
    candidates.retain(|candidate| candidate.name == name && candidate.kind == Kind::LeaseTable);
    if candidates.is_empty() {
        candidates.push(new_application(access, &snapshot, &input)?);
    }
    if let Some(stream) = &input.stream_name {
        for application in &mut candidates {
            if application.may_have_lost(stream) {
                application.streams = vec![stream_to_start(access, &snapshot, stream)?];
            }
            application
                .streams
                .retain(|candidate| candidate.name.as_str() == stream);
        }
        candidates.retain(|it| !it.streams.is_empty());
    }
    let ambiguous = || {
        invalid_argument(format!(
            "Consumer {name} reads several streams, or none that is known: set StreamName (--stream) to one that it reads."
        ))
    };
    let [application] = &candidates[..] else {
        return Err(ambiguous());
    };
    let stream = select_stream(application, &*services.shards)
        .await
        .ok_or_else(ambiguous)?;
    let stream_name = stream.name.as_str();
    let table = access
        .table(name)
        .unless_denied_by(access.stream_named(stream_name));
    access.require(TableOperation::BatchWriteItem.permission(), &table)?;
    refuse_on_standby(services, PositionKind::Application, stream_name, name).await?;
    let count = replace_leases(services, application, stream, input.position).await?;
    // The permission for the table does not reveal which streams exist.
    let may_know = input.stream_name.is_some()
        || [Action::DescribeStreamSummary, Action::ListStreamConsumers]
            .into_iter()
            .any(|action| access.may_on_stream(action, stream_name));
    Ok(json!({ "StreamName": may_know.then_some(stream_name), "ShardCount": count }))
}

/// Moves `application` to `position` in `stream`, and returns the number of shards that it starts in. Creates the lease table of
/// an application without leases, if that is missing.
pub(super) async fn replace_leases(
    services: &Services,
    application: &Application<'_>,
    stream: &Stream,
    position: Position,
) -> Result<usize, ApiError> {
    if !services.offers_tables {
        return Err(invalid_argument(
            "The lease tables of this server are off (--tables off).",
        ));
    }
    let starts = starts(services, stream, position).await?;
    let request = json!({ "TableName": application.name });
    let described = call(
        services,
        application,
        TableOperation::DescribeTable,
        &request,
    );
    let description = match described.await {
        Err(_) if application.leases.is_empty() => create_table(services, application).await?,
        described => described?,
    };
    if description["Table"]["KeySchema"][0]["AttributeName"] == GO_KEY {
        check_expired(application, services.now())?;
        let items = items_for_go(services, stream, &starts).await?;
        write(services, application, GO_KEY, items).await?;
    } else {
        let item = |start: &Start<'_>| item(application, stream, start, services.now());
        let items = starts.iter().map(item).collect();
        write(services, application, KCL_KEY, items).await?;
        release_leader_lock(services, application).await?;
    }
    Ok(starts.len())
}

/// A new worker would watch the lock of a stopped leader for two minutes before it assigns a lease.
async fn release_leader_lock(
    services: &Services,
    application: &Application<'_>,
) -> Result<(), ApiError> {
    let operation = TableOperation::DeleteItem;
    // Versions 3.0 to 3.4 keep the lock in a table of its own. Without that table, the call fails and there is no lock.
    let table = format!("{}-CoordinatorState", application.name);
    let request = json!({ "TableName": table, "Key": { "key": { "S": LEADER_LOCK } } });
    let _ = call(services, application, operation, &request).await;

    let request =
        json!({ "TableName": application.name, "Key": { KCL_KEY: { "S": LEADER_LOCK } } });
    call(services, application, operation, &request)
        .await
        .map(drop)
}

/// The application that `input` creates, if it may create one.
fn new_application<'a>(
    access: &Access<'_>,
    snapshot: &'a Snapshot,
    input: &'a ResetConsumerInput,
) -> Result<Application<'a>, ApiError> {
    let name = &input.consumer_name;
    let Some(stream_name) = input.stream_name.as_ref().filter(|_| input.create) else {
        let message = format!("Consumer {name} has no leases.");
        return Err(ApiError::new(ErrorKind::ResourceNotFoundException, message));
    };
    access.require(
        TableOperation::CreateTable.permission(),
        &access.table(name),
    )?;
    let stream = stream_to_start(access, snapshot, stream_name)?;
    Ok(Application::without_leases(name, stream))
}

/// The stream in which an application gets its first leases.
fn stream_to_start<'a>(
    access: &Access<'_>,
    snapshot: &'a Snapshot,
    stream_name: &str,
) -> Result<&'a Arc<Stream>, ApiError> {
    // The leases show the shards of the stream.
    access.require(
        Action::ListShards.permission(),
        &access.stream_named(stream_name),
    )?;
    let stream = find_stream(snapshot, stream_name)?;
    // A stream that is being created has no open shard, and an application without leases starts at its initial position.
    if !stream.is_serving() {
        return Err(invalid_argument(format!(
            "Stream {stream_name} is not active."
        )));
    }
    Ok(stream)
}

/// Creates the lease table as the library does. Version 3 adds its index itself.
async fn create_table(
    services: &Services,
    application: &Application<'_>,
) -> Result<Value, ApiError> {
    let table = json!({
        "TableName": application.name,
        "KeySchema": [{ "AttributeName": KCL_KEY, "KeyType": "HASH" }],
        "AttributeDefinitions": [{ "AttributeName": KCL_KEY, "AttributeType": "S" }],
        "BillingMode": "PAY_PER_REQUEST",
    });
    call(services, application, TableOperation::CreateTable, &table).await
}

/// A shard, and its new checkpoint.
struct Start<'a> {
    shard: &'a Shard,
    checkpoint: SequenceNumber,
}

/// The shards that were open at `position`.
async fn starts<'a>(
    services: &Services,
    stream: &'a Stream,
    position: Position,
) -> Result<Vec<Start<'a>>, ApiError> {
    let filter = match position {
        Position::TrimHorizon => ShardFilter::AtTrimHorizon,
        Position::Latest => ShardFilter::AtLatest,
        Position::Timestamp(time) => ShardFilter::AtTimestamp(Timestamp::from_millis(time)),
    };
    let mut starts = Vec::new();
    for shard in filter.shards(stream) {
        let from = match position {
            Position::TrimHorizon => ReadFrom::TrimHorizon,
            Position::Latest => ReadFrom::Latest,
            Position::Timestamp(time) => ReadFrom::Timestamp(Timestamp::from_millis(time)),
        };
        starts.push(Start {
            shard,
            checkpoint: checkpoint(services, stream, shard, from).await?,
        });
    }
    Ok(starts)
}

async fn checkpoint(
    services: &Services,
    stream: &Stream,
    shard: &Shard,
    from: ReadFrom,
) -> Result<SequenceNumber, ApiError> {
    let located = services.shards.locate(stream, shard, from).await;
    let position = located.map_err(|failed| {
        let what = "cannot find the new position of a consumer";
        read_error(services, stream, shard, &failed, what)
    })?;
    number_before(services, stream, shard, position.ordinal).await
}

/// A worker of the port to Go writes its checkpoints without a condition, so it would undo the reset.
fn check_expired(application: &Application<'_>, now: Timestamp) -> Result<(), ApiError> {
    let owned = application.leases.values().filter(|it| it.owner.is_some());
    let ends = owned.filter_map(|lease| lease.renewal.parse::<jiff::Timestamp>().ok());
    let is_future = |end: &jiff::Timestamp| {
        u64::try_from(end.as_millisecond()).is_ok_and(|end| end > now.as_millis())
    };
    match ends.max().filter(is_future) {
        Some(end) => Err(invalid_argument(format!(
            "A worker of {} has a lease until {end}: stop all its workers, then try again.",
            application.name
        ))),
        None => Ok(()),
    }
}

/// The shards before `starts` are finished, and those after them start at their first record.
async fn items_for_go(
    services: &Services,
    stream: &Stream,
    starts: &[Start<'_>],
) -> Result<Vec<Value>, ApiError> {
    let mut items = Vec::new();
    let mut unread = BTreeSet::new();
    // Parents come first.
    for shard in ShardFilter::FromTrimHorizon.shards(stream) {
        let number = match starts.iter().find(|start| start.shard.id == shard.id) {
            Some(start) => Some(start.checkpoint),
            None if shard.parents().any(|it| unread.contains(&it)) => {
                Some(checkpoint(services, stream, shard, ReadFrom::TrimHorizon).await?)
            }
            None => None,
        };
        if number.is_some() {
            unread.insert(shard.id);
        }
        let checkpoint = number.map_or(Lease::SHARD_END.to_owned(), |it| it.to_string());
        let id = shard.id.to_string();
        items.push(json!({ GO_KEY: { "S": id }, "Checkpoint": { "S": checkpoint } }));
    }
    Ok(items)
}

/// A lease without an owner, as the library stores it.
fn item(
    application: &Application<'_>,
    stream: &Stream,
    start: &Start<'_>,
    now: Timestamp,
) -> Value {
    let Start { shard, checkpoint } = start;
    let key = application.lease_key(shard.id);
    let mut item = json!({
        KCL_KEY: { "S": key },
        // A worker that still runs loses its lease, because the counter differs.
        "leaseCounter": { "N": now.as_millis().to_string() },
        "checkpoint": { "S": checkpoint.to_string() },
        RESET_ATTRIBUTE: { "S": checkpoint.to_string() },
        // All members of an aggregated record are before the new position.
        "checkpointSubSequenceNumber": { "N": i32::MAX.to_string() },
        "ownerSwitchesSinceCheckpoint": { "N": "0" },
        "startingHashKey": { "S": shard.range.start().to_string() },
        "endingHashKey": { "S": shard.range.end().to_string() },
        // Streams that were created in the same second have equal shards, so nothing else may tell them apart.
        STREAM_ATTRIBUTE: { "S": stream.uid.to_string() },
    });
    // An application with several streams reads both parts of the key from attributes of their own.
    if let Some((stream, shard_id)) = key.rsplit_once(':') {
        item["streamName"] = json!({ "S": stream });
        item["shardId"] = json!({ "S": shard_id });
    }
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
    key_name: &str,
    items: Vec<Value>,
) -> Result<(), ApiError> {
    let is_kept = |key: &str| items.iter().any(|item| item[key_name]["S"] == key);
    let outdated = application
        .leases
        .values()
        .filter(|lease| !is_kept(&lease.key));
    let deletes: Vec<_> = outdated
        .map(|lease| json!({ "DeleteRequest": { "Key": { key_name: { "S": lease.key } } } }))
        .collect();
    let puts = items
        .into_iter()
        .map(|item| json!({ "PutRequest": { "Item": item } }));
    let requests: Vec<_> = puts.chain(deletes).collect();
    for batch in requests.chunks(BATCH_MAX) {
        let body = json!({ "RequestItems": { application.name: batch } });
        call(services, application, TableOperation::BatchWriteItem, &body).await?;
    }
    Ok(())
}

async fn call(
    services: &Services,
    application: &Application<'_>,
    operation: TableOperation,
    body: &Value,
) -> Result<Value, ApiError> {
    let request = StateRequest {
        operation: operation.name().to_owned(),
        body: body.to_string().into(),
    };
    let response = send_to_tables(services, request)
        .await
        .map_err(|error| tables_unavailable(&error))?;
    if !response.is_ok {
        return Err(invalid_argument(format!(
            "Consumer {} does not use the Kinesis Client Library, or its table is full: {}",
            application.name,
            String::from_utf8_lossy(&response.body)
        )));
    }
    parse(&response.body)
}
