//! What the engine needs of a target and of a transformation. Implementations know nothing of the engine.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::Blob;
use async_trait::async_trait;
use serde_json::Value;

use crate::batch::{Batch, Source};
use crate::delivery_error::{DeliveryError, RejectedRecord};
use crate::mapping::UnmappedSummary;
use crate::record::{Checkpoint, UserRecord};
use crate::record_error::RecordError;

/// The limits and the guarantees of a target. The `batch` of the manifest can only lower the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    pub unit: Unit,
    pub confirmation: Confirmation,
    pub records_max: usize,
    /// The largest sum of [`Target::size`] in a batch. A larger record is sent alone.
    pub bytes_max: usize,
    /// The engine abandons any call after this time, and counts that as an outage.
    pub timeout: Duration,
    /// Whether the target uses [`UserRecord::kept_before`]. After a crash, a transformation then gets all parts of a record again.
    pub counts_kept_parts: bool,
}

impl Capabilities {
    /// User records without limits, each delivered at least once.
    pub const DEFAULT: Self = Self {
        unit: Unit::UserRecord,
        confirmation: Confirmation::Response,
        records_max: usize::MAX,
        bytes_max: usize::MAX,
        timeout: Duration::from_mins(5),
        counts_kept_parts: false,
    };
}

/// What a target takes as one item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Records as they are in the stream: not unpacked, and not decoded.
    Record,
    /// The members of aggregates, and the documents in the data.
    UserRecord,
}

/// How the engine knows after a crash what the target has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The engine does not know. Records are sent again, maybe in other batches.
    Response,
    /// The bounds of a batch are stored before it is sent. Records are sent again only in the same batch.
    SameBatch,
    /// The target stores [`Batch::end`] together with the records, and returns it from [`Target::checkpoint`].
    Checkpoint,
    /// A batch has records of all shards, and a name that is stored before it is sent. The target takes a name once.
    /// [`DeliveryError::Record`] means that readers see nothing under this name.
    Files,
}

/// Decides when a batch may take effect. The target passes the records that it has rejected, and the engine answers whether the others
/// may take effect without them. If so, the rejected records are dead letters by then, and the batch ends with its last other record.
/// If not, the target fails with [`crate::Rejection::Found`]. Without rejected records, the answer is true.
pub type CommitGate = Box<dyn FnOnce(Vec<RejectedRecord>) -> GateAnswer + Send>;
pub type GateAnswer = Pin<Box<dyn Future<Output = bool> + Send>>;

/// A destination of records.
#[async_trait]
pub trait Target: Debug + Send + Sync {
    fn capabilities(&self) -> Capabilities;

    /// Creates or finds what the target needs. The owner of a pipe calls this before its first batch, but not in a dry run. If the pipe
    /// `has_started` before, what the target creates for a channel must exist already.
    async fn prepare(&self, _source: &Source, _has_started: bool) -> Result<(), DeliveryError> {
        Ok(())
    }

    /// Rejects a record that the target could never take, with the reason. Every record passes here before it is in a batch.
    /// The target may set [`UserRecord::prepared`].
    fn check(&self, _record: &mut UserRecord) -> Result<(), RecordError> {
        Ok(())
    }

    /// Reads again what [`Self::check`] depends on, such as the columns of a table. The engine calls this before a rejection counts.
    async fn refresh(&self) -> Result<(), DeliveryError> {
        Ok(())
    }

    /// The bytes that a checked record adds to a request.
    fn size(&self, record: &UserRecord) -> usize {
        record.data.len()
    }

    /// Delivers a batch. Returns `Ok` only if the target has confirmed all records. The future may be dropped at any time.
    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError>;

    /// Like [`Self::send`], but the batch takes effect only after `gate`. A target with transactions does its other work meanwhile.
    async fn send_gated(&self, batch: &Batch<'_>, gate: CommitGate) -> Result<(), DeliveryError> {
        gate(Vec::new()).await;
        self.send(batch).await
    }

    /// Fails if the target cannot be reached or is missing, where opening it has not shown that. Only a dry run calls this, so it
    /// has no effect. Returns a warning about what could not be checked.
    async fn probe(&self, _source: &Source) -> Result<Option<String>, DeliveryError> {
        Ok(None)
    }

    /// Says what would happen to checked records, as in `insert it into clicks`, without an effect. If the batch is
    /// [`crate::Origin::Resumed`], the pipe has passed its records, and a duplicate key is [`DeliveryError::Superseded`].
    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError>;

    /// The fields of delivered records that had no column so far, and the columns that have stopped getting values.
    fn unmapped(&self) -> Option<UnmappedSummary> {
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

    /// Fails if the target cannot tell which records of a resumed batch it has. The engine calls this if the batch was planned with
    /// another layout. It stores the new layout only afterwards, so that the user can go back to the last one.
    async fn find_earlier_files(&self, _batch: &Batch<'_>) -> Result<(), DeliveryError> {
        Ok(())
    }

    /// Whether the target has the file of the one record in `batch`. The engine asks when [`Self::check`] rejects a record of a
    /// resumed batch. If the file exists, the earlier worker has delivered the record by its own rules, or dead-lettered it.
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
pub trait Transform: Debug + Send + Sync {
    /// The engine uses only the limits and the timeout.
    fn capabilities(&self) -> Capabilities;

    /// The bytes that a record adds to a request.
    fn size(&self, record: &UserRecord) -> usize;

    /// Returns one result for each record, in their order.
    async fn transform(&self, batch: &Batch<'_>) -> Result<Vec<Transformed>, DeliveryError>;
}

/// The values of folders, by the names in `partitionBy`.
pub type FolderValues = BTreeMap<String, String>;

/// What a transformation has made of one user record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transformed {
    Data {
        data: Blob,
        folder_values: Option<Arc<FolderValues>>,
    },
    Dropped,
    Failed(String),
}

impl From<Blob> for Transformed {
    fn from(data: Blob) -> Self {
        Self::Data {
            data,
            folder_values: None,
        }
    }
}
