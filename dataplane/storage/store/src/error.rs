//! Errors of the store. The variants tell callers how to react.

use std::path::PathBuf;
use std::sync::Arc;

use crate::Family;
use crate::keys::LogKey;

/// Kind of disk failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DiskFault {
    /// No space left or quota exceeded. The store recovers when there is space again.
    NoSpace,
    /// The process or the system has no file descriptors or no memory left. The store recovers when there are some again.
    Exhausted,
    /// The file system is read-only.
    ReadOnly,
    /// Any other input or output error.
    Io,
}

/// Error of the store. Cheap to clone, because all writers of a failed group commit receive it.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StoreError {
    /// The write queue is full. Nothing was written. Retry after a pause.
    #[error("the write queue is full: {waiting_bytes} bytes, limit {limit_bytes} bytes")]
    Overloaded {
        waiting_bytes: u64,
        limit_bytes: u64,
    },
    /// Free space is below the reserve. Nothing was written. Retry later. Deletes and small control writes still work.
    #[error("storage is low: {free_bytes} bytes free, reserve {reserve_bytes} bytes")]
    StorageLow { free_bytes: u64, reserve_bytes: u64 },
    /// The store is shutting down. Nothing was written.
    #[error("the store is closed")]
    Closed,
    /// The disk failed. The write was not acknowledged, but may be present after a restart.
    #[error("{doing}: {detail}")]
    Disk {
        /// The failed operation, in the present tense.
        doing: &'static str,
        fault: DiskFault,
        /// Error text of RocksDB or the operating system.
        detail: Arc<str>,
    },
    /// Bytes on disk differ from what was written. Repair them from another replica, never skip them.
    #[error("{doing} in {}{}: corrupt: {detail}", family.name(), place(*entry))]
    Corrupt {
        /// The failed operation, in the present tense.
        doing: &'static str,
        family: Family,
        /// The affected log entry, if known.
        entry: Option<LogKey>,
        /// Error text of RocksDB.
        detail: Arc<str>,
    },
    /// A file is damaged or missing, and going on without it would change or lose data. Nothing was changed.
    #[error("corrupt data directory: {} {detail}", file.display())]
    NeedsRepair {
        file: PathBuf,
        /// What is wrong with the file, and what a repair does.
        detail: Arc<str>,
    },
    /// Another process has the data directory open.
    #[error("{} is in use by {}", path.display(), owner(*pid))]
    Locked {
        path: PathBuf,
        /// The process that holds the lock, if known.
        pid: Option<u32>,
    },
    /// The data directory was written by a newer release. Start that release instead.
    #[error("{} has data format {found}; this release reads up to {supported}", path.display())]
    NewerFormat {
        path: PathBuf,
        found: u32,
        /// The newest format that this release reads.
        supported: u32,
    },
    /// Stored bytes passed their checksum, but this release cannot decode them. They are not damage: never cut or replace them.
    #[error(
        "{what} has a format that this release cannot read: {detail}. Start the release that wrote it"
    )]
    UnknownFormat { what: Arc<str>, detail: Arc<str> },
    /// The directory is not a data directory, or its format file is damaged.
    #[error("{} is not a data directory: {detail}", path.display())]
    NotADataDirectory { path: PathBuf, detail: Arc<str> },
}

/// Why a store has stopped writing.
#[derive(Clone, Debug)]
pub struct Unwritable {
    pub error: StoreError,
    /// Whether a new process could write. If not, a restart would only end the reads too.
    pub needs_restart: bool,
}

fn place(entry: Option<LogKey>) -> String {
    let text = |key: LogKey| format!(", entry {} of shard {}", key.index, key.shard);
    entry.map(text).unwrap_or_default()
}

fn owner(pid: Option<u32>) -> String {
    pid.map_or_else(
        || "another process".to_owned(),
        |pid| format!("process {pid}"),
    )
}

impl StoreError {
    /// Whether a later retry of the same write may succeed without intervention.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Overloaded { .. } | Self::StorageLow { .. } => true,
            Self::Disk { fault, .. } => matches!(fault, DiskFault::NoSpace | DiskFault::Exhausted),
            _ => false,
        }
    }
}
