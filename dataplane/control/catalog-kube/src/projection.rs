//! Builds a stream of the catalog from its custom resources. It does no I/O.
//!
//! Some state is derived and not stored (ADR 2). Which shards accept puts follows from which shards are closed.
//! Therefore the open shards cover all hash keys after every single write, in any order. A split or merge is running
//! once *all* of its children exist. Children with missing siblings are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_catalog::manifests::StreamSettings;
use anabranch_crds::data_stream::{
    CapacityMode, ReadFrom as RequestedSource, RecordDistribution as RequestedDistribution,
    StreamPhase,
};
use anabranch_crds::reshard::ReshardPhase;
use anabranch_crds::shard::ShardArchive;
use anabranch_crds::stream_consumer::StreamConsumerPhase;
use anabranch_crds::{DataStream, DesiredStream, Time, labels};
use anabranch_domain::catalog::{
    Consumer, ConsumerStatus, FanOutSource, LostShards, RecentUses, RecordDistribution, Reshard,
    ReshardId, ReshardKind, ReshardStatus, RunningOperation, Shard, ShardStatus, Stream,
    StreamMode, StreamStatus,
};
use anabranch_domain::tiering::Archive;
use anabranch_domain::{
    HashKey, HashKeyRange, PodName, SequenceNumber, ShardId, ShardUid, StreamName, StreamUid,
    Timestamp,
};
use imbl::OrdMap;
use kube::ResourceExt;

use crate::fields::{accepted_number, created, is_restored, time};
use crate::objects::Objects;

/// A custom resource with an invalid field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind} {name}: {problem}")]
pub(crate) struct InvalidObject {
    pub kind: &'static str,
    pub name: String,
    pub problem: String,
}

/// Builds the stream of the `DataStream` object `name`, which must exist.
pub(crate) fn stream(objects: &Objects, name: &str) -> Result<Stream, InvalidObject> {
    stream_of(objects, &objects.streams[name])
}

/// Builds the stream of `object`, with its shards, reshards, consumers and queues from `objects`.
pub(crate) fn stream_of(objects: &Objects, object: &DataStream) -> Result<Stream, InvalidObject> {
    let name = &object.name_any();
    let invalid = |problem: String| InvalidObject {
        kind: "DataStream",
        name: name.to_owned(),
        problem,
    };
    let spec = DesiredStream::of(object).map_err(|error| invalid(error.to_string()))?;
    let stream_name: StreamName = spec
        .stream_name
        .parse()
        .map_err(|_| invalid("invalid stream name".to_owned()))?;
    let status = object.status.clone().unwrap_or_default();
    let uid = match &status.stream_uid {
        Some(uid) => uid
            .parse()
            .map_err(|_| invalid("status.streamUid".to_owned()))?,
        // A new stream without a UID has no records yet.
        None => StreamUid::from_bits(0),
    };
    let is_initialized = status.stream_uid.is_some();
    // Before the initialization, the shards are incomplete, or belong to a deleted stream with the same name.
    let shards = if is_initialized {
        shards(objects, name, status.phase)?
    } else {
        Shards::default()
    };
    let reshards = reshards(objects, object, &shards)?;
    let is_resharding = reshards
        .values()
        .any(|reshard| reshard.status == ReshardStatus::Running);
    let next_shard = shards
        .all_ids
        .iter()
        .map(|id| id.index() + 1)
        .max()
        .unwrap_or(0)
        .max(status.next_shard);
    let next_reshard = reshards.keys().map(|id| id.number() + 1).max();
    let status_of_stream = if object.metadata.deletion_timestamp.is_some() {
        StreamStatus::Deleting
    } else if !is_initialized || status.phase == StreamPhase::Creating {
        StreamStatus::Creating
    } else if is_resharding {
        StreamStatus::Updating
    } else {
        StreamStatus::Active
    };
    Ok(Stream {
        name: stream_name,
        uid,
        created: status
            .stream_creation_timestamp
            .map_or_else(|| created(object), time),
        status: status_of_stream,
        mode: match object.spec.mode {
            CapacityMode::Provisioned => StreamMode::Provisioned,
            CapacityMode::OnDemand => StreamMode::OnDemand,
        },
        manifest_settings: StreamSettings::desired(&spec).encode(),
        retention_hours: spec.retention_hours,
        encryption: match &spec.encryption_key {
            None => None,
            Some(id) => Some(
                id.parse()
                    .map_err(|_| invalid("spec.encryption.keyId".to_owned()))?,
            ),
        },
        shard_level_metrics: object
            .spec
            .shard_level_metrics
            .iter()
            .filter_map(|metric| metric.as_str().parse().ok())
            .collect(),
        tags: spec.tags,
        resource_policy: spec.resource_policy,
        max_record_size_kib: spec.max_record_size_kib,
        warm_throughput_mibps: object.spec.warm_throughput_mibps,
        record_distribution: match object.spec.record_distribution {
            RequestedDistribution::UserPartitionKey => RecordDistribution::UserPartitionKey,
            RequestedDistribution::Auto => RecordDistribution::Auto,
        },
        fan_out_source: match object.spec.replication.read_from {
            RequestedSource::Leader => FanOutSource::Leader,
            RequestedSource::AnyReplica => FanOutSource::AnyReplica,
        },
        next_shard: ShardId::new(next_shard)
            .map_err(|_| invalid("all shard indexes are used".to_owned()))?,
        lost_shards: (status.lost_shards.iter().map(lost_shards))
            .collect::<Option<_>>()
            .ok_or_else(|| invalid("status.lostShards".to_owned()))?,
        next_reshard: ReshardId::new(next_reshard.unwrap_or(0).max(status.next_reshard)),
        epoch: shards.epoch.max(status.epoch),
        shard_count_updates: uses(&status.recent_uses.shard_count_updates),
        mode_switches: uses(&status.recent_uses.mode_switches),
        encryption_starts: uses(&status.recent_uses.encryption_starts),
        encryption_stops: uses(&status.recent_uses.encryption_stops),
        shards: shards.visible,
        consumers: consumers(objects, name)?,
        queues: objects.queues.of_stream(object),
        reshards,
        open_shards: Arc::default(),
    })
}

