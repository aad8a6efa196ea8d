//! Encodes stored records for `GetRecords` and `SubscribeToShard`.

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::copy_mark::{self, CopyMark, OriginId};
use anabranch_domain::sequence_number::SequenceNumberText;
use anabranch_domain::{HashKey, SequenceNumber, ShardId, Timestamp};
use anabranch_shard_api::{ReadBatch, StoredRecord};
use anabranch_store::entry::EntryError;
use anabranch_wire::misrouted::is_marked;
use anabranch_wire::shapes::{ChildShard, HashKeyRange};
use anabranch_wire::{Aggregate, BorrowedRecord, Codec, RecordsEncoder, Text};
use bytes::BytesMut;
use serde::Serialize;

use super::render;

/// In recordings of AWS, the newest record comes with a lag of 0 if it has just arrived, and with its age if it is seconds old.
const FRESH_MILLIS: i64 = 1_000;

/// Encoding gives other tasks a turn after this much data. A gateway often has one thread, and a whole response would hold up all
/// its puts for more than 10 ms.
const TURN_BYTES: usize = 128 << 10;

/// Formats sequence numbers as text. One buffer for the whole response saves an allocation per record.
pub(crate) struct NumberTexts(BytesMut);

impl NumberTexts {
    pub(crate) fn with_capacity(records: usize) -> Self {
        Self(BytesMut::with_capacity(records * SequenceNumberText::LEN))
    }

    pub(crate) fn text(&mut self, number: SequenceNumber) -> Text {
        self.0.extend_from_slice(number.text().as_bytes());
        Text::from_utf8(self.0.split().freeze()).expect("digits are UTF-8")
    }
}

/// Who gets the records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipient {
    Consumer,
    /// A pipe is told which aggregates to skip, and the marks of copies. The API of AWS returns no explicit hash keys.
    Pipe,
    /// A mirror into this stream gets the explicit hash keys and the marks, and no copy that has passed its own target.
    Mirror(OriginId),
}

impl Recipient {
    /// The sender of a request with this member.
    pub(crate) fn asking_with(mirror_target: Option<i64>) -> Self {
        mirror_target.map_or(Self::Consumer, |id| Self::Mirror(OriginId::from_number(id)))
    }

    fn has_original_of(self, record: &StoredRecord<'_>) -> bool {
        matches!(self, Self::Mirror(target) if target.is_origin_of(record.explicit_hash_key))
    }
}

/// The copies that a response leaves out. The last of them stays without its content, so that the mirror's position passes them.
#[derive(Default)]
struct OmittedCopies {
    count: usize,
    last_ordinal: Option<u64>,
}

impl OmittedCopies {
    fn of(batch: &ReadBatch, recipient: Recipient) -> Result<Self, EntryError> {
        let mut omitted = Self::default();
        if matches!(recipient, Recipient::Mirror(_)) {
            for record in batch.records() {
                let record = record?;
                if recipient.has_original_of(&record) {
                    omitted.count += 1;
                    omitted.last_ordinal = Some(record.ordinal);
                }
            }
        }
        Ok(omitted)
    }
}

/// Appends `response` to `out`, with the records of `batch` in its empty list. Returns the size of their data and partition keys,
/// which counts towards the limits of the shard. Fails if a stored record is corrupt.
pub(crate) async fn encode(
    out: &mut Vec<u8>,
    codec: Codec,
    response: &impl Serialize,
    shard: &Shard,
    batch: &ReadBatch,
    recipient: Recipient,
) -> Result<u64, EntryError> {
    let omitted = OmittedCopies::of(batch, recipient)?;
    let count = batch.len() - omitted.count.saturating_sub(1);
    let mut encoder = RecordsEncoder::begin(out, codec, response, count, batch.stored_bytes());
    let mut counted_bytes = 0;
    let mut turn_end = TURN_BYTES;
    for record in batch.records() {
        if counted_bytes >= turn_end {
            turn_end = counted_bytes + TURN_BYTES;
            tokio::task::yield_now().await;
        }
        let mut record = record?;
        let is_omitted = recipient.has_original_of(&record);
        if is_omitted {
            if omitted.last_ordinal != Some(record.ordinal) {
                continue;
            }
            record.data = &[];
            record.partition_key = None;
            record.explicit_hash_key = None;
        }
        let number =
            SequenceNumber::record(shard.created, shard.id, record.ordinal, record.arrival);
        counted_bytes += record.data.len() + record.partition_key.map_or(0, str::len);
        encoder.push(&BorrowedRecord {
            sequence_number: number.text().as_str(),
            arrival: render::timestamp(record.arrival),
            data: record.data,
            partition_key: record.partition_key,
            is_encrypted: record.is_encrypted(),
            is_misrouted: recipient == Recipient::Pipe && is_misrouted(&record),
            explicit_hash_key: match recipient {
                Recipient::Mirror(_) => key_for_copy(&record),
                Recipient::Consumer | Recipient::Pipe => None,
            },
            omitted_copies: is_omitted.then(|| render::count(omitted.count).into()),
            copy_mark: (record.explicit_hash_key)
                .filter(|key| {
                    recipient != Recipient::Consumer && CopyMark::of(Some(*key)).is_some()
                })
                .map(HashKey::value),
        });
    }
    encoder.finish();
    // The size of a batch from a pod includes the unread parts of its entries, and the memory budget counts only the length.
    out.shrink_to(2 * out.len());
    Ok(counted_bytes as u64)
}

