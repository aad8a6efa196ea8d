//! Tracks the records of one put over several attempts: the pending ones, and the outcomes of the others.
//!
//! Outcomes are in the order of the records in the request, regardless of shards and attempts. Invariant: every record
//! gets exactly one outcome.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::{SequenceNumber, ShardId};
use anabranch_shard_api::{AppendError, KeyedRecord};
use anabranch_store::entry::RecordKey;
use anabranch_wire::Blob;

use crate::routing::misrouted::{Producer, PutEntry, is_misrouted, marked};

/// The result for one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Stored durably.
    Stored {
        shard: ShardId,
        number: SequenceNumber,
        /// Readers skip the record, so its producer must be made to send it again.
        is_marked: bool,
        /// See [`anabranch_shard_api::Appended::leadership`].
        leadership: Option<u64>,
    },
    /// Throttled by the write limit of the shard.
    Throttled { shard: ShardId },
    /// Not stored, because the volumes have no room for the stream.
    StorageLow,
    /// Not stored, because the stream has its maximum size.
    StreamFull,
    /// Not stored, because of a server error. A retry by the client may succeed.
    Failed,
}

/// The records of one put.
#[derive(Debug)]
pub(crate) struct PutTracker {
    records: Vec<KeyedRecord>,
    producer: Producer,
    /// Encrypts the records at rest. `None` if the stream is not encrypted.
    encryption_key: Option<Arc<RecordKey>>,
    outcomes: Vec<Option<Outcome>>,
    /// The number of records with an outcome.
    decided: usize,
    pending: Vec<usize>,
    /// For each record, the earlier one that must be stored first. Empty if no record has one.
    predecessors: Vec<Option<usize>>,
    /// Whether a pending record was held back for its predecessor.
    has_waiting: bool,
    /// The last error of each shard.
    errors: BTreeMap<ShardId, AppendError>,
    /// Whether the stream had its maximum size when the put began. No record is sent then.
    pub(super) is_stream_full: bool,
}

impl PutTracker {
    pub(crate) fn new(
        records: Vec<KeyedRecord>,
        producer: Producer,
        predecessors: Vec<Option<usize>>,
        encryption_key: Option<Arc<RecordKey>>,
    ) -> Self {
        Self {
            producer,
            encryption_key,
            outcomes: vec![None; records.len()],
            decided: 0,
            pending: (0..records.len()).collect(),
            predecessors,
            has_waiting: false,
            errors: BTreeMap::new(),
            is_stream_full: false,
            records,
        }
    }

    /// Marks the pending aggregates that do not fit their shards in `stream`, and removes the marks of an earlier attempt.
    pub(crate) fn mark_misrouted(&mut self, stream: &Stream) {
        for &place in &self.pending {
            if !self.can_have_mark(place) {
                continue;
            }
            let key = self.records[place].hash_key;
            let shard = stream
                .open_shards
                .shard_of(key)
                .and_then(|id| stream.shards.get(&id));
            let needs_mark = shard.is_some_and(|shard| self.needs_mark(stream, shard, place));
            let stored_key = if needs_mark { marked(key) } else { key };
            self.records[place].record.explicit_hash_key = Some(stored_key);
        }
    }

    /// Whether any attempt of this call stores the record in `shard` with the mark.
    pub(crate) fn needs_mark(&self, stream: &Stream, shard: &Shard, place: usize) -> bool {
        let as_sent = || PutEntry {
            explicit_hash_key: Some(self.records[place].hash_key),
            ..self.entry(place)
        };
        self.can_have_mark(place) && is_misrouted(stream, shard, &as_sent(), self.producer)
    }

    /// Whether the record had the mark when it was last sent to a shard.
    pub(crate) fn is_marked(&self, place: usize) -> bool {
        self.can_have_mark(place) && self.entry(place).is_marked()
    }

    /// The mark is in the explicit hash key, so only a record that is routed by that key can have one.
    fn can_have_mark(&self, place: usize) -> bool {
        let KeyedRecord { hash_key, record } = &self.records[place];
        let explicit = record.explicit_hash_key;
        explicit.is_some_and(|key| key == *hash_key || key == marked(*hash_key))
    }