/// Takes the unchanged shards from `before`. Each task keeps a snapshot, and would otherwise keep a copy of all closed shards.
pub(crate) fn share_shards(before: &Stream, stream: &mut Stream) {
    let mut shared = before.shards.clone();
    for id in before.shards.keys() {
        if !stream.shards.contains_key(id) {
            shared.remove(id);
        }
    }
    for (id, shard) in &stream.shards {
        if before.shards.get(id) != Some(shard) {
            shared.insert(*id, Arc::clone(shard));
        }
    }
    stream.shards = shared;
}

fn lost_shards(lost: &anabranch_crds::data_stream::LostShards) -> Option<LostShards> {
    Some(LostShards {
        restore: u64::from_str_radix(&lost.restore, 16).ok()?,
        start: ShardId::new(lost.start).ok()?,
        end: ShardId::new(lost.end).ok()?,
    })
}

/// What follows from all `Shard` objects of one stream.
#[derive(Default)]
struct Shards {
    /// The shards of the stream, without orphaned ones.
    visible: OrdMap<ShardId, Arc<Shard>>,
    /// Splits and merges with all of their children, some of which are not open yet.
    running: Vec<RunningOperation>,
    /// The IDs of all objects, including orphaned ones.
    all_ids: BTreeSet<ShardId>,
    epoch: u64,
}

/// A `Shard` object, parsed.
struct ParsedShard {
    shard: Shard,
    closed: Option<Closing>,
    opened_at: Option<Timestamp>,
}

/// The end of a closed shard.
#[derive(Clone, Copy)]
struct Closing {
    ending: SequenceNumber,
    closed_at: Timestamp,
}

impl Closing {
    fn status(self) -> ShardStatus {
        ShardStatus::Closed {
            ending: self.ending,
            closed_at: self.closed_at,
        }
    }
}

/// The splits and merges whose parents still exist.
struct Operations {
    /// Those that have all of their children.
    complete: Vec<RunningOperation>,
    /// The children whose siblings are missing, because the operator crashed while it created them.
    orphaned: BTreeSet<ShardId>,
}