/// The explicit hash key that a mirror gives to its copy. The members of an aggregate have their own.
fn key_for_copy(record: &StoredRecord<'_>) -> Option<u128> {
    copy_mark::explicit_hash_key(record.explicit_hash_key, record.partition_key)
        .filter(|_| !Aggregate::has_magic(record.data))
        .map(HashKey::value)
}

fn is_misrouted(record: &StoredRecord<'_>) -> bool {
    record
        .explicit_hash_key
        .is_some_and(|key| is_marked(record.partition_key, Some(key.value()), record.data))
}

/// `MillisBehindLatest`: the age of the last record in `batch`. At the end of the shard it is 0, unless the batch ends with an old
/// record. If more records may follow, the value is never 0, because some consumers stop at 0.
pub(crate) fn millis_behind_latest(batch: &ReadBatch, now: Timestamp) -> i64 {
    let may_be_behind = batch.may_be_behind && !batch.is_at_end_of_closed();
    let has_more = !batch.is_at_end() || may_be_behind;
    let last = batch
        .last_arrival()
        .unwrap_or(batch.high_watermark.last_arrival);
    let behind = i64::try_from(now.saturating_since(last).as_millis()).unwrap_or(i64::MAX);
    let is_caught_up = !has_more && (batch.is_empty() || behind < FRESH_MILLIS);
    if is_caught_up { 0 } else { behind.max(1) }
}

/// The child shards of `parent`.
pub(crate) fn child_shards(stream: &Stream, parent: ShardId) -> Vec<ChildShard> {
    stream
        .shards
        .values()
        .filter(|shard| shard.parents().any(|id| id == parent))
        .map(|child| {
            let shown = render::shard(child);
            ChildShard {
                shard_id: shown.shard_id,
                parent_shards: child.parents().map(|id| id.to_string()).collect(),
                hash_key_range: HashKeyRange {
                    starting_hash_key: shown.hash_key_range.starting_hash_key,
                    ending_hash_key: shown.hash_key_range.ending_hash_key,
                },
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use anabranch_domain::{HighWatermark, ShardPhase};
    use anabranch_shard_api::Resume;
    use anabranch_store::entry::KeyRing;

    use super::*;

    #[test]
    fn millis_behind_latest_is_zero_only_without_more_records() {
        let arrived = Timestamp::from_millis(5_000);
        for (read_to, phase, may_be_behind, now, behind) in [
            (3, ShardPhase::Open, false, 9_000, 0),
            (2, ShardPhase::Open, false, 9_000, 4_000),
            // The clock has not advanced since the last record, or is behind.
            (2, ShardPhase::Open, false, 5_000, 1),
            (2, ShardPhase::Open, false, 1_000, 1),
            // No replica could confirm that there are no newer records.
            (3, ShardPhase::Open, true, 9_000, 4_000),
            (3, ShardPhase::Open, true, 5_000, 1),
            // No records follow the end of a closed shard.
            (3, ShardPhase::Closed, true, 9_000, 0),
        ] {
            let next = Resume {
                log_index: read_to,
                ordinal: read_to,
            };
            let high_watermark = HighWatermark {
                end_index: 3,
                next_ordinal: 3,
                last_arrival: arrived,
                phase,
            };
            let batch = ReadBatch::from_slices(next, high_watermark, [], &KeyRing::new());
            let mut batch = batch.expect("nothing is damaged");
            batch.may_be_behind = may_be_behind;
            let millis = millis_behind_latest(&batch, Timestamp::from_millis(now));
            assert_eq!(millis, behind, "{read_to} {phase:?} {may_be_behind} {now}");
        }
    }
}