    fn entry(&self, place: usize) -> PutEntry<'_> {
        let record = &self.records[place].record;
        PutEntry {
            partition_key: record.partition_key.as_deref(),
            explicit_hash_key: record.explicit_hash_key,
            data: Blob(record.data.clone()),
        }
    }

    /// Takes the pending records, as indices into the request. The caller must set the outcome of each or put it back.
    pub(crate) fn take_pending(&mut self) -> Vec<usize> {
        self.has_waiting = false;
        std::mem::take(&mut self.pending)
    }

    /// Whether a taken record may follow the records `earlier` in one append. If not, it fails like its predecessor, or
    /// is pending again until that has an outcome.
    pub(crate) fn take_if_in_order(&mut self, place: usize, earlier: &[usize]) -> bool {
        let Some(&Some(predecessor)) = self.predecessors.get(place) else {
            return true;
        };
        match self.outcomes[predecessor].clone() {
            Some(Outcome::Stored { .. }) => return true,
            None if earlier.binary_search(&predecessor).is_ok() => return true,
            Some(failure) => self.set_outcome(place, failure),
            None => {
                self.has_waiting = true;
                self.put_back([place]);
            }
        }
        false
    }

    /// The pending records, as ascending indices into the request.
    pub(crate) fn pending(&self) -> &[usize] {
        &self.pending
    }

    pub(crate) fn record_count(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn has_waiting(&self) -> bool {
        self.has_waiting
    }

    pub(crate) fn decided(&self) -> usize {
        self.decided
    }

    pub(crate) fn encryption_key(&self) -> Option<&Arc<RecordKey>> {
        self.encryption_key.as_ref()
    }

    pub(crate) fn records(&self) -> &[KeyedRecord] {
        &self.records
    }

    pub(crate) fn record(&self, place: usize) -> &KeyedRecord {
        &self.records[place]
    }

    pub(crate) fn set_outcome(&mut self, place: usize, outcome: Outcome) {
        let former = self.outcomes[place].replace(outcome);
        assert!(former.is_none(), "a record has only one outcome");
        self.decided += 1;
    }

    /// Marks records as pending again.
    pub(crate) fn put_back(&mut self, places: impl IntoIterator<Item = usize>) {
        // Later attempts must keep the order of the request within a shard.
        for place in places {
            let index = self.pending.partition_point(|other| *other < place);
            self.pending.insert(index, place);
        }
    }

    /// Whether no record is pending.
    pub(crate) fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn note_error(&mut self, shard: ShardId, error: &AppendError) {
        self.errors.insert(shard, error.clone());
    }

    pub(crate) fn errors(&self) -> &BTreeMap<ShardId, AppendError> {
        &self.errors
    }

    /// The size of the data and the partition keys of the stored records.
    pub(crate) fn stored_bytes(&self) -> u64 {
        let all = self.outcomes.iter().zip(&self.records);
        let stored = all.filter(|(outcome, _)| matches!(outcome, Some(Outcome::Stored { .. })));
        stored.map(|(_, it)| it.record.counted_len() as u64).sum()
    }

    /// The records that are neither stored nor throttled so far.
    pub(crate) fn unsuccessful(&self) -> impl Iterator<Item = &KeyedRecord> {
        let all = self.outcomes.iter().zip(&self.records);
        all.filter_map(|(outcome, record)| match outcome {
            Some(Outcome::Stored { .. } | Outcome::Throttled { .. }) => None,
            Some(Outcome::StorageLow | Outcome::StreamFull | Outcome::Failed) | None => {
                Some(record)
            }
        })
    }

    /// Takes the outcomes, in the order of the request. Pending records count as failed.
    pub(crate) fn finish(&mut self) -> Vec<Outcome> {
        std::mem::take(&mut self.outcomes)
            .into_iter()
            .map(|outcome| outcome.unwrap_or(Outcome::Failed))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::{HashKey, HashKeyRange, Record};

    use super::*;
    use crate::fixture::{records, two_shards};

    fn throttled() -> Outcome {
        Outcome::Throttled {
            shard: ShardId::FIRST,
        }
    }

    #[test]
    fn outcomes_are_in_the_order_of_the_request() {
        let mut tracker = PutTracker::new(records(3), Producer::Unknown, Vec::new(), None);
        assert_eq!(tracker.take_pending(), [0, 1, 2]);
        tracker.set_outcome(1, throttled());
        tracker.put_back([2, 0]);
        assert!(!tracker.is_done());
        assert_eq!(tracker.take_pending(), [0, 2], "in the request's order");
        tracker.set_outcome(2, Outcome::Failed);
        tracker.set_outcome(0, throttled());
        assert_eq!(
            tracker.finish(),
            [throttled(), throttled(), Outcome::Failed]
        );
    }

    #[test]
    fn a_record_waits_for_its_predecessor_in_another_shard_and_fails_with_it() {
        let predecessors = vec![None, Some(0), Some(1), Some(2)];
        let mut tracker = PutTracker::new(records(4), Producer::Unknown, predecessors, None);
        tracker.take_pending();
        assert!(tracker.take_if_in_order(0, &[]) && tracker.take_if_in_order(1, &[0]));
        assert!(!tracker.take_if_in_order(2, &[]) && !tracker.take_if_in_order(3, &[0, 1]));
        assert!(tracker.has_waiting());
        tracker.set_outcome(0, throttled());
        tracker.set_outcome(1, Outcome::Failed);
        assert_eq!(tracker.take_pending(), [2, 3]);
        assert!(!tracker.take_if_in_order(2, &[]) && !tracker.take_if_in_order(3, &[]));
        assert!(tracker.is_done());
        assert_eq!(tracker.finish()[2..], [Outcome::Failed, Outcome::Failed]);
    }

    #[test]
    fn a_pending_record_fails() {
        let mut tracker = PutTracker::new(records(1), Producer::Unknown, Vec::new(), None);
        assert_eq!(tracker.finish(), [Outcome::Failed]);
    }

    /// Members with the keys `b`, in the upper half of the hash keys, and `c`, in the lower half.
    fn aggregate_of_kpl() -> KeyedRecord {
        let data = hex::decode(
            "f3899ac20a01620a01631a0408001a001a0408011a005501ad1f3c3ee67c7a19554b5ea75372",
        );
        let hash_key = HashKey::of_partition_key("b");
        KeyedRecord {
            hash_key,
            record: Record {
                partition_key: Some("a".into()),
                explicit_hash_key: Some(hash_key),
                data: data.expect("hexadecimal").into(),
            },
        }
    }

    #[test]
    fn an_attempt_and_its_retry_agree_on_the_mark() {
        let mut stream = two_shards();
        let child_id = ShardId::new(1).expect("small");
        let parent = Shard {
            range: HashKeyRange::ALL,
            ..Shard::clone(&stream.shards[&ShardId::FIRST])
        };
        let child = Shard {
            parent: Some(parent.id),
            ..Shard::clone(&stream.shards[&child_id])
        };
        stream.shards.insert(parent.id, Arc::new(parent.clone()));
        stream.shards.insert(child.id, Arc::new(child.clone()));
        for (producer, expected) in [
            (Producer::Kpl, true),
            (Producer::Unknown, true),
            (Producer::Other, false),
        ] {
            let mut tracker = PutTracker::new(vec![aggregate_of_kpl()], producer, Vec::new(), None);
            tracker.mark_misrouted(&stream);
            assert_eq!(tracker.is_marked(0), expected, "{producer:?}");
            assert_eq!(tracker.needs_mark(&stream, &child, 0), expected);
            assert!(!tracker.needs_mark(&stream, &parent, 0));

            tracker.mark_misrouted(&two_shards());
            assert_eq!(tracker.record(0).record, aggregate_of_kpl().record);
            assert!(!tracker.is_marked(0), "no shard has ever had all members");
        }
    }
}