fn shards(objects: &Objects, stream: &str, phase: StreamPhase) -> Result<Shards, InvalidObject> {
    let mut members = BTreeMap::new();
    for object in objects.shards_of(stream) {
        let member = parse_shard(object)?;
        members.insert(member.shard.id, member);
    }
    let all_ids: BTreeSet<_> = members.keys().copied().collect();
    let epoch = members.values().map(|member| member.shard.epoch).max();
    let Operations { complete, orphaned } = operations(&members);
    members.retain(|id, _| !orphaned.contains(id));
    let is_running = |operation: &RunningOperation| {
        let mut children = operation.children.iter().filter_map(|id| members.get(id));
        children.any(|child| awaits_parents(&members, &child.shard))
    };
    let running = complete.into_iter().filter(is_running).collect();
    let is_stream_open = phase != StreamPhase::Creating;
    let mut children = BTreeMap::<ShardId, Vec<&Shard>>::new();
    for member in members.values() {
        for parent in member.shard.parents() {
            children.entry(parent).or_default().push(&member.shard);
        }
    }
    let visible = members.values().map(|member| {
        let shard = &member.shard;
        let children = children.get(&shard.id).map_or(&[][..], Vec::as_slice);
        let status = status(&members, member, children, is_stream_open);
        let opened_at = if status == ShardStatus::Creating {
            None
        } else {
            opened_at(&members, member)
        };
        let shard = Shard {
            status,
            opened_at,
            ..shard.clone()
        };
        (shard.id, Arc::new(shard))
    });
    Ok(Shards {
        visible: visible.collect(),
        running,
        all_ids,
        epoch: epoch.unwrap_or(0),
    })
}

/// Parses a `Shard` object, without the state that follows from other shards.
pub(crate) fn shard(object: &anabranch_crds::Shard) -> Result<Shard, InvalidObject> {
    parse_shard(object).map(|member| member.shard)
}

/// Like [`shard`], with the times in its status.
pub(crate) fn stored_shard(object: &anabranch_crds::Shard) -> Result<Shard, InvalidObject> {
    let member = parse_shard(object)?;
    Ok(Shard {
        status: member.closed.map_or(ShardStatus::Creating, Closing::status),
        opened_at: member.opened_at,
        ..member.shard
    })
}

fn parse_shard(object: &anabranch_crds::Shard) -> Result<ParsedShard, InvalidObject> {
    let spec = &object.spec;
    let invalid = |field: &str| InvalidObject {
        kind: "Shard",
        name: object.name_any(),
        problem: format!("invalid {field}"),
    };
    let key = |text: &str| text.parse::<HashKey>();
    let start = key(&spec.hash_key_range.start).map_err(|_| invalid("hashKeyRange"))?;
    let end = key(&spec.hash_key_range.end).map_err(|_| invalid("hashKeyRange"))?;
    let parents = spec
        .parents
        .iter()
        .map(|id| id.parse())
        .collect::<Result<Vec<ShardId>, _>>()
        .map_err(|_| invalid("parents"))?;
    // An archived shard has no replicas, even if its object still names some.
    let replicas: Result<Vec<PodName>, _> = spec
        .replicas
        .iter()
        .filter(|_| spec.archive.is_none())
        .map(|pod| pod.parse())
        .collect();
    let id = spec.shard_id.parse().map_err(|_| invalid("shardId"))?;
    let status = object.status.as_ref();
    let in_status =
        status.and_then(|status| status.closed_at.zip(status.ending_sequence_number.as_ref()));
    let closed = match (
        spec.archive.and_then(|it| it.closed_at).map(time),
        in_status,
    ) {
        (Some(closed_at), _) => Some(Closing {
            ending: SequenceNumber::ending(time(spec.created), id, closed_at),
            closed_at,
        }),
        (None, Some((closed_at, ending))) => {
            let ending = ending
                .parse()
                .map_err(|_| invalid("status.endingSequenceNumber"))?;
            Some(Closing {
                ending,
                closed_at: time(closed_at),
            })
        }
        (None, None) => None,
    };
    let opened_at = spec.archive.and_then(|it| it.opened_at);
    Ok(ParsedShard {
        shard: Shard {
            id,
            uid: spec.uid.parse::<ShardUid>().map_err(|_| invalid("uid"))?,
            created: time(spec.created),
            opened_at: None,
            range: HashKeyRange::new(start, end).map_err(|_| invalid("hashKeyRange"))?,
            parent: parents.first().copied(),
            adjacent_parent: parents.get(1).copied(),
            status: ShardStatus::Creating,
            epoch: spec.epoch,
            replicas: replicas.map_err(|_| invalid("replicas"))?,
            archive: spec.archive.map(archive),
        },
        closed,
        opened_at: opened_at.or_else(|| status?.opened_at).map(time),
    })
}

pub(crate) fn archive(archive: ShardArchive) -> Archive {
    Archive {
        start_index: archive.start_index,
        expired_before: time(archive.expired_before),
        end_index: archive.end_index,
        next_ordinal: archive.records,
        last_arrival: time(archive.last_arrival),
    }
}

