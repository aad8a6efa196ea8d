//! Converts domain values to protobuf messages and back, without I/O. A malformed message is refused with the name of the
//! invalid field.

use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{
    Bootstrap, HashKey, HashKeyRange, HighWatermark, InitialState, LoadCounts, LoadPeriod, PodName,
    Record, ReplicaId, ShardId, ShardPhase, ShardUid, StreamName, Timestamp, catalog, node_of_disk,
};
use anabranch_net::Connector;
use anabranch_store::LogError;
use anabranch_store::entry::{Entry, EntryError, HEADER_LEN, KeyRing};
use anabranch_store::keys::LogKey;
use bytes::BytesMut;
use bytestring::ByteString;

use crate::interface::position::{ReadFrom, ReadLimits, Resume};
use crate::interface::read_batch::{EntrySlice, ReadBatch};
use crate::interface::results::ShardSummary;
use crate::interface::shard_ref::OwnedShardRef;
use crate::proto as pb;
use crate::{AppendError, Freshness, ReadError, Retry, ShardTraffic, StateError};

/// A message that violates the protocol, with the name of the invalid field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed message: {0}")]
pub struct Malformed(pub &'static str);

pub fn shard_to(stream: &StreamName, shard: &catalog::Shard) -> pb::Shard {
    pb::Shard {
        uid: shard.uid.to_bytes().to_vec().into(),
        stream: stream.as_str().to_owned(),
        id: shard.id.index(),
        created_ms: shard.created.as_millis(),
        is_child: shard.parent.is_some(),
        initial_members: Vec::new(),
        is_joining: false,
        range_start: key_to(shard.range.start()),
        range_end: key_to(shard.range.end()),
    }
}

pub fn replica_to(replica: &ReplicaId) -> pb::Replica {
    pb::Replica {
        node: replica.node,
        pod: replica.pod.as_str().to_owned(),
    }
}

pub fn replica_from(replica: &pb::Replica) -> Result<ReplicaId, Malformed> {
    Ok(ReplicaId {
        node: replica.node,
        pod: replica.pod.parse().map_err(|_| Malformed("replica.pod"))?,
    })
}

/// The initial state of a shard's Raft group, from a `CreateRequest` or from the disk's shard manifest. `own` is this
/// replica.
pub fn bootstrap_from(shard: &pb::Shard, own: &ReplicaId) -> Result<Bootstrap, Malformed> {
    if shard.is_joining {
        return Ok(Bootstrap::JoinExisting);
    }
    let initial_members: Result<Vec<_>, _> =
        shard.initial_members.iter().map(replica_from).collect();
    let mut initial_members = initial_members?;
    if initial_members.is_empty() {
        initial_members.push(own.clone());
    }
    Ok(Bootstrap::InitialMembers(initial_members))
}

pub fn shard_from(shard: Option<&pb::Shard>) -> Result<OwnedShardRef, Malformed> {
    let shard = shard.ok_or(Malformed("shard"))?;
    let created = Timestamp::from_millis(shard.created_ms);
    Ok(OwnedShardRef {
        uid: uid_from(&shard.uid)?,
        initial_state: InitialState::created_at(created, shard.is_child),
        stream: shard
            .stream
            .parse()
            .map_err(|_| Malformed("shard.stream"))?,
        id: ShardId::new(shard.id).map_err(|_| Malformed("shard.id"))?,
        range: range_from(&shard.range_start, &shard.range_end)?,
    })
}

fn key_to(key: HashKey) -> bytes::Bytes {
    key.value().to_be_bytes().to_vec().into()
}

fn range_from(start: &[u8], end: &[u8]) -> Result<HashKeyRange, Malformed> {
    let key = |bytes: &[u8]| {
        let bytes = bytes.try_into().map_err(|_| Malformed("shard.range"))?;
        Ok(HashKey::new(u128::from_be_bytes(bytes)))
    };
    let range = HashKeyRange::new(key(start)?, key(end)?);
    range.map_err(|_| Malformed("shard.range"))
}

pub fn uid_from(bytes: &[u8]) -> Result<ShardUid, Malformed> {
    let bytes = bytes.try_into().map_err(|_| Malformed("shard.uid"))?;
    Ok(ShardUid::from_bytes(bytes))
}

/// The replica number of the disk with this identity.
pub fn node_of(disk_uid: &[u8]) -> Option<u64> {
    let disk = disk_uid.try_into().ok()?;
    Some(node_of_disk(u128::from_be_bytes(disk)))
}

pub fn load_to(uid: ShardUid, counts: LoadCounts, sketch: Option<&LoadSketch>) -> pb::Load {
    pb::Load {
        uid: uid.to_bytes().to_vec().into(),
        accepted_bytes: counts.accepted_bytes,
        accepted_records: counts.accepted_records,
        refused_bytes: counts.refused_bytes,
        refused_records: counts.refused_records,
        read_bytes: counts.read_bytes,
        sketch: sketch.map(LoadSketch::encode).unwrap_or_default().into(),
    }
}

pub fn load_from(load: &pb::Load) -> Result<ShardTraffic, Malformed> {
    let sketch = (!load.sketch.is_empty()).then(|| LoadSketch::decode(&load.sketch));
    Ok(ShardTraffic {
        uid: uid_from(&load.uid)?,
        counts: LoadCounts {
            accepted_bytes: load.accepted_bytes,
            accepted_records: load.accepted_records,
            refused_bytes: load.refused_bytes,
            refused_records: load.refused_records,
            read_bytes: load.read_bytes,
        },
        // A sketch of another release may not decode. Without a sketch, the shard is split in the middle of its range.
        sketch: sketch.and_then(Result::ok),
    })
}

pub fn period_to(uid: ShardUid, period: LoadPeriod) -> pb::LoadPeriod {
    pb::LoadPeriod {
        start_ms: period.start.as_millis(),
        load: Some(load_to(uid, period.counts, None)),
    }
}

pub fn period_from(period: &pb::LoadPeriod) -> Result<(ShardUid, LoadPeriod), Malformed> {
    let load = load_from(period.load.as_ref().unwrap_or(&pb::Load::default()))?;
    let start = Timestamp::from_millis(period.start_ms);
    let counts = load.counts;
    Ok((load.uid, LoadPeriod { start, counts }))
}

pub fn record_to(record: Record) -> pb::Record {
    pb::Record {
        partition_key: record.partition_key.map(ByteString::into_bytes),
        explicit_hash_key: record
            .explicit_hash_key
            .map(|key| key.value().to_be_bytes().to_vec().into())
            .unwrap_or_default(),
        data: record.data,
    }
}

pub fn record_from(record: pb::Record) -> Result<Record, Malformed> {
    let explicit_hash_key = match record.explicit_hash_key.as_ref() {
        [] => None,
        bytes => {
            let bytes = bytes
                .try_into()
                .map_err(|_| Malformed("record.explicit_hash_key"))?;
            Some(HashKey::new(u128::from_be_bytes(bytes)))
        }
    };
    let partition_key = record.partition_key.map(ByteString::try_from).transpose();
    Ok(Record {
        partition_key: partition_key.map_err(|_| Malformed("record.partition_key"))?,
        explicit_hash_key,
        data: record.data,
    })
}

pub fn position_to(from: ReadFrom) -> pb::Position {
    use pb::position::At;
    let at = match from {
        ReadFrom::TrimHorizon => At::TrimHorizon(true),
        ReadFrom::Ordinal(ordinal) | ReadFrom::AfterDamage(ordinal) => At::Ordinal(ordinal),
        ReadFrom::Timestamp(time) => At::TimestampMs(time.as_millis()),
        ReadFrom::Latest => At::Latest(true),
        ReadFrom::Resume(resume) => At::Resume(resume_to(resume)),
    };
    pb::Position {
        at: Some(at),
        after_damage: matches!(from, ReadFrom::AfterDamage(_)),
    }
}

pub fn position_from(position: Option<pb::Position>) -> Result<ReadFrom, Malformed> {
    use pb::position::At;
    let pb::Position { at, after_damage } = position.unwrap_or_default();
    Ok(match at.ok_or(Malformed("from"))? {
        At::TrimHorizon(_) => ReadFrom::TrimHorizon,
        At::Ordinal(ordinal) if after_damage => ReadFrom::AfterDamage(ordinal),
        At::Ordinal(ordinal) => ReadFrom::Ordinal(ordinal),
        At::TimestampMs(time) => ReadFrom::Timestamp(Timestamp::from_millis(time)),
        At::Latest(_) => ReadFrom::Latest,
        At::Resume(resume) => ReadFrom::Resume(resume_from(resume)),
    })
}

pub fn resume_to(resume: Resume) -> pb::Resume {
    pb::Resume {
        log_index: resume.log_index,
        ordinal: resume.ordinal,
    }
}

pub fn resume_from(resume: pb::Resume) -> Resume {
    Resume {
        log_index: resume.log_index,
        ordinal: resume.ordinal,
    }
}

fn phase_to(phase: ShardPhase) -> pb::Phase {
    match phase {
        ShardPhase::AwaitingActivation => pb::Phase::AwaitingActivation,
        ShardPhase::Open => pb::Phase::Open,
        ShardPhase::Closed => pb::Phase::Closed,
    }
}

pub fn phase_from(phase: i32) -> Result<ShardPhase, Malformed> {
    match pb::Phase::try_from(phase) {
        Ok(pb::Phase::AwaitingActivation) => Ok(ShardPhase::AwaitingActivation),
        Ok(pb::Phase::Open) => Ok(ShardPhase::Open),
        Ok(pb::Phase::Closed) => Ok(ShardPhase::Closed),
        Err(_) => Err(Malformed("phase")),
    }
}

pub fn high_watermark_to(high_watermark: HighWatermark) -> pb::HighWatermark {
    pb::HighWatermark {
        next_ordinal: high_watermark.next_ordinal,
        last_arrival_ms: high_watermark.last_arrival.as_millis(),
        phase: phase_to(high_watermark.phase).into(),
        end_index: high_watermark.end_index,
    }
}

pub fn high_watermark_from(
    high_watermark: Option<pb::HighWatermark>,
) -> Result<HighWatermark, Malformed> {
    let high_watermark = high_watermark.ok_or(Malformed("high_watermark"))?;
    Ok(HighWatermark {
        next_ordinal: high_watermark.next_ordinal,
        last_arrival: Timestamp::from_millis(high_watermark.last_arrival_ms),
        phase: phase_from(high_watermark.phase)?,
        end_index: high_watermark.end_index,
    })
}

pub fn facts_to(summary: &ShardSummary) -> pb::Facts {
    pb::Facts {
        phase: phase_to(summary.phase).into(),
        last_arrival_ms: summary.last_arrival.as_millis(),
        next_ordinal: summary.next_ordinal,
        ..pb::Facts::default()
    }
}

pub fn freshness_to(freshness: Freshness) -> pb::Freshness {
    match freshness {
        Freshness::Applied => pb::Freshness::Applied,
        Freshness::Leading => pb::Freshness::Leading,
        Freshness::Current => pb::Freshness::Current,
    }
}

pub fn freshness_from(freshness: pb::Freshness) -> Freshness {
    match freshness {
        pb::Freshness::Applied => Freshness::Applied,
        pb::Freshness::Leading => Freshness::Leading,
        pb::Freshness::Current => Freshness::Current,
    }
}

pub fn limits_from(request: &pb::ReadRequest) -> ReadLimits {
    let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    ReadLimits {
        records_max: size(request.records_max.into()),
        bytes_max: size(request.bytes_max),
        entry_bytes_max: request.entry_bytes_max.map_or(usize::MAX, size),
    }
}

/// Charges `batch` to the read limit of `shard`. Without a batch, gives the call back.
pub fn charge_to(shard: ShardUid, batch: Option<&ReadBatch>) -> pb::ChargeReadRequest {
    let mut request = pb::ChargeReadRequest {
        shard_uid: shard.to_bytes().to_vec().into(),
        ..pb::ChargeReadRequest::default()
    };
    if let Some(batch) = batch {
        request.records = batch.len() as u64;
        request.bytes = batch.counted_bytes();
        request.first_ordinal = batch.next.ordinal - request.records;
        request.first_arrival_ms = batch.first_arrival().map_or(0, Timestamp::as_millis);
    }
    request
}

pub fn batch_to(batch: &ReadBatch) -> pb::Batch {
    // One buffer for all headers saves an allocation for each entry, and an entry may have a single small record.
    let mut headers = BytesMut::with_capacity(batch.slices().len() * HEADER_LEN);
    let slices = batch.slices().map(|slice| {
        headers.extend_from_slice(&slice.entry.header());
        pb::EntrySlice {
            log_index: slice.entry.key().index,
            header: headers.split().freeze(),
            payload: slice.entry.payload().clone(),
            skip: slice.skip,
            take: slice.take,
        }
    });
    pb::Batch {
        slices: slices.collect(),
        next: Some(resume_to(batch.next)),
        high_watermark: Some(high_watermark_to(batch.high_watermark)),
        oversized: batch.oversized.map(|entry| pb::OversizedEntry {
            bytes: entry.bytes as u64,
            ordinal: entry.ordinal,
            arrival_ms: entry.arrival.as_millis(),
        }),
    }
}

/// Why the records of a pod's response cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum BatchError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error(transparent)]
    Entry(#[from] EntryError),
}

/// The pod has verified the records. They are verified again only if the connections of `connector` could have damaged them.
pub fn batch_from(
    shard: ShardUid,
    batch: pb::Batch,
    keys: &KeyRing,
    connector: &dyn Connector,
) -> Result<ReadBatch, BatchError> {
    let decode = if connector.protects_integrity() {
        Entry::from_verified_parts
    } else {
        Entry::from_parts
    };
    let next = batch.next.ok_or(Malformed("next"))?;
    let high_watermark = high_watermark_from(batch.high_watermark)?;
    let slices = batch.slices.into_iter().map(|slice| {
        let key = LogKey::new(shard, slice.log_index);
        Ok(EntrySlice {
            entry: decode(key, &slice.header, slice.payload)?,
            skip: slice.skip,
            take: slice.take,
        })
    });
    let verified = slices.collect::<Result<Vec<_>, EntryError>>()?;
    let mut decoded = ReadBatch::from_slices(resume_from(next), high_watermark, verified, keys)?;
    decoded.oversized = batch.oversized.map(|entry| crate::OversizedEntry {
        bytes: usize::try_from(entry.bytes).unwrap_or(usize::MAX),
        ordinal: entry.ordinal,
        arrival: Timestamp::from_millis(entry.arrival_ms),
    });
    Ok(decoded)
}

pub fn refused(reason: pb::refused::Reason, text: impl std::fmt::Display) -> pb::Refused {
    pb::Refused {
        reason: reason.into(),
        text: text.to_string(),
        leader: String::new(),
        is_damage: false,
        is_storage_low: false,
        is_missing_key: None,
    }
}

pub fn not_leader(leader: Option<&PodName>) -> pb::Refused {
    let leader = leader.map(|pod| pod.as_str().to_owned());
    pb::Refused {
        leader: leader.unwrap_or_default(),
        ..refused(
            pb::refused::Reason::NotLeader,
            "this replica does not lead the shard",
        )
    }
}

pub fn read_error_to(error: &ReadError) -> pb::Refused {
    match error {
        ReadError::Log(LogError::NotLeader { leader }) => not_leader(leader.as_ref()),
        error => pb::Refused {
            is_damage: error.is_damage(),
            is_missing_key: Some(error.is_missing_key()),
            ..refused(pb::refused::Reason::Failed, error)
        },
    }
}

pub(crate) fn read_error_from(refused: pb::Refused) -> ReadError {
    if !refused.is_damage {
        ReadError::Unavailable(refused.text)
    } else if refused.is_missing_key() {
        ReadError::MissingKey(refused.text)
    } else {
        ReadError::Damaged(refused.text)
    }
}

pub fn append_error_to(error: &AppendError) -> pb::Refused {
    use pb::refused::Reason;
    match (error, error.retry()) {
        (AppendError::NotLeader { leader }, _) => not_leader(leader.as_ref()),
        // The log failed here, but by the next attempt another replica may lead, or this pod may have restarted.
        (AppendError::Log(_), _) | (_, Retry::WithSameToken) => {
            refused(Reason::OutcomeUnknown, error)
        }
        (_, Retry::Later) => refused(Reason::RetryLater, error),
        (_, Retry::AtChildren) => refused(Reason::Closed, error),
        (_, Retry::Never) => pb::Refused {
            is_storage_low: matches!(error, AppendError::StorageLow),
            ..refused(Reason::Failed, error)
        },
    }
}

pub fn state_error_to(error: &StateError) -> pb::Refused {
    use pb::refused::Reason;
    match error {
        StateError::NotLeader { leader } => not_leader(leader.as_ref()),
        StateError::Unavailable(text) => refused(Reason::RetryLater, text),
        StateError::OutcomeUnknown(text) => refused(Reason::OutcomeUnknown, text),
        StateError::Failed(text) => refused(Reason::Failed, text),
    }
}

pub fn append_error_from(refused: pb::Refused) -> AppendError {
    use pb::refused::Reason;
    match refused.reason() {
        // The catalog will show where the shard is, or that it is closed.
        Reason::RetryLater | Reason::StaleEpoch | Reason::NoReplica => {
            AppendError::Unavailable(refused.text)
        }
        Reason::OutcomeUnknown => AppendError::OutcomeUnknown(refused.text),
        Reason::Failed if refused.is_storage_low => AppendError::StorageLow,
        Reason::Failed => AppendError::Failed(refused.text),
        Reason::Closed => AppendError::Closed {
            children: Vec::new(),
        },
        Reason::NotLeader => AppendError::NotLeader {
            leader: refused.leader.parse().ok(),
        },
    }
}

#[cfg(test)]
mod tests {
    use anabranch_store::entry::{EntryFault, RecordKey};
    use prost::Message as _;

    use super::*;

    fn refusal_for(fault: EntryFault) -> pb::Refused {
        let error = EntryError {
            shard: ShardUid::from_bytes([1; 16]),
            index: 0,
            fault,
        };
        read_error_to(&error.into())
    }

    fn missing_key() -> EntryFault {
        EntryFault::MissingKey(RecordKey::new([1; 32]).fingerprint())
    }

    fn received(refused: &pb::Refused) -> ReadError {
        let bytes = refused.encode_to_vec();
        read_error_from(pb::Refused::decode(bytes.as_slice()).unwrap())
    }

    #[test]
    fn a_gateway_tells_a_missing_key_from_damage() {
        let refused = refusal_for(missing_key());
        assert!(refused.is_damage);
        assert!(received(&refused).is_missing_key());

        let damaged = received(&refusal_for(EntryFault::Record(0)));
        assert!(damaged.is_damage() && !damaged.is_missing_key());

        let gone = received(&read_error_to(&ReadError::Gone));
        assert!(!gone.is_damage() && !gone.is_missing_key());
    }
}
