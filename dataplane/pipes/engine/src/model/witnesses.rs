//! Chooses the copies that a mirror looks up in its target, to prove that the target still has all copies. Pure.
//!
//! A target can lose copies that it has acknowledged, for example when its volume is rolled back. The mirror must notice that, and
//! cannot look up every copy. It need not: a shard always loses the end of its log, and continues under a new leadership. So if the
//! last copy of a leadership is there, its other copies are too. That copy is the *witness* of the leadership.
//!
//! One witness for each shard would not do. Say leadership 1 acknowledges the copies A and B, the shard loses B, and leadership 2
//! acknowledges C. A lookup of C succeeds, although B is gone. So the mirror keeps both B and C as witnesses. If it does find B after
//! C was acknowledged, C follows B in the same log. Any later loss of B then takes C with it, and B can be forgotten.
//!
//! **Invariant:** a later witness replaces that of another leadership only after such a lookup.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use anabranch_domain::{HashKey, SequenceNumber, ShardId};
use anabranch_pipe_api::pipe_state::MirrorProgress;
use anabranch_pipes_targets::AcknowledgedCopy;
use serde::{Deserialize, Serialize};

/// For the hash of each spread key, the middle of the source shard whose copies stay at that hash. See `mirror::hash_keys`.
pub(crate) type SpreadKeys = BTreeMap<HashKey, HashKey>;

/// Witnesses pile up while the target takes copies but answers no lookup. An entry of the state has room for 16,000.
const WITNESSES_MAX: usize = 14_000;
/// The last witness of a shard is looked up until it has this age. `consumers import` relies on no older copy.
const WATCH_MILLIS: i64 = 24 * 3_600_000;

/// See [`AcknowledgedCopy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Witness {
    pub(crate) number: SequenceNumber,
    leadership: i64,
    pub(crate) checksum: u32,
}

impl Witness {
    /// The start of the second in which the copy arrived.
    fn millis(&self) -> i64 {
        self.number.time_secs().cast_signed() * 1_000
    }

    fn is_before(&self, millis: i64) -> bool {
        self.millis() + 1_000 <= millis
    }

    /// An import relies on the copies up to this one only for records that arrived at the source before this time.
    fn needed_until(&self) -> i64 {
        self.millis() + 1_000 + MirrorProgress::IMPORT_MARGIN_MILLIS
    }
}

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
#[serde(rename_all = "camelCase")]
pub(crate) struct Witnesses {
    /// The generation of the lease. After a move, the earlier copies do not count.
    generation: u64,
    /// `None` while the target does not exist.
    stream: Option<TargetStream>,
    #[serde(with = "as_list")]
    copies: ByShard,
    /// See [`MirrorProgress::importable_since`].
    importable_since: Option<i64>,
    /// The last loss. It takes the place of the witnesses before it, so a crash cannot hide it.
    loss: Option<TargetLoss>,
    /// They decide where copies go, so they are stored with the positions of those copies too.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) spread_keys: SpreadKeys,
    /// Only in a stored entry: the positions of the same write cover the records of all these copies.
    #[serde(default)]
    pub(crate) is_settled: bool,
}

type ByShard = BTreeMap<ShardId, Vec<Witness>>;

fn insert(copies: &mut ByShard, new: Witness) {
    let of_shard = copies.entry(new.number.shard()).or_default();
    match of_shard
        .iter_mut()
        .rfind(|known| known.leadership == new.leadership)
    {
        Some(known) if known.number < new.number => *known = new,
        Some(_) => {}
        None => of_shard.push(new),
    }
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
                self.importable_since = self.importable_since.max(stored.importable_since);
                self.spread_keys.extend(stored.spread_keys);
                for witness in stored.copies.into_values().flatten() {
                    insert(&mut self.copies, witness);
                }
            }
            Ordering::Less => {}
        }
    }

    pub(crate) fn acknowledged(&mut self, copy: AcknowledgedCopy) {
        let witness = Witness {
            number: copy.number,
            leadership: copy.leadership,
            checksum: copy.checksum,
        };
        insert(&mut self.copies, witness);
        // With a wrong clock at either site, a copy can be dated before the time from which an import reads.
        if let Some(arrival) = copy.source_arrival.map(|time| time.0)
            && witness.millis() < arrival - MirrorProgress::IMPORT_MARGIN_MILLIS
        {
            self.importable_since = self.importable_since.max(Some(arrival + 1));
        }
    }

    /// Notes which stream the target is now. Returns whether the copies so far are in another one.
    pub(crate) fn replace_stream(&mut self, present: Option<TargetStream>) -> bool {
        let known = std::mem::replace(&mut self.stream, present);
        known.is_some() && known != self.stream
    }

    /// Whether the mirror has had a target with this name since it began or was moved. After a deletion, only the loss shows that.
    pub(crate) fn has_had_stream(&self, name: &str) -> bool {
        let known = self.stream.as_ref();
        known.map_or(self.loss.is_some(), |stream| stream.name == name)
    }

    /// Forgets the copies from before `horizon`, which the target need not have.
    pub(crate) fn expire(&mut self, horizon: i64) {
        self.copies.retain(|_, of_shard| {
            for witness in of_shard.extract_if(.., |witness| witness.is_before(horizon)) {
                self.importable_since = self.importable_since.max(Some(witness.needed_until()));
            }
            !of_shard.is_empty()
        });
    }

    pub(crate) fn by_shard(&self) -> Vec<Vec<Witness>> {
        self.copies.values().cloned().collect()
    }

    pub(crate) fn importable_since(&self) -> Option<i64> {
        self.importable_since
    }

    pub(crate) fn shard_count(&self) -> usize {
        self.copies.len()
    }

    pub(crate) fn is_overfull(&self) -> bool {
        self.copies.values().map(Vec::len).sum::<usize>() > WITNESSES_MAX
    }

    /// Notes that the target has `witness`. `known` has the witnesses of its shard from before the lookup.
    pub(crate) fn found(&mut self, witness: Witness, known: &[Witness], now: i64) {
        let has_successor = known.iter().any(|other| other.number > witness.number);
        let is_old = witness.is_before(now - WATCH_MILLIS);
        if is_old {
            self.importable_since = self.importable_since.max(Some(witness.needed_until()));
        }
        if (has_successor || is_old)
            && let Some(of_shard) = self.copies.get_mut(&witness.number.shard())
        {
            of_shard.retain(|other| *other != witness);
        }
    }

    pub(crate) fn lose(&mut self, loss: TargetLoss) {
        self.copies.clear();
        self.loss = Some(loss);
    }

    pub(crate) fn loss(&self) -> Option<TargetLoss> {
        self.loss
    }
}

/// A sequence number names its shard, so the entry has one list.
mod as_list {
    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::{ByShard, Witness, insert};

    pub(super) fn serialize<S: Serializer>(copies: &ByShard, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(copies.values().flatten())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<ByShard, D::Error> {
        let mut copies = ByShard::new();
        for witness in Vec::<Witness>::deserialize(from)? {
            insert(&mut copies, witness);
        }
        Ok(copies)
    }
}

#[cfg(test)]
mod witnesses_test;
