//! How a target reads and writes the replicated state of pipes. The engine implements both traits.

use std::fmt::Debug;

use anabranch_domain::SequenceNumber;
use anabranch_pipe_api::pipe_state::PipeEntries;
use anabranch_pipes_records::DeliveryError;
use anabranch_wire::Timestamp;
use anabranch_wire::versioned_json::decode;
use async_trait::async_trait;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// An entry of the state.
#[derive(Clone, Debug)]
pub struct StoredEntry {
    /// Names the entry in error messages.
    pub key: String,
    pub value: Value,
}

impl StoredEntry {
    /// Reads the value. An entry that this release cannot read is an error of the configuration.
    pub(crate) fn decode<T: DeserializeOwned>(&self) -> Result<T, DeliveryError> {
        decode(&self.key, &self.value)
            .map_err(|error| DeliveryError::Configuration(error.to_string()))
    }
}

/// A copy that the stream of a mirror has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcknowledgedCopy {
    pub number: SequenceNumber,
    /// The shard has lost no record between two copies with the same value.
    pub leadership: i64,
    /// See [`anabranch_pipe_api::check_record::checksum`].
    pub checksum: u32,
    /// When the original arrived at the source.
    pub source_arrival: Option<Timestamp>,
}

/// What a target stores together with the progress of its pipe: one JSON value for each shard, and the inferred columns.
///
/// A write fails if the worker has lost the lease of the pipe.
#[async_trait]
pub trait ShardStates: Debug + Send + Sync {
    /// Takes the copies of a mirror, before their batch counts as delivered.
    fn acknowledged(&self, _copies: &[AcknowledgedCopy]) {}

    /// Counts copies that a stream has left out, because it has their records already.
    fn returned(&self, _count: u64) {}

    async fn load(&self, shard_key: &str) -> Result<Option<StoredEntry>, DeliveryError>;

    async fn store(&self, shard_key: &str, state: Value) -> Result<(), DeliveryError>;

    /// Reads the columns that the pipe has inferred. All shards share them, and they outlast `anabranch pipe move`.
    async fn load_columns(&self) -> Result<Option<StoredEntry>, DeliveryError>;

    async fn store_columns(&self, columns: Value) -> Result<(), DeliveryError>;
}

/// Any entry of the state of all pipes, by its key. A write does not require a lease.
#[async_trait]
pub trait PipeStore: Debug + Send + Sync {
    /// The entries whose keys start with one of the prefixes.
    async fn list(&self, prefixes: Vec<String>) -> Result<PipeEntries, DeliveryError>;

    /// Writes an entry unless it exists. Then reads it, because another writer may have been faster.
    async fn get_or_insert(&self, key: &str, value: Value) -> Result<Option<Value>, DeliveryError>;

    /// Atomically replaces the number in an entry by `next` of it, and returns the new number. A missing entry counts as 0.
    async fn update_number(&self, key: &str, next: fn(u64) -> u64) -> Result<u64, DeliveryError>;
}
