//! A consumer that follows the lineage as the KCL does: it reads a shard some time after it has finished the parents.

use std::collections::{BTreeMap, VecDeque};

use anabranch_domain::ShardId;
use anabranch_domain::load_meter::Read;

use crate::shard::{BYTES, LIMITS, Shard, at};

/// KCL 3 takes 10 to 30 s from the end of a shard to the first record of its child.
const LEASE_SECS: usize = 20;

/// What limits the consumer.
#[derive(Clone, Copy)]
pub(crate) struct Speed {
    /// What it processes of one shard, as a fraction of the write limit.
    pub(crate) per_shard: f64,
    /// It shares the read limit of a shard with equal consumers: this many in all.
    pub(crate) readers: f64,
}

impl Speed {
    pub(crate) const FAST: Self = Self {
        per_shard: 2.0,
        readers: 1.0,
    };
}

#[derive(Default)]
pub(crate) struct Consumer {
    /// The shards that it has not finished.
    leases: BTreeMap<ShardId, Lease>,
}

#[derive(Default)]
struct Lease {
    parents: Vec<ShardId>,
    /// From when it is read. `None` until the parents are finished.
    starts_at: Option<usize>,
    is_closed: bool,
    /// The second of arrival, and the amount.
    unread: VecDeque<(usize, f64)>,
    reads: u64,
}

impl Consumer {
    pub(crate) fn shard_opened(&mut self, shard: ShardId, parents: Vec<ShardId>) {
        for parent in &parents {
            self.leases
                .entry(*parent)
                .and_modify(|it| it.is_closed = true);
        }
        let lease = Lease {
            starts_at: parents.is_empty().then_some(0),
            parents,
            ..Lease::default()
        };
        self.leases.insert(shard, lease);
    }

    /// Reads for a second. Returns the age of the oldest unread record.
    pub(crate) fn read(&mut self, shards: &mut [Shard], speed: Speed, second: usize) -> usize {
        let amount = speed.per_shard.min(2.0 / speed.readers);
        for shard in shards {
            let lease = self
                .leases
                .get_mut(&shard.id)
                .expect("an open shard has a lease");
            if shard.bucket < 1.0 {
                lease.unread.push_back((second, 1.0 - shard.bucket));
            }
            if let Some((arrival, read)) = lease.read(amount, second) {
                let read = Read {
                    first_ordinal: lease.reads - 1,
                    next_ordinal: lease.reads,
                    first_arrival: at(arrival),
                    polled_bytes: (read * speed.readers * BYTES as f64) as u64,
                };
                shard.meter.read(read, &LIMITS, at(second));
            }
        }
        self.leases.retain(|_, lease| {
            if lease.is_closed {
                lease.read(amount, second);
            }
            !(lease.is_closed && lease.has_started(second) && lease.unread.is_empty())
        });
        let waiting = self.leases.iter().filter(|(_, it)| it.starts_at.is_none());
        let ready =
            waiting.filter(|(_, it)| !it.parents.iter().any(|id| self.leases.contains_key(id)));
        for id in ready.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.leases
                .entry(id)
                .and_modify(|it| it.starts_at = Some(second + LEASE_SECS));
        }
        let oldest = self.leases.values().filter_map(|it| it.unread.front());
        oldest
            .map(|(arrival, _)| second - arrival)
            .max()
            .unwrap_or(0)
    }
}

impl Lease {
    fn has_started(&self, second: usize) -> bool {
        self.starts_at.is_some_and(|start| start <= second)
    }

    /// Reads up to `amount`. Returns the arrival of the first record, and what was read.
    fn read(&mut self, amount: f64, second: usize) -> Option<(usize, f64)> {
        let (arrival, _) = *self.unread.front().filter(|_| self.has_started(second))?;
        let mut left = amount;
        while let Some((_, unread)) = self.unread.front_mut() {
            if *unread > left {
                *unread -= left;
                left = 0.0;
                break;
            }
            left -= *unread;
            self.unread.pop_front();
        }
        self.reads += 1;
        Some((arrival, amount - left))
    }
}
