//! Where records go. Each target implements [`Target`], and knows nothing of the engine.

mod alertmanager;
mod error;
mod function;
mod http;
mod one_by_one;
mod open;
mod opensearch;
mod postgres;
mod request_id;
mod sns;
mod stream;
mod transform;
mod upsert;
mod webhook;
mod window;

use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

use anabranch_wire::Blob;
use async_trait::async_trait;
use serde_json::Value;

use crate::batch::{Batch, Checkpoint, UserRecord};
use crate::decode::RecordError;

pub(crate) use error::{DeliveryError, Rejection, shorten};
pub(crate) use open::{open, open_transform};
pub(crate) use opensearch::{DOCUMENTS, VERSIONS};
pub(crate) use stream::StreamTarget;
#[cfg(test)]
pub(crate) use window::ShardWindow;

/// What a target takes. The `batch` of the manifest can only lower the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Capabilities {
    pub unit: Unit,
    pub confirmation: Confirmation,
    pub records_max: usize,
    /// The largest sum of [`Target::size`] in a batch. A larger record is sent alone.
    pub bytes_max: usize,
    /// The engine abandons any call after this time, and counts that as an outage.
    pub timeout: Duration,
    /// Whether it uses [`UserRecord::kept_before`]. After a crash, a transformation then gets all parts of a record again.
    pub counts_kept_parts: bool,
}

impl Capabilities {
    /// User records without limits, each delivered at least once.
    pub(crate) const DEFAULT: Self = Self {
        unit: Unit::UserRecord,
        confirmation: Confirmation::Response,
        records_max: usize::MAX,
        bytes_max: usize::MAX,
        timeout: Duration::from_mins(5),
        counts_kept_parts: false,
    };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    /// Records as they are in the stream: not unpacked, and not decoded.
    Record,
    UserRecord,
}

/// How the engine knows after a crash what the target has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Confirmation {
    /// It does not. Records are sent again, maybe in other batches.
    Response,
    /// The bounds of a batch are stored before it is sent. Records are sent again only in the same batch.
    SameBatch,
    /// The target stores [`Batch::end`] together with the records, and returns it from [`Target::checkpoint`].
    Checkpoint,
    /// A batch has records of all shards, and a name that is stored before it is sent. The target takes a name once.
    /// [`DeliveryError::Record`] means that readers see nothing under this name.
    Files,
}

#[async_trait]
pub(crate) trait Target: Debug + Send + Sync {
    fn capabilities(&self) -> Capabilities;

    /// Called by the owner of a pipe before its first batch, and not in a dry run. `has_started`: what the target creates for a
    /// channel must exist by now.
    async fn prepare(&self, _has_started: bool) -> Result<(), DeliveryError> {
        Ok(())
    }

    /// Rejects a record that the target could never take, with the reason. Every record passes here before it is in a batch.
    /// May set [`UserRecord::prepared`].
    fn check(&self, _record: &mut UserRecord) -> Result<(), RecordError> {
        Ok(())
    }

    /// Reads again what [`Self::check`] decides by, such as the columns of a table. Called before a rejection counts.
    async fn refresh(&self) -> Result<(), DeliveryError> {
        Ok(())
    }

    /// The bytes that a checked record adds to a request.
    fn size(&self, record: &UserRecord) -> usize {
        record.data.len()
    }

    /// `Ok` only if the target has confirmed all records. The future may be dropped at any time.
    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError>;

    /// Says what would happen to checked records, as in `insert it into clicks`, without an effect.
    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError>;

    /// How many fields of delivered records had no column so far, and a sentence that names them.
    fn unmapped(&self) -> Option<(u64, String)> {
        None
    }

    /// Up to where the target has the records of a shard. Called before the shard's first batch, and after
    /// [`DeliveryError::Superseded`].
    async fn checkpoint(&self, _shard_key: &str) -> Result<Option<Checkpoint>, DeliveryError> {
        Ok(None)
    }

    /// Whether the target is now behind a checkpoint that it has returned or confirmed, as after a failover. Changes nothing.
    async fn has_lost(&self) -> Result<bool, DeliveryError> {
        Ok(false)
    }

    /// The settings that decide which file a record goes to. See [`Batch::layouts`].
    fn layout(&self) -> Option<Value> {
        None
    }

    /// For a resumed batch whose last layout is another one: fails if the target cannot tell which records it has. The layout is
    /// stored only after that, so that the user can go back to the last one.
    async fn find_earlier_files(&self, _batch: &Batch<'_>) -> Result<(), DeliveryError> {
        Ok(())
    }

    /// For the one record of a resumed batch of files, which [`Self::check`] rejects: whether the target has its file. The
    /// earlier worker has then delivered the record by its own rules, or dead-lettered it.
    async fn has_file(&self, _batch: &Batch<'_>) -> Result<bool, DeliveryError> {
        Ok(false)
    }

    /// The tumbling window of a record, in milliseconds since 1970. A batch has records of one window.
    fn window_of(&self, _record: &UserRecord) -> Option<Range<i64>> {
        None
    }

    /// The window of a shard that has not ended. The engine ends it with a batch without records: when a later record comes,
    /// when the shard ends, or when the server has confirmed after the window's end that no record waits.
    fn open_window(&self, _shard_key: &str) -> Option<Range<i64>> {
        None
    }

    /// Forgets the open window without its last call, after `anabranch pipe skip`.
    async fn discard_window(&self, _shard_key: &str) -> Result<(), DeliveryError> {
        Ok(())
    }
}

/// Changes user records before they go to the target.
#[async_trait]
pub(crate) trait Transform: Debug + Send + Sync {
    /// Only the limits and the timeout count.
    fn capabilities(&self) -> Capabilities;

    /// The bytes that a record adds to a request.
    fn size(&self, record: &UserRecord) -> usize;

    /// One result for each record, in their order.
    async fn transform(&self, batch: &Batch<'_>) -> Result<Vec<Transformed>, DeliveryError>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Transformed {
    Data(Blob),
    Dropped,
    Failed(String),
}

/// One JSON value for each shard, which a target keeps in the replicated state. Only the owner of the pipe can change it.
#[async_trait]
pub(crate) trait ShardStates: Debug + Send + Sync {
    /// The name of the entry for error messages, and its value.
    async fn load(&self, shard_key: &str) -> Result<Option<(String, Value)>, DeliveryError>;

    async fn store(&self, shard_key: &str, state: Value) -> Result<(), DeliveryError>;

    /// The same for the one value of the whole pipe: the columns that it has inferred. They outlast `anabranch pipe move`.
    async fn load_columns(&self) -> Result<Option<(String, Value)>, DeliveryError>;

    async fn store_columns(&self, columns: Value) -> Result<(), DeliveryError>;
}
