//! Defines the traits of a state machine that runs in the leader's memory. Each kind of state implements them.

use std::collections::BTreeMap;

use anabranch_domain::Timestamp;
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use bytes::Bytes;

/// An append must fit into one message between replicas, which has 24 MiB, together with the old records that it writes again.
pub const ATOMIC_BYTES_MAX: u64 = 16 << 20;
const RECORD_OVERHEAD_BYTES: usize = 16;

/// All stored keys with their values.
pub type Values = BTreeMap<Bytes, Bytes>;

/// The new value of a key. `None` deletes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

impl Change {
    /// An upper bound of the bytes that the change takes in the log.
    pub fn stored_len(&self) -> u64 {
        (RECORD_OVERHEAD_BYTES + self.key.len() + self.value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

/// The result of a request. Changes of up to [`ATOMIC_BYTES_MAX`] are stored together or not at all. Of larger changes, only
/// a first part may be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executed {
    pub response: StateResponse,
    pub changes: Vec<Change>,
}

/// Executes requests in memory.
pub trait StateMachine: Send + 'static {
    /// Executes a request and returns what it changed. `values` are the stored values before the request.
    ///
    /// # Errors
    /// The request was not executed, and nothing changed.
    fn execute(
        &mut self,
        request: &StateRequest,
        values: &Values,
        now: Timestamp,
    ) -> Result<Executed, StateError>;

    /// Whether a request can take long although it [is short](Restore::is_short), because of the values that it reads.
    fn has_large_values(&self) -> bool {
        false
    }

    /// Removes what has expired. Called about once a minute. `now` is a lower bound of the real time.
    fn expire(&mut self, values: &Values, now: Timestamp) -> Vec<Change>;
}

/// Restores a state machine from stored values.
pub trait Restore: Send + Sync + 'static {
    /// # Errors
    /// The values are corrupt, or from a newer release.
    fn restore(&self, values: &Values) -> Result<Box<dyn StateMachine>, StateError>;

    /// Whether the request takes so little time that it need not move to a blocking thread.
    fn is_short(&self, _request: &StateRequest) -> bool {
        false
    }
}
