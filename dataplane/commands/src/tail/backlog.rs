//! Selects the last of the records that a stream already has, for `tail --last`. Pure.

use std::collections::BTreeMap;

use anabranch_wire::shapes::Record;
use anabranch_wire::{Text, Timestamp};

/// The last records of all shards, and how far each shard was read.
#[derive(Default)]
pub(super) struct Backlog {
    count: usize,
    records: BTreeMap<Rank, Record>,
    ends: BTreeMap<String, End>,
}

/// The order of arrival. Within a millisecond, a parent shard comes before its children, whose IDs are higher.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    arrival: Option<Timestamp>,
    shard: String,
    index: u64,
}

#[derive(Default)]
struct End {
    records: u64,
    /// The latest arrival time, which keeps the order of a shard whose clock was set back.
    arrival: Option<Timestamp>,
    sequence_number: Text,
}

impl Backlog {
    pub(super) fn new(count: usize) -> Self {
        Self {
            count,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, shard: &str, records: Vec<Record>) {
        let end = self.ends.entry(shard.to_owned()).or_default();
        for record in records {
            end.records += 1;
            end.arrival = end.arrival.max(record.approximate_arrival_timestamp);
            end.sequence_number.clone_from(&record.sequence_number);
            let rank = Rank {
                arrival: end.arrival,
                shard: shard.to_owned(),
                index: end.records,
            };
            self.records.insert(rank, record);
            if self.records.len() > self.count {
                self.records.pop_first();
            }
        }
    }

    /// The last records with their shards, the oldest first.
    pub(super) fn records(&self) -> impl Iterator<Item = (&str, &Record)> {
        self.records
            .iter()
            .map(|(rank, record)| (rank.shard.as_str(), record))
    }

    /// Whether `record` follows all records that were added for its shard.
    pub(super) fn is_new(&self, shard: &str, record: &Record) -> bool {
        let number = record.sequence_number.as_str();
        self.ends.get(shard).is_none_or(|end| {
            let last = end.sequence_number.as_str();
            (number.len(), number) > (last.len(), last)
        })
    }
}
