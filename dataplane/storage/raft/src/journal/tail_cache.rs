//! Limits the memory for recent log entries, over all shards of the process.
//!
//! Each [`Journal`] holds its own recent entries. The cache knows the order in which they arrived over all shards,
//! and evicts the oldest when their total size exceeds the limit. First in, first out: consumers at the end of a
//! shard need its newest entries, and a shard without writes needs no memory.

use std::collections::VecDeque;
use std::sync::Weak;

use parking_lot::Mutex;

use super::Journal;

/// Memory that an entry needs besides its bytes: its slots in two queues, their spare room, and the reference counts of its buffer.
const ENTRY_OVERHEAD_BYTES: usize = 384;

#[derive(Debug)]
pub struct TailCache {
    bytes_max: usize,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    bytes: usize,
    entries: VecDeque<CachedEntry>,
}

#[derive(Debug)]
struct CachedEntry {
    journal: Weak<Journal>,
    index: u64,
    bytes: usize,
}

impl TailCache {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            queue: Mutex::default(),
        }
    }

    /// Counts entry `index` of `journal`, and evicts the oldest entries of any shard while the cache is too large.
    pub fn insert(&self, journal: &Weak<Journal>, index: u64, entry_bytes: usize) {
        let bytes = entry_bytes + ENTRY_OVERHEAD_BYTES;
        let mut evicted = Vec::new();
        {
            let mut queue = self.queue.lock();
            queue.bytes += bytes;
            queue.entries.push_back(CachedEntry {
                journal: journal.clone(),
                index,
                bytes,
            });
            while queue.bytes > self.bytes_max {
                let Some(oldest) = queue.entries.pop_front() else {
                    break;
                };
                queue.bytes -= oldest.bytes;
                evicted.push(oldest);
            }
        }
        // Evict only after the queue is unlocked, because each journal takes its own lock.
        for oldest in evicted {
            if let Some(journal) = oldest.journal.upgrade() {
                journal.evict_through(oldest.index);
            }
        }
    }

    /// The size of all entries in the cache.
    pub fn bytes(&self) -> usize {
        self.queue.lock().bytes
    }
}
