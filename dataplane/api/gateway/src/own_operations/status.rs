//! `ListStreamStatus`, `DescribeStreamStatus`, `DescribeStreamHistory`, `DescribeShardStatus` and `ListPodStatus`: what
//! streams do, and what is wrong.
//!
//! A caller sees the streams that it may describe. Consumers and pipes need the permission for `ListStreamConsumers`,
//! partition keys that for `GetRecords`, and each queue that for `DescribeQueue`.

use std::sync::Arc;

use anabranch_consumers::{ConsumerLag, Kind, Roles};
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::names::QUEUES_STREAM;
use anabranch_domain::{ShardId, StreamName, Timestamp};
use anabranch_status::shapes::{
    Level, Pipe, PodList, ShardDetails, StreamDetails, StreamHistory, StreamList,
};
use anabranch_status::{
    Audience, GatewayView, HistoryRange, KeyNames, PodSelection, Readers, Sources, VisibleQueue,
    consider_possible_consumers, describe_history, describe_shard, describe_stream, list_pods,
    list_streams,
};
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::{Action, ApiError, ErrorKind};
use serde::Deserialize;

use super::{OwnOperation, faults, find_stream, pipes};
use crate::access::Access;
use crate::access::kinesis::ASSOCIATE_STREAMS_WITH_QUEUE;
use crate::services::{Services, outlast_election};

/// The operations of Kinesis that the console offers.
const OFFERED: [Action; 7] = [
    Action::DeleteStream,
    Action::GetRecords,
    Action::PutRecord,
    Action::SplitShard,
    Action::MergeShards,
    Action::UpdateShardCount,
    Action::ListStreamConsumers,
];

/// Each of these lets the form of a stream change something.
const EDITS: [Action; 7] = [
    Action::AddTagsToStream,
    Action::DecreaseStreamRetentionPeriod,
    Action::IncreaseStreamRetentionPeriod,
    Action::StartStreamEncryption,
    Action::UpdateMaxRecordSize,
    Action::UpdateShardCount,
    Action::UpdateStreamMode,
];

