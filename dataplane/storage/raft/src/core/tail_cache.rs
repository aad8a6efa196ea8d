//! Limits the memory for recent log entries, over all shards of a core.
//!
//! Each replica holds its own recent entries. The cache knows the order in which they arrived over all shards,
//! and evicts the oldest when their total size exceeds the limit. First in, first out: consumers at the end of a
//! shard need its newest entries, and a shard without writes needs no memory.

use std::collections::VecDeque;

#[derive(Debug)]
pub(super) struct TailCache {
    bytes_max: usize,
    bytes: usize,
    arrivals: VecDeque<Arrival>,
}

/// The entries that one replica has added at the same time.
#[derive(Debug)]
pub(super) struct Arrival {
    pub slot: usize,
    pub last_index: u64,
    pub bytes: usize,
}

impl TailCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            bytes: 0,
            arrivals: VecDeque::new(),
        }
    }

    pub(super) fn insert(&mut self, arrival: Arrival) {
        self.bytes += arrival.bytes;
        self.arrivals.push_back(arrival);
    }

    /// The oldest entries of any shard, while the cache is too large.
    pub(super) fn evict(&mut self) -> Option<Arrival> {
        let oldest = (self.arrivals).pop_front_if(|_| self.bytes > self.bytes_max)?;
        self.bytes -= oldest.bytes;
        Some(oldest)
    }
}
