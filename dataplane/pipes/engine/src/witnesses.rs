//! Chooses the copies that a mirror looks up in its target, to prove that the target still has all copies. Pure.
//!
//! A shard that loses records loses the end of its log, and its next records get the sequence numbers of a later second. So the
//! last copy of a second is a *witness* for the other copies of that second. The newest copy alone proves nothing about earlier
//! seconds, because it may have been written after a loss.
//!
//! **Invariant:** a witness replaces that of an earlier second only if the target had the earlier one after it acknowledged both.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use anabranch_domain::{SequenceNumber, ShardId};
use serde::{Deserialize, Serialize};

/// Witnesses pile up while the target takes copies but answers no lookup. An entry of the state has room for 35,000.
const WITNESSES_MAX: usize = 30_000;
/// The last witness of a shard is looked up until it has this age. `consumers import` relies on no older copy.
const WATCH_MILLIS: i64 = 24 * 3_600_000;

/// The stream that has the copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TargetStream {
    pub(crate) name: String,
    /// Milliseconds since 1970.
    pub(crate) created: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LossCause {
    Replaced,
    MissingCopy,
    Unchecked,
}

/// The finding that the target may lack any copy so far. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TargetLoss {
    pub(crate) cause: LossCause,
    pub(crate) found_at: i64,
    /// No record that was copied by then has a later arrival time at the source.
    pub(crate) latest_arrival: i64,
}

/// The entry `witnesses/PIPE`. Each write of a mirror's positions has it, so a stored position covers no copy without a witness.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Witnesses {
    /// The generation of the lease. After a move, the earlier copies do not count.
    generation: u64,
    /// `None` while the target does not exist.
    stream: Option<TargetStream>,
    /// The witnesses of each shard, in the order of their seconds.
    #[serde(with = "as_list")]
    numbers: ByShard,
    /// The last loss. It takes the place of the witnesses before it, so a crash cannot hide it.
    loss: Option<TargetLoss>,
}

type ByShard = BTreeMap<ShardId, Vec<SequenceNumber>>;

fn insert(numbers: &mut ByShard, number: SequenceNumber) {
    let of_shard = numbers.entry(number.shard()).or_default();
    match of_shard.binary_search_by_key(&number.time_secs(), SequenceNumber::time_secs) {
        Ok(index) => of_shard[index] = of_shard[index].max(number),
        Err(index) => of_shard.insert(index, number),
    }
}

fn is_before(number: SequenceNumber, millis: i64) -> bool {
    u64::try_from(millis / 1_000).is_ok_and(|secs| number.time_secs() < secs)
}

impl Witnesses {
    /// Adds the stored entry of `generation` to what this worker remembers. After a rollback of the state, the worker knows more.
    pub(crate) fn resume(&mut self, generation: u64, stored: Option<Self>) {
        if self.generation != generation {
            *self = Self {
                generation,
                ..Self::default()
            };
        }
        let Some(stored) = stored else {
            return;
        };
        let lost_at = |witnesses: &Self| witnesses.loss.map(|loss| loss.found_at);
        match lost_at(&stored).cmp(&lost_at(self)) {
            Ordering::Greater => *self = stored,
            Ordering::Equal => {
                self.stream = stored.stream.or(self.stream.take());
                for number in stored.numbers.into_values().flatten() {
                    self.acknowledged(number);
                }
            }
            Ordering::Less => {}
        }
    }

    pub(crate) fn acknowledged(&mut self, number: SequenceNumber) {
        insert(&mut self.numbers, number);
    }

    /// Notes which stream the target is now. Returns whether the copies so far are in another one.
    pub(crate) fn replace_stream(&mut self, present: Option<TargetStream>) -> bool {
        let known = std::mem::replace(&mut self.stream, present);
        known.is_some() && known != self.stream
    }

    /// Forgets the copies from before `horizon`, which the target need not have.
    pub(crate) fn expire(&mut self, horizon: i64) {
        self.numbers.retain(|_, of_shard| {
            of_shard.retain(|number| !is_before(*number, horizon));
            !of_shard.is_empty()
        });
    }

    /// The witnesses of each shard, the oldest first.
    pub(crate) fn by_shard(&self) -> Vec<Vec<SequenceNumber>> {
        self.numbers.values().cloned().collect()
    }

    pub(crate) fn shard_count(&self) -> usize {
        self.numbers.len()
    }

