//! Requests and responses of all clients, and the records at the end. Most invariants check only these.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Position of a record: shard index and ordinal.
pub(crate) type RecordPosition = (u32, u64);

/// The data of a record as the history has it, without its padding.
pub(crate) fn unpadded(data: &[u8]) -> String {
    let text = data.split(|byte| *byte == b' ').next();
    String::from_utf8_lossy(text.unwrap_or_default()).into_owned()
}

/// A record that a producer put.
#[derive(Debug, Clone)]
pub(crate) struct Put {
    /// Partition key. Only one producer uses it, and puts its records sequentially.
    pub(crate) key: String,
    /// Unique data.
    pub(crate) data: String,
    /// Moment of the request.
    pub(crate) invoked: u64,
    /// Moment of the response, if there was one.
    pub(crate) returned: Option<u64>,
    /// Position from the response. `None` after an error: the record may exist or not.
    pub(crate) position: Option<RecordPosition>,
}

/// A response with records.
#[derive(Debug, Clone)]
pub(crate) struct Read {
    pub(crate) reader: String,
    pub(crate) shard: u32,
    /// Ordinal of the next record. `None` for a reader that started at `LATEST`.
    pub(crate) expected: Option<u64>,
    pub(crate) returned: u64,
    pub(crate) records: Vec<(u64, String)>,
}

/// A response that reported the end of the shard (`MillisBehindLatest: 0`).
#[derive(Debug, Clone)]
pub(crate) struct HighWatermark {
    pub(crate) reader: String,
    pub(crate) shard: u32,
    /// Moment of the request.
    pub(crate) invoked: u64,
    /// Ordinal after the last record that the reader has received.
    pub(crate) end: u64,
}

/// A conditional write of a lease counter.
#[derive(Debug, Clone)]
pub(crate) struct CounterWrite {
    pub(crate) lease: String,
    pub(crate) invoked: u64,
    /// `None` without a successful response: the counter may have been written or not.
    pub(crate) returned: Option<u64>,
    pub(crate) value: u64,
}

/// A consistent read of a lease counter.
#[derive(Debug, Clone)]
pub(crate) struct CounterRead {
    pub(crate) lease: String,
    pub(crate) invoked: u64,
    pub(crate) returned: u64,
    /// 0 if the lease does not exist.
    pub(crate) value: u64,
}

/// A record that a queue has delivered.
#[derive(Debug, Clone)]
pub(crate) struct QueueDelivery {
    pub(crate) record_id: String,
    pub(crate) data: String,
    /// Moment of the receive's request.
    pub(crate) invoked: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct QueueAcknowledgement {
    pub(crate) record_id: String,
    /// `None` without a successful response: the record may be acknowledged or not.
    pub(crate) returned: Option<u64>,
}

/// Everything that clients observed.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) puts: Vec<Put>,
    pub(crate) reads: Vec<Read>,
    pub(crate) high_watermarks: Vec<HighWatermark>,
    pub(crate) counter_writes: Vec<CounterWrite>,
    pub(crate) counter_reads: Vec<CounterRead>,
    pub(crate) queue_deliveries: Vec<QueueDelivery>,
    pub(crate) queue_acknowledgements: Vec<QueueAcknowledgement>,
    /// Records put before this moment may have expired. 0 if none have.
    pub(crate) expired_before: u64,
    /// The moment of the last power loss with asynchronous durability. Earlier records may be lost. 0 without one.
    pub(crate) lost_before: u64,
    /// Data of the records whose retry may have stored them again.
    pub(crate) may_repeat: HashSet<String>,
}

impl History {
    /// Whether a record may have expired.
    pub(crate) fn has_expired(&self, put: &Put) -> bool {
        put.invoked < self.expired_before
    }

    /// Data of all records that may have expired.
    pub(crate) fn expired(&self) -> HashSet<&str> {
        let expired = self.puts.iter().filter(|put| self.has_expired(put));
        expired.map(|put| put.data.as_str()).collect()
    }
}

/// The shared history of a running simulation.
#[derive(Debug, Default)]
pub(crate) struct Recorder(Mutex<History>);

impl Recorder {
    pub(crate) fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A shard at the end of the simulation. Expired shards are included, without records.
#[derive(Debug, Clone, Default)]
pub(crate) struct AuditedShard {
    /// Indexes of the parent shards.
    pub(crate) parents: Vec<u32>,
    /// Ordinal, partition key and data of each record.
    pub(crate) records: Vec<(u64, String, String)>,
}

/// All shards at the end of the simulation.
#[derive(Debug, Clone, Default)]
pub(crate) struct Audit {
    pub(crate) shards: BTreeMap<u32, AuditedShard>,
}

impl Audit {
    /// All positions of each record, by its data.
    pub(crate) fn positions(&self) -> BTreeMap<&str, Vec<RecordPosition>> {
        let mut positions: BTreeMap<&str, Vec<RecordPosition>> = BTreeMap::new();
        for (shard, audited) in &self.shards {
            for (ordinal, _, data) in &audited.records {
                positions.entry(data).or_default().push((*shard, *ordinal));
            }
        }
        positions
    }

    /// Whether `ancestor` is a direct or indirect parent of `shard`.
    pub(crate) fn descends(&self, shard: u32, ancestor: u32) -> bool {
        let Some(audited) = self.shards.get(&shard) else {
            return false;
        };
        let mut parents = audited.parents.iter();
        parents.any(|&parent| parent == ancestor || self.descends(parent, ancestor))
    }
}
