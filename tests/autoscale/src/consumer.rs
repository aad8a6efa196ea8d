//! A consumer that follows the lineage as the KCL does: it reads a shard some time after it has finished the parents.

use std::collections::{BTreeMap, VecDeque};

use anabranch_domain::ShardId;
use anabranch_domain::load_meter::Read;

use crate::shard::{BYTES, LIMITS, Shard, at};

/// KCL 3 takes 10 to 30 s from the end of a shard to the first record of its child.
const LEASE_SECS: usize = 20;

/// The limits of the consumer's speed.
#[derive(Clone, Copy)]
pub(crate) struct Speed {
    /// How much the consumer processes of one shard, as a fraction of the write limit.
    pub(crate) per_shard: f64,
    /// The number of equal consumers that share the read limit of a shard, including this one.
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
    /// The shards that the consumer has not finished.
    leases: BTreeMap<ShardId, Lease>,
}

#[derive(Default)]
struct Lease {
    parents: Vec<ShardId>,
    /// The second from which the shard is read. `None` until the parents are finished.
    starts_at: Option<usize>,
    is_closed: bool,
    unread: VecDeque<Records>,
    reads: u64,
}

/// Consecutive records of a shard.
#[derive(Clone, Copy)]
struct Records {
    /// The second in which the first record arrived.
    arrival: usize,
    /// In seconds of the write limit.
    amount: f64,
}

impl Consumer {
    pub(crate) fn shard_opened(&mut self, shard: ShardId, parents: Vec<ShardId>) {
        for parent in &parents {
            self.leases
                .entry(*parent)
                .and_modify(|lease| lease.is_closed = true);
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
                lease.unread.push_back(Records {
                    arrival: second,
                    amount: 1.0 - shard.bucket,
                });
            }
            if let Some(records) = lease.read(amount, second) {
                let read = Read {
                    first_ordinal: lease.reads - 1,
                    next_ordinal: lease.reads,
                    first_arrival: at(records.arrival),
                    polled_bytes: (records.amount * speed.readers * BYTES as f64) as u64,
                };
                shard.meter.read(read, &LIMITS, at(second));
            }
        }

        // The lease of a closed shard ends when the shard has been read to its end.
        self.leases.retain(|_, lease| {
            if lease.is_closed {
                lease.read(amount, second);
            }
            !(lease.is_closed && lease.has_started(second) && lease.unread.is_empty())
        });

        // A child starts some time after its last parent has ended.
        let is_ready = |lease: &Lease| {
            lease.starts_at.is_none()
                && !lease.parents.iter().any(|id| self.leases.contains_key(id))
        };
        let ready: Vec<_> = self
            .leases
            .iter()
            .filter(|(_, lease)| is_ready(lease))
            .map(|(id, _)| *id)
            .collect();
        for id in ready {
            self.leases
                .entry(id)
                .and_modify(|lease| lease.starts_at = Some(second + LEASE_SECS));
        }

        let oldest = self
            .leases
            .values()
            .filter_map(|lease| lease.unread.front());
        oldest
            .map(|records| second - records.arrival)
            .max()
            .unwrap_or(0)
    }
}

impl Lease {
    fn has_started(&self, second: usize) -> bool {
        self.starts_at.is_some_and(|start| start <= second)
    }

    /// Reads up to `amount`. `None` if there is nothing to read, or if the lease has not started.
    fn read(&mut self, amount: f64, second: usize) -> Option<Records> {
        let arrival = self
            .unread
            .front()
            .filter(|_| self.has_started(second))?
            .arrival;
        let mut left = amount;
        while let Some(unread) = self.unread.front_mut() {
            if unread.amount > left {
                unread.amount -= left;
                left = 0.0;
                break;
            }
            left -= unread.amount;
            self.unread.pop_front();
        }
        self.reads += 1;
        Some(Records {
            arrival,
            amount: amount - left,
        })
    }
}