    pub(crate) fn is_overfull(&self) -> bool {
        self.numbers.values().map(Vec::len).sum::<usize>() > WITNESSES_MAX
    }

    /// Notes that the target has `number`. `known` has the witnesses of its shard from before the lookup.
    pub(crate) fn found(&mut self, number: SequenceNumber, known: &[SequenceNumber], now: i64) {
        let has_successor = known.iter().any(|other| *other > number);
        if (has_successor || is_before(number, now - WATCH_MILLIS))
            && let Some(of_shard) = self.numbers.get_mut(&number.shard())
        {
            of_shard.retain(|other| *other != number);
        }
    }

    pub(crate) fn lose(&mut self, loss: TargetLoss) {
        self.numbers.clear();
        self.loss = Some(loss);
    }

    pub(crate) fn loss(&self) -> Option<TargetLoss> {
        self.loss
    }
}

/// A sequence number names its shard, so the entry has one list.
mod as_list {
    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::{ByShard, SequenceNumber, insert};

    pub(super) fn serialize<S: Serializer>(numbers: &ByShard, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(numbers.values().flatten())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<ByShard, D::Error> {
        let mut numbers = ByShard::new();
        for number in Vec::<SequenceNumber>::deserialize(from)? {
            insert(&mut numbers, number);
        }
        Ok(numbers)
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::Timestamp;
    use serde_json::json;

    use super::*;

    fn number(ordinal: usize, second: u64) -> SequenceNumber {
        let shard = ShardId::new(0).expect("a shard");
        let arrival = Timestamp::from_secs(second);
        SequenceNumber::record(Timestamp::from_secs(0), shard, ordinal as u64, arrival)
    }

    /// Other producers write to the shard too, and anything can happen between two lookups.
    #[test]
    fn a_witness_is_missing_exactly_if_a_copy_is() {
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut witnesses = Witnesses::default();
            let mut log = Vec::new();
            let mut copies = Vec::new();
            let mut known = Vec::new();
            let mut second = 1;
            for _ in 0..60 {
                let next = number(log.len(), second);
                match random.u8(..20) {
                    0..5 => {
                        log.push(next);
                        copies.push(next);
                        witnesses.acknowledged(next);
                    }
                    5..9 => log.push(next),
                    9..12 => second += 1,
                    12..14 => known = witnesses.by_shard().concat(),
                    14..19 => {
                        if let Some(asked) = random.choice(&known).filter(|it| log.contains(it)) {
                            witnesses.found(*asked, &known, 0);
                        }
                    }
                    _ => {
                        log.truncate(log.len().saturating_sub(random.usize(..4)));
                        second += 1;
                    }
                }
                let has_all = |all: &[SequenceNumber]| all.iter().all(|one| log.contains(one));
                let kept = witnesses.by_shard().concat();
                assert_eq!(has_all(&kept), has_all(&copies), "seed {seed}");
            }
        }
    }

    #[test]
    fn a_checked_shard_keeps_one_witness_for_a_day() {
        let mut witnesses = Witnesses::default();
        for (ordinal, second) in [(1, 1), (0, 1), (2, 2)] {
            witnesses.acknowledged(number(ordinal, second));
        }
        let known = witnesses.by_shard().concat();
        assert_eq!(known, [number(1, 1), number(2, 2)]);
        for (now, left) in [(3_000, &known[1..]), (3_000 + WATCH_MILLIS, &known[2..])] {
            for asked in &known {
                witnesses.found(*asked, &known, now);
            }
            assert_eq!(witnesses.by_shard().concat(), left);
        }
    }

    #[test]
    fn the_next_worker_has_the_witnesses_and_the_loss_unless_the_mirror_was_moved() {
        let entry = json!({
            "generation": 1,
            "stream": { "name": "orders", "created": 0 },
            "numbers": [number(7, 9).to_string()],
            "loss": { "cause": "MissingCopy", "foundAt": 5_000, "latestArrival": 6_000 },
        });
        let stored = || Witnesses::deserialize(&entry).ok();
        let mut witnesses = Witnesses::default();
        witnesses.resume(1, stored());
        assert_eq!(json!(witnesses), entry);

        witnesses.acknowledged(number(8, 10));
        witnesses.resume(1, stored());
        assert_eq!(witnesses.by_shard().concat(), [number(7, 9), number(8, 10)]);

        witnesses.resume(2, None);
        assert_eq!(witnesses.shard_count(), 0);
        assert_eq!(witnesses.loss(), None);
    }
}