/// Whether a parent of the shard is still open. A missing parent was closed and has expired.
fn awaits_parents(members: &BTreeMap<ShardId, ParsedShard>, shard: &Shard) -> bool {
    shard
        .parents()
        .filter_map(|id| members.get(&id))
        .any(|parent| parent.closed.is_none())
}

/// Groups the children by their epoch, which identifies the operation that created them and never changes.
fn operations(members: &BTreeMap<ShardId, ParsedShard>) -> Operations {
    let mut by_epoch: BTreeMap<u64, Vec<&Shard>> = BTreeMap::new();
    for member in members.values() {
        let shard = &member.shard;
        let mut parents = shard.parents().peekable();
        // Missing parents have expired, so their operation is complete.
        if parents.peek().is_some() && parents.all(|id| members.contains_key(&id)) {
            by_epoch.entry(shard.epoch).or_default().push(shard);
        }
    }
    let mut complete = Vec::new();
    let mut orphaned = BTreeSet::new();
    for (epoch, mut children) in by_epoch {
        children.sort_unstable_by_key(|child| child.range.start());
        let ids = children.iter().map(|child| child.id).collect();
        match parents_covered_by(members, &children) {
            Some(parents) => complete.push(RunningOperation {
                epoch,
                parents,
                children: ids,
            }),
            None => orphaned.extend(ids),
        }
    }
    Operations { complete, orphaned }
}

/// Returns the parents, if parents and children cover the same hash keys.
fn parents_covered_by(
    members: &BTreeMap<ShardId, ParsedShard>,
    children: &[&Shard],
) -> Option<Vec<ShardId>> {
    let parents: Vec<ShardId> = children.first()?.parents().collect();
    let of_parents = joined(parents.iter().map(|id| Some(members.get(id)?.shard.range)))?;
    let of_children = joined(children.iter().map(|child| Some(child.range)))?;
    let are_siblings = children
        .iter()
        .all(|child| child.parents().eq(parents.iter().copied()));
    (of_parents == of_children && are_siblings).then_some(parents)
}

/// The names of all orphaned `Shard` objects of a stream. They have no records and never become open.
pub(crate) fn orphaned(objects: &Objects, stream: &str) -> Vec<String> {
    let members: BTreeMap<_, _> = objects
        .shards_of(stream)
        .filter_map(|object| parse_shard(object).ok())
        .map(|member| (member.shard.id, member))
        .collect();
    let orphaned = operations(&members).orphaned;
    let objects = objects.shards_of(stream).filter(|object| {
        let id = object.spec.shard_id.parse();
        id.is_ok_and(|id: ShardId| orphaned.contains(&id))
    });
    objects.map(ResourceExt::name_any).collect()
}

/// The running splits and merges of a stream, with or without a `Reshard` object.
pub(crate) fn running_operations(objects: &Objects, stream: &str) -> Vec<RunningOperation> {
    let shards = shards(objects, stream, StreamPhase::Active);
    shards.map(|shards| shards.running).unwrap_or_default()
}

/// Joins adjacent ranges in ascending order. None if there is a gap.
fn joined(ranges: impl Iterator<Item = Option<HashKeyRange>>) -> Option<HashKeyRange> {
    let mut all: Option<HashKeyRange> = None;
    for range in ranges {
        all = Some(match all {
            None => range?,
            Some(before) => before.join(range?)?,
        });
    }
    all
}

/// The status of a shard, which follows from whether it, its parents and the other parents of its children are closed.
fn status(
    members: &BTreeMap<ShardId, ParsedShard>,
    member: &ParsedShard,
    children: &[&Shard],
    is_stream_open: bool,
) -> ShardStatus {
    let shard = &member.shard;
    if let Some(closing) = member.closed {
        // In a merge, the parent that closes first remains `Sealing`, and keeps its hash keys, until the other one
        // closes too.
        return if children.iter().any(|child| awaits_parents(members, child)) {
            ShardStatus::Sealing
        } else {
            closing.status()
        };
    }
    if awaits_parents(members, shard) || (shard.parent.is_none() && !is_stream_open) {
        ShardStatus::Creating
    } else if children.is_empty() {
        ShardStatus::Open
    } else {
        ShardStatus::Sealing
    }
}

/// A child opens when its last parent closes. The stored time applies once the parents have expired.
fn opened_at(members: &BTreeMap<ShardId, ParsedShard>, member: &ParsedShard) -> Option<Timestamp> {
    let parents = member.shard.parents().filter_map(|id| members.get(&id));
    let closings = parents.filter_map(|parent| Some(parent.closed?.closed_at));
    closings
        .max()
        .or(member.opened_at)
        .or(Some(member.shard.created))
}

