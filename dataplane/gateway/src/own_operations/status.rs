//! `ListStreamStatus`, `DescribeStreamStatus`, `DescribeStreamHistory`, `DescribeShardStatus` and `ListPodStatus`: what
//! streams do, and what is wrong.
//!
//! A caller sees the streams that it may describe. Consumers and pipes need the permission for `ListStreamConsumers`,
//! partition keys that for `GetRecords`, and each queue that for `DescribeQueue`.

use std::sync::Arc;

use anabranch_consumers::ConsumerLag;
use anabranch_domain::access::{Caller, EVERY_RESOURCE};
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::names::QUEUES_STREAM;
use anabranch_domain::{ShardId, StreamName, Timestamp};
use anabranch_status::shapes::{
    Pipe, PodList, ShardDetails, StreamDetails, StreamHistory, StreamList,
};
use anabranch_status::{
    HistoryRange, Readers, Sources, VisibleQueue, consider_possible_consumers, describe_history,
    describe_shard, describe_stream, list_pods, list_streams,
};
use anabranch_wire::shapes::{
    DescribeQueueInput, ReceiveDeadLetterQueueRecordsInput, RestoreDeadLetterQueueRecordsInput,
    UpdateDeadLetterQueueRecordsVisibilityInput,
};
use anabranch_wire::{Action, ApiError, ErrorKind, Request};
use serde::Deserialize;

use super::{OwnOperation, find_stream, parse, pipes};
use crate::aws_services::check_permission;
use crate::request::authorize::{self, check_stream};
use crate::services::Services;

/// The operations of Kinesis that the console offers.
const OFFERED: [Action; 6] = [
    Action::GetRecords,
    Action::PutRecord,
    Action::SplitShard,
    Action::MergeShards,
    Action::UpdateShardCount,
    Action::ListStreamConsumers,
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct StreamInput {
    stream_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct HistoryInput {
    stream_name: String,
    start: Option<u64>,
    end: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct ShardInput {
    stream_name: String,
    shard_id: String,
}

pub(super) fn sources<'a>(
    services: &'a Services,
    snapshot: &'a Snapshot,
    now: Timestamp,
) -> Sources<'a> {
    Sources {
        snapshot,
        catalog: &*services.catalog,
        shards: &*services.shards,
        queues: &services.queues,
        keys: &services.keys,
        now,
    }
}

/// The consumers and pipes of all streams.
#[derive(Default)]
struct AllReaders {
    lags: Arc<[ConsumerLag]>,
    pipes: Vec<Pipe>,
    unavailable: Option<String>,
}

impl AllReaders {
    /// The status of the streams is needed most while the tables fail.
    async fn read(services: &Services, caller: &Caller) -> Self {
        let read = async {
            let lags = services.lags().await?;
            let pipes = pipes::all(services, caller, &lags).await?;
            Ok(Self {
                lags,
                pipes,
                unavailable: None,
            })
        };
        read.await.unwrap_or_else(|error: ApiError| Self {
            unavailable: Some(error.message.unwrap_or_default()),
            ..Self::default()
        })
    }
}

pub(super) async fn list(services: &Services, caller: &Caller) -> Result<StreamList, ApiError> {
    let (snapshot, now) = (services.snapshot(), services.now());
    let may =
        |action: Action, stream: &Stream| check_stream(services, caller, action, stream).is_ok();
    let visible = snapshot
        .streams
        .values()
        .filter(|stream| !stream.name.is_internal() && may(Action::DescribeStreamSummary, stream));
    let visible: Vec<Arc<Stream>> = visible.cloned().collect();
    let all = AllReaders::read(services, caller).await;
    let may_see_readers = |name: Option<&str>| {
        let stream = name.and_then(|name| snapshot.streams.get(name));
        stream.is_some_and(|stream| may(Action::ListStreamConsumers, stream))
    };
    let lags: Vec<ConsumerLag> = (all.lags.iter())
        .filter(|lag| may_see_readers(lag.stream.as_ref().map(StreamName::as_str)))
        .cloned()
        .collect();
    let pipes: Vec<Pipe> = (all.pipes.into_iter())
        .filter(|pipe| may_see_readers(Some(&pipe.stream_name)))
        .collect();
    let queues = visible_queues(services, caller, &visible);
    let readers = Readers {
        lags: &lags,
        pipes: &pipes,
        queues: &queues,
        unavailable: all.unavailable.as_deref(),
    };
    let sources = sources(services, &snapshot, now);
    let mut streams = list_streams(sources, readers, &visible).await;
    for status in &mut streams {
        consider_possible_consumers(status, &all.lags);
    }
    Ok(StreamList {
        now: now.as_millis(),
        streams,
        backup: (services.catalog.backup()).map(|it| anabranch_status::describe_backup(&it, now)),
    })
}

/// The pods of the streams that the caller may describe. Each of these streams needs the tables, so their pods count too.
/// Those with the state of queues count if the caller may describe a queue.
pub(super) async fn pods(services: &Services, caller: &Caller) -> PodList {
    let (snapshot, now) = (services.snapshot(), services.now());
    let (mut internal, mut visible): (Vec<_>, Vec<_>) = snapshot
        .streams
        .values()
        .cloned()
        .partition(|it| it.name.is_internal());
    visible.retain(|it| check_stream(services, caller, Action::DescribeStreamSummary, it).is_ok());
    let is_unlimited = caller.is_unlimited_in(snapshot.account.id);
    if !is_unlimited && visible_queues(services, caller, &visible).is_empty() {
        internal.retain(|it| it.name.as_str() != QUEUES_STREAM);
    }
    if is_unlimited || !visible.is_empty() {
        visible.extend(internal);
    }
    let health = services.shards.health(&snapshot, now).await;
    list_pods(&health, &visible, is_unlimited, now)
}

pub(super) async fn describe(
    services: &Services,
    caller: &Caller,
    body: &[u8],
) -> Result<StreamDetails, ApiError> {
    let input: StreamInput = parse(body)?;
    let (snapshot, now) = (services.snapshot(), services.now());
    let stream = visible_stream(services, caller, &snapshot, &input.stream_name)?;
    let allowed = allowed(services, caller, stream);
    let may_see_readers = allowed
        .iter()
        .any(|it| it == Action::ListStreamConsumers.name());
    let all = if may_see_readers {
        AllReaders::read(services, caller).await
    } else {
        AllReaders::default()
    };
    let mut pipes = all.pipes;
    pipes.retain(|pipe| pipe.stream_name == stream.name.as_str());
    let lags = all
        .lags
        .iter()
        .filter(|lag| lag.stream.as_ref() == Some(&stream.name));
    let lags: Vec<_> = lags.cloned().collect();
    let queues = visible_queues(services, caller, std::slice::from_ref(stream));
    let readers = Readers {
        lags: &lags,
        pipes: &pipes,
        queues: &queues,
        unavailable: all.unavailable.as_deref(),
    };
    let sources = sources(services, &snapshot, now);
    let mut details = describe_stream(sources, readers, stream, allowed).await;
    consider_possible_consumers(&mut details.stream, &all.lags);
    Ok(details)
}

pub(super) async fn history(
    services: &Services,
    caller: &Caller,
    body: &[u8],
) -> Result<StreamHistory, ApiError> {
    let input: HistoryInput = parse(body)?;
    let (snapshot, now) = (services.snapshot(), services.now());
    let stream = visible_stream(services, caller, &snapshot, &input.stream_name)?;
    let range = HistoryRange {
        start: input.start,
        end: input.end,
    };
    Ok(describe_history(sources(services, &snapshot, now), stream, range).await)
}

pub(super) async fn shard(
    services: &Services,
    caller: &Caller,
    body: &[u8],
) -> Result<ShardDetails, ApiError> {
    let input: ShardInput = parse(body)?;
    let (snapshot, now) = (services.snapshot(), services.now());
    let stream = visible_stream(services, caller, &snapshot, &input.stream_name)?;
    let id = input.shard_id.parse::<ShardId>().ok();
    let shard = id.and_then(|id| stream.shards.get(&id));
    let shard = shard.ok_or_else(|| {
        let message = format!("Stream {} has no shard {}.", stream.name, input.shard_id);
        ApiError::new(ErrorKind::ResourceNotFoundException, message)
    })?;
    let may_read = check_stream(services, caller, Action::GetRecords, stream).is_ok();
    let sources = sources(services, &snapshot, now);
    Ok(describe_shard(sources, stream, shard, may_read).await)
}

fn visible_stream<'a>(
    services: &Services,
    caller: &Caller,
    snapshot: &'a Snapshot,
    name: &str,
) -> Result<&'a Arc<Stream>, ApiError> {
    let stream = find_stream(snapshot, name)?;
    check_stream(services, caller, Action::DescribeStreamSummary, stream)?;
    Ok(stream)
}