/// The operations that the console offers for a queue.
const OFFERED_FOR_QUEUES: [Action; 6] = [
    Action::DeleteQueue,
    Action::UpdateQueue,
    Action::AcknowledgeDeadLetterQueueRecords,
    Action::ReceiveDeadLetterQueueRecords,
    Action::RestoreDeadLetterQueueRecords,
    Action::UpdateDeadLetterQueueRecordsVisibility,
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct StreamInput {
    pub stream_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct HistoryInput {
    pub stream_name: String,
    start: Option<u64>,
    end: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct ShardInput {
    pub stream_name: String,
    shard_id: String,
}

pub(super) fn sources<'a>(
    services: &'a Services,
    access: &Access<'_>,
    snapshot: &'a Snapshot,
    now: Timestamp,
) -> Sources<'a> {
    Sources {
        snapshot,
        status: &*services.status,
        shards: &*services.shards,
        queues: &services.queues,
        keys: &services.keys,
        faults: &[],
        audience: audience(access),
        now,
    }
}

fn audience(access: &Access<'_>) -> Audience {
    let action = Action::DescribeStreamSummary.permission();
    if access.may(action, &access.all_streams()) {
        Audience::AllStreams
    } else {
        Audience::SomeStreams
    }
}

/// The streams that the caller may describe.
fn visible_streams(access: &Access<'_>, snapshot: &Snapshot) -> Vec<Arc<Stream>> {
    let is_visible = |stream: &&Arc<Stream>| {
        !stream.name.is_internal()
            && access.may_on_stream(Action::DescribeStreamSummary, stream.name.as_str())
    };
    let streams = snapshot.streams.values();
    streams.filter(is_visible).cloned().collect()
}

/// The consumers and pipes of all streams.
#[derive(Default)]
struct AllReaders {
    lags: Arc<[ConsumerLag]>,
    pipes: Vec<Pipe>,
    roles: Roles,
    unavailable: Option<String>,
}

impl AllReaders {
    /// The status of the streams is needed most while the tables fail.
    async fn read(services: &Services, access: &Access<'_>) -> Self {
        let read = outlast_election(|| async {
            let lags = services.lags().await?;
            let reports = pipes::reports(services, access).await?;
            let pipes = pipes::of_reports(services, &reports, &lags).await?;
            Ok(Self {
                lags,
                pipes,
                roles: Roles::of(&reports, services.now()),
                unavailable: None,
            })
        });
        read.await.unwrap_or_else(|error: ApiError| Self {
            unavailable: Some(error.message.unwrap_or_default()),
            ..Self::default()
        })
    }
}

pub(super) async fn list(services: &Services, access: &Access<'_>) -> Result<StreamList, ApiError> {
    let snapshot = services.snapshot();
    let now = services.now();
    let visible = visible_streams(access, &snapshot);
    let all = AllReaders::read(services, access).await;
    let may_see_readers = |name: Option<&str>| {
        name.is_some_and(|name| access.may_on_stream(Action::ListStreamConsumers, name))
    };
    let lags: Vec<ConsumerLag> = all
        .lags
        .iter()
        .filter(|lag| may_see_readers(lag.stream.as_ref().map(StreamName::as_str)))
        .cloned()
        .collect();
    let pipes: Vec<Pipe> = all
        .pipes
        .into_iter()
        .filter(|pipe| may_see_readers(Some(&pipe.stream_name)))
        .collect();
    let queues = visible_queues(access, &visible);
    let readers = Readers {
        lags: &lags,
        pipes: &pipes,
        queues: &queues,
        roles: &all.roles,
        unavailable: all.unavailable.as_deref(),
    };
    let sources = Sources {
        faults: &faults::list(services, access).faults,
        ..sources(services, access, &snapshot, now)
    };
    let mut streams = list_streams(sources, readers, &visible).await;
    for status in &mut streams {
        consider_possible_consumers(status, &all.lags);
    }
    let has_streams = sources.audience == Audience::AllStreams || !streams.is_empty();
    let backup = services.status.backup().filter(|_| has_streams);
    let stranded = all.lags.iter().filter(|lag| {
        let fits_no_stream = lag.stream.is_none() && lag.possible_streams.is_empty();
        lag.kind == Kind::LeaseTable && fits_no_stream && access.is_unlimited()
    });
    Ok(StreamList {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        now: now.as_millis(),
        streams,
        unhealthy_pipes: pipes
            .into_iter()
            .filter(|it| it.level > Level::Ok)
            .collect(),
        applications_without_stream: stranded.map(|lag| lag.consumer.clone()).collect(),
        backup: backup
            .map(|report| anabranch_status::describe_backup(&report, sources.audience, now)),
    })
}

/// The pods of the streams that the caller may describe. Each of these streams needs the tables, so their pods count too.
/// Those with the state of queues count if the caller may describe a queue.
pub(super) async fn pods(services: &Services, access: &Access<'_>) -> PodList {
    let snapshot = services.snapshot();
    let now = services.now();
    let mut visible = visible_streams(access, &snapshot);
    let mut internal: Vec<_> = snapshot
        .streams
        .values()
        .filter(|it| it.name.is_internal())
        .cloned()
        .collect();
    let is_unlimited = access.is_unlimited();
    if !is_unlimited && visible_queues(access, &visible).is_empty() {
        internal.retain(|stream| stream.name.as_str() != QUEUES_STREAM);
    }
    if is_unlimited || !visible.is_empty() {
        visible.extend(internal);
    }
    let health = services.shards.health(&snapshot, now).await;
    let selection = if is_unlimited {
        PodSelection::All
    } else {
        PodSelection::OfStreams
    };
    let gateways = GatewayView::of(&*services.status);
    list_pods(&health, &gateways, &visible, selection, now)
}

pub(super) async fn describe(
    services: &Services,
    access: &Access<'_>,
    input: StreamInput,
) -> Result<StreamDetails, ApiError> {
    let snapshot = services.snapshot();
    let now = services.now();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    let name = stream.name.as_str();
    let may_see_readers = access.may_on_stream(Action::ListStreamConsumers, name);
    let all = if may_see_readers {
        AllReaders::read(services, access).await
    } else {
        AllReaders::default()
    };
    let mut pipes = all.pipes;
    pipes.retain(|pipe| pipe.stream_name == name);
    let allowed = allowed(access, name, &pipes);
    let lags: Vec<_> = all
        .lags
        .iter()
        .filter(|lag| lag.stream.as_ref() == Some(&stream.name))
        .cloned()
        .collect();
    let queues = visible_queues(access, std::slice::from_ref(stream));
    let readers = Readers {
        lags: &lags,
        pipes: &pipes,
        queues: &queues,
        roles: &all.roles,
        unavailable: all.unavailable.as_deref(),
    };
    let sources = Sources {
        faults: &faults::list(services, access).faults,
        ..sources(services, access, &snapshot, now)
    };
    let mut details = describe_stream(sources, readers, stream, allowed).await;
    consider_possible_consumers(&mut details.stream, &all.lags);
    Ok(details)
}

pub(super) async fn history(
    services: &Services,
    access: &Access<'_>,
    input: HistoryInput,
) -> Result<StreamHistory, ApiError> {
    let snapshot = services.snapshot();
    let now = services.now();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    let range = HistoryRange {
        start: input.start,
        end: input.end,
    };
    Ok(describe_history(sources(services, access, &snapshot, now), stream, range).await)
}

pub(super) async fn shard(
    services: &Services,
    access: &Access<'_>,
    input: ShardInput,
) -> Result<ShardDetails, ApiError> {
    let snapshot = services.snapshot();
    let now = services.now();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    let id = input.shard_id.parse::<ShardId>().ok();
    let shard = id.and_then(|id| stream.shards.get(&id)).ok_or_else(|| {
        let message = format!("Stream {} has no shard {}.", stream.name, input.shard_id);
        ApiError::new(ErrorKind::ResourceNotFoundException, message)
    })?;
    let key_names = if access.may_on_stream(Action::GetRecords, stream.name.as_str()) {
        KeyNames::Shown
    } else {
        KeyNames::Hidden
    };
    let sources = sources(services, access, &snapshot, now);
    Ok(describe_shard(sources, stream, shard, key_names).await)
}

/// The queues of `streams` that the caller may describe.
fn visible_queues<'a>(access: &Access<'_>, streams: &'a [Arc<Stream>]) -> Vec<VisibleQueue<'a>> {
    let mut visible = Vec::new();
    for stream in streams {
        for queue in stream.queues.values() {
            let target = access.queue(stream, queue);
            let may = |action: &Action| access.may(action.permission(), &target);
            if may(&Action::DescribeQueue) {
                let allowed = OFFERED_FOR_QUEUES.into_iter().filter(may);
                visible.push(VisibleQueue {
                    stream,
                    queue,
                    allowed: allowed.map(|action| action.name().to_owned()).collect(),
                });
            }
        }
    }
    visible
}

/// The operations that the caller may use on the stream, which has `pipes`.
fn allowed(access: &Access<'_>, stream: &str, pipes: &[Pipe]) -> Vec<String> {
    let offered = OFFERED.into_iter();
    let mut allowed: Vec<String> = offered
        .filter(|it| access.may_on_stream(*it, stream))
        .map(|action| action.name().to_owned())
        .collect();
    let may_update = |pipe: &str| {
        let target = access.pipe(pipe, Some(stream));
        access.may(OwnOperation::UpdatePipe.permission(), &target)
    };
    if may_update("*") || pipes.iter().any(|pipe| may_update(&pipe.pipe_name)) {
        allowed.push("UpdatePipe".to_owned());
    }
    let tables = access
        .all_tables()
        .unless_denied_by(access.stream_named(stream));
    if access.may(TableOperation::BatchWriteItem.permission(), &tables) {
        allowed.push("ResetConsumer".to_owned());
    }
    if access.may_on_stream(Action::DeleteStream, stream) {
        allowed.push("PurgeStream".to_owned());
    }
    if EDITS.iter().any(|it| access.may_on_stream(*it, stream)) {
        allowed.push("EditStream".to_owned());
    }
    let source = access.stream_named(stream);
    if access.may(ASSOCIATE_STREAMS_WITH_QUEUE, &source)
        && access.may(Action::CreateQueue.permission(), &access.new_queue(source))
    {
        allowed.push(Action::CreateQueue.name().to_owned());
    }
    allowed
}