fn reshards(
    objects: &Objects,
    stream: &DataStream,
    shards: &Shards,
) -> Result<OrdMap<ReshardId, Arc<Reshard>>, InvalidObject> {
    let mut reshards = OrdMap::new();
    let mut running = Some(shards.running.clone());
    for object in objects.reshards_of(&stream.name_any()) {
        let status = object.status.clone().unwrap_or_default();
        let Some(number) = accepted_number(object) else {
            continue;
        };
        if status.phase == ReshardPhase::Failed || is_restored(object, stream) {
            continue;
        }
        let invalid = || InvalidObject {
            kind: "Reshard",
            name: object.name_any(),
            problem: "invalid spec".to_owned(),
        };
        let is_done = status.phase == ReshardPhase::Done;
        let reshard = Reshard {
            id: ReshardId::new(number),
            kind: reshard_kind(object).ok_or_else(invalid)?,
            reason: object.spec.reason.clone(),
            created: status.started_at.map_or_else(|| created(object), time),
            status: if is_done {
                let finished_at = status.finished_at.map_or_else(|| created(object), time);
                ReshardStatus::Done { finished_at }
            } else {
                ReshardStatus::Running
            },
            shard_count_before: status.shard_count_before.unwrap_or(0),
            // A stream has at most one running reshard, so all running operations belong to it.
            running: if is_done {
                Vec::new()
            } else {
                running.take().unwrap_or_default()
            },
            operations_done: status.operations_done,
        };
        reshards.insert(reshard.id, Arc::new(reshard));
    }
    Ok(reshards)
}

/// The requested change of a `Reshard` object. None if a field is invalid.
pub(crate) fn reshard_kind(object: &anabranch_crds::Reshard) -> Option<ReshardKind> {
    let spec = &object.spec;
    if let Some(split) = &spec.split {
        return Some(ReshardKind::Split {
            shard: split.shard_id.parse().ok()?,
            new_starting_hash_key: split.hash_key.parse().ok()?,
        });
    }
    if let Some(merge) = &spec.merge {
        return Some(ReshardKind::Merge {
            shard: merge.shard_id.parse().ok()?,
            adjacent: merge.adjacent_shard_id.parse().ok()?,
        });
    }
    if let Some(boundaries) = &spec.boundaries {
        // A user may list the keys in any order, and more than once.
        let keys = |texts: &[String]| -> Option<Vec<HashKey>> {
            let keys: Option<BTreeSet<_>> = texts.iter().map(|text| text.parse().ok()).collect();
            keys.map(Vec::from_iter)
        };
        return Some(ReshardKind::Boundaries {
            added: keys(&boundaries.add)?,
            removed: keys(&boundaries.remove)?,
        });
    }
    let uniform = spec.uniform.as_ref()?;
    Some(ReshardKind::Uniform {
        target: uniform.target_shard_count,
    })
}

fn consumers(
    objects: &Objects,
    stream: &str,
) -> Result<OrdMap<anabranch_domain::ConsumerName, Arc<Consumer>>, InvalidObject> {
    let mut consumers = OrdMap::new();
    for object in objects.consumers_of(stream) {
        let text = match &object.spec.consumer_name {
            Some(name) => name.clone(),
            None => object.name_any(),
        };
        let name = text.parse().map_err(|_| InvalidObject {
            kind: "StreamConsumer",
            name: object.name_any(),
            problem: "invalid name".to_owned(),
        })?;
        let phase = object.status.as_ref().map(|status| status.phase);
        let registered_at = object
            .annotations()
            .get(labels::REGISTERED_AT)
            .and_then(|seconds| seconds.parse::<u32>().ok());
        let consumer = Consumer {
            created: registered_at.map_or_else(
                || created(object),
                |seconds| Timestamp::from_secs(seconds.into()),
            ),
            status: if object.metadata.deletion_timestamp.is_some() {
                ConsumerStatus::Deleting
            } else if phase == Some(StreamConsumerPhase::Active) {
                ConsumerStatus::Active
            } else {
                ConsumerStatus::Creating
            },
            tags: object.spec.tags.clone(),
            resource_policy: object
                .spec
                .resource_policy
                .as_ref()
                .map(ToString::to_string),
            name,
        };
        consumers.insert(consumer.name.clone(), Arc::new(consumer));
    }
    Ok(consumers)
}

fn uses(times: &[Time]) -> RecentUses {
    RecentUses::from_times(times.iter().copied().map(time).collect())
}
