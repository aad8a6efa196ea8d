//! Parses one `Shard` object, without regard to the others. It does no I/O.

use anabranch_crds::shard::ShardArchive;
use anabranch_domain::catalog::{Shard, ShardStatus};
use anabranch_domain::tiering::Archive;
use anabranch_domain::{
    HashKey, HashKeyRange, PodName, SequenceNumber, ShardId, ShardUid, Timestamp,
};
use kube::ResourceExt as _;

use crate::fields::{InvalidObject, time};

/// A `Shard` object, parsed.
#[derive(Debug, Clone)]
pub(crate) struct ParsedShard {
    pub shard: Shard,
    pub closed: Option<Closing>,
    pub opened_at: Option<Timestamp>,
}

/// The end of a closed shard.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Closing {
    ending: SequenceNumber,
    pub closed_at: Timestamp,
}

impl Closing {
    pub(crate) fn status(self) -> ShardStatus {
        ShardStatus::Closed {
            ending: self.ending,
            closed_at: self.closed_at,
        }
    }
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

pub(crate) fn parse_shard(object: &anabranch_crds::Shard) -> Result<ParsedShard, InvalidObject> {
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

/// Whether two versions of an object differ only in fields that the catalog does not have, such as the leader.
pub(crate) fn differs_only_in_health(
    before: &anabranch_crds::Shard,
    after: &anabranch_crds::Shard,
) -> bool {
    let has_same_times = match (&before.status, &after.status) {
        (Some(before), Some(after)) => {
            before.opened_at == after.opened_at
                && before.closed_at == after.closed_at
                && before.ending_sequence_number == after.ending_sequence_number
        }
        (before, after) => before == after,
    };
    has_same_times && before.spec == after.spec
}