/// The queues of `streams` that `caller` may describe.
fn visible_queues<'a>(
    services: &Services,
    caller: &Caller,
    streams: &'a [Arc<Stream>],
) -> Vec<VisibleQueue<'a>> {
    let snapshot = services.snapshot();
    let may = |request: &Request| authorize::check(services, caller, request).is_ok();
    let mut visible = Vec::new();
    for stream in streams {
        for queue in stream.queues.values() {
            let queue_arn = snapshot.account.queue_arn(queue.id).to_string();
            let offered = offered_for_queue(&queue_arn);
            if may(&Request::DescribeQueue(DescribeQueueInput { queue_arn })) {
                let allowed = offered.iter().filter(|it| may(it));
                let allowed = allowed.map(|it| it.action().name().to_owned()).collect();
                visible.push(VisibleQueue {
                    stream,
                    queue,
                    allowed,
                });
            }
        }
    }
    visible
}

/// The requests that the console makes for a queue, as far as permissions depend on them.
fn offered_for_queue(arn: &str) -> [Request; 3] {
    [
        Request::ReceiveDeadLetterQueueRecords(ReceiveDeadLetterQueueRecordsInput {
            queue_arn: arn.to_owned(),
            ..Default::default()
        }),
        Request::RestoreDeadLetterQueueRecords(RestoreDeadLetterQueueRecordsInput {
            queue_arn: arn.to_owned(),
            entries: Vec::new(),
        }),
        Request::UpdateDeadLetterQueueRecordsVisibility(
            UpdateDeadLetterQueueRecordsVisibilityInput {
                queue_arn: arn.to_owned(),
                entries: Vec::new(),
            },
        ),
    ]
}

/// The operations that `caller` may use on the stream.
fn allowed(services: &Services, caller: &Caller, stream: &Stream) -> Vec<String> {
    let offered = OFFERED.into_iter();
    let allowed = offered.filter(|it| check_stream(services, caller, *it, stream).is_ok());
    let mut allowed: Vec<String> = allowed.map(|it| it.name().to_owned()).collect();
    let arn = services.stream_arn(&stream.name).to_string();
    let mut add = |name: &str, permission: &str, resource: &str| {
        if check_permission(caller, permission, resource).is_ok() {
            allowed.push(name.to_owned());
        }
    };
    add("UpdatePipe", OwnOperation::UpdatePipe.permission(), &arn);
    add("ResetConsumer", "dynamodb:BatchWriteItem", EVERY_RESOURCE);
    allowed
}
